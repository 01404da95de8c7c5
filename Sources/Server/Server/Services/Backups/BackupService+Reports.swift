import Base
import Metrics
import RPC
import Raft
import Region
import State
import Wire

/// Tracks which servers have this server's backup report. Any server may be asked for the overview, so each sends its
/// report to all others.
struct BackupPeers {
  /// When `exchange` is to be called; nil before there is a report to send.
  private(set) var due: Instant?
  private var notifiedServers: Set<String> = []
  private var refreshDue = Instant.start

  /// How often to check for new servers that lack the report.
  private static let newServerCheckInterval = Interval.seconds(5)
  /// How often the report is resent to all servers, in case one was lost.
  private static let refreshInterval = Interval.minutes(1)

  mutating func announceChange(at now: Instant) {
    notifiedServers = []
    due = now
  }

  /// Sends the report to the servers that lack it, which reply with their own reports. Returns true once in each
  /// `refreshInterval`.
  mutating func exchange(_ own: BackupReport, _ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let isRefresh = core.isDue(refreshDue)
    if isRefresh { refreshDue = core.now.instant + Self.refreshInterval }
    due = core.now.instant + Self.newServerCheckInterval
    let name = core.configuration.region.gossipName
    let others = core.region.directory.localAlive.filter { !$0.isNomad && $0.gossipName != name }
    for other in others where isRefresh || !notifiedServers.contains(other.gossipName) {
      core.call(.nomaddBackupStatus, to: other.address, within: .seconds(10), own.packed, &effects) {
        server, answer, _ in
        // A server that does not answer is asked again at the next refresh.
        guard case .reply(let bytes) = answer, let report = try? BackupReport(decoding: bytes.bytes) else { return }
        server.core.backupReports.storeReport(report, of: other.gossipName, at: server.core.now.instant)
      }
    }
    notifiedServers = Set(others.map(\.gossipName))
    core.backupReports.keep(only: notifiedServers)
    core.backupReports.storeReport(own, of: name, at: core.now.instant)
    return isRefresh
  }
}

/// Reports the backup status to the other servers, in the overview and in metrics.
extension BackupService {
  private var failure: String? {
    isDirectoryHanging ? "the backup directory has not answered for a minute or more" : writeFailure ?? copyFailure
  }

  func report(_ core: ServerCore) -> BackupReport {
    var report = BackupReport()
    // `overdueAt` is in the distant future until the server first lists its backup directory.
    guard let store = core.configuration.backupStore, overdueAt != .distantFuture else { return report }
    let now = core.now.instant
    report.server = core.configuration.region.serverName
    report.overdueInMilliseconds = (overdueAt - now).nanoseconds / 1_000_000
    report.failure = failure ?? ""
    report.delayReason = delayReason ?? ""
    if let newest {
      report.path = store.path(of: newest.member.name)
      report.ageMilliseconds = (now - newest.takenAt).nanoseconds / 1_000_000
    }
    return report
  }

  /// Handles `Nomadd.BackupStatus`: stores another server's report, and replies with ours.
  func exchange(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    // Without TLS anybody can call, and could hide a failure or inject text into the overview.
    guard case .remote(_, let session) = request.caller, let peer = core.rpc.peer(of: session),
      core.region.raft.admits(peer.host)
    else { throw RequestError.refused("only servers of the region may ask this") }
    let theirs: BackupReport = try request.decoded()
    if let sender = core.server(named: theirs.server) {
      core.backupReports.storeReport(theirs, of: sender.gossipName, at: core.now.instant)
    }
    core.respond(request.caller, &effects, with: report(core))
  }

  func measure(_ core: ServerCore, into metrics: inout Metrics) {
    guard core.configuration.backupStore != nil else { return }
    let isHealthy = failure == nil && metrics.now < overdueAt
    metrics.gauge("nomad.backup.healthy", isHealthy ? 1 : 0)
    if let newest { metrics.gauge("nomad.backup.age_seconds", Int((metrics.now - newest.takenAt).seconds)) }
  }
}
