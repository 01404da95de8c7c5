/// A number of requests, and a histogram of the latency of those that were timed.
struct RequestCounts: Equatable {
  /// The upper bounds of the buckets in seconds, as Traefik is given them.
  static let bounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30]

  var requests = 0.0
  var timed = 0.0
  var seconds = 0.0
  /// How many took at most each bound.
  var buckets = [Double](repeating: 0, count: bounds.count)

  mutating func add(_ other: Self, times factor: Double = 1) {
    requests += other.requests * factor
    timed += other.timed * factor
    seconds += other.seconds * factor
    for position in buckets.indices { buckets[position] += other.buckets[position] * factor }
  }

  var meanSeconds: Double { timed > 0 ? seconds / timed : 0 }

  /// Interpolated within its bucket, and at most the last bound.
  var p95Seconds: Double {
    guard timed > 0 else { return 0 }
    let rank = timed * 0.95
    var below = (bound: 0.0, count: 0.0)
    for (bound, count) in zip(Self.bounds, buckets) {
      if count >= rank {
        // The sum is the better estimate for a single request.
        return min(seconds, below.bound + (bound - below.bound) * (rank - below.count) / (count - below.count))
      }
      below = (bound, count)
    }
    return below.bound
  }
}

/// The counters of one Traefik, read from Prometheus' text format as it arrives.
///
/// These are the metrics of routers. Those of services would count each attempt of a request that is retried.
struct ProxyMetrics {
  struct Series: Hashable {
    var router: String
    var status: Int
  }

  static let seriesMax = 10_000
  private static let lineBytesMax = 32 << 10
  private static let histogram = "traefik_router_request_duration_seconds_"
  private static let startTime = "process_start_time_seconds"

  /// When the process has started, in Unix seconds by its host's clock; nil if the text is not Traefik's.
  private(set) var startedAt: Int64?
  private(set) var counts: [Series: RequestCounts] = [:]
  /// Whether there are more than `seriesMax` series, so that some are missing.
  private(set) var isTruncated = false
  private var line: [UInt8] = []

  mutating func read(_ bytes: [UInt8]) {
    for (position, part) in bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).enumerated() {
      if position > 0 {
        parseLine()
        line.removeAll(keepingCapacity: true)
      }
      line += part.prefix(Self.lineBytesMax - line.count)
    }
  }

  private mutating func parseLine() {
    let isStartTime = line.starts(with: Self.startTime.utf8)
    guard isStartTime || line.starts(with: Self.histogram.utf8), let space = line.lastIndex(of: UInt8(ascii: " ")),
      let value = Double(String(decoding: line[(space + 1)...], as: UTF8.self)), (0..<1e15).contains(value)
    else { return }
    guard !isStartTime else {
      startedAt = Int64(value)
      return
    }
    // Traefik's labels hold no quotes, so names and values alternate.
    let parts = line[Self.histogram.utf8.count..<space]
      .split(separator: UInt8(ascii: "\""), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    func label(_ name: String) -> String {
      stride(from: 1, to: parts.count, by: 2).first { parts[$0 - 1].hasSuffix(name + "=") }.map { parts[$0] } ?? ""
    }
    let series = Series(router: String(label("router").prefix { $0 != "@" }), status: Int(label("code")) ?? 0)
    guard counts.count < Self.seriesMax || counts[series] != nil else {
      isTruncated = true
      return
    }
    var found = counts[series] ?? RequestCounts()
    // The duration of a WebSocket or an event stream is that of the visit.
    let timed = label("protocol") == "http" ? value : 0
    if parts[0].hasPrefix("count") {
      found.requests += value
      found.timed += timed
    } else if parts[0].hasPrefix("sum") {
      found.seconds += timed
    } else if let position = Double(label("le")).flatMap(RequestCounts.bounds.firstIndex) {
      found.buckets[position] += timed
    }
    counts[series] = found
  }
}
