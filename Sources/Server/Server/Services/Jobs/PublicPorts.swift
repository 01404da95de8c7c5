import Base
import Diagnostics
import Scheduler
import State
import Wire
import Workload

/// Warns about a job's ports that may be reachable from the internet.
enum PublicPorts {
  private static let linesMax = 8
  private static let sampledNodesMax = 32

  /// What `job run` says about the ports that name no `host_network`: that they may be public, or that a static one is
  /// not. It judges by the first few nodes, because it runs on the event loop.
  static func notes(on job: JobDefinition, in state: StateStore) -> [String] {
    let groups = job.groups.filter { !$0.networks.isEmpty || $0.tasks.contains { !$0.resources.networks.isEmpty } }
    guard !groups.isEmpty, job.namespace != IngressObservations.proxyJob.namespace else { return [] }
    var range: PrivateNetwork?
    var direct: String?
    var mapped: String?
    let isAnywhere = job.datacenters.isEmpty || job.datacenters.contains { $0.contains("*") }
    _ = state.forEachNode(from: NodeID(high: 0, low: 0), limit: sampledNodesMax) { node in
      let pools = [job.nodePool, node.nodePool].map { $0.isEmpty ? "default" : $0 }
      guard node.status != Node.down, isAnywhere || job.datacenters.contains(node.datacenter),
        pools[0] == "all" || pools[0] == pools[1],
        let address = node.attribute("unique.network.ip-address").flatMap({ IPAddress($0) })
      else { return }
      if let network = node.attribute(PrivateNetwork.Attribute.range).flatMap(PrivateNetwork.init),
        network.contains(address)
      {
        range = network
      }
      if address.isPublic { direct = "\(address) of node \(node.name.quoted)" }
      if let other = node.attribute(PublicAddress.attribute) { mapped = "\(other) of node \(node.name.quoted)" }
    }
    var lines: [String] = []
    for group in groups where !hasNoNetwork(group) {
      let isMapped = !["", "host", "none"].contains(group.networks.first?.mode ?? "")
      let networks = group.networks + group.tasks.flatMap { $0.resources.networks }
      for port in networks.flatMap({ $0.ports })
      where ["", "default"].contains(port.hostNetwork) && lines.count < linesMax {
        let subject = "Port \(port.label.quoted) of group \(group.name.quoted)"
        if let place = direct ?? (isMapped ? mapped : nil) {
          lines.append(
            "\(subject) may answer on a public address, such as \(place). If it is meant to be private, give it a "
              + "private host_network.")
        } else if let range, port.value > 0 {
          lines.append(
            "\(subject) answers only tasks and nodes, at port \(port.value) of its node's address in \(range). To make "
              + "it public, add to its block: host_network = \(PrivateNetwork.publicHostNetwork.quoted)")
        }
      }
    }
    return lines
  }

  /// One sentence for each port of a group that will or may answer on a public address. This can read every node of the
  /// job's pool, so it is too slow for the event loop.
  static func warnings(for plan: Plan, of job: Job, in state: StateStore) -> [String] {
    var seen: Set<[String]> = []
    var lines = warnings(forPlacedIn: plan, of: job, in: state, seen: &seen)
    lines += warnings(forLaterAllocationsOf: job, in: state, seen: seen)
    guard lines.count > linesMax else { return lines }
    return lines.prefix(linesMax) + ["Further ports that may answer on a public address: \(lines.count - linesMax)."]
  }

  /// Names the first public address of each port, and adds its group and label to `seen`.
  private static func warnings(forPlacedIn plan: Plan, of job: Job, in state: StateStore, seen: inout Set<[String]>)
    -> [String]
  {
    var lines: [String] = []
    for allocation in plan.placed + plan.updated + unchanged(by: plan, of: job, in: state) {
      guard let resources = allocation.resources(), let node = allocation.nodeID.flatMap({ state.node(NodeID($0)) })
      else { continue }
      let group = allocation.groupName
      let mode = job.specification.group(group)?.networks.first?.mode ?? ""
      if job.specification.group(group).map(hasNoNetwork) == true { continue }
      for (label, host) in ports(in: resources) where !seen.contains([group, label]) {
        let isPublic = IPAddress(host)?.isPublic == true
        // In bridge and CNI modes a node may forward the port on all its addresses, including a public one.
        let isMapped = !["", "host", "none"].contains(mode)
        guard let address = isPublic ? host : isMapped ? node.attribute(PublicAddress.attribute) : nil else { continue }
        seen.insert([group, label])
        lines.append(
          "Port \(label.quoted) of group \(group.quoted) will answer on the public address \(address) of node "
            + "\(node.name.quoted). If it is meant to be private, give it a private host_network.")
      }
    }
    return lines
  }

  /// The allocations that go on running in the groups for which the plan places and updates nothing.
  private static func unchanged(by plan: Plan, of job: Job, in state: StateStore) -> [Allocation] {
    let changed = Set((plan.placed + plan.updated).map(\.groupName))
    let stopped = Set(plan.stopped.map(\.id))
    return state.allocations(of: job.key).filter {
      !$0.isTerminal && !changed.contains($0.groupName) && !stopped.contains($0.id)
    }
  }

  /// Warns about the ports of future allocations, which scaling, an update, a drain or a failure may place on other
  /// nodes.
  private static func warnings(forLaterAllocationsOf job: Job, in state: StateStore, seen: Set<[String]>) -> [String] {
    let groups = job.groups.filter { !$0.networks.isEmpty || $0.tasks.contains { !$0.resources.networks.isEmpty } }
    guard !groups.isEmpty else { return [] }
    let exposure = publicNetworks(for: job.definition, in: state)
    var lines: [String] = []
    for group in groups where !hasNoNetwork(group) {
      let mode = group.networks.first?.mode ?? ""
      let isMapped =
        (exposure.mapsIPv4 && !["", "host", "none"].contains(mode)) || (exposure.mapsIPv6 && mode.hasPrefix("cni/"))
      let networks = group.networks + group.tasks.flatMap { $0.resources.networks }
      for port in networks.flatMap({ $0.ports }) where !seen.contains([group.name, port.label]) {
        let name = port.hostNetwork.isEmpty ? "default" : port.hostNetwork
        let isPublic = name.contains("${") ? !exposure.networks.isEmpty : exposure.networks.contains(name)
        // A node that maps ports on all its addresses has no other host network than the default one.
        guard isPublic || (isMapped && name == "default") else { continue }
        lines.append(
          "Port \(port.label.quoted) of group \(group.name.quoted) may answer on a public address if the group is "
            + "placed on a node that has one. If it is meant to be private, give it a private host_network.")
      }
    }
    return lines
  }

  /// The host networks that have a public address on the job's possible nodes, and whether any of those nodes maps all
  /// ports on a public address.
  private static func publicNetworks(for job: JobDefinition, in state: StateStore)
    -> (networks: Set<String>, mapsIPv4: Bool, mapsIPv6: Bool)
  {
    let pool = job.nodePool.isEmpty ? "default" : job.nodePool
    let datacenters = Set(job.datacenters)
    let isAnywhere = datacenters.isEmpty || datacenters.contains { $0.contains("*") }
    var networks: Set<String> = []
    var mapsIPv4 = false
    var mapsIPv6 = false
    state.forEachNode { node in
      guard isAnywhere || datacenters.contains(node.datacenter), let profile = NodeProfile(node),
        pool == "all" || pool == profile.pool
      else { return }
      networks.formUnion(profile.resources.addresses.filter { IPAddress($0.address)?.isPublic == true }.map(\.alias))
      if profile.attributes[PublicAddress.attribute] != nil { mapsIPv4 = true }
      if profile.attributes[PublicAddress.ipv6Attribute] != nil { mapsIPv6 = true }
    }
    return (networks, mapsIPv4, mapsIPv6)
  }

  /// Whether the group has no network at all. A container's own `network_mode` overrides the mode of its group.
  private static func hasNoNetwork(_ group: JobGroup) -> Bool {
    group.networks.first?.mode == "none" && group.tasks.allSatisfy { $0.config["network_mode"] == nil }
  }

  /// One sentence for each port in a task's `resources` that names a `host_network`. Such ports all get the node's
  /// default address, which may be the public one that the job wants to avoid.
  static func refusals(of job: JobDefinition) -> [String] {
    var lines: [String] = []
    for task in job.groups.flatMap({ $0.tasks }) {
      for port in task.resources.networks.flatMap({ $0.ports }) where !["", "default"].contains(port.hostNetwork) {
        lines.append(
          "port \(port.label.quoted) in the resources of task \(task.name.quoted) would answer on the node's default "
            + "address, not on its host_network; move the network block into the group")
      }
    }
    return Array(lines.prefix(linesMax))
  }

  /// The ports of the group, and the task-level ports that were usual before Nomad 0.12.
  private static func ports(in resources: AllocatedResources) -> [(label: String, host: String)] {
    var ports = resources.ports.map { (label: $0.label, host: $0.hostIP) }
    for network in resources.tasks.flatMap({ $0.value.networks }) {
      ports += (network.reservedPorts + network.dynamicPorts).map { (label: $0.label, host: network.ip) }
    }
    return ports
  }
}
