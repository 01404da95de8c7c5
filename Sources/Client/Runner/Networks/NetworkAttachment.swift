import Client
import Glibc
import HTTP
import Reactor
import Workload

/// An allocation's network namespace and its CNI setup. The record is written before anything is created, so that the
/// next agent can clean up after one that was killed halfway. Blocks.
struct NetworkAttachment: Sendable {
  private let allocation: AllocationID
  private let file: String
  private let settings: NetworkSettings
  private let trustedPorts: [PortHolder]
  private var record: JSONObject

  static let recordPrefix = "network."
  /// Where `ip netns` looks.
  private static let namespaces = "/var/run/netns"

  init(_ allocation: AllocationID, _ settings: RunnerSettings) {
    self.allocation = allocation
    self.settings = settings.network
    trustedPorts = settings.trustedPorts
    file = "\(settings.records)/\(Self.recordPrefix)\(allocation)"
    record = FileBytes.readAll(file).flatMap(EngineRequest.json)?.object ?? JSONObject()
  }

  var exists: Bool { unsafe access(file, F_OK) == 0 }
  /// Also if the record is damaged.
  var hasContainer: Bool { record["hasContainer"]?.bool ?? exists }
  private var path: String { "\(Self.namespaces)/\(allocation)" }

  mutating func begin(_ request: NetworkRequest) throws(TaskFailure) {
    record["hasContainer"] = .bool(request.hasContainers)
    try store()
  }

  /// Keeps a complete network and rebuilds any other, such as after a reboot or for a new container.
  mutating func attach(_ request: NetworkRequest, to owner: PauseContainer.Running?) throws(TaskFailure) -> GroupNetwork
  {
    let run = owner.map { "\($0.id) \($0.namespace)" } ?? ""
    if record["completeFor"]?.string != run || !NetworkNamespace.exists(path) {
      // Leftovers of the old network may be impossible to remove, but do not affect the new one.
      _ = undo()
      let plugins = try settings.plugins(for: request)
      if plugins.contains(where: { $0["runtimeConfig"]?["portMappings"] != nil }) {
        try PortHolder.requireFree(request, trusted: trustedPorts)
      }
      record = ["hasContainer": .bool(request.hasContainers), "plugins": .array(plugins)]
      try store()
      unsafe mkdir(Self.namespaces, 0o755)
      do throws(LoopError) { try NetworkNamespace.keep(owner?.namespace ?? "", at: path) } catch {
        throw TaskFailure(.setup, "\(error)")
      }
      let arguments = request.arguments.map { "\($0.name)=\($0.value.filter { $0 != ";" && $0 != "=" })" }
      for plugin in plugins {
        let result = try call("ADD", plugin, arguments: arguments.joined(separator: ";"))
        record["result"] = result
        try store()
      }
      if request.mode == "bridge" { try allowForwarding() }
      record["completeFor"] = .string(run)
      try store()
    }
    let addresses = (record["result"]?["ips"]?.array ?? []).compactMap { $0["address"]?.string?.prefix { $0 != "/" } }
    return GroupNetwork(
      path: path, address: String(addresses.first { !$0.hasPrefix("127.") && !$0.contains(":") } ?? ""),
      container: owner?.id ?? "", hostname: owner?.hostname ?? "")
  }

  /// Returns what could not be removed.
  func undo() -> [String] {
    var failures: [String] = []
    for plugin in (record["plugins"]?.array ?? []).reversed() {
      do throws(TaskFailure) { _ = try call("DEL", plugin) } catch { failures.append(error.text) }
    }
    NetworkNamespace.release(path)
    return failures
  }

  func forget() { unsafe unlink(file) }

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
    // Other agents on this machine share the bridge and the chains, and plugins fail when two create them concurrently.
    let lock = unsafe open("/var/run/nomadd-cni.lock", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0 else { throw TaskDirectory.failure("lock the CNI plugins") }
    defer { close(lock) }
    _ = lockf(lock, F_LOCK, 0)
    let run = ProgramCall([program], input: JSONValue.object(config).serialized, environment: environment)
    let answer = EngineRequest.json(run.output)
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

  private func store() throws(TaskFailure) {
    let draft = file + ".new"
    let descriptor = unsafe open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw TaskDirectory.failure("write \(draft)") }
    defer { close(descriptor) }
    guard FileBytes.write(JSONValue.object(record).serialized, to: descriptor), unsafe rename(draft, file) == 0 else {
      throw TaskDirectory.failure("write \(file)")
    }
  }
}
