import Base
import JobSchema

/// Job types and their defaults.
enum JobDefaults: String, Sendable {
  case service, batch, system, sysbatch

  /// Runs until it is stopped; only such jobs get rolling updates.
  var isLongRunning: Bool { self == .service || self == .system }
  /// Runs once on every node, so there is nothing to reschedule.
  var runsOnEveryNode: Bool { self == .system || self == .sysbatch }

  var restart: RestartPolicy {
    RestartPolicy {
      ($0.attempts, $0.interval) = isLongRunning ? (2, .minutes(30)) : (3, .hours(24))
      ($0.delay, $0.mode, $0.rendersTemplates) = (.seconds(15), "fail", false)
    }
  }

  var reschedule: ReschedulePolicy? {
    switch self {
    case .service:
      ReschedulePolicy {
        ($0.attempts, $0.interval, $0.isUnlimited) = (0, .zero, true)
        ($0.delay, $0.delayFunction, $0.maxDelay) = (.seconds(30), .exponential, .hours(1))
      }
    case .batch:
      ReschedulePolicy {
        ($0.attempts, $0.interval, $0.isUnlimited) = (1, .hours(24), false)
        ($0.delay, $0.delayFunction, $0.maxDelay) = (.seconds(5), .constant, .zero)
      }
    case .system, .sysbatch: nil
    }
  }

  /// Not with the fields, because the job's own block is stored with zeros in their place.
  static let update = UpdateStrategy {
    ($0.maxParallel, $0.stagger, $0.canary) = (1, .seconds(30), 0)
    ($0.healthCheck, $0.minHealthyTime) = ("checks", .seconds(10))
    ($0.healthyDeadline, $0.progressDeadline) = (.minutes(5), .minutes(10))
    ($0.autoPromote, $0.autoRevert) = (false, false)
  }
}
