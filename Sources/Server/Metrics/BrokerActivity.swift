import Base
import Monitoring
import Workload

/// How long evaluations waited for the planner and how long it worked on them, by job and cause.
struct BrokerActivity {
  private struct Times {
    var waiting = Series()
    var processing = Series()
    var response = Series()
    var usedAt = Instant.start
  }

  private static let labels = ["job", "namespace", "eval_type", "triggered_by"]
  /// Further evaluations share one series with empty labels.
  private static let maximumSeries = 256
  private static let retention = Interval.minutes(5)

  /// By the values of the labels.
  private var times: [[String]: Times] = [:]
  private var batch: [(labels: [String], wait: Interval?)] = []

  mutating func began(_ evaluation: Evaluation, at now: WallTime) {
    let labels = [evaluation.jobKey.id, evaluation.jobKey.namespace, evaluation.type.rawValue, evaluation.triggeredBy]
    let wasReady = evaluation.status == .pending && evaluation.waitUntil.isZero
    batch.append((labels, wasReady ? now - evaluation.modifyTime : nil))
  }

  /// All that have begun are planned together.
  mutating func ended(after time: Interval, at now: Instant) {
    while let (labels, wait) = batch.popLast() {
      let key = times.count < Self.maximumSeries || times[labels] != nil ? labels : labels.map { _ in "" }
      var own = times.removeValue(forKey: key) ?? Times()
      own.processing.record(time, at: now)
      if let wait {
        own.waiting.record(wait, at: now)
        own.response.record(wait + time, at: now)
      }
      own.usedAt = now
      times[key] = own
    }
  }

  mutating func report(into metrics: inout Metrics) {
    times = times.filter { metrics.now - $0.value.usedAt < Self.retention }
    for (values, own) in times.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      let labels = zip(Self.labels, values).map { (key: $0, value: $1) }
      metrics.sample("nomad.nomad.broker.wait_time", own.waiting, labels)
      metrics.sample("nomad.nomad.broker.process_time", own.processing, labels)
      metrics.sample("nomad.nomad.broker.response_time", own.response, labels)
    }
  }
}
