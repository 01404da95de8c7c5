import Base
import Workload

/// Watches whether the tasks of an allocation stay up, so that a deployment or a drain can continue. Decides once.
struct HealthWatch: Hashable, Sendable {
  enum Decision: Hashable {
    case healthy
    case unhealthy(String)
  }

  private var minHealthyTime: Interval
  /// The version has run before, so an instance that listens has shown enough.
  private var isRollback = false
  private let limit: Interval
  private let failsAt: Instant
  private let usesChecks: Bool
  /// Exit code 0 is the allocation's end, and counts as health. For a step nothing else does.
  private var mayEnd = false, isStep = false
  /// Only the end of the tasks is awaited, for as long as that takes.
  private var awaitsEnd = false
  /// When all tasks became healthy.
  private var healthySince: Instant?
  /// When all tasks were first seen running after their last start.
  private var upSince: Instant?
  /// The longest run that has ended in a crash. A crash loop may be slower than `minHealthyTime`, so the present run
  /// must outlast it. That delays health, but never denies it.
  private var longestFailedRun = Interval.zero
  /// A service is not registered yet because its port is not open. That delays health, but never denies it.
  private var awaitsPort = false
  /// Under `ReleaseRules`, what has no check and does not listen only has to stay up, from its start on.
  private var mayBeWorker: Bool = false
  private var countsFromStart: Bool = false
  /// Whether the allocation takes over another's traffic. If so, it is not healthy while external checks or maintenance
  /// mode exclude it in Consul. For an allocation that is updated in place, the exclusion loses no traffic.
  var mustGetTraffic = false

  /// Nil when the operator sets health manually. `wasHealthy`: the allocation is only updated in place.
  init?(_ allocation: Allocation, _ group: JobGroup, wasHealthy: Bool = false, at now: Instant) {
    let migrate = group.migrate ?? .defaults
    var rule = (check: migrate.healthCheck, minHealthyTime: migrate.minHealthyTime, limit: migrate.healthyDeadline)
    if allocation.deploymentID != nil, let update = group.update {
      rule = (update.healthCheck, update.minHealthyTime, update.healthyDeadline)
    }
    guard rule.check != "manual" else { return nil }
    usesChecks = rule.check != "task_states"
    mayEnd = allocation.mayEnd
    isStep = allocation.isStep
    minHealthyTime = rule.minHealthyTime
    if group.releaseRules != nil {
      mayBeWorker = (group.services + group.tasks.flatMap(\.services)).allSatisfy(\.checks.isEmpty)
      isRollback = allocation.job?.isRollback == true
      // A program that refuses its files ends at once, and must not count as healthy meanwhile.
      if isRollback { minHealthyTime = min(minHealthyTime, .seconds(1)) }
      if wasHealthy { minHealthyTime = .zero }
    }
    limit = rule.limit > .zero ? rule.limit : .minutes(5)
    failsAt = now + limit
  }

  /// Watches an allocation after a template has restarted it. `health_check = "manual"` is treated like `checks`.
  init(_ update: UpdateStrategy, at now: Instant) {
    usesChecks = update.healthCheck != "task_states"
    minHealthyTime = max(.zero, min(update.minHealthyTime, .hours(24)))
    limit = update.healthyDeadline > .zero ? min(update.healthyDeadline, .hours(24)) : .minutes(5)
    failsAt = now + limit
  }

  static func isNeeded(_ type: JobType, _ allocation: Allocation) -> Bool {
    !type.runsToCompletion && allocation.health?.isHealthy == nil && !allocation.isTerminal
  }

  var deadline: Instant? {
    awaitsEnd ? nil : earliest(failsAt, awaitsPort ? nil : healthyAt)
  }

  /// Whether all is well so far, and only time has to pass.
  var isInCrashWindow: Bool { healthySince != nil && !awaitsPort && !awaitsEnd && !isStep && longestFailedRun == .zero }

  private var healthyAt: Instant? {
    guard let healthySince, let upSince else { return nil }
    let start: Instant = countsFromStart ? upSince : healthySince
    return max(healthySince, start + minHealthyTime, min(upSince + longestFailedRun + minHealthyTime, failsAt))
  }

  /// Returns nil while health is undecided. A task's restart begins `min_healthy_time` anew.
  mutating func decide(_ tasks: [TaskRun], _ services: AllocationServices, at now: Instant) -> Decision? {
    let watched = tasks.filter { $0.kind != .poststop }
    if watched.contains(where: \.hasFailed) { return .unhealthy("Unhealthy because of failed task") }
    if mayEnd {
      if tasks.areDone { return .healthy }
      let main = watched.filter { $0.kind == .main }
      awaitsEnd = isStep ? main.contains { !$0.state.startedAt.isZero } : main.allSatisfy(\.isDead)
      if awaitsEnd { return tasks.allSatisfy(\.isDead) ? .unhealthy("Unhealthy because of dead task") : nil }
    }
    let mayExit = { [mayEnd] (task: TaskRun) in task.kind == .main ? mayEnd : !task.isSidecar }
    if watched.contains(where: { $0.isDead && !mayExit($0) }) {
      return .unhealthy("Unhealthy because of dead task")
    }
    let isUp = watched.allSatisfy { ($0.state.state == .running && !$0.isRestartWanted) || ($0.isDead && mayExit($0)) }
    if !isUp, let upSince, !watched.contains(where: \.isRestartWanted) {
      longestFailedRun = max(longestFailedRun, now - upSince)
    }
    upSince = isUp ? upSince ?? now : nil
    if let failure = services.failure { return .unhealthy(failure.text) }
    if let refusal = services.refusal, refusal.isFinal { return .unhealthy(refusal.text) }
    countsFromStart = mayBeWorker && !services.readiness.isListening
    if isRollback, services.readiness.isListening { minHealthyTime = .zero }
    let exclusion = mustGetTraffic ? services.exclusion?.text : nil
    // In every `health_check` mode, a version that Consul does not list must not replace a listed version.
    let problem = usesChecks ? services.problem ?? services.recoveryProblem ?? exclusion : services.registrationProblem
    healthySince = isUp && problem == nil && services.readiness.problem == nil ? healthySince ?? now : nil
    awaitsPort = now < failsAt && services.awaitingPorts.contains(where: \.checks.isEmpty)
    if let healthyAt, now >= healthyAt, !awaitsPort { return .healthy }
    guard now >= failsAt else { return nil }
    let deadline = "healthy_deadline of \(GoDuration.text(limit))"
    if isUp, let problem = services.readiness.problem { return .unhealthy("Not ready by \(deadline): \(problem)") }
    if isUp, let problem { return .unhealthy("Services not healthy by \(deadline): \(problem)") }
    return .unhealthy(
      isUp
        ? "Task not running for min_healthy_time of \(GoDuration.text(minHealthyTime)) by \(deadline)"
        : "Task not running by \(deadline)")
  }
}
