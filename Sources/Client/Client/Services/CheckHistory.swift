import Base
import Wire
import Workload

/// Decides from the results of one check whether the servers are told that it fails. It survives task restarts.
///
/// A single failure is ignored. The check counts as failing after two failures among its last four results, and as
/// passing after two successes in a row. If it soon fails again, it must pass for longer each time, so that flapping
/// causes few Raft writes. A group's `ReleaseRules.retries` replaces all that by Docker's rule.
struct CheckHistory: Record, Sendable {
  /// The failure that is reported to the servers; nil while the check counts as passing.
  private(set) var failure: FailingCheck?
  /// Whether the check has ever passed in this allocation.
  private(set) var hasEverPassed = false
  /// One bit for each of the last four results, set for a failure. The newest is the lowest.
  private var recentFailureBits: UInt8 = 0
  private var failuresInARow = 0
  /// So many failures in a row make the check fail, and one success ends that.
  var retries: Int?
  private var passingSince: Instant?
  private var changedAt: Instant?
  /// How long the check must pass before its failure ends.
  private(set) var holdTime = Interval.zero
  /// The end of the time that a task has to get ready. Nil once the check has passed.
  private var graceEndsAt: Instant?
  /// When the task started. Nil once the check has passed.
  private var startedAt: Instant?
  /// The longest that the check has taken to pass after a start.
  private var startupTime: Interval?
  /// Until when a failure is likely to end soon, because a task has restarted that had passed the check.
  private var recoversUntil: Instant?

  /// A task that starts has this long to pass its checks, or the `grace` of its `check_restart`. A task that has passed
  /// them before has twice the time that it took then, within the bounds below.
  static let startGrace = Interval.seconds(30)
  static let shortestStartGrace = Interval.seconds(3), longestStartGrace = Interval.minutes(2)
  /// A failure this soon after the end of the last one counts as flapping.
  static let flapWindow = Interval.minutes(1)
  static let holdTimeMin = Interval.seconds(5)
  static let holdTimeMax = Interval.minutes(2)
  /// While a check fails, a new reason is reported at most this often.
  static let reasonUpdateInterval = Interval.minutes(1)

  /// Only these two fields are stored. The others are measured again after an agent restart.
  mutating func declare(_ field: inout Fields) {
    field("Failure", &failure)
    field("HasEverPassed", &hasEverPassed)
  }

  /// Whether the check has not passed since its task started, and still has time to.
  func isInGrace(at now: Instant) -> Bool { graceEndsAt.map { now < $0 } ?? false }

  /// Whether the check should run more often, so that a failure does not outlast the restart by two intervals.
  func expectsRecovery(at now: Instant) -> Bool { failure != nil && recoversUntil.map { now < $0 } == true }

  mutating func recordStart(grace: Interval, at now: Instant) {
    let usual = startupTime.map { min(max($0 * 2, Self.shortestStartGrace), Self.longestStartGrace) }
    graceEndsAt = now + max(grace, usual ?? Self.startGrace)
    startedAt = now
    if hasEverPassed { recoversUntil = now + max(Self.startGrace, usual ?? .zero) }
    // The reported reason is about the former run, so the next one replaces it at once.
    if failure != nil { changedAt = nil }
    recentFailureBits = 0
    failuresInARow = 0
    passingSince = nil
  }

  mutating func recordSuccess(at now: Instant) {
    let since = passingSince ?? now
    let isConfirmed = retries != nil || (passingSince != nil && now >= since + holdTime)
    failuresInARow = 0
    passingSince = since
    hasEverPassed = true
    graceEndsAt = nil
    if let start = startedAt.take() { startupTime = max(startupTime ?? .zero, now - start) }
    recentFailureBits = (recentFailureBits << 1) & 0b1111
    guard let kind = failure?.kind, kind == .starting || isConfirmed else { return }
    failure = nil
    recentFailureBits = 0
    changedAt = kind == .starting ? nil : now
  }

  /// Records a failed result. `describe` is called only if the failure may have to be reported to the servers.
  mutating func recordFailure(as kind: FailingCheck.Kind, at now: Moment, describe: () -> FailingCheck) {
    passingSince = nil
    recentFailureBits = (recentFailureBits << 1 | 1) & 0b1111
    failuresInARow += 1
    let timeSinceChange = changedAt.map { now.instant - $0 }
    var since = now.wall
    if let failure {
      // A restart does not turn `unhealthy` back into `starting`.
      let keepsKind = kind == failure.kind || kind == .starting
      guard !keepsKind || timeSinceChange.map({ $0 >= Self.reasonUpdateInterval }) ?? true else { return }
      if keepsKind || !hasEverPassed { since = failure.since }
    } else if let retries, kind != .starting {
      guard failuresInARow >= retries else { return }
    } else {
      guard recentFailureBits.nonzeroBitCount >= 2 else { return }
      let isFlapping = timeSinceChange.map { $0 < Self.flapWindow } ?? false
      holdTime = isFlapping ? min(max(holdTime * 2, Self.holdTimeMin), Self.holdTimeMax) : .zero
    }
    var fresh = describe()
    fresh.kind = kind == .starting ? failure?.kind ?? kind : kind
    fresh.since = since
    failure = fresh
    changedAt = now.instant
  }
}

extension FailingCheck.Kind {
  /// The sort order by severity, in which 0 is the most severe.
  fileprivate var rank: Int { self == .unhealthy ? 0 : self == .starting ? 1 : 2 }
}

/// Tracks the health of an allocation's checks throughout its lifetime.
extension AllocationMachine {
  /// The worst failing check of each service, the worst first.
  var failingChecks: [FailingCheck] {
    guard ending == nil, !hasEnded else { return [] }
    let all = services.histories.values.compactMap(\.failure) + services.consul.criticalChecks
    var seen: Set<String> = []
    let worst = all.sorted { ($0.kind.rank, $0.serviceID, $0.check) < ($1.kind.rank, $1.serviceID, $1.check) }
      .filter { seen.insert($0.serviceID).inserted }
    return Array(worst.prefix(FailingCheck.countMax))
  }

  /// The description of a running allocation. Unlike `failingChecks`, Nomad's servers keep it and Nomad's CLI shows it.
  var runningDescription: String {
    if let paused = tasks.first(where: { $0.state.state == .running && $0.isPaused }) {
      return Allocation.pausedContainerPrefix + paused.task.name
    }
    if let syncProblem = services.consul.syncProblem { return Allocation.serviceProblemPrefix + syncProblem }
    let gap = missingTemplateDataText
    guard let worst = failingChecks.first, worst.kind == .unhealthy else {
      return gap.map { Allocation.templateProblemPrefix + $0 }
        ?? (isReady ? Allocation.readyDescription : "Tasks are running")
    }
    return Allocation.checkProblemPrefix + "\(worst.check.quoted) of the service \(worst.service.quoted): "
      + worst.problem + (gap.map { "; " + $0 } ?? "")
  }

  /// Whether the allocation serves, and only the window for a crash keeps it from being healthy.
  var isReady: Bool { health?.isInCrashWindow == true && group.releaseRules != nil }

  /// Adds the latest result of `run` to the check's history.
  mutating func recordResult(of run: CheckRun, at now: Moment) {
    guard !run.usesConsulResult else { return }
    var history = services.histories[run.check.id] ?? CheckHistory()
    history.retries = group.releaseRules?.retries
    let before = history.failure
    if let problem = run.problem {
      let isAwaited = !history.hasEverPassed && (health != nil || tasks.contains { $0.isBeforeFirstStart })
      let isRestarting =
        services.isAwaitedOnRequest(run.check.id) && tasks.contains { tasks.isBetweenRuns($0.task.name) }
      let isStarting = isAwaited || isRestarting || history.isInGrace(at: now.instant)
      let kind: FailingCheck.Kind = !run.check.countsForHealth ? .unready : isStarting ? .starting : .unhealthy
      history.recordFailure(as: kind, at: now) { describe(run.check, problem: problem) }
    } else {
      history.recordSuccess(at: now.instant)
    }
    services.histories[run.check.id] = history
    if history.failure != before { isChanged = true }
  }

  /// Builds the report of a failing check. Names and errors are redacted, since they may contain template secrets.
  func describe(_ check: ServiceCheck, problem: String) -> FailingCheck {
    func redactedAndClipped(_ text: String) -> String {
      String(decoding: redactedForAllTasks(text).utf8.prefix(FailingCheck.textBytesMax), as: UTF8.self)
    }
    var failure = FailingCheck()
    failure.serviceID = check.serviceID
    failure.service = redactedAndClipped(check.service)
    // The default name has quotation marks, which every message would escape. They are removed after redaction.
    failure.check = redactedAndClipped(check.name).filter { $0 != "\"" }
    failure.problem = redactedAndClipped(problem)
    return failure
  }

  /// Gives the checks of a task that has just started, and those of its group, time to pass.
  mutating func recordStartForChecks(of task: String, at now: Instant) {
    for service in services.defined where service.owner.task.isEmpty || service.owner.task == task {
      for check in service.checks {
        var history = services.histories[check.id] ?? CheckHistory()
        // A restart that a user asked for gets the full grace period, because the instance gets no traffic meanwhile.
        let least = services.isAwaitedOnRequest(check.id) ? CheckHistory.startGrace : .zero
        history.recordStart(grace: max(check.grace, least), at: now)
        services.histories[check.id] = history
      }
    }
  }

  /// Forgets the checks that the job no longer has, and those that Consul has taken over.
  mutating func pruneCheckHistories() {
    let own = services.defined.filter { $0.consul == nil || !services.consul.isUsed }
    let kept = Set(own.flatMap(\.checks).map(\.id))
    for (id, history) in services.histories where !kept.contains(id) {
      services.histories[id] = nil
      if history.failure != nil { isChanged = true }
    }
  }
}

extension TaskRun {
  var isBeforeFirstStart: Bool { kind == .main && state.startedAt.isZero }
}
