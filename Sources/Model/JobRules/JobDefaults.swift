import Base
import JSON

/// Job types and their defaults.
enum JobDefaults: String, Sendable {
  case service, batch, system, sysbatch

  /// Runs until it is stopped; only such jobs get rolling updates.
  var isLongRunning: Bool { self == .service || self == .system }
  /// Runs once on every node, so there is nothing to reschedule.
  var runsOnEveryNode: Bool { self == .system || self == .sysbatch }

  var restart: JSONObject {
    [
      "Attempts": isLongRunning ? 2 : 3, "Delay": .interval(.seconds(15)),
      "Interval": .interval(isLongRunning ? .minutes(30) : .hours(24)), "Mode": "fail", "RenderTemplates": false,
    ]
  }

  var reschedule: JSONObject? {
    switch self {
    case .service:
      [
        "Attempts": 0, "Delay": .interval(.seconds(30)), "DelayFunction": "exponential", "Interval": 0,
        "MaxDelay": .interval(.hours(1)), "Unlimited": true,
      ]
    case .batch:
      [
        "Attempts": 1, "Delay": .interval(.seconds(5)), "DelayFunction": "constant",
        "Interval": .interval(.hours(24)), "MaxDelay": 0, "Unlimited": false,
      ]
    case .system, .sysbatch: nil
    }
  }

  static let update: JSONObject = [
    "AutoPromote": false, "AutoRevert": false, "Canary": 0, "HealthCheck": "checks",
    "HealthyDeadline": .interval(.minutes(5)), "MaxParallel": 1, "MinHealthyTime": .interval(.seconds(10)),
    "ProgressDeadline": .interval(.minutes(10)), "Stagger": .interval(.seconds(30)),
  ]

  static let migrate: JSONObject = [
    "HealthCheck": "checks", "HealthyDeadline": .interval(.minutes(5)), "MaxParallel": 1,
    "MinHealthyTime": .interval(.seconds(10)),
  ]
}

extension JSONValue {
  static func interval(_ interval: Interval) -> JSONValue { .integer(interval.nanoseconds) }
}
