import Base
import Records

// `nomadd rotate-ca` proves with a `JoinRequest` that it holds a CA's key. After the first `OrderReply` it sends one
// `RotationOrder`, and gets a second reply. docs/internals/protocol/rotation.md has the reasons.

/// The steps of a rotation. Each begins only when every machine on the list has been seen to finish the one before.
public enum RotationStep: String, WireEnum, Sendable {
  /// Nothing changes: the servers say which machines there are.
  case survey
  /// Every machine trusts the new CA beside the former one.
  case trust
  /// Servers get the new key, and every machine a certificate of the new CA.
  case issue
  /// Every machine stops trusting the former CA, and ends the connections of those who were left out.
  case drop
}

/// What a server is to do. Carrying it out again, or after a later step, changes nothing.
struct RotationOrder: Record, Hashable, Sendable {
  /// Of an order on the wire. It has room for the keys of about 120,000 machines.
  static let bytesMax = 4 << 20

  var step = RotationStep.survey
  /// The new CA's certificate in DER.
  var authority: [UInt8] = []
  /// Its key in PEM, in the step `issue` alone.
  var authorityKey = ""
  /// The fingerprints of the keys of the machines on the list.
  var serverKeys: [[UInt8]] = []
  var clientKeys: [[UInt8]] = []
  /// The fingerprints of the keys of the clients to prompt now.
  var prompted: [[UInt8]] = []

  mutating func declare(_ field: inout Fields) {
    field("Authority", &authority, .omitEmpty)
    field("AuthorityKey", &authorityKey, .omitEmpty)
    field("ClientKeys", &clientKeys, .omitEmpty)
    field("Prompted", &prompted, .omitEmpty)
    field("ServerKeys", &serverKeys, .omitEmpty)
    field("Step", &step)
  }
}

/// A server's answer to the proof, and then to the order.
struct OrderReply: Record {
  static let bytesMax = 64 << 20

  /// False in the refusal of an older nomadd, which has taken the proof for a bad token.
  var knowsRotation = false
  /// Why the order was not carried out; empty if it was.
  var refusal = ""
  /// A later rotation has reached this server, so the one that asks can never finish.
  var isSuperseded = false
  var report: ServerReport?

  mutating func declare(_ field: inout Fields) {
    field("KnowsRotation", &knowsRotation)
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
    /// Its name without the region, or its address if only Raft knows it; its region; and its RPC address.
    public var name = "", region = "", address = ""
    /// Whether it is in the Raft configuration, and has a vote there. Only known for the reporting server's region.
    public var isMember = false, isVoter = false
    /// Whether gossip takes it for alive, and for a server of Nomad.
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
    /// Its ID, its name and the address that it advertises.
    public var id = "", name = "", address = ""
    /// Whether the servers miss its heartbeats.
    public var isDown = false
    /// Whether it has `CertificateRenewal.attribute`.
    public var canRotate = false

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Address", &address)
      field("CanRotate", &canRotate)
      field("Down", &isDown)
      field("ID", &id)
      field("Name", &name)
    }
  }

  /// The RPC connection of a node to the reporting server.
  public struct Session: Record, Hashable, Sendable {
    /// The node's ID and name, and the address from which the connection comes.
    public var node = "", name = "", address = ""
    /// The fingerprints of the key that the handshake has proved, and of the CA that has vouched for it.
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

  /// What a client has said about itself when it was prompted, signed with its key.
  struct CheckIn: Record, Hashable, Sendable {
    /// Fingerprints: of its key, of the CA of its certificate, and of the CAs that it trusts.
    var key: [UInt8] = [], issuer: [UInt8] = [], trusted: [[UInt8]] = []
    /// Why its last renewal has failed; empty if it has not.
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
  /// The connections of nodes, except those that the query has as listed.
  public var sessions: [Session] = []
  /// The fingerprints of the CAs that it trusts, oldest first.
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
