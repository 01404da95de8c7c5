import Base
import Wire
import Workload

/// What a client keeps across restarts: its identity, the secret included, and the last known servers.
public struct ClientPersistedState: Record, Hashable, Sendable {
  /// A UUID of 36 characters, like `secretID`.
  public var nodeID = ""
  /// The secret with which the node authenticates to servers: Nomad's `SecretID`.
  public var secretID = ""
  /// The secrets that this node has had before, oldest first. After `returnToFormerSecret` one is in use again.
  var formerSecrets: [String] = []
  /// The host on which this identity was created; empty if unknown.
  public var machineID = ""
  /// The identity that the region signed for this node; empty if there is none.
  public var signedIdentity = ""
  /// The last list from a server; tried in addition to the configured ones.
  public var servers: [SocketAddress] = []
  /// The ID of the cluster that the node belongs to; empty if no server has named it.
  public var cluster = ""
  /// The Raft cluster ID, which changes when the cluster is recovered from a loss of quorum; empty if no server has
  /// sent it.
  private(set) var raftCluster = ""
  /// The values that `raftCluster` has had before, oldest first.
  private(set) var formerRaftClusters: [String] = []
  /// The configured servers when that cluster last answered, each as `region/entry`.
  var joinedThrough: [String] = []
  /// From `node meta apply`: a string, or nil for a configured key that was unset.
  var appliedMeta: NameMap<String?> = [:]
  /// The node's dynamic host volumes, sorted by ID.
  var volumes: [HostVolumeConfig] = []
  var csiMounts: [CSIMount] = []
  /// Name, HTTP address and machine ID with which the servers last accepted the node; empty if they never have.
  var acceptedAs = ""
  /// The servers have rejected this agent as a duplicate of its node, and have not accepted it since.
  public internal(set) var isRefused = false
  /// The servers have refused every secret that this node has had, and have not accepted it since.
  public internal(set) var isLockedOut = false
  var finished = FinishedAllocations()

  /// Creates a state without an identity, to decode into.
  public init() {}

  /// The I/O layer creates the identity from the operating system's random source, since it contains a secret.
  public init(
    nodeID: String, secretID: String, machineID: String = "", signedIdentity: String = "",
    servers: [SocketAddress] = []
  ) {
    self.nodeID = nodeID
    self.secretID = secretID
    self.machineID = machineID
    self.signedIdentity = signedIdentity
    self.servers = servers
  }

  /// The node's original secret. File names that running tasks use derive from it, so it is never discarded.
  public var firstSecret: String { formerSecrets.first ?? secretID }

  /// Switches to `secret`, a new UUID, which the servers store at the next registration.
  public mutating func replaceSecret(by secret: String) {
    if !formerSecrets.contains(secretID) { formerSecrets.append(secretID) }
    // Index 0 is never dropped, because it is `firstSecret`.
    if formerSecrets.count >= Self.formerSecretsMax { formerSecrets.remove(at: 1) }
    secretID = secret
  }

  /// Switches to the previous secret, wrapping from the first to the last. No secret is discarded, because a later
  /// leader may have stored the rejected one. Precondition: there are former secrets.
  mutating func returnToFormerSecret() {
    if !formerSecrets.contains(secretID) { formerSecrets.append(secretID) }
    secretID = formerSecrets.prefix { $0 != secretID }.last ?? formerSecrets[formerSecrets.count - 1]
  }

  private static let formerSecretsMax = 16

  /// Binds the node to the servers with this Raft cluster ID. With an empty ID, the node joins the next servers that
  /// accept it.
  public mutating func move(toRaftCluster id: String) {
    guard id != raftCluster else { return }
    if !raftCluster.isEmpty { formerRaftClusters.append(raftCluster) }
    formerRaftClusters = formerRaftClusters.filter { $0 != id }.suffix(Self.formerRaftClustersMax)
    raftCluster = id
  }

  private static let formerRaftClustersMax = 16

  /// Addresses that cannot be parsed are omitted.
  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("SecretID", &secretID)
    field("FormerSecretIDs", &formerSecrets, .sparse)
    field("MachineID", &machineID)
    field("SignedIdentity", &signedIdentity)
    field.converted("Servers", servers.map(\.description)) {
      servers = Array($0.compactMap { SocketAddress($0) }.prefix(ServerInfo.listCountMax))
    }
    field("ClusterID", &cluster)
    field("RaftClusterID", &raftCluster, .sparse)
    field("FormerRaftClusterIDs", &formerRaftClusters, .sparse)
    field("JoinedThrough", &joinedThrough)
    field("Meta", &appliedMeta)
    field("Volumes", &volumes, .sparse)
    field("CSIMounts", &csiMounts, .sparse)
    field("AcceptedAs", &acceptedAs, .sparse)
    field("IsRefused", &isRefused, .sparse)
    field("IsLockedOut", &isLockedOut, .sparse)
    field("Finished", &finished)
  }

  /// Throws `.malformed` unless there is an identity.
  public mutating func finishReading() throws(WireError) {
    guard nodeID.utf8.count == 36, secretID.utf8.count == 36 else { throw .malformed }
  }
}
