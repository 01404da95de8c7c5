import IngressRecords
import Workload

/// Turns readings of the proxies' counters into each job's last hour, without I/O. Times are Unix seconds.
struct TrafficMachine {
  private struct History {
    var minutes: [TrafficReport.Minute] = []
    /// The requests of the last of `minutes`.
    var latest = RequestCounts()
    var window = ErrorWindow()
  }

  static let intervalSeconds: Int64 = 15
  /// What a proxy has counted during a longer silence is dropped, because it would all appear in one minute.
  private static let silenceSecondsMax: Int64 = 120
  private static let clockSkewSecondsMax: Int64 = 60

  private let startedAt: Int64
  private var updatedAt: Int64
  private var readings: [String: (metrics: ProxyMetrics, time: Int64)] = [:]
  private var histories: [JobKey: History] = [:]
  /// The proxies of the last update.
  private var addresses: Set<String> = []
  private var partialMinutes: Set<Int64> = []

  /// Continues the report of a former issuer.
  init(resuming report: TrafficReport, at now: Int64) {
    startedAt = now
    updatedAt = now
    // The former issuer has taken along what it had counted since its last report. Of a longer absence, the earlier
    // minutes are in no report at all, and so are gaps.
    if !report.entries.isEmpty { partialMinutes = Set(report.partialMinutes + [now / 60 * 60 - 60, now / 60 * 60]) }
    for entry in report.entries {
      var history = History(minutes: entry.minutes)
      if let failure = entry.failure { history.window.resume(failure, at: entry.minutes.last?.start ?? now) }
      histories[JobKey(namespace: entry.namespace, id: entry.job)] = history
    }
  }

  /// Takes the metrics of each proxy by its address, nil for one that gives none, and the jobs by their
  /// `IngressSettings.label(ofJob:in:)`. Returns a report to store once a minute, and when a failure begins or ends.
  mutating func update(_ proxies: [String: ProxyMetrics?], jobs: [String: JobKey], at now: Int64) -> TrafficReport? {
    let failing = failingJobs
    let minute = updatedAt / 60 * 60
    if !addresses.isSubset(of: proxies.keys) { markPartial() }
    addresses = Set(proxies.keys)
    readings = readings.filter { abs(now - $0.value.time) <= Self.silenceSecondsMax }
    var samples: [JobKey: ErrorWindow.Sample] = [:]
    for case (let address, let metrics?) in proxies {
      for (series, counts) in increase(to: metrics, of: address, at: now) where counts.requests > 0 {
        let labels = series.router.split(separator: "-").map { String($0.prefix(IngressSettings.jobLabelLength)) }
        // The start of a router's name is chosen by the job, so the last label decides.
        guard let job = labels.compactMap({ jobs[$0] }).last else { continue }
        let isError = ErrorWindow.isError(series.status)
        record(counts, isError: isError, of: job, in: minute)
        // A job without a healthy instance has a diagnostic already, or was scaled to zero on purpose.
        guard !series.router.hasPrefix(ProxyCatalog.outagePrefix) else { continue }
        var sample = samples[job] ?? ErrorWindow.Sample(time: now)
        sample.requests += counts.requests
        if isError { sample.errorsByStatus[series.status, default: 0] += counts.requests }
        samples[job] = sample
      }
    }
    updatedAt = now
    partialMinutes = partialMinutes.filter { (0..<Int64(TrafficReport.minutesMax) * 60).contains(now - $0) }
    let current = Set(jobs.values)
    for job in current.union(histories.keys) {
      var history = histories[job] ?? History()
      history.window.add(samples[job] ?? ErrorWindow.Sample(time: now))
      history.minutes.removeAll { !(0..<Int64(TrafficReport.minutesMax) * 60).contains(now - $0.start) }
      histories[job] = history.minutes.isEmpty && !current.contains(job) ? nil : history
    }
    guard minute != now / 60 * 60 || failing != failingJobs else { return nil }
    var report = TrafficReport()
    report.entries = entries
    report.isPartial = proxies.values.contains { $0 == nil }
    report.partialMinutes = partialMinutes.sorted()
    return report
  }

  /// A proxy has ended, and with it what it had counted since the last reading.
  private mutating func markPartial() { partialMinutes.insert(updatedAt / 60 * 60) }

  private var failingJobs: Set<JobKey> { Set(histories.filter { $0.value.window.failure != nil }.keys) }

  /// Returns what a proxy has counted since its last reading.
  private mutating func increase(to metrics: ProxyMetrics, of address: String, at now: Int64)
    -> [ProxyMetrics.Series: RequestCounts]
  {
    let start = metrics.startedAt ?? 0
    guard let last = readings.updateValue((metrics, now), forKey: address) else {
      return start > max(startedAt, now - Self.silenceSecondsMax) ? metrics.counts : [:]
    }
    // The start time also moves when the host's clock is set, but then it stays in the past.
    if start != last.metrics.startedAt, start >= last.time - Self.clockSkewSecondsMax {
      markPartial()
      return metrics.counts
    }
    var increase = metrics.counts
    // Traefik forgets a router that is removed, so a lower count has begun at zero.
    for (series, counts) in last.metrics.counts where counts.requests <= increase[series]?.requests ?? 0 {
      increase[series]?.add(counts, times: -1)
    }
    return increase
  }

  private mutating func record(_ counts: RequestCounts, isError: Bool, of job: JobKey, in start: Int64) {
    var history = histories[job] ?? History()
    var minute = TrafficReport.Minute()
    minute.start = start
    if history.minutes.last?.start == start {
      minute = history.minutes.removeLast()
    } else {
      history.latest = RequestCounts()
    }
    history.latest.add(counts)
    minute.requests += Int64(count: counts.requests)
    if isError { minute.errors += Int64(count: counts.requests) }
    minute.meanMilliseconds = Int64(count: history.latest.meanSeconds * 1000)
    minute.p95Milliseconds = Int64(count: history.latest.p95Seconds * 1000)
    history.minutes.append(minute)
    histories[job] = history
  }

  /// If not all jobs fit, each namespace gets an equal share of the bytes, for its failing and its busy jobs first.
  private var entries: [TrafficReport.Entry] {
    let ranked = histories.map { job, history in
      let requests = history.minutes.map(\.requests).reduce(0, +)
      return (job: job, history: history, rank: (history.window.failure == nil ? 1 : 0, -requests, job))
    }
    var shares: [String: Int] = [:]
    var queued: [(share: Int, bytes: Int, entry: TrafficReport.Entry)] = []
    for (job, history, _) in ranked.sorted(by: { $0.rank < $1.rank }) {
      var entry = TrafficReport.Entry()
      entry.namespace = job.namespace
      entry.job = job.id
      entry.minutes = history.minutes
      entry.failure = history.window.failure
      let bytes = entry.json.text().utf8.count + 1
      shares[job.namespace, default: 0] += bytes
      queued.append((shares[job.namespace, default: 0], bytes, entry))
    }
    var total = 0
    let listed = queued.sorted { $0.share < $1.share }.prefix { next in
      total += next.bytes
      return total <= TrafficReport.bytesMax
    }
    return listed.map(\.entry)
  }
}
