import Base
import Workload

/// What `ReadinessWatch` requires of the tasks of one allocation.
struct ReadinessRule {
  /// Whether the group asks that all its new instances are judged, as converted Compose files do.
  let isRequested: Bool
  /// The group's own check says whether it is healthy, so only the ports to which visitors come are required.
  let hasCheck: Bool
  /// The container's ports that are published on the host's public address, and those of `listensKey`.
  private let published: Set<UInt16>
  /// The services that name a port of the allocation.
  private let services: [ResolvedService]
  /// A proxy of Consul Connect reaches its task on loopback.
  private let hasProxy: Bool

  /// The key of a group's `meta` that lists further ports to wait for, which have no port on the host.
  private static let listensKey = "nomadd_listens"
  /// From here on, Linux gives ports to sockets that ask for none, so they differ with each start.
  private static let ephemeralMin: UInt16 = 32768

  /// Nil if the group has turned checks off, or has nothing to look at.
  init?(for machine: AllocationMachine) {
    let defined = machine.services.defined
    guard let update = machine.group.update, !["manual", "task_states"].contains(update.healthCheck),
      !machine.job.type.runsToCompletion, !machine.allocation.isStep
    else { return nil }
    isRequested = machine.group.releaseRules != nil
    hasCheck = defined.contains { $0.checks.contains(where: \.countsForHealth) }
    guard isRequested || (update.canary > 0 && !hasCheck) else { return nil }
    // Peers may listen only once they have found each other.
    let peers = machine.serviceNamesInTemplates
    guard !defined.contains(where: { peers.contains($0.name) || $0.tags.contains(ResolvedService.earlyTag) })
    else { return nil }
    services = defined.filter { !$0.socketPorts.isEmpty }
    hasProxy = machine.group.services.contains { $0.has(\.connect) }
    let ports = isRequested ? machine.group.networks.flatMap { $0.reservedPorts + $0.dynamicPorts } : []
    let isPublic = ports.filter { $0.hostNetwork == PrivateNetwork.publicHostNetwork && $0.to > 0 }
    let listed = isRequested ? machine.group[json: \.meta][Self.listensKey]?.string?.split(separator: ",") : nil
    published = Set(isPublic.map { UInt16(clamping: $0.to) } + (listed ?? []).compactMap { UInt16($0) })
    if hasCheck, published.isEmpty, services.isEmpty { return nil }
    if services.isEmpty, machine.tasks.allSatisfy({ DriverCapabilities(of: $0.task.driver).runsOnHost }) { return nil }
  }

  /// The ports to which visitors will come. No other port is disturbed by a connection.
  var servedPorts: Set<UInt16> { published.union(services.flatMap(\.socketPorts)) }

  func record(of finding: ReadinessFinding) -> ReadinessRecord {
    let reachable = (finding.ports ?? []).subtracting(finding.isOnHost || hasProxy ? [] : finding.loopbackPorts)
    let own = reachable.filter { port in
      (!finding.isOnHost && port < Self.ephemeralMin) || published.contains(port)
        || services.contains { $0.socketPorts.contains(port) }
    }
    return ReadinessRecord(ports: own, passesImageCheck: finding.imageCheck.map { $0.problem == nil })
  }

  /// Why the allocation is not ready; nil if it is. `findings` and the predecessors' records are by task.
  func problem(
    _ findings: [String: ReadinessFinding], after former: [String: ReadinessRecord], in machine: AllocationMachine
  ) -> String? {
    let main = machine.tasks.filter { $0.kind == .main }.map(\.task)
    for task in main {
      guard let problem = findings[task.name]?.imageCheck?.problem,
        mustPassImageCheck(task, after: former[task.name], in: machine)
      else { continue }
      return "the HEALTHCHECK of its image fails: \(problem)"
    }
    // The kernel does not list the sockets of a sandboxing runtime.
    guard findings.values.allSatisfy({ $0.ports != nil }), main.allSatisfy({ $0.config["runtime"] == nil })
    else { return nil }
    let open = Set(findings.values.flatMap { record(of: $0).ports })
    func absence(of ports: Set<UInt16>, where reason: String) -> String {
      if let port = findings.values.flatMap(\.stalledPorts).filter(ports.contains).min() {
        return "it has opened port \(port), but accepts no connection there"
      }
      let isLocal = findings.values.contains { !$0.loopbackPorts.isDisjoint(with: ports) }
      let remark = isLocal ? " (only on localhost; bind 0.0.0.0)" : open.min().map { " (but on \($0))" } ?? ""
      return "it does not listen on port \(ports.min() ?? 0), where \(reason)\(remark)"
    }
    if let service = services.first(where: { $0.isRouted && open.isDisjoint(with: $0.socketPorts) }) {
      return absence(of: service.socketPorts, where: "it is routed")
    }
    if isRequested, let service = services.first(where: { !$0.hasTraefikTags && open.isDisjoint(with: $0.socketPorts) })
    {
      return absence(of: service.socketPorts, where: "its service is")
    }
    // Files often publish further ports that are open only at times, as for a debugger.
    if !services.contains(where: \.isRouted), !published.isEmpty, open.isDisjoint(with: published) {
      return absence(of: published, where: "it is published")
    }
    if hasCheck { return nil }
    // A job may move its server to any port that it names.
    let mapped = machine.group.networks.flatMap { $0.reservedPorts + $0.dynamicPorts }.map { UInt16(clamping: $0.to) }
    let named = servedPorts
    guard open.isDisjoint(with: named.union(mapped)) else { return nil }
    for task in main {
      guard let finding = findings[task.name], record(of: finding).passesImageCheck != true,
        let before = former[task.name]?.ports, !before.isEmpty
      else { continue }
      let wanted = finding.isOnHost ? named : before
      guard !wanted.isEmpty, open.isDisjoint(with: wanted) else { continue }
      return absence(of: wanted, where: finding.isOnHost ? "its service is" : "its predecessor did")
    }
    // A database takes long to initialize itself, and has no predecessor then.
    let isUnproven = findings.values.allSatisfy { $0.imageCheck == nil && !$0.isOnHost }
    if isRequested, former.isEmpty, open.isEmpty, isUnproven, isAwaitedAsHealthy(machine) {
      return "it listens on no port, and another service waits for it"
    }
    return nil
  }

  private func isAwaitedAsHealthy(_ machine: AllocationMachine) -> Bool {
    let order = machine.job.specification.order
    let awaited = GroupOrder.Dependency(group: machine.group.name, condition: .healthy)
    return machine.job.groups.contains { order.dependencies(of: $0.name).contains(awaited) }
  }

  /// An image's check is written for the image's own command and port. It fails for good in a worker that shares the
  /// image of a web server, and in many jobs from Nomad, which ignores it.
  private func mustPassImageCheck(_ task: JobTask, after former: ReadinessRecord?, in machine: AllocationMachine)
    -> Bool
  {
    if isAwaitedAsHealthy(machine) { return true }
    if let passed = former?.passesImageCheck { return passed }
    guard isRequested || former != nil else { return false }
    return services.contains(where: \.isRouted)
      || ["entrypoint", "command", "args"].allSatisfy { task.config[$0] == nil }
  }
}

extension ResolvedService {
  var hasTraefikTags: Bool { tags.contains { $0.lowercased().hasPrefix("traefik.") } }

  /// Whether its tags have Traefik send requests to its port.
  fileprivate var isRouted: Bool {
    let labels = tags.map { $0.lowercased() }.filter { $0.hasPrefix("traefik.") }
    let ports = labels.compactMap { $0.firstRange(of: ".server.port=") == nil ? nil : $0.split(separator: "=").last }
    return !labels.isEmpty && !labels.contains("traefik.enable=false")
      && ports.allSatisfy { UInt16($0).map(socketPorts.contains) ?? false }
  }
}
