import Audit
import Base

/// After a restart that a user has asked for, a service returns to the catalog only when the checks that passed before
/// pass again. The request is answered then too, so `nomad job restart` takes one instance away at a time.
struct RestartProbation: Sendable {
  /// The IDs of the checks that must pass again.
  let checks: Set<String>
  /// The highest `CheckRun.number` before the restart. A check with a number up to this one was not interrupted, so its
  /// service stays registered.
  let lastRunNumber: Int
  let endsAt: Instant
  /// A user has asked for the restart, and is told if it fails.
  var isRequested = false

  /// How long the checks may take after the tasks have exited, unless the `grace` of a `check_restart` is longer.
  static let defaultTimeout = Interval.minutes(2)
  /// The most that is added to `defaultTimeout` for the first results of Consul's checks.
  private static let probingMax = Interval.minutes(10)

  /// Takes over from a probation that is under way. `stopping` is how long the tasks may take to exit. With
  /// `awaitsFailing`, the checks that passed once and fail now must pass again too.
  init(of services: AllocationServices, stopping: Interval, awaitsFailing: Bool = false, at now: Instant) {
    let earlier = services.restartProbation
    let passing = services.checks.filter { run in
      let passedOnce = awaitsFailing && services.histories[run.check.id]?.hasEverPassed == true
      return run.check.countsForHealth && (passedOnce || (run.hasPassed && run.problem == nil))
    }
    checks = Set(passing.map(\.check.id)).union(earlier?.awaitedChecks(in: services).map(\.id) ?? [])
    lastRunNumber = earlier?.lastRunNumber ?? services.nextNumber
    // The client can run its own checks more often, but not those of Consul.
    let delays = services.offered.compactMap(\.consul).flatMap(\.resultDelays.values)
    let probing = services.consul.isUsed ? min(delays.max() ?? .zero, Self.probingMax) : .zero
    // A check that has been flapping must pass for this long before it counts.
    let holding = services.histories.values.map(\.holdTime).max() ?? .zero
    let starting = max(services.checks.map(\.check.grace).max() ?? .zero, Self.defaultTimeout)
    endsAt = now + stopping + probing + holding + starting
  }

  /// Whether this check has yet to pass for the first time since the restart.
  func awaits(_ id: String, in services: AllocationServices) -> Bool {
    guard checks.contains(id) else { return false }
    guard let run = services.checks.first(where: { $0.check.id == id }) else { return true }
    return run.number > lastRunNumber && !run.hasPassed
  }

  /// The checks that keep the next allocation from restarting.
  func awaitedChecks(in services: AllocationServices) -> [ServiceCheck] {
    let recovering = checks.intersection(services.checks.filter(services.isRecovering).map(\.check.id))
    return services.defined.flatMap(\.checks).filter { check in
      // The check of a task that was not restarted may keep failing, and is ignored.
      awaits(check.id, in: services) || (recovering.contains(check.id) && wasRestarted(check.id, in: services))
    }
  }

  private func wasRestarted(_ id: String, in services: AllocationServices) -> Bool {
    services.checks.contains { $0.check.id == id && ($0.number > lastRunNumber || $0.awaitedTask != nil) }
  }
}

extension AllocationServices {
  func isAwaitedAfterRestart(_ id: String) -> Bool { restartProbation?.awaits(id, in: self) ?? false }

  func isAwaitedOnRequest(_ id: String) -> Bool { restartProbation?.isRequested == true && isAwaitedAfterRestart(id) }
}

extension AllocationMachine {
  /// The longest time from a request to restart until the tasks have exited.
  var stoppingTimeMax: Interval {
    let slowest = tasks.map { $0.task.shutdownDelay + killTimeout(of: $0.task) }.max() ?? .zero
    return slowest + (group.shutdownDelay ?? .zero)
  }

  /// Requires the group's passing checks to pass again after this task restarts. Call it when the restart begins.
  mutating func repeatGroupChecks(after task: String, at now: Instant) {
    let ofGroup = Set(services.offered.filter(\.owner.task.isEmpty).map(\.id))
    for (index, run) in services.checks.enumerated() where ofGroup.contains(run.check.serviceID) {
      guard !run.usesConsulResult, run.problem == nil else { continue }
      services.checks[index].awaitedTask = task
      guard services.restartProbation != nil, run.check.restartLimit == 0 else { continue }
      services.checks[index].nextAt = run.nextAt.map { min($0, now + AllocationServices.probationInterval) }
    }
  }

  /// Why a restart has failed, if this check is still awaited when its probation or the allocation ends.
  func restartFailure(awaiting check: ServiceCheck) -> String {
    let run = services.checks.first { $0.check.id == check.id }
    let problem = run.map { $0.problem ?? AllocationServices.recoveryText }
    let failure = describe(check, problem: hasEnded ? "the allocation has ended" : problem ?? "its task does not run")
    return AuditEntry.failedCheckPrefix + "\(failure.check.quoted) of the service \(failure.service.quoted) "
      + "does not pass again after the restart: \(failure.problem)"
  }
}

extension [TaskRun] {
  /// Whether the task is stopping for a restart, or waits to start again.
  func isBetweenRuns(_ name: String) -> Bool {
    guard let run = first(where: { $0.task.name == name }), !run.isDead else { return false }
    return run.isRestartWanted || (run.state.state == .pending && run.state.restarts > 0)
  }
}
