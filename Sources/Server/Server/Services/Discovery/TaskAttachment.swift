import Base
import State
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
  /// Anybody can declare the port of a host's daemon, but a client refuses to map it. So this removes the public ports
  /// that lead to no running task, since nodes open the rest to all tasks, and marks such static ports as idle. A task
  /// on the host's network may listen on any address, so its public ports are also listed at 0.0.0.0.
  mutating func removeUnservedPorts(of allocation: Allocation, in subnet: PrivateNetwork.Subnet) {
    func isPublic(_ port: AllocatedPort) -> Bool {
      IPAddress(port.hostIP).map { $0 != subnet.node && !$0.isLoopback } ?? false
    }
    let declared = ports.filter(isPublic)
    ports.removeAll(where: isPublic)
    guard !declared.isEmpty || !ports.isEmpty, let group = allocation.group else { return }
    let networks = group.networks + group.tasks.flatMap { $0.resources.networks }
    let fixed = Set(networks.flatMap { $0.ports }.map { Int($0.value) }).intersection(ports.map(\.value))
    guard !declared.isEmpty || !fixed.isEmpty else { return }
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
    func isMapped(_ port: AllocatedPort) -> Bool {
      addresses[port.value]?.contains { $0.hostIP == port.hostIP } == true
    }
    idlePorts = ports.filter { fixed.contains($0.value) && !isMapped($0) }.map(\.value)
    ports += declared.filter(isMapped)
  }
}

extension ServiceRegistration.Limits {
  /// Nil if the instance's node is outside the private network, where tasks reach everything themselves.
  init?(
    of instance: ServiceRegistration, _ settings: SeparationSettings, in network: PrivateNetwork, _ state: StateStore
  ) {
    self.init()
    guard let allocation = instance.allocation.flatMap(state.allocation), let group = allocation.group,
      let node = allocation.nodeID.flatMap({ state.node(NodeID($0)) })
    else { return }
    let reach = Reach(allowed: settings.privileges(of: allocation.job?.accessKey ?? allocation.jobKey), isTenant: true)
    guard !reach.barred.isEmpty, let subnet = network.subnet(node.attribute(PrivateNetwork.Attribute.subnet)) else {
      return nil
    }
    guard let address = IPAddress(instance.address) else { return }
    var own = AllocationAddresses(allocation, in: subnet) ?? AllocationAddresses()
    own.removeUnservedPorts(of: allocation, in: subnet)
    // A registration can arrive before the report of its address. Unless the job names one, the node has chosen it, but
    // may have given it to another task since.
    let text = "\(address)"
    if !own.addresses.contains(text), subnet.contains(address), address != subnet.node, !group.namesAddress,
      !state.allocations(on: node.id).contains(where: {
        AllocationAddresses($0, in: subnet)?.addresses.contains(text) == true
      })
    {
      own.addresses.append(text)
    }
    let open = reach.ports(at: address, in: network, own: [own])
    (hasAllPorts, ports) = (open == nil, open ?? [])
  }
}

extension JobGroup {
  fileprivate var namesAddress: Bool {
    allServices.contains { !$0.address.isEmpty } || self.tasks.contains { $0.config["ipv4_address"] != nil }
  }
}
