import Base

/// After a restart that a user has asked for, a service returns to the catalogue only when the checks that passed
/// before pass again. The request is answered then too, so `nomad job restart` takes one instance away at a time.
struct RestartProbation: Sendable {
  /// The IDs of those checks.
  let checks: Set<String>
  /// A check whose `CheckRun` has at most this number has gone on through the restart, and is not waited for.
  let lastRunNumber: Int
  let endsAt: Instant

  /// How long the checks may take after the tasks have exited, unless the `grace` of a `check_restart` is longer.
  static let patience = Interval.minutes(2)
  /// The most that is added to `patience` for the first results of Consul's checks.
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
    // The client can hurry its own checks, but not those of Consul.
    let delays = services.offered.compactMap(\.consul).flatMap(\.resultDelays.values)
    let probing = services.consul.isUsed ? min(delays.max() ?? .zero, Self.probingMax) : .zero
    endsAt = now + stopping + probing + max(services.checks.map(\.check.grace).max() ?? .zero, Self.patience)
  }

  /// Whether this check has yet to pass for the first time since the restart.
  func awaits(_ id: String, in services: AllocationServices) -> Bool {
    guard checks.contains(id) else { return false }
    guard let run = services.checks.first(where: { $0.check.id == id }) else { return true }
    return run.number > lastRunNumber && !run.hasPassed
  }

  func awaitedChecks(in services: AllocationServices) -> [ServiceCheck] {
    services.defined.flatMap(\.checks).filter { awaits($0.id, in: services) }
  }
}

extension AllocationServices {
  func isAwaitedAfterRestart(_ id: String) -> Bool { restartProbation?.awaits(id, in: self) ?? false }
}

extension AllocationMachine {
  /// The longest time from a request to restart until the tasks have exited.
  var stoppingTimeMax: Interval {
    let slowest = tasks.map { $0.task.shutdownDelay + killTimeout(of: $0.task) }.max() ?? .zero
    return slowest + (group.shutdownDelay ?? .zero)
  }

  /// Why a restart has failed, if this check is still awaited when its probation or the allocation ends.
  func restartFailure(awaiting check: ServiceCheck) -> String {
    let problem = services.checks.first { $0.check.id == check.id }?.problem
    let failure = describe(check, problem: hasEnded ? "the allocation has ended" : problem ?? "its task does not run")
    return "the check \(failure.check.quoted) of the service \(failure.service.quoted) does not pass again after the "
      + "restart: \(failure.problem)"
  }
}
