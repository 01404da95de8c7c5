import Base
import Crypto
import Records

/// The state that `nomadd rotate-ca` stores on the server where it runs, so that a repeated run continues with the same
/// CA.
///
/// Progress is not stored, but queried from the hosts. A run never continues with a CA that the server merely trusts,
/// because an attacker with the former CA's key may have added that CA.
public struct RotationPlan: Record, Sendable {
  /// The new CA, as `ClusterAuthority.pem`.
  private var authority = ""
  /// The fingerprint of the newest CA that this server trusted before.
  private var predecessor: [UInt8] = []
  /// The arguments of `--without`, and the keys that they have matched. A host that was left out once stays out, even
  /// if it is reachable or has another name in the next run.
  public var excluded: [String] = []
  /// The `keyName` of each server that may have received the new CA's key. It is stored before the key is sent.
  public var recipients: [String] = []

  public init() {}

  /// `next` is to follow `current`: the CA of a new secret, or nil for a random one.
  public init(after current: ClusterAuthority, to next: ClusterAuthority? = nil, at now: WallTime) throws(CryptoError) {
    authority = if let next { next.pem } else { try ClusterAuthority.create(region: current.region, at: now).pem }
    predecessor = current.newestPin
  }

  public mutating func declare(_ field: inout Fields) {
    field("Authority", &authority)
    field("Excluded", &excluded)
    field("Predecessor", &predecessor)
    field("Recipients", &recipients)
  }

  /// The new CA. Throws if the plan is damaged.
  public func successor() throws(CryptoError) -> CertificateAuthority {
    // The region does not matter here, because only the certificate and the key are used.
    try ClusterAuthority(pem: authority, region: "").authority
  }

  /// Whether the new CA's key may have left this plan. Join tokens, certificates and copies of the key may then exist
  /// that no list shows, so a later run must not end on this CA.
  public func hasSharedKey(current: ClusterAuthority) throws(CryptoError) -> Bool {
    let pin = try successor().certificate.pin
    return !recipients.isEmpty || current.pin == pin
  }

  /// Whether a run with this list leaves out a host that the plan's run took in, and may have given the new CA's key or
  /// a certificate. A secret's CA admits hosts that no list shows anyway, so only this rules out ending on it.
  public func hasServedHost(missingFrom list: RotationList) -> Bool {
    !Set(recipients).isSubset(of: list.included.map(\.keyName))
      || !list.excludedKeys.union(list.exclusions).isSubset(of: excluded)
  }

  /// Whether the plan can still be carried out: no other rotation has reached this server since it was made.
  public func isCurrent(for current: ClusterAuthority) throws(CryptoError) -> Bool {
    [predecessor, try successor().certificate.pin].contains(current.newestPin)
  }
}

/// The hosts of a cluster, as the operator is shown them before a rotation.
public struct RotationList: Sendable {
  /// A server or a client.
  public struct Machine: Hashable, Sendable {
    /// `server` or `client`.
    public var role: PeerIdentity.Role
    /// The host's reported name, its region, and its address: a server's RPC address, or a client's source address.
    public var name: String, region: String, address: String
    /// The fingerprint of the key from the host's TLS handshake; empty if the host was not reached.
    public var key: [UInt8] = []
    /// The ID of a client's node.
    var node = ""
    /// For a client that was not reached, the name of the key that has registered its node, if that is on record.
    var recordedKeyName = ""
    /// Why the host is left out, as a clause; empty if it is not.
    public var reason = ""

    /// `PublicKey.name` of the host's key; empty if that is unknown.
    public var keyName: String { key.isEmpty ? recordedKeyName : key.prefix(8).hexadecimal }

    /// The argument for `--without` that names this host and, if possible, no other.
    public var identifier: String { role == .server ? "\(name).\(region)" : key.isEmpty ? node : keyName }

    /// Whether an argument of `--without` matches this host.
    func isNamed(by word: String) -> Bool {
      !word.isEmpty
        && ([name, "\(name).\(region)", region, address, keyName].contains(word)
          || SocketAddress(address).map { "\($0.host)" } == word || (word.count >= 8 && node.hasPrefix(word)))
    }

    /// Removes control characters, because the texts may come from an attacker's host and are printed to a terminal.
    init(_ role: PeerIdentity.Role, name: String, region: String, address: String) {
      self.role = role
      self.name = JoinAcceptor.printable(name)
      self.region = JoinAcceptor.printable(region)
      self.address = JoinAcceptor.printable(address)
    }

    /// A server that was not reached yet.
    init(_ server: ServerReport.Server) {
      self.init(.server, name: server.name, region: server.region, address: server.address)
    }

    /// A client as the state describes it.
    init(_ record: ServerReport.Node, in region: String) {
      self.init(.client, name: record.name, region: region, address: record.address)
      node = record.id
      recordedKeyName = JoinAcceptor.printable(record.keyName)
    }

    /// The client at the other end of a session.
    init(_ session: ServerReport.Session, in region: String) {
      self.init(.client, name: session.name, region: region, address: session.address)
      key = session.key
      node = session.node
    }
  }

  /// The hosts that take part. Servers get the new CA's key, and clients get a certificate of the new CA.
  public var included: [Machine] = []
  /// The hosts that do not get the new CA, and are excluded by the last step.
  public var leftOut: [Machine] = []
  /// The names of the keys of the hosts that `--without` names. Hosts choose their own names, and one key can serve
  /// several nodes, so it is the key that is left out.
  public internal(set) var excludedKeys: Set<String> = []
  /// The Raft configurations in which the included servers were found to be a quorum.
  var raftMembers: Set<RaftMember> = []
  /// The fingerprints of the CAs whose certificates the included hosts have shown.
  var issuers: Set<[UInt8]> = []

  /// An entry of a region's Raft configuration.
  struct RaftMember: Hashable, Sendable {
    let address: String
    let isVoter: Bool

    init(_ server: ServerReport.Server) {
      address = server.address
      isVoter = server.isVoter
    }
  }

  /// The arguments of `--without` that keep all of `leftOut` out of a later run, and none of `included`.
  public var exclusions: [String] {
    let clientKeys = Set(leftOut.filter { $0.role == .client }.map(\.keyName))
    return leftOut.map(\.identifier) + clientKeys.subtracting(included.map(\.keyName) + [""]).sorted()
  }

  mutating func add(_ machine: Machine, leftOutBecause reason: String? = nil) {
    guard let reason else { return included.append(machine) }
    var out = machine
    out.reason = reason
    leftOut.append(out)
  }
}
