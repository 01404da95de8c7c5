import Base
import Records

// `nomadd rotate-ca` proves with a `JoinRequest` that it holds a CA's key. After the first `OrderReply` it sends one
// `RotationOrder`, and gets a second reply. docs/internals/protocol/rotation.md has the reasons.

/// The steps of a rotation. Each begins only when every host on the list (the hosts that take part, as shown to the
/// operator) has been seen to finish the one before.
public enum RotationStep: String, WireEnum, Sendable {
  /// The preflight, which changes nothing: the servers report which hosts there are.
  case survey
  /// Every host trusts the new CA in addition to the former one.
  case trust
  /// Servers get the new key, and every host a certificate of the new CA.
  case issue
  /// Every host stops trusting the former CA, and closes its connections to hosts that were left out.
  case drop
}

/// An instruction to a server to take one step of a rotation. Carrying it out again, or after a later step, changes
/// nothing.
struct RotationOrder: Record, Hashable, Sendable {
  /// The size limit of an encoded order, which leaves room for the keys of about 120,000 hosts.
  static let bytesMax = 4 << 20

  var step = RotationStep.survey
  /// The new CA's certificate in DER.
  var authority: [UInt8] = []
  /// The new CA's private key in PEM. It is sent only in the step `issue`.
  var authorityKey = ""
  /// The fingerprints of the keys of the hosts on the list.
  var serverKeys: [[UInt8]] = []
  var clientKeys: [[UInt8]] = []
  /// The key fingerprints of the clients to which the server must now send `Client.CheckCertificate`.
  var prompted: [[UInt8]] = []
  /// The fingerprints of the CAs whose certificates the hosts on the list have shown.
  var issuers: [[UInt8]] = []

  mutating func declare(_ field: inout Fields) {
    field("Authority", &authority, .omitEmpty)
    field("AuthorityKey", &authorityKey, .omitEmpty)
    field("ClientKeys", &clientKeys, .omitEmpty)
    field("Issuers", &issuers, .omitEmpty)
    field("Prompted", &prompted, .omitEmpty)
    field("ServerKeys", &serverKeys, .omitEmpty)
    field("Step", &step)
  }
}

/// A server's answer to the proof, and then to the order.
struct OrderReply: Record {
  static let bytesMax = 64 << 20

  /// Why the order was not carried out; empty if it was.
  var refusal = ""
  /// A later rotation has reached this server, so the rotation that sent the order can never finish.
  var isSuperseded = false
  var report: ServerReport?

  mutating func declare(_ field: inout Fields) {
    field("Refusal", &refusal, .omitEmpty)
    field("Report", &report)
    field("Superseded", &isSuperseded, .omitEmpty)
  }
}

/// What one server tells `nomadd rotate-ca` about itself, its region and the clients that are connected to it.
public struct ServerReport: Record, Sendable {
  /// Which parts of a report are wanted, and which clients are to be prompted.
  public struct Query: Hashable, Sendable {
    /// Whether `nodes` is wanted.
    public var wantsNodes = false
    /// Sessions with these key fingerprints are left out of `sessions`.
    public var listed: Set<[UInt8]> = []
    /// Sessions with these key fingerprints are sent `Client.CheckCertificate`.
    public var prompted: Set<[UInt8]> = []
  }

  /// A server of any region that gossip or Raft knows.
  public struct Server: Record, Hashable, Sendable {
    /// The server's name without the region, or its address if only Raft knows it; its region; and its RPC address.
    public var name = "", region = "", address = ""
    /// Whether the server is in the Raft configuration, and has a vote there. Only known for the reporting server's
    /// region.
    public var isMember = false, isVoter = false
    /// Whether gossip reports the server as alive, and whether it runs HashiCorp Nomad.
    public var isAlive = false, isNomad = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Alive", &isAlive)
      field("Member", &isMember)
      field("Name", &name)
      field("Nomad", &isNomad)
      field("Region", &region)
      field("Voter", &isVoter)
    }
  }

  /// A node in the region's state.
  public struct Node: Record, Hashable, Sendable {
    /// The node's ID, name and advertised address.
    public var id = "", name = "", address = ""
    /// Whether the node is down because its heartbeats have stopped.
    public var isDown = false
    /// Whether the node has `CertificateRenewal.attribute`.
    public var canRotate = false
    /// `PublicKey.name` of the key that has last registered the node; empty if none is on record.
    public var keyName = ""

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("CanRotate", &canRotate)
      field("Down", &isDown)
      field("ID", &id)
      field("KeyName", &keyName, .omitEmpty)
      field("Name", &name)
    }
  }

  /// The RPC connection of a node to the reporting server.
  public struct Session: Record, Hashable, Sendable {
    /// The node's ID and name, and the address from which the connection comes.
    public var node = "", name = "", address = ""
    /// The fingerprints of the peer's key and of the CA that issued its certificate.
    public var key: [UInt8] = [], authority: [UInt8] = []
    /// Whether the certificate is a server's, as that of an agent which has both roles; and whether its key is banned.
    public var isServer = false, isBanned = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("Authority", &authority)
      field("Banned", &isBanned)
      field("Key", &key)
      field("Name", &name)
      field("Node", &node)
      field("Server", &isServer)
    }
  }

  /// The status that a client has reported after `Client.CheckCertificate`, signed with its key.
  struct CheckIn: Record, Hashable, Sendable {
    /// The fingerprints of the client's key, of its certificate's issuer, and of the CAs that it trusts.
    var key: [UInt8] = [], issuer: [UInt8] = [], trusted: [[UInt8]] = []
    /// Why the client's last renewal has failed; empty if it has not.
    var failure = ""

    mutating func declare(_ field: inout Fields) {
      field("Failure", &failure, .omitEmpty)
      field("Issuer", &issuer)
      field("Key", &key)
      field("Trusted", &trusted)
    }
  }

  /// The reporting server's name without the region, and its region.
  public var name = "", region = ""
  /// The ID of the node that the same agent runs; empty if it runs none.
  public var ownNode = ""
  /// Whether its region has a leader whose state this server has caught up with.
  public var hasLeader = false
  /// The servers of all regions, itself included.
  public var servers: [Server] = []
  /// All nodes of its region, if the query wants them.
  public var nodes: [Node] = []
  /// The connections of nodes, except those whose keys are in `Query.listed`.
  public var sessions: [Session] = []
  /// The fingerprints of the CAs that the reporting server trusts, oldest first.
  var trusted: [[UInt8]] = []
  var checkIns: [CheckIn] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CheckIns", &checkIns)
    field("HasLeader", &hasLeader)
    field("Name", &name)
    field("Nodes", &nodes)
    field("OwnNode", &ownNode)
    field("Region", &region)
    field("Servers", &servers)
    field("Sessions", &sessions)
    field("Trusted", &trusted)
  }
}
