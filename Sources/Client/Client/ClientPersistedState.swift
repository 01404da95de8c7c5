import Base
import Wire
import Workload

/// What a client keeps across restarts: its identity, and the last known servers.
public struct ClientPersistedState: Hashable, Sendable {
  /// UUIDs of 36 characters.
  public var nodeID: String
  public var secretID: String
  /// The machine on which this identity was created; empty if unknown.
  public var machineID = ""
  /// The identity that the region signed for this node; empty if there is none.
  public var signedIdentity = ""
  /// The last list from a server; tried in addition to the configured ones.
  public var servers: [SocketAddress] = []
  /// The ID of the cluster that the node belongs to; empty if no server has named it.
  public var cluster = ""
  /// The configured servers when that cluster last answered, each as `region/entry`.
  var joinedThrough: [String] = []
  /// From `node meta apply`: a string, or null for a configured key that was unset.
  var appliedMeta: NameMap<DriverValue> = [:]

  /// The shell creates the identity from the operating system's random source, since it contains a secret.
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

  /// Decodes what `encoded` wrote. Addresses that cannot be parsed are omitted.
  public init(decoding bytes: RawSpan) throws(WireError) {
    var reader = MessagePackReader(bytes)
    var node = ""
    var secret = ""
    var machine = ""
    var identity = ""
    var meta = DriverValue.null
    var cluster = ""
    var entries = DriverValue.null
    var list: [SocketAddress] = []
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "NodeID": node = try reader.readString()
      case "SecretID": secret = try reader.readString()
      case "MachineID": machine = try reader.readString()
      case "SignedIdentity": identity = try reader.readString()
      case "Meta": meta = try DriverValue(&reader)
      case "ClusterID": cluster = try reader.readString()
      case "JoinedThrough": entries = try DriverValue(&reader)
      case "Servers":
        for _ in 0..<(try reader.readArrayHeader()) {
          let text = try reader.readString()
          if let address = SocketAddress(text), list.count < ServerInfo.maximumListCount { list.append(address) }
        }
      default: try reader.skip()
      }
    }
    guard node.utf8.count == 36, secret.utf8.count == 36 else { throw .malformed }
    self.init(nodeID: node, secretID: secret, machineID: machine, signedIdentity: identity, servers: list)
    appliedMeta = meta.members
    self.cluster = cluster
    joinedThrough = entries.elements.map(\.string)
  }

  /// One MessagePack map with all fields, the secret included.
  public func encoded() -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.packMapHeader(8)
    bytes.pack("NodeID")
    bytes.pack(nodeID)
    bytes.pack("SecretID")
    bytes.pack(secretID)
    bytes.pack("MachineID")
    bytes.pack(machineID)
    bytes.pack("SignedIdentity")
    bytes.pack(signedIdentity)
    bytes.pack("Servers")
    bytes.pack(servers.map(\.description))
    bytes.pack("ClusterID")
    bytes.pack(cluster)
    bytes.pack("JoinedThrough")
    bytes.pack(joinedThrough)
    bytes.pack("Meta")
    bytes.pack(meta: appliedMeta)
    return bytes
  }
}
