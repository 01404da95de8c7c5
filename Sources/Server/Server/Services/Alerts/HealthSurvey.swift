import ACL
import Base
import JobRules
import Metrics
import Region
import State
import Verdicts
import Workload

/// A copy of all that the region's problems are found from, for notifications and metrics. Finding them takes
/// O(records), and is done off the loop.
struct HealthSurvey: Sendable {
  private let state: StateStore
  private let zones: TimeZones
  private let now: WallTime
  private let cluster: Overview.Cluster
  private let servers: [ServerEntry]
  private let backups: [Overview.Backup]

  /// Nil unless this server leads and holds all records. What it lacks would look like problems that have ended.
  init?(_ core: borrowing ServerCore) {
    guard core.region.isEstablished, !core.replica.state.foreignTables.contains(.allocations) else { return nil }
    state = core.replica.state
    zones = core.configuration.timeZones
    now = core.now.wall
    cluster = core.region.cluster
    servers = core.region.directory.local.filter { !$0.expiries.isEmpty && $0.status != .left }
    backups = core.backupReports.overview(alive: core.region.directory.localAlive, at: core.now)
  }

  func report() -> HealthReport {
    var survey = Survey(rights: .management, at: now)
    for server in servers {
      survey.add(expiries: server.expiries, of: Overview.Cluster.name(server.gossipName, in: server.region))
    }
    survey.addRecords(of: state, zones: zones, at: now)
    return survey.healthReport(cluster, backups: backups)
  }

  /// These series are open to anybody, so they hold kinds, IDs and counts, and none of a verdict's sentences.
  func measure(into metrics: inout Metrics) {
    let report = report()
    for severity in [Verdict.Severity.error, .warning, .notice] {
      let count = report.verdicts.count { $0.severity == severity }
      metrics.gauge("nomad.health.problems", count, [("severity", severity.rawValue)])
    }
    var problems = LabelledCounts("kind", "severity", "namespace", "job", "node_id")
    for verdict in report.verdicts {
      // A job's verdict may name any of its nodes, and its series must stay the same while the problem lasts.
      let node = verdict.jobID.isEmpty ? verdict.nodeID : ""
      problems.add(verdict.kind.rawValue, verdict.severity.rawValue, verdict.namespace, verdict.jobID, node)
    }
    problems.report("nomad.health.problem", into: &metrics)

    var checks = LabelledCounts("namespace", "job", "task_group")
    state.forEachAllocation { allocation in
      for check in allocation.failingChecks where check.kind == .unhealthy && !allocation.isTerminal {
        checks.add(allocation.jobKey.namespace, allocation.jobKey.id, allocation.groupName)
      }
    }
    checks.report("nomad.health.failing_checks", into: &metrics)

    for runs in report.runs {
      let labels: Metrics.Labels = [("job", runs.job.id), ("namespace", runs.job.namespace)]
      metrics.gauge("nomad.health.failed_runs", runs.failures, labels)
      guard let time = runs.lastSuccess else { continue }
      metrics.gauge("nomad.health.last_success_timestamp_seconds", time.unixSeconds, labels)
    }
  }
}

/// Counts by the values of some labels. Prometheus refuses two series with the same labels.
private struct LabelledCounts {
  private let keys: [String]
  private var counts: [[String]: Int] = [:]

  init(_ keys: String...) { self.keys = keys }

  mutating func add(_ values: String...) { counts[values, default: 0] += 1 }

  func report(_ name: String, into metrics: inout Metrics) {
    for values in counts.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
      metrics.gauge(name, counts[values] ?? 0, zip(keys, values).map { (key: $0, value: $1) })
    }
  }
}
