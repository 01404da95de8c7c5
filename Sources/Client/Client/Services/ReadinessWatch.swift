import Base
import Workload

/// Stands in for a check in groups that have none: a canary, or a new instance of a group that asks for it, must pass
/// its image's `HEALTHCHECK`, or at least listen. Under `ReleaseRules` a group with a check must accept visitors too.
/// The other instances of such groups are looked at too, but only to
/// leave a `ReadinessRecord`, by which a server that hangs is told from a worker that never listens.
struct ReadinessWatch: Sendable {
  /// Why the allocation is not healthy yet.
  private(set) var problem: String?
  /// Whether services with a port stay unregistered, because other instances serve meanwhile.
  private(set) var withholdsServices = false
  /// Whether the job's allocations must be given to `take(siblings:of:)`.
  private(set) var wantsSiblings = false
  private(set) var deadline: Instant?

  /// One run of a task.
  private struct Probe {
    let startedAt: WallTime
    let since: Instant
    var askedAt: Instant?
    var answeredAt: Instant?
    var finding: ReadinessFinding?
    var record: ReadinessRecord?
    /// How many looks have not found out which ports are open.
    var blindCount = 0
  }

  private var probes: [String: Probe] = [:]
  /// The predecessors' records by task; nil until the servers have answered.
  private var former: [String: ReadinessRecord]?
  /// An update in place starts nothing new, so an allocation is judged only until it is first healthy.
  private var wasHealthy = false
  private var hasExplained = false

  /// How long after its start a task is looked at for its record alone.
  private static let recordingTime = Interval.minutes(5)
  /// How long a task starts before an event says what it lacks.
  private static let patience = Interval.seconds(10)
  private static let blindCountMin = 3
  /// Docker's default, for an image that states no timeout.
  private static let imageCheck = CheckRequest(kind: .script, host: "", port: 0, timeout: .seconds(30))

  /// Whether a task has been seen with an open port in its present run.
  var isListening: Bool { probes.values.contains { $0.record?.ports.isEmpty == false } }

  /// Takes the answer to `probeReadiness`.
  mutating func take(_ finding: ReadinessFinding, of task: String, at now: Instant) {
    guard probes[task]?.askedAt.take() != nil else { return }
    probes[task]?.answeredAt = now
    if finding.ports == nil {
      // One look can fail, as on a busy host or at an exit, and must not pass for a runtime that hides its ports.
      probes[task]?.blindCount += 1
      guard probes[task]?.finding?.ports == nil, probes[task]?.blindCount ?? 0 >= Self.blindCountMin else { return }
    }
    probes[task]?.finding = finding
  }

  mutating func take(siblings: [Allocation], of own: Allocation) {
    guard wantsSiblings else { return }
    var records: [String: ReadinessRecord] = [:]
    for other in siblings where other.groupName == own.groupName && other.health?.isHealthy == true {
      for (task, state) in other.taskStates() {
        if let record = ReadinessRecord.read(from: state) {
          records[task] = record.common(with: records[task] ?? record)
        }
      }
    }
    former = records
    wantsSiblings = false
  }

  /// Takes the steps that are due. Call it after tasks have started and stopped, and before health is decided.
  static func advance(in machine: inout AllocationMachine, at now: Moment, into out: inout [TaskDirective]) {
    var watch = machine.services.readiness
    defer { machine.services.readiness = watch }
    watch.deadline = nil
    guard !machine.services.isStale else { return }
    if machine.allocation.health?.isHealthy == true { watch.wasHealthy = true }
    (watch.problem, watch.wantsSiblings, watch.withholdsServices) = (nil, false, false)
    guard let rule = ReadinessRule(for: machine) else { return }
    watch.record(&machine, rule, at: now.instant)
    let isCanary = machine.allocation.health?.isCanary == true
    if !watch.wasHealthy, machine.allocation.deploymentID != nil, isCanary || rule.isRequested {
      watch.judge(&machine, rule, at: now)
      watch.withholdsServices = watch.problem != nil && (isCanary || (machine.joinsOthers && machine.group.count > 1))
    }
    watch.ask(about: machine, rule, at: now.instant, into: &out)
  }

  /// Keeps a probe for each running task, and writes down what it has found.
  private mutating func record(_ machine: inout AllocationMachine, _ rule: ReadinessRule, at now: Instant) {
    var running: [String: Probe] = [:]
    for (index, run) in machine.tasks.enumerated()
    where run.isRunningWithoutStop && (run.kind == .main || run.isSidecar) {
      let start = run.state.startedAt.wall
      var probe =
        probes[run.task.name].flatMap { $0.startedAt == start ? $0 : nil } ?? Probe(startedAt: start, since: now)
      if let record = probe.finding.map(rule.record), record != probe.record {
        probe.record = record
        record.write(to: &machine.tasks[index].state)
        machine.isChanged = true
      }
      running[run.task.name] = probe
    }
    probes = running
  }

  private mutating func judge(_ machine: inout AllocationMachine, _ rule: ReadinessRule, at now: Moment) {
    if machine.job.version == 0 || rule.hasCheck { former = [:] }
    wantsSiblings = former == nil && machine.health != nil
    let main = machine.tasks.filter { $0.kind == .main && !$0.isDead }
    guard !main.isEmpty else { return }
    let isLate = probes.values.contains { now.instant >= $0.since + Self.patience }
    var findings = probes.compactMapValues(\.finding)
    // A run may be too short to be looked at.
    for run in main where run.hasRepeated && findings[run.task.name] == nil {
      findings[run.task.name] = ReadinessFinding(ports: [])
    }
    guard main.allSatisfy({ findings[$0.task.name] != nil }), former != nil || !wantsSiblings else {
      problem = "its ports and its image's HEALTHCHECK have not been examined yet"
      return
    }
    problem = rule.problem(findings, after: former ?? [:], in: machine)
    guard let problem, isLate, !hasExplained, let index = machine.tasks.firstIndex(where: { $0.kind == .main })
    else { return }
    hasExplained = true
    machine.tasks[index].addEvent(TaskEventType.notReady, problem, at: now)
    machine.isChanged = true
  }

  private mutating func ask(
    about machine: AllocationMachine, _ rule: ReadinessRule, at now: Instant, into out: inout [TaskDirective]
  ) {
    let ports = problem == nil ? [] : rule.servedPorts
    let imageCheck = rule.hasCheck ? nil : Self.imageCheck
    let isUndecided = machine.health != nil && !wasHealthy
    for (name, probe) in probes.sorted(by: { $0.key < $1.key }) where probe.askedAt == nil {
      if let last = probe.answeredAt {
        let age = last - probe.since
        let hasShownAll = probe.record.map { !$0.ports.isEmpty && $0.passesImageCheck != false } ?? false
        guard isUndecided || problem != nil || (!hasShownAll && age < Self.recordingTime) else { continue }
        let isAwaited = isUndecided && problem != nil
        let due = last + min(max(age / 4, .milliseconds(isAwaited ? 100 : 2000)), .seconds(isAwaited ? 2 : 30))
        guard now >= due else {
          deadline = earliest(deadline, due)
          continue
        }
      }
      probes[name]?.askedAt = now
      let id = TaskID(allocation: machine.id, task: name)
      out.append(.probeReadiness(id, inGroupNetwork: machine.network.group != nil, trying: ports, imageCheck))
    }
  }
}
