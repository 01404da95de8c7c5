import IngressRecords

/// Decides whether so many of a job's requests fail that it needs attention. Times are Unix seconds.
struct ErrorWindow {
  /// What the proxies have answered between two readings.
  struct Sample {
    var time: Int64
    var requests = 0.0
    var errorsByStatus: [Int: Double] = [:]

    var errors: Double { errorsByStatus.values.reduce(0, +) }
    fileprivate var isBad: Bool { errors > requests * ErrorWindow.shareMin / 2 }
  }

  static let seconds: Int64 = 300
  /// A failure begins at these two thresholds and ends below half of either, so that it does not flap.
  private static let errorsMin = 10.0, shareMin = 0.05
  /// One burst, as at a restart, falls into at most two samples.
  private static let badSamplesMin = 3
  private static let recoverySeconds: Int64 = 45

  private(set) var failure: TrafficReport.Failure?
  private var samples: [Sample] = []

  /// 501 and 505 answer a method or a version that the server does not know, which is what scanners send.
  static func isError(_ status: Int) -> Bool { (500..<600).contains(status) && status != 501 && status != 505 }

  /// Continues the failure that a former issuer has stored.
  mutating func resume(_ stored: TrafficReport.Failure, at time: Int64) {
    failure = stored
    let errors = [Int(stored.status): Double(stored.errors)]
    samples = [Sample(time: time, requests: Double(stored.requests), errorsByStatus: errors)]
  }

  mutating func add(_ sample: Sample) {
    samples.removeAll { abs(sample.time - $0.time) >= Self.seconds }
    samples.append(sample)
    // The good requests before the trouble say nothing about it.
    samples = Array(samples.drop { !$0.isBad })
    if hasRecovered(at: sample.time) { samples = [] }
    let total = Self.sum(samples[...])
    let threshold = max(Self.errorsMin, total.requests * Self.shareMin)
    let begins = total.errors >= threshold && samples.count(where: \.isBad) >= Self.badSamplesMin
    guard begins || failure != nil && total.errors >= threshold / 2 else {
      failure = nil
      return
    }
    var current = TrafficReport.Failure()
    current.since = failure?.since ?? total.time
    current.requests = Int64(count: total.requests)
    current.errors = Int64(count: total.errors)
    current.status = Int64(total.errorsByStatus.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key ?? 0)
    failure = current
  }

  /// Whether so many requests have succeeded since the last bad sample that it cannot be chance.
  private func hasRecovered(at now: Int64) -> Bool {
    guard let last = samples.lastIndex(where: \.isBad), now - samples[last].time >= Self.recoverySeconds else {
      return false
    }
    let before = Self.sum(samples[...last])
    return Self.sum(samples[(last + 1)...]).requests * before.errors >= Self.errorsMin * before.requests
  }

  private static func sum(_ samples: ArraySlice<Sample>) -> Sample {
    samples.reduce(into: Sample(time: samples.first?.time ?? 0)) { total, sample in
      total.requests += sample.requests
      total.errorsByStatus.merge(sample.errorsByStatus, uniquingKeysWith: +)
    }
  }
}

extension Int64 {
  /// Rounds up, into the range of a `TrafficReport`.
  init(count: Double) { self = count > 0 ? Int64(Swift.min(count, Double(UInt32.max)).rounded(.up)) : 0 }
}
