import Base
import JSON
import State
import Wire
import Workload

/// Warns about service names and uses of Consul's catalog that will not work as the job expects.
struct DiscoveryWarnings {
  private let job: JobDefinition
  private let state: StateStore
  private var hasClientWithoutConsul = false
  private let jobBytes: Int
  /// The groups, by their own names and those of their tasks.
  private var groupsByPart: [String: JobGroup] = [:]
  private var lookupBytesLeft = DiscoveryWarnings.lookupBytesMax
  private var hasConsul = false
  private var hasTaskDNS = false
  private var hasPrivateNetwork = false
  private var hasCatalogOnNodeAddress = false
  /// The namespaces that the clients' Consul-compatible catalogs show; empty if no client serves one.
  private var catalogNamespaces: Set<String> = []

  private static let reservedNames: Set<String> = ["consul", "nomad", "nomad-client"]
  private static let linesMax = 8
  /// Small jobs are validated on the event loop, so the number of nodes and tasks examined is limited.
  private static let nodesMax = 64, tasksMax = 64
  /// Looking up a name reads a whole job, so names beyond this many bytes of jobs get no warning about their ports.
  private static let lookupBytesMax = 4 << 20

  /// One sentence for each problem.
  static func warnings(for job: JobDefinition, in state: StateStore) -> [String] {
    // Created on first use, because that reads the nodes.
    var examiner: DiscoveryWarnings?
    var lines: [String] = []
    for (group, task) in job.groups.flatMap({ group in group.tasks.map { task in (group, task) } }).prefix(tasksMax) {
      let mentions = ServiceMentions(of: task)
      guard !mentions.names.isEmpty || mentions.catalogOption != nil else { continue }
      var known = examiner ?? DiscoveryWarnings(job, state)
      let hasOwnDNS = group.networks.first?.dns != nil || task.config["dns_servers"] != nil
      var problems = [known.catalogProblem(mentions)]
      for name in mentions.names {
        let problem = hasOwnDNS ? nil : known.namesakeProblem(name, usedBy: task, in: group)
        problems.append(problem ?? known.problem(name, hasOwnDNS: hasOwnDNS))
      }
      examiner = known
      if task.driver == "raw_exec" { problems.append(known.hostResolverProblem(mentions)) }
      for case let problem? in problems {
        let line = "task \(task.name.quoted) \(problem)"
        if !lines.contains(line), lines.count < linesMax { lines.append(line) }
      }
    }
    let ports = job.groups.flatMap { group in group.networks.flatMap { network in network.reservedPorts } }
    if let port = ports.first(where: { port in port.value == 53 }), DiscoveryWarnings(job, state).hasTaskDNS {
      lines.append(
        "port \(port.label.quoted) is 53, which clients hold on their bridges; listen only on the node's address, or "
          + "set task_dns = false on the clients that run this job")
    }
    let services = job.groups.flatMap { group in Array(group.services) + group.tasks.flatMap { Array($0.services) } }
    let reserved = services.first { service in reservedNames.contains(service.name) }
    if let name = reserved?.name, DiscoveryWarnings(job, state).hasTaskDNS {
      lines.append("service \(name.quoted) has a name that the clients' DNS and catalog keep for the agents; rename it")
    }
    return lines
  }

  private init(_ job: JobDefinition, _ state: StateStore) {
    self.job = job
    self.state = state
    jobBytes = job.byteCount
    for group in job.groups {
      for name in [group.name] + group.tasks.map(\.name) { groupsByPart[name.lowercased()] = group }
    }
    _ = state.forEachNode(from: NodeID(high: 0, low: 0), limit: Self.nodesMax) { node in
      if node.attribute("consul.datacenter") != nil {
        hasConsul = true
      } else if node.attribute("consul.version")?.hasSuffix("+nomadd") == true {
        // A nomadd client without Consul advertises a stand-in version with this suffix.
        hasClientWithoutConsul = true
      }
      if node.attribute(DiscoveryAttribute.taskDNS) != nil { hasTaskDNS = true }
      if node.attribute(PrivateNetwork.Attribute.range) != nil { hasPrivateNetwork = true }
      if node.attribute(DiscoveryAttribute.catalogOnNodeAddress) != nil { hasCatalogOnNodeAddress = true }
      let shown = node.attribute(DiscoveryAttribute.consulCatalog) ?? ""
      catalogNamespaces.formUnion(shown.split(separator: ",").map(String.init))
    }
  }

  /// Whether it is certain that no client has Consul. False if some nodes were not examined.
  private var lacksConsul: Bool { hasClientWithoutConsul && !hasConsul && state.nodeCount <= Self.nodesMax }

  private var isShownInCatalog: Bool {
    catalogNamespaces.isEmpty ? job.key.namespace == "default" : !catalogNamespaces.isDisjoint(with: [namespace, "*"])
  }

  private var namespace: String { job.key.namespace }

  private func catalogProblem(_ mentions: ServiceMentions) -> String? {
    let name = mentions.names.first { name in name.domain == .consul && name.service == "consul" }
    guard lacksConsul, let sign = mentions.catalogOption ?? name?.text else { return nil }
    guard catalogNamespaces.isEmpty else {
      guard mentions.usesNodeAddress, !hasCatalogOnNodeAddress else {
        if isShownInCatalog { return nil }
        return "reads Consul's catalog (\(sign)), which does not show the namespace \(namespace.quoted); if it needs "
          + "the services there, add that to the clients' consul_catalog.namespaces"
      }
      return "seems to look for Consul (\(sign)) at its node's address, where the catalog does not listen; set "
        + "listen_on_node_address = true in the clients' consul_catalog block"
    }
    let block = mentions.usesNodeAddress ? "{ listen_on_node_address = true }" : "{}"
    return "looks for Consul (\(sign)), which the clients do not have; to let them serve Consul's catalog, add "
      + "consul_catalog \(block) to their client block"
  }

  private func hostResolverProblem(_ mentions: ServiceMentions) -> String? {
    guard hasTaskDNS, lacksConsul, let name = mentions.names.first(where: { $0.domain != .plain }) else { return nil }
    return "uses \(name.text), but raw_exec tasks have the host's resolver; unless that forwards such names to the "
      + "client's port 4653, use the driver exec"
  }

  /// Compose gives each container a name, so its users expect that of a group or task to resolve.
  private mutating func namesakeProblem(_ name: ServiceMentions.Name, usedBy user: JobTask, in home: JobGroup)
    -> String?
  {
    let hasOtherNames = user.config["extra_hosts"] != nil || user.config["network_mode"] != nil
    guard hasTaskDNS, name.domain == .plain, !hasOtherNames, ![user.name, home.name].contains(name.service),
      let owner = groupsByPart[name.service]
    else { return nil }
    lookupBytesLeft -= jobBytes
    guard lookupBytesLeft >= 0, !AmbiguousNames.serviceNames(of: job).contains(name.service) else { return nil }
    let found = state.services(named: ScopedName(name.service, in: namespace)).first { $0.jobID != job.id }
    return "connects to \(name.text), which finds \(found.map { "the job \($0.jobID.quoted)" } ?? "nothing"), because "
      + "only services have names; add to the group \(owner.name.quoted): service { name = \(name.service.quoted) }"
  }

  private mutating func problem(_ name: ServiceMentions.Name, hasOwnDNS: Bool) -> String? {
    guard hasTaskDNS else {
      guard lacksConsul, name.domain != .plain, !hasOwnDNS else { return nil }
      return "uses \(name.text), but the clients are not the name servers of their tasks; unless the hosts resolve "
        + "that name, set task_dns = true in their client block"
    }
    var target = name.namespace ?? namespace
    if name.namespace == nil, name.domain == .nomad || (name.domain == .consul && lacksConsul && !isShownInCatalog) {
      target = "default"
      if target != namespace, !blocks(of: name.service, in: namespace).isEmpty {
        let other = name.domain == .consul ? ", or add it to the clients' consul_catalog.namespaces" : ""
        return "uses \(name.text), which does not cover the namespace \(namespace.quoted); write "
          + "\(name.service).service.\(namespace).nomad\(other)"
      }
    }
    let found = name.needsFixedPort ? blocks(of: name.service, in: target) : []
    guard let first = found.first, found.count <= Self.tasksMax,
      !(hasPrivateNetwork && found.contains(where: Self.hasOwnAddress))
    else {
      return nil
    }
    if found.allSatisfy({ Self.hasOwnAddress($0) && $0.service.port.isEmpty && $0.group.networks.isEmpty }) {
      return "connects to \(name.text), but the service \(name.service.quoted) has no port, and the clients have no "
        + "private network; give it a static port"
    }
    guard found.allSatisfy(Self.hasDynamicPort) else { return nil }
    return "connects to \(name.text), but the service \(name.service.quoted) has a dynamic port, and a name gives only "
      + "the address; make its port \(first.service.port.quoted) static, or read the port in a template"
  }

  /// The blocks that define a service: those of the submitted job, or else those of a running instance's group.
  private mutating func blocks(of name: String, in namespace: String) -> [(service: ServiceBlock, group: JobGroup)] {
    func matches(in group: JobGroup, ofJob jobName: String) -> [(service: ServiceBlock, group: JobGroup)] {
      group.namedServices(inJob: jobName).filter { $0.name == name }.map { ($0.block, group) }
    }
    lookupBytesLeft -= jobBytes
    guard lookupBytesLeft >= 0 else { return [] }
    let own = namespace == self.namespace ? job.groups.flatMap { group in matches(in: group, ofJob: job.name) } : []
    guard own.isEmpty else { return own }
    let instance = state.services(named: ScopedName(name, in: namespace)).first
    // A warning must not reveal the jobs of another namespace.
    guard namespace == self.namespace, let group = instance?.allocation.flatMap(state.allocation)?.group else {
      return []
    }
    lookupBytesLeft -= group.byteCount
    guard lookupBytesLeft >= 0 else { return [] }
    return matches(in: group, ofJob: instance?.jobID ?? "")
  }

  /// Whether a private network gives the service the address of its container or group, at which all ports answer.
  private static func hasOwnAddress(_ block: (service: ServiceBlock, group: JobGroup)) -> Bool {
    let (service, group) = block
    let port = group.networks.flatMap { network in network.ports }.first { port in port.label == service.port }
    guard ["", "auto"].contains(service.addressMode), service.address.isEmpty,
      ["", "default"].contains(port?.hostNetwork ?? "")
    else { return false }
    return group.networks.first?.mode == "bridge"
      || group.tasks.contains { task in
        task.lifecycle == nil && ["docker", "podman"].contains(task.driver)
          && ["", "default", "bridge"].contains(task.config["network_mode"]?.string ?? "")
      }
  }

  private static func hasDynamicPort(_ block: (service: ServiceBlock, group: JobGroup)) -> Bool {
    guard ["", "auto", "host"].contains(block.service.addressMode) else { return false }
    let networks = block.group.networks + block.group.tasks.flatMap { task in task.resources.networks }
    return networks.contains { network in network.dynamicPorts.contains { port in port.label == block.service.port } }
  }
}
