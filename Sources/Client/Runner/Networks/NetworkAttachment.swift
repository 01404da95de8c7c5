import Client
import Glibc
import HTTP
import Reactor
import Workload

/// An allocation's network namespace and its CNI setup. The record is written before anything is created, so that the
/// next agent can clean up after one that was killed halfway. Blocks.
struct NetworkAttachment: Sendable {
  let allocation: AllocationID
  let settings: NetworkSettings
  /// The saved state. `completeFor` is set once all plugins have succeeded, to the pause container's ID and namespace
  /// path, or to "" without one. `result` is the last CNI result. `inside` lists the namespace's addresses and routes,
  /// which are repaired if `comparesInside` is true.
  var record: JSONObject
  private let file: String
  /// The absolute path of the agent's records, which tells its networks from those of other agents on the host.
  private let owner: String
  private let trustedPorts: [PortHolder]

  private static let recordPrefix = "network."
  /// The directory with a copy of each record. Like the namespaces, the copies outlast the agent's data directory but
  /// not a reboot.
  private static let copiesDirectory = "/var/run/nomadd-networks"

  init(_ allocation: AllocationID, _ settings: RunnerSettings) {
    self.allocation = allocation
    self.settings = settings.network
    trustedPorts = settings.trustedPorts
    file = "\(settings.records)/\(Self.recordPrefix)\(allocation)"
    owner = Self.owner(settings)
    record = Self.read(file) ?? Self.copy(of: allocation, owner: owner) ?? JSONObject()
  }

  /// The allocations for which this agent has a network record, sorted.
  static func recorded(_ settings: RunnerSettings) -> [AllocationID] {
    let names = FileTree.names(in: settings.records, startingWith: recordPrefix)
    let own = Set(names.compactMap { AllocationID(String($0.dropFirst(recordPrefix.count))) })
    let copied = FileTree.names(in: copiesDirectory).compactMap { AllocationID($0) }
    return own.union(copied.filter { !own.contains($0) && copy(of: $0, owner: owner(settings)) != nil }).sorted()
  }

  private static func owner(_ settings: RunnerSettings) -> String {
    OpenedFile(onHost: settings.records)?.resolvedPath ?? settings.records
  }

  private static func read(_ file: String) -> JSONObject? {
    FileBytes.readAll(file).flatMap(EndpointRequest.json)?.object
  }

  private static func copy(of allocation: AllocationID, owner: String) -> JSONObject? {
    read("\(copiesDirectory)/\(allocation)").flatMap { $0["owner"]?.string == owner ? $0 : nil }
  }

  var exists: Bool { record["owner"] != nil || FileTree.status(file) != nil }
  /// Whether the network has a pause container. Assumed to be true if the record is corrupt.
  var hasContainer: Bool { record["hasContainer"]?.bool ?? exists }
  var path: String { HostNetwork.namespace(of: allocation) }
  var plugins: [JSONValue] { record["plugins"]?.array ?? [] }

  /// Whether the network's mode is `bridge`.
  var isBridge: Bool {
    plugins.contains {
      $0["name"]?.string == NetworkSettings.bridgeNetwork && $0["bridge"]?.string == settings.bridgeName
    }
  }

  /// The allocation's IPv4 address; empty if it has none.
  var address: String {
    let addresses = (record["result"]?["ips"]?.array ?? []).compactMap { $0["address"]?.string?.prefix { $0 != "/" } }
    return String(addresses.first { !$0.hasPrefix("127.") && !$0.contains(":") } ?? "")
  }

  /// The description of a fully set up network, for its tasks.
  var network: GroupNetwork {
    let container = record["completeFor"]?.string?.prefix { $0 != " " } ?? ""
    var network = GroupNetwork(
      path: path, address: address, container: String(container), hostname: record["hostname"]?.string ?? "")
    network.resolver = record["dns"].flatMap(Self.resolver) ?? record["result"]?["dns"].flatMap(Self.resolver)
    network.generation = record["generation"]?.string ?? ""
    return network
  }

  /// Reads the `dns` of a CNI result; nil if it is empty.
  private static func resolver(_ dns: JSONValue) -> ResolverSettings? {
    let texts = { (key: String) in (dns[key]?.array ?? []).compactMap(\.string) }
    var settings = ResolverSettings()
    settings.servers = texts("nameservers")
    settings.searches = texts("search")
    settings.options = texts("options")
    if settings.searches.isEmpty, let domain = dns["domain"]?.string, !domain.isEmpty { settings.searches = [domain] }
    return settings == ResolverSettings() ? nil : settings
  }

  mutating func begin(_ request: NetworkRequest) throws(TaskFailure) {
    record["hasContainer"] = .bool(request.hasContainers)
    try store()
  }

  /// Keeps a fully set up network and rebuilds any other, such as after a reboot or for a new pause container. `clear`
  /// is called before the plugins run, to remove stale rules and leases.
  mutating func attach(_ request: NetworkRequest, to container: PauseContainer.Running?, clear: () -> Void)
    throws(TaskFailure) -> GroupNetwork
  {
    let run = container.map { "\($0.id) \($0.namespace)" } ?? ""
    _ = try restoreNamespace()
    if record["completeFor"]?.string != run || !NetworkNamespace.exists(path) {
      // Leftovers of the old network may be impossible to remove, but do not affect the new one.
      _ = tearDown()
      let plugins = try settings.plugins(for: request)
      if plugins.contains(where: { $0["runtimeConfig"]?["portMappings"] != nil }) {
        try PortHolder.requireFree(request.ports, everywhere: request.publishesEverywhere, trusted: trustedPorts)
      }
      if !plugins.isEmpty { clear() }
      let arguments = try settings.arguments(for: request)
      record = [
        "arguments": .string(arguments), "hasContainer": .bool(request.hasContainers), "plugins": .array(plugins),
      ]
      record["comparesInside"] = .bool(!request.isManagedByTasks)
      try store()
      try mountNamespace(container?.namespace ?? "")
      // The inode tells this namespace from the previous one, whose inode is not reused while a task runs in it.
      record["generation"] = HostNetwork.inode(of: path).map { JSONValue.string("\($0)") }
      try addPlugins(arguments: arguments, isRecorded: true)
      planRelays(for: request)
      try startRelays()
      record["completeFor"] = .string(run)
    }
    record["hostname"] = .string(container?.hostname ?? "")
    try store()
    return network
  }

  /// Bind-mounts the namespace `source` at `path`, or a new namespace if `source` is empty.
  func mountNamespace(_ source: String) throws(TaskFailure) {
    unsafe mkdir(HostNetwork.namespaces, 0o755)
    do throws(LoopError) { try NetworkNamespace.persist(source, at: path) } catch {
      throw TaskFailure(.setup, "\(error)")
    }
  }

  /// With `isRecorded`, the record is stored after each plugin.
  mutating func addPlugins(arguments: String, isRecorded: Bool) throws(TaskFailure) {
    for key in ["result", "dns", "inside", "ownRules", "sharedRules"] { record[key] = nil }
    try guardLoopback()
    for plugin in plugins {
      let result = try call("ADD", plugin, arguments: arguments)
      record["result"] = result
      // Not every plugin passes on the name servers of the one before it.
      if let dns = result?["dns"], Self.resolver(dns) != nil { record["dns"] = dns }
      if isRecorded { try store() }
    }
    if isBridge { try allowForwarding() }
    try recordAddressesAndRoutes()
    // Rules that cannot be read now, or are gone already, are left to the next comparison.
    if !plugins.isEmpty, let firewall = try? HostNetwork.firewall(), !lacksRules(in: firewall) {
      recordRules(in: firewall)
    }
  }

  /// Calls `DEL` on the plugins in reverse order, and returns their error messages.
  func deletePlugins() -> [String] {
    var failures: [String] = []
    for plugin in plugins.reversed() {
      do throws(TaskFailure) { _ = try call("DEL", plugin) } catch { failures.append(error.text) }
    }
    return failures
  }

  /// Tears down the network and its namespace, and returns the plugins' error messages.
  func tearDown() -> [String] {
    defer { NetworkNamespace.release(path) }
    stopRelays()
    let failures = deletePlugins()
    // A kernel that cannot list its conntrack entries must not block the network's removal.
    try? resetConntrack()
    return failures
  }

  /// Deletes the network's state file and its copy.
  func forget() {
    if Self.copy(of: allocation, owner: owner) != nil { unsafe unlink("\(Self.copiesDirectory)/\(allocation)") }
    unsafe unlink(file)
  }

  private func call(_ command: String, _ plugin: JSONValue, arguments: String = "") throws(TaskFailure) -> JSONValue? {
    let type = plugin["type"]?.string ?? ""
    guard let program = NetworkSettings.find(type, in: settings.pluginPath) else {
      throw TaskFailure(.setup, "the CNI plugin \"\(type)\" is not in \(settings.pluginPath)")
    }
    var config = plugin.object ?? JSONObject()
    if let result = record["result"] { config["prevResult"] = result }
    let environment = [
      "CNI_COMMAND=\(command)", "CNI_CONTAINERID=\(allocation)", "CNI_IFNAME=\(GroupNetwork.interface)",
      "CNI_NETNS=\(NetworkNamespace.exists(path) ? path : "")", "CNI_PATH=\(settings.pluginPath)",
      "CNI_ARGS=\(arguments)",
    ]
    let run = try HostNetwork.withHostLock {
      ProgramCall([program], input: JSONValue.object(config).serialized, environment: environment)
    }
    let answer = EndpointRequest.json(run.output)
    guard run.isSuccess else {
      let reason = answer?["msg"]?.string ?? run.errors
      throw TaskFailure(.setup, "plugin type=\"\(type)\" failed (\(command.lowercased())): \(reason)")
    }
    return answer
  }

  /// Docker makes the host drop forwarded packets, and the firewall plugin only admits replies.
  private func allowForwarding() throws(TaskFailure) {
    let rule = [NetworkSettings.adminChain, "-o", settings.bridgeName, "-d", settings.bridgeSubnet, "-j", "ACCEPT"]
    if ProgramCall(["iptables", "-w", "-C"] + rule).isSuccess { return }
    let run = ProgramCall(["iptables", "-w", "-A"] + rule)
    guard run.isSuccess else { throw TaskFailure(.setup, "iptables: \(run.errors)") }
  }

  mutating func store() throws(TaskFailure) {
    record["owner"] = .string(owner)
    try write(to: file)
    // An agent that is not root cannot write the copy, and can make no network either.
    if unsafe mkdir(Self.copiesDirectory, 0o700) == 0 || errno == EEXIST, getuid() == 0 {
      try write(to: "\(Self.copiesDirectory)/\(allocation)")
    }
  }

  private func write(to file: String) throws(TaskFailure) {
    guard FileBytes.replaceAtomically(file, with: JSONValue.object(record).serialized) else {
      throw TaskDirectory.failure("write \(file)")
    }
  }
}
