import Base
import Templates
import Workload

/// Keeps the services of starting tasks unregistered until their ports are open, for TCP or UDP.
///
/// Each wait is limited, because a port may be opened only on demand, or only once peers have found each other.
struct PortWatch: Sendable {
  /// The IDs of the services that are held back. Stored with the allocation.
  var awaited: Set<String> = []
  /// When `advanced` is due; nil while no offered service is held back.
  private(set) var deadline: Instant?
  /// By service ID, when its time to open the port began.
  private var since: [String: Instant] = [:]
  /// The services that are not held back again, although some of their tasks have yet to start.
  private var released: Set<String> = []
  /// The tasks whose answer to `findPorts` is outstanding.
  private var asked: Set<String> = []
  private var found: Set<UInt16> = []
  private var hasSearchFailed = false

  /// Takes the answer to `findPorts`.
  mutating func take(_ ports: Set<UInt16>?, of task: String) {
    guard asked.remove(task) != nil else { return }
    if let ports { found.formUnion(ports) } else { hasSearchFailed = true }
  }

  /// The state after the steps that are due. Call it after `offered` has been updated.
  func advanced(in machine: AllocationMachine, at now: Instant, into out: inout [TaskDirective]) -> PortWatch {
    let isSettled = machine.tasks.allSatisfy { $0.isRunningWithoutStop || $0.isDead }
    if machine.hasEnded || (isSettled && awaited.isEmpty) { return PortWatch() }
    var next = PortWatch()
    // A restored allocation may not have defined its services yet.
    if machine.services.isStale, machine.services.defined.isEmpty { next.awaited = awaited }
    let offered = Set(machine.services.offered.map(\.id))
    let passing = Set(machine.services.checks.filter(\.provesOpenPort).map(\.check.serviceID))
    let main = Stage(of: machine.tasks.filter { $0.kind == .main }, machine.recovery)
    let stages = Dictionary(machine.tasks.map { ($0.task.name, Stage(of: [$0], machine.recovery)) }) { $1 }
    let peers = machine.serviceNamesInTemplates
    for service in machine.services.defined where !service.socketPorts.isEmpty && !peers.contains(service.name) {
      let id = service.id
      let stage = stages[service.owner.task] ?? main
      guard offered.contains(id) else {
        if stage.isDown || awaited.contains(id) { next.awaited.insert(id) }
        continue
      }
      guard awaited.contains(id) || stage.isNew else { continue }
      // Pulling an image takes as long as it takes, and depends on no peer.
      let start = stage.isInDriver ? now : since[id] ?? now
      let isOpen = hasSearchFailed || passing.contains(id) || !found.isDisjoint(with: service.socketPorts)
      if isOpen || released.contains(id) || now >= start + Self.limit(for: service, in: machine) {
        next.released.insert(id)
        continue
      }
      next.awaited.insert(id)
      next.since[id] = start
    }
    guard let newest = next.since.values.max() else { return next }
    let running = machine.tasks.filter(\.isRunningWithoutStop).map(\.task.name)
    next.asked = asked.intersection(running)
    let pause = min(max((now - newest) / 4, .milliseconds(100)), .seconds(1))
    next.deadline = earliest(deadline.flatMap { $0 > now ? $0 : nil }, now + (running.isEmpty ? .seconds(1) : pause))
    guard let deadline, deadline <= now else { return next }
    for task in running where next.asked.insert(task).inserted {
      out.append(.findPorts(TaskID(allocation: machine.id, task: task), inGroupNetwork: machine.network.group != nil))
    }
    return next
  }

  /// The first instances of a job wait least: no other serves in their place, and they may be looking for each other.
  /// Without a check nothing says that the port will ever open, so time must remain to become healthy.
  private static func limit(for service: ResolvedService, in machine: AllocationMachine) -> Interval {
    let isChecked = service.checks.contains { $0.countsForHealth && $0.request.port == service.port }
    let isFirst = !machine.joinsOthers && machine.tasks.allSatisfy { $0.state.restarts == 0 }
    // As in Compose, the name exists from the start: a web server in front of it refuses to start without it.
    if isFirst, machine.group.releaseRules != nil, !service.hasTraefikTags, machine.recovery != .afterReboot {
      return .zero
    }
    let given = machine.group.update?.healthyDeadline.bounded ?? .zero
    let healthyDeadline = given > .zero ? given : .minutes(5)
    if isChecked { return isFirst ? CheckHistory.startGrace : healthyDeadline }
    return min(isFirst ? .seconds(10) : .minutes(1), healthyDeadline / 2)
  }

  /// How far the tasks behind a service are.
  private struct Stage {
    /// One has not run since the allocation was created or the host has booted.
    let isNew: Bool
    let isDown: Bool
    let isInDriver: Bool

    init(of tasks: [TaskRun], _ recovery: AllocationRecovery) {
      let live = tasks.filter { !$0.isDead }
      isNew = live.contains {
        $0.state.startedAt.isZero || $0.phase == .lost || ($0.phase == .recovering && recovery == .afterReboot)
      }
      isDown = live.contains { $0.state.state != .running || $0.isRestartWanted }
      isInDriver = live.contains { $0.phase == .starting }
    }
  }
}

extension CheckRun {
  /// A job's own check has the last word, also for a runtime whose sockets the kernel does not list.
  fileprivate var provesOpenPort: Bool { check.countsForHealth && problem == nil }
}

extension AllocationServices {
  /// The services that are offered, but whose ports are not open yet.
  var awaitingPorts: [ResolvedService] { ports.awaited.isEmpty ? [] : offered.filter { ports.awaited.contains($0.id) } }
}

extension TemplateQuery {
  /// The service whose instances are asked for, from either catalog.
  var serviceName: String? {
    guard kind == .consul else { return kind == .service ? name : nil }
    let parts = name.prefix { $0 != "?" }.split(separator: "/")
    return parts.dropLast().last == "service" ? parts.last.map(String.init) : nil
  }
}
