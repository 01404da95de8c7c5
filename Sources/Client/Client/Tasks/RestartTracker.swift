import Base
import Workload

/// Decides whether to restart a task that has exited or failed to start.
struct RestartTracker: Hashable, Sendable {
  enum Ending: Hashable {
    case success
    case failure
    /// It could not be started, which the host may be to blame for.
    case notStarted
    /// Retrying cannot help.
    case final
  }

  enum Decision: Hashable {
    case restart(after: Interval, reason: String)
    /// Exited successfully.
    case done
    case fail(reason: String)
  }

  private var windowStart: Instant
  private var attempts = 0

  static let withinPolicy = "Restart within policy"
  /// The minimum delay under any policy, so that a task that fails at once cannot keep the client busy.
  static let delayMin = Interval.milliseconds(100)

  init(at now: Instant) { windowStart = now }

  /// A task's restart policy. Servers normally fill it in; the fallbacks are their defaults.
  static func policy(of task: JobTask, in group: JobGroup, _ type: JobType) -> RestartPolicy {
    if let policy = task.restartPolicy ?? group.restartPolicy { return policy }
    var policy = RestartPolicy()
    policy.attempts = type.runsToCompletion ? 3 : 2
    policy.interval = type.runsToCompletion ? .hours(24) : .minutes(30)
    policy.delay = .seconds(15)
    policy.mode = "fail"
    return policy
  }

  /// See `AllocationMachine.staysInPlace`. A crash costs at most half a minute. Starts that keep failing for about a
  /// minute, which outlasts a restart of the engine, still give the instance to another host.
  static func makePatient(_ policy: inout RestartPolicy, after ending: Ending) {
    guard policy.attempts > 0 else { return }
    if ending == .notStarted {
      policy.attempts = max(policy.attempts, 15)
    } else {
      policy.mode = "delay"
      policy.interval = min(policy.interval, .seconds(30))
    }
  }

  /// `isRepeated`: the task must keep running, so that even a success is followed by a restart.
  mutating func next(
    _ ending: Ending, _ policy: RestartPolicy, isRepeated: Bool, at now: Instant, using random: inout RandomSource
  ) -> Decision {
    let isDone = ending == .success && !isRepeated
    if policy.attempts == 0 { return isDone ? .done : .fail(reason: "Policy allows no restarts") }
    if now > windowStart + policy.interval {
      attempts = 0
      windowStart = now
    }
    attempts += 1
    if ending == .final { return .fail(reason: "Error was unrecoverable") }
    if isDone { return .done }
    if attempts <= policy.attempts {
      // Up to 25% jitter, so that tasks that failed together do not restart together.
      let least = max(policy.delay, Self.delayMin)
      let delay = least + random.interval(.zero, least / 4)
      return .restart(after: delay, reason: Self.withinPolicy)
    }
    if policy.mode == "delay" {
      return .restart(
        after: max(windowStart + policy.interval - now, Self.delayMin),
        reason: "Exceeded allowed attempts, applying a delay")
    }
    return .fail(
      reason: "Exceeded allowed attempts \(policy.attempts) in interval \(GoDuration.text(policy.interval)) and mode "
        + "is \"fail\"")
  }
}
