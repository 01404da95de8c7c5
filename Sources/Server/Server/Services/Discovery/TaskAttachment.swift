import Base
import Wire
import Workload

/// The network that a task gets, as far as its job tells.
enum TaskAttachment: Equatable {
  case host
  /// The bridge of its group, which maps all ports of the group.
  case bridge
  /// A network of the container engine, which maps the ports with these labels.
  case engine(labels: [String])
  /// One that need not map any port, or that variables choose.
  case other

  init(_ task: JobTask, in group: JobGroup) {
    let isContainer = ["docker", "podman"].contains(task.driver)
    var config: NameMap<DriverValue> = [:]
    if isContainer, case .map(let given) = DriverValue(task.config) { config = given }
    var own = ""
    if case .text(let mode)? = config["network_mode"] { own = mode }
    let shared = group.networks.first?.mode ?? ""
    // The client interpolates keys too, and a mode with a colon names the network of something else.
    let isIndirect = ([own] + config.names).contains { $0.utf8.contains(where: "{:".utf8.contains) }
    if isIndirect || own == "none" {
      self = .other
    } else if own.isEmpty, !["", "host"].contains(shared) {
      self = shared == "bridge" ? .bridge : .other
    } else if own == "host" || !isContainer {
      self = .host
    } else if case .list(let labels)? = config["ports"] {
      self = .engine(
        labels: labels.compactMap { label -> String? in if case .text(let text) = label { text } else { nil } })
    } else {
      self = .other
    }
  }
}

extension AllocationAddresses {
  /// Removes the public ports that lead to no running task, since nodes open the rest to all tasks. Anybody can declare
  /// the port of a host's daemon, but a client refuses to map it. A task on the host's network may listen on any
  /// address, so its ports are also listed at 0.0.0.0.
  mutating func removeUnservedPorts(of allocation: Allocation, in subnet: PrivateNetwork.Subnet) {
    func isPublic(_ port: AllocatedPort) -> Bool {
      IPAddress(port.hostIP).map { $0 != subnet.node && !$0.isLoopback } ?? false
    }
    let declared = ports.filter(isPublic)
    ports.removeAll(where: isPublic)
    guard !declared.isEmpty, let group = allocation.group else { return }
    let states = allocation.taskStates()
    let running = group.tasks.filter { states[$0.name]?.state == .running }.map { TaskAttachment($0, in: group) }
    if running.contains(.host) {
      ports += declared + declared.map { AllocatedPort("", value: $0.value, to: 0, hostIP: "\(IPAddress.any4)") }
      return
    }
    var labels: Set<String> = []
    for case .engine(let named) in running { labels.formUnion(named) }
    let mapsAll = running.contains(.bridge)
    let mapped = (allocation.resources()?.ports ?? []).filter { mapsAll || labels.contains($0.label) }
    let addresses = Dictionary(grouping: mapped, by: \.value)
    ports += declared.filter { port in addresses[port.value]?.contains { $0.hostIP == port.hostIP } == true }
  }
}
