import Base
import Wire
import Workload

/// The result of a scan, for alerts and metrics. Unlike in an overview, no diagnostic is left out or merged with
/// others, either of which would look like the end of its problem.
public struct HealthReport: Sendable {
  /// The results of a periodic or parameterized job, judged by the child jobs that garbage collection has left.
  public struct Runs: Sendable {
    /// The parent job.
    public let job: JobKey
    /// When the newest successful run ended; nil if there is none.
    public let lastSuccess: WallTime?
    /// How many runs have failed since.
    public let failures: Int
  }

  /// The worst first.
  public let diagnostics: [Diagnostic]
  /// By namespace and ID, without stopped jobs.
  public let runs: [Runs]

  init(_ diagnostics: [Diagnostic], jobs: [JobObservations]) {
    // Sorts by the three ranks of severity, and keeps the order within each.
    self.diagnostics = (0...2).flatMap { rank in diagnostics.filter { $0.severity.rank == rank } }
    runs = jobs.filter { $0.job.isParent && !$0.job.isStopped }.map { parent in
      let success = parent.runs.first { $0.hasSucceeded }?.endedAt
      return Runs(job: parent.job.key, lastSuccess: success, failures: parent.failedRuns.count)
    }
  }
}

extension JobObservations {
  /// When a finished run ended. A node reports its ended allocations again whenever it registers, so the time of their
  /// last change is only an upper bound.
  var endedAt: WallTime? { recentAllocations.map(\.endTime).max() }
}
