import ACL
import Base
import Diagnostics
import JobRules
import Metrics
import Region
import State
import Synchronization
import Workload

/// A copy of the data from which the region's diagnostics are computed, for notifications, the timeline and metrics. It
/// runs off the event loop, and reads only the records that have changed since the last scan, or that have a problem.
final class HealthScan: Sendable {
  private let state: StateStore
  private let zones: TimeZones
  private let now: WallTime
  private let cluster: Overview.Cluster
  private let raftCluster: String?
  private let servers: [ServerEntry]
  private let backups: [Overview.Backup]
  private let shared: HealthCache.Shared

  /// Nil unless this server leads and holds all records. Missing records would make problems look resolved.
  init?(_ core: ServerCore) {
    guard core.region.isEstablished, !core.replica.state.unsupportedTables.contains(.allocations) else { return nil }
    state = core.replica.state
    zones = core.configuration.timeZones
    now = core.now.wall
    cluster = core.region.cluster
    raftCluster = core.region.raft.cluster
    servers = core.region.directory.local.filter { !$0.expiries.isEmpty && $0.status != .left }
    backups = core.backupReports.overview(alive: core.region.directory.localAlive, at: core.now)
    shared = core.replica.health
  }

  func diagnostics() -> [Diagnostic] {
    let cache: HealthCache = updatedCache()
    let troubled: Set<JobKey> = Set(cache.jobs.lazy.filter { !$0.problems.isEmpty }.map(\.key))
    guard !troubled.isEmpty || cache.hasNodeProblems else { return diagnosticsWithoutJobs(cache) }
    // The text of a problem may name any node, and what runs there.
    var scan: DiagnosticScan = scanOfServers(with: IngressObservations(in: state, at: now))
    scan.addRecords(of: state, zones: zones, at: now) {
      troubled.contains($0.key) || $0.parentKey.map(troubled.contains) == true
    }
    return scan.healthReport(cluster, backups: backups, volumes: storageDiagnostics).diagnostics
  }

  private func updatedCache() -> HealthCache {
    var cache: HealthCache = shared.cache.withLock { $0 }
    cache.update(from: state, zones: zones, at: now)
    shared.cache.withLock { [cache] in $0 = cache }
    return cache
  }

  /// Those about nodes have the right kinds, but may lack details.
  private func diagnosticsWithoutJobs(_ cache: HealthCache) -> [Diagnostic] {
    let ingress = IngressObservations(in: state, at: now)
    var scan = scanOfServers(with: ingress)
    // Services matter only when the job that obtains the ingress's TLS certificates is not working.
    if ingress?.isIssuerWorking == false {
      for service in state.services { scan.add(service) }
    }
    cache.addNodes(of: state, to: &scan)
    return scan.healthReport(cluster, backups: backups, volumes: storageDiagnostics).diagnostics
  }

  private var storageDiagnostics: [Diagnostic] {
    VolumeBackupObservations(in: state, raftCluster: raftCluster, rights: .management, at: now).diagnostics
      + OwnTables.diagnostics(in: state, rights: .management)
      + RebootService.diagnostics(in: state, rights: .management).filter { $0.kind == .rebootStopped }
      + SiteAddressService.diagnostics(in: state, rights: .management)
      + CSIReads.diagnostics(in: state, rights: .management, at: now)
  }

  /// Adds the health metrics. Anybody can read them without a token, so they hold only kinds, IDs and counts, and never
  /// the text of a diagnostic.
  func measure(into metrics: inout Metrics) {
    let cache: HealthCache = updatedCache()
    let problems = diagnosticsWithoutJobs(cache).map(\.labels) + cache.jobs.flatMap(\.problems)
    for severity in [Diagnostic.Severity.error, .warning, .notice] {
      let label = (key: "severity", value: severity.rawValue)
      metrics.gauge("nomad.health.problems", problems.count { $0.contains { $0 == label } }, [label])
    }
    metrics.gauges("nomad.health.problem", counting: problems)
    metrics.gauges("nomad.health.failing_checks", counting: cache.jobs.flatMap(\.failingChecks))

    for runs in cache.jobs.compactMap(\.runs) {
      let labels: Metrics.Labels = [("job", runs.job.id), ("namespace", runs.job.namespace)]
      metrics.gauge("nomad.health.failed_runs", runs.failures, labels)
      guard let time = runs.lastSuccess else { continue }
      metrics.gauge("nomad.health.last_success_timestamp_seconds", time.unixSeconds, labels)
    }
  }

  private func scanOfServers(with ingress: IngressObservations?) -> DiagnosticScan {
    var scan = DiagnosticScan(rights: .management, ingress: ingress, at: now)
    for server in servers {
      scan.add(expiries: server.expiries, of: Overview.Cluster.name(server.gossipName, in: server.region))
    }
    return scan
  }
}

extension Diagnostic {
  /// The diagnostic's metric labels. A job's diagnostic omits the node, which may vary while the problem lasts and
  /// would start a new series each time.
  var labels: Metrics.Labels {
    [
      ("kind", kind.rawValue), ("severity", severity.rawValue), ("namespace", namespace), ("job", jobID),
      ("node_id", jobID.isEmpty ? nodeID : ""),
    ]
  }
}

extension Metrics {
  /// Adds how often each set of labels occurs. Prometheus refuses two series with the same labels.
  fileprivate mutating func gauges(_ name: String, counting all: [Labels]) {
    let sorted = all.sorted { $0.lexicographicallyPrecedes($1) { $0.value < $1.value } }
    var rest = sorted[...]
    while let labels = rest.first {
      let count = rest.prefix { $0.elementsEqual(labels) { $0.value == $1.value } }.count
      gauge(name, count, labels)
      rest = rest.dropFirst(count)
    }
  }
}
