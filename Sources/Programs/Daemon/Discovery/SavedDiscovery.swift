import Base
import Discovery
import Durable
import Wire
import Workload

/// The discovery state that an agent saves for the standby name server, and for its own next run.
struct SavedDiscovery: Record, Sendable {
  var taskAddresses: [String] = []
  var networks: [String] = []
  var namespaces: [String] = []
  var servers: [String] = []
  var catalogAddresses: [String] = []
  var nodeAddresses: [String] = []
  var declaredServices: NameMap<[String]> = [:]
  var privateNames = PrivateNames()
  var consulDNS = ""
  var node = CatalogShard.Host()
  var hasCatalog = false
  /// Left encoded, so that the reader can open its ports before it spends time decoding the catalog.
  var shards = Encoded<[CatalogShard]>()

  init() {}

  /// Nil if there is no file.
  init?(path: String) throws {
    guard let bytes = try SmallFile(path).read() else { return nil }
    try self.init(decoding: bytes.bytes)
  }

  /// Captures all of the shell's state but the catalog, which `write` adds.
  init(_ shell: DiscoveryShell, _ settings: DiscoverySettings) {
    let host = shell.machine.host
    taskAddresses = shell.taskAddresses.map(\.description)
    networks = host.networks.map(\.description)
    namespaces = settings.namespaces
    servers = host.servers.map(\.description)
    catalogAddresses = host.catalogAddresses.map { address in "\(address)" }
    consulDNS = host.consulDNS?.description ?? ""
    node = host.node
    privateNames = shell.machine.privateNames
    declaredServices = NameMap(shell.machine.declaredServices.map { (name: $0.key, value: $0.value.sorted()) })
    nodeAddresses = host.nodeAddresses.map { address in "\(address)" }
  }

  mutating func declare(_ field: inout Fields) {
    field("CatalogAddresses", &catalogAddresses)
    field("ConsulDNS", &consulDNS)
    field("DeclaredServices", &declaredServices)
    field("HasCatalog", &hasCatalog)
    field("Namespaces", &namespaces)
    field("Networks", &networks)
    field("Node", &node)
    field("NodeAddresses", &nodeAddresses)
    field("PrivateNames", &privateNames)
    field("Servers", &servers)
    field("Shards", &shards)
    field("TaskAddresses", &taskAddresses)
  }

  var host: DiscoveryHost {
    var host = DiscoveryHost()
    host.networks = networks.compactMap { text in TaskNetwork(text) }
    host.servers = servers.compactMap { text in SocketAddress(text) }
    host.catalogAddresses = catalogAddresses.compactMap { text in IPAddress(text) }
    host.consulDNS = SocketAddress(consulDNS)
    host.node = node
    host.nodeAddresses = nodeAddresses.compactMap { text in IPAddress(text) }
    return host
  }

  /// Writes the file synchronously, and returns the error, if any. Only the owner can read the file, since tags can
  /// hold secrets.
  func write(with catalog: [CatalogShard]?, to path: String) -> String? {
    var whole = self
    whole.hasCatalog = catalog != nil
    whole.shards = Encoded(catalog ?? [])
    do { try SmallFile(path).replaceWithDirectoryOwner(whole.packed) } catch { return "\(error)" }
    return nil
  }
}
