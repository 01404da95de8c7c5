import Base
import IngressRecords
import Workload

/// The issuer's `TrafficReport`, from which a scan derives the jobs' charts and the diagnostics on their errors.
struct TrafficObservations {
  /// A working issuer writes a report with a failure again well within this time.
  private static let failureAgeMax = Interval.minutes(10)

  private let entries: [JobKey: TrafficReport.Entry]
  private let isPartial: Bool
  private let partialMinutes: [Int64]
  private let isRecent: Bool

  /// A report that cannot be read counts as none, since the issuer replaces it within a minute.
  init(_ stored: (text: String, writtenAt: WallTime)?, isIssuerWorking: Bool, at now: WallTime) {
    let report = stored.flatMap { TrafficReport($0.text) } ?? TrafficReport()
    entries = Dictionary(report.entries.map { (JobKey(namespace: $0.namespace, id: $0.job), $0) }) { first, _ in first }
    isPartial = report.isPartial || !isIssuerWorking
    partialMinutes = report.partialMinutes.map { $0 * 1000 }
    isRecent = now - (stored?.writtenAt ?? now) < Self.failureAgeMax
  }

  func row(of job: JobKey) -> Overview.Traffic? {
    guard let entry = entries[job] else { return nil }
    var traffic = Overview.Traffic()
    traffic.isPartial = isPartial
    traffic.partialMinutes = partialMinutes
    traffic.minutes = entry.minutes.map { stored in
      var minute = Overview.Traffic.Minute()
      minute.at = stored.start * 1000
      minute.requests = stored.requests
      minute.errors = stored.errors
      minute.meanMilliseconds = stored.meanMilliseconds
      minute.p95Milliseconds = stored.p95Milliseconds
      return minute
    }
    return traffic
  }

  func diagnostic(on job: JobKey) -> Diagnostic? {
    guard isRecent, let failure = entries[job]?.failure, failure.requests > 0 else { return nil }
    let percent = (100 * failure.errors + failure.requests / 2) / failure.requests
    var diagnostic = Diagnostic(.ingressErrors, .error, on: job, "\(percent)% of its requests fail.")
    diagnostic.cause =
      "Visitors got an error for \(failure.errors) of the last \(failure.requests), mostly status \(failure.status)."
    diagnostic.remedy =
      [502, 504].contains(failure.status)
      ? "A proxy sends that status when an instance does not answer. Check the service's port, and read the logs."
      : "Read its logs. If a release has caused the errors, revert it."
    diagnostic.since = failure.since * 1000
    diagnostic.actions = [Diagnostic.Action(.logs, "Logs", diagnostic.command("logs", job.id))]
    return diagnostic
  }
}
