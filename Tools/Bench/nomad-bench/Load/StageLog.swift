import Base

/// The rows of a load test's table.
enum LoadOperation: String, CaseIterable {
  case heartbeat
  case fetch = "fetch allocations"
  case report = "report status"
  case register = "register service"
  case deregister = "deregister service"
  case read, dispatch, deploy
  /// From a dispatch or a deployment until all its allocations have reached their clients.
  case start = "submit to start"
  /// From the registration of a service until the last client that follows the catalog has it.
  case spread = "change to all clients"
}

/// Everything that happened while one size of the fleet was measured. It reads no clock.
final class StageLog {
  /// A request that is under way.
  struct Entry {
    fileprivate let log: StageLog
    fileprivate let position: Int

    /// Notes that an attempt has failed.
    func note(error: String) { log.errors[position] = error }

    func succeed(at now: Instant) {
      log.samples[position].answeredAt = now
      log.recent.add(now - log.samples[position].due)
      log.openCount -= 1
    }

    func fail() {
      log.samples[position].hasFailed = true
      log.failedCount += 1
      log.openCount -= 1
    }
  }

  private struct Sample {
    let due: Instant
    var answeredAt: Instant?
    let operation: LoadOperation
    var hasFailed = false
  }

  let start: Instant
  var end: Instant
  /// When a leader has answered a heartbeat, in order.
  var leaderAnswers: [Instant] = []
  /// How late the tool's own timers were.
  var lag = LatencyHistogram()
  /// The latencies since the last line of progress.
  var recent = LatencyHistogram()
  private(set) var openCount = 0
  private(set) var failedCount = 0
  /// Each lasts until the clients have reconnected.
  private(set) var outages: [(events: [String], span: ClosedRange<Instant>)] = []
  private var samples: [Sample] = []
  /// The last error of a request, by its position.
  private var errors: [Int: String] = [:]

  init(from start: Instant, for duration: Interval) {
    self.start = start
    end = start + duration
  }

  /// Nil for a request that is not due within this stage.
  func begin(_ operation: LoadOperation, due: Instant) -> Entry? {
    guard start <= due, due < end else { return nil }
    samples.append(Sample(due: due, operation: operation))
    openCount += 1
    return Entry(log: self, position: samples.count - 1)
  }

  /// Events that overlap, such as a leader's death and the election, are one outage.
  func addOutage(_ event: String, during span: ClosedRange<Instant>) {
    guard let last = outages.last, last.span.overlaps(span) else { return outages.append(([event], span)) }
    let both = min(last.span.lowerBound, span.lowerBound)...max(last.span.upperBound, span.upperBound)
    outages[outages.count - 1] = (last.events.filter { $0 != event } + [event], both)
  }

  /// Does nothing if there was no outage at that time.
  func prolongOutage(at time: Instant, until end: Instant) {
    guard let span = outages.last?.span, span.contains(time), span.upperBound < end else { return }
    outages[outages.count - 1].span = span.lowerBound...end
  }

  /// Fills in the figures. A request that is still open has failed, unless the stage was cut short.
  func summarize(into stage: inout StageReport, at now: Instant, wasCutShort: Bool = false) {
    stage.seconds = (end - start).seconds
    stage.toolLagMillis = lag.quantile(0.99).milliseconds
    stage.outages = outages.map { events, span in
      var outage = StageReport.Outage()
      outage.events = events.joined(separator: ", ")
      outage.fromSecond = max(0, (span.lowerBound - start).seconds)
      outage.toSecond = (span.upperBound - start).seconds
      let pauses = zip([start] + leaderAnswers, leaderAnswers + [now]).filter { span.overlaps($0...max($0, $1)) }
      outage.gapMillis = pauses.map { ($1 - $0).milliseconds }.max() ?? 0
      return outage
    }
    for operation in LoadOperation.allCases {
      var row = StageReport.Row()
      var times = LatencyHistogram()
      row.name = operation.rawValue
      for (position, sample) in samples.enumerated() where sample.operation == operation {
        if wasCutShort, sample.answeredAt == nil, !sample.hasFailed { continue }
        row.count += 1
        guard let answeredAt = sample.answeredAt else {
          if row.failed == 0 { row.error = errors[position] ?? "no answer" }
          row.failed += 1
          continue
        }
        let wait = answeredAt - sample.due
        if let outage = outages.firstIndex(where: { $0.span.overlaps(sample.due...answeredAt) }) {
          stage.outages[outage].requests += 1
          stage.outages[outage].longestWaitMillis = max(stage.outages[outage].longestWaitMillis, wait.milliseconds)
          continue
        }
        times.add(wait)
        guard let error = errors[position] else { continue }
        row.retried += 1
        if row.error.isEmpty { row.error = error }
      }
      row.setLatencies(times)
      if row.count > 0 { stage.rows.append(row) }
    }
    stage.timeline = timeline
  }

  /// At most 240 points. Latencies belong to the time when their requests were due, and include the outages.
  private var timeline: [StageReport.Point] {
    let seconds = (end - start).seconds
    let count = min(240, max(1, Int(seconds)))
    let width = max(0.001, seconds / Double(count))
    var times = [LatencyHistogram](repeating: LatencyHistogram(), count: count)
    var answers = [Double](repeating: 0, count: count)
    func slot(_ time: Instant) -> Int { min(count - 1, Int((time - start).seconds / width)) }
    for sample in samples {
      guard let answeredAt = sample.answeredAt, sample.operation != .start, sample.operation != .spread else {
        continue
      }
      times[slot(sample.due)].add(answeredAt - sample.due)
      if answeredAt < end { answers[slot(answeredAt)] += 1 }
    }
    return (0..<count).map { slot in
      StageReport.Point(
        second: (Double(slot) + 0.5) * width, perSecond: answers[slot] / width,
        p50Millis: times[slot].quantile(0.5).milliseconds, p99Millis: times[slot].quantile(0.99).milliseconds)
    }
  }
}
