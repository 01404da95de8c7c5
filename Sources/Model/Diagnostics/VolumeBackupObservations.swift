import Base
import Wire
import Workload

extension Overview {
  /// How well the volumes that the caller may read are backed up. Those that have opted out do not count.
  public struct VolumeBackups: Record, Hashable, Sendable {
    /// The number of volumes, and of those without any backup.
    public var count = 0, missing = 0
    /// The oldest of their last backups, in Unix milliseconds; 0 for none.
    public var at: Int64 = 0
    /// The last backup of the servers' state to the repository, likewise.
    public var stateAt: Int64 = 0

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Count", &count)
      field("Missing", &missing)
      field("At", &at)
      field("StateAt", &stateAt, .sparse)
    }
  }

  /// Adds the summary and the diagnostics of the volumes' backups.
  public mutating func add(_ observed: VolumeBackupObservations) {
    volumeBackups = observed.summary
    for diagnostic in observed.diagnostics.prefix(Self.diagnosticsMax) { insert(diagnostic) }
    let count: Int = diagnostics.count
    diagnostics = diagnostics.foldingLostVolumes
    totals.diagnostics -= count - diagnostics.count
  }
}

/// Finds backups to the repository that fail or are late, and volumes on lost nodes that could be restored.
public struct VolumeBackupObservations: Sendable {
  public private(set) var diagnostics: [Diagnostic] = []
  private(set) var summary = Overview.VolumeBackups()
  private let isReadOnly: Bool

  /// How long a lost snapshot or another cluster's write is reported.
  private static let incidentLifetime = Interval.hours(24)

  /// A cluster that only reads its repository takes no backups, so none of them fails or is late.
  public init(isReadOnly: Bool = false) {
    self.isReadOnly = isReadOnly
    guard isReadOnly else { return }
    var diagnostic = Diagnostic(.repositoryReadOnly, .warning, "Cluster", "It only reads its repository of backups.")
    diagnostic.cause = "It was rebuilt or recovered, or another cluster has taken over. It restores, but saves nothing."
    diagnostic.remedy =
      "Except in a rehearsal, a rebuilt cluster takes over once the other has missed three backups. "
      + "If that is gone, '\(RepositoryFindings.takeOverCommand)' does so now."
    diagnostics = [diagnostic]
  }

  /// `node` is the volume's node; nil if that has been removed. `holder` is another node that offers the volume while
  /// its own does not.
  public mutating func add(
    _ history: VolumeHistory, on node: Node?, holder: Node? = nil, in repository: BackupRepository?, at now: WallTime
  ) {
    if !isReadOnly { addIncidents(of: history, at: now) }
    guard history.kind != .deleted else { return }
    let last = history.snapshots.first
    if history.kind == .state { summary.stateAt = last?.time.unixMilliseconds ?? 0 }
    if history.kind != .state, !history.isExcluded {
      summary.count += 1
      if let time = last?.currentAt.unixMilliseconds {
        summary.at = summary.at == 0 ? time : min(summary.at, time)
      } else {
        summary.missing += 1
      }
    }
    if let holder { return diagnostics.append(Self.elsewhere(history, on: node, holder: holder)) }
    if history.kind == .dynamic, (node?.status ?? Node.down) == Node.down, let last {
      // A mirror has later writes than any backup, and a diagnostic of its own.
      if history.volume.wantedMirror == nil { diagnostics.append(Self.lost(history, on: node, last: last)) }
      return
    }
    guard !isReadOnly, let repository, let due = history.due(in: repository) else { return }
    var diagnostic: Diagnostic
    if !history.failure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Its backup to the repository fails.")
      diagnostic.cause = history.failure.asSentence
    } else if now > due + max(history.interval(in: repository) / 2, .minutes(20)) {
      diagnostic = Self.diagnostic(.volumeBackupOld, .warning, history, "Its backup to the repository is overdue.")
      diagnostic.since = due.unixMilliseconds
    } else if !history.findings.failure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Its repository cannot be checked.")
      diagnostic.cause = history.findings.failure.asSentence
    } else if !history.pruneFailure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Old snapshots cannot be removed.")
      diagnostic.cause = history.pruneFailure.asSentence
    } else {
      if let slow = Self.slowSchedule(of: history, in: repository) { diagnostics.append(slow) }
      return
    }
    diagnostic.remedy = "'\(diagnostic.command("volume backup now", history.id.shortID))' tries now."
    diagnostics.append(diagnostic)
  }

  /// Reports a copy that `node` has set aside with changes that the volume lacks, until that copy is deleted. Before
  /// the node has returned, it warns of such changes.
  public mutating func add(_ copy: AbandonedCopy, of history: VolumeHistory, on node: Node) {
    if copy.path.isEmpty, node.status == Node.down, history.volume.node != node.id {
      var diagnostic = Self.diagnostic(
        .volumeDiverged, .warning, history, "Its former host \(node.name) may still serve the old copy.")
      diagnostic.cause =
        "If that is only cut off from the servers, its tasks run on, and the volume lacks their writes."
      diagnostic.remedy =
        "Make sure that it is off. If it is gone for good, 'nomad node remove \(node.name.forShell)' ends this warning."
      diagnostic.nodeID = "\(node.id)"
      return diagnostics.append(diagnostic)
    }
    let copies = node.formerCopies.filter { $0.volumeID == history.id }.map(\.name)
    // Without a path, the leader has died before it could store what the node has found.
    let last = node.volumeIDs.values.contains(history.id) ? nil : copies.max { ($0.count, $0) < ($1.count, $1) }
    guard let name = copy.path.isEmpty ? last : copies.first(where: { copy.path.hasSuffix("/" + $0) }) else { return }
    let verb = copy.path.isEmpty ? "may have" : "has"
    var diagnostic = Self.diagnostic(.volumeDiverged, .error, history, "Its copy on \(node.name) \(verb) newer data.")
    func text(_ time: WallTime) -> String { GoTime(unixSeconds: time.unixSeconds).text ?? "" }
    let end: String = copy.lastWrite.map { ", and until \(text($0))," } ?? ""
    diagnostic.cause =
      "What tasks have stored there since \(text(copy.divergedAt))\(end) is only in "
      + "\(copy.path.isEmpty ? name : copy.path). The application's current data may refer to it."
    diagnostic.remedy =
      "'\(diagnostic.command("volume restore -name rescue", name))' makes it a volume, and without -name it "
      + "replaces the current data. '\(diagnostic.command("volume copies -delete", name))' deletes it."
    diagnostic.nodeID = "\(node.id)"
    diagnostic.since = copy.since.unixMilliseconds
    diagnostics.append(diagnostic)
  }

  /// Adds a finding about the application's mirror.
  public mutating func add(_ diagnostic: Diagnostic) { diagnostics.append(diagnostic) }

  /// Reports a job whose steps have not run since a restore has undone them.
  public mutating func add(_ job: Job, restoredIn history: VolumeHistory) {
    guard let time = history.stepsUndoneAt, !job.isStopped, case let steps = job.definition.steps(undoneAt: time),
      !steps.isEmpty
    else { return }
    var diagnostic = Self.diagnostic(.stepsUndone, .error, history, "Its data is older than its release.")
    diagnostic.cause = "\(job.key.id) was restored to a time before \(listed(steps)) ran."
    let words = "job restart -rolling " + steps.map { "-group=" + $0.forShell }.joined(separator: " ")
    diagnostic.remedy =
      "'nomad deploy' runs that again, and so does '\(diagnostic.command(words, job.key.id))'. "
      + "'\(diagnostic.command("rollback", job.key.id))' goes back to the former release."
    diagnostic.since = time.unixMilliseconds
    diagnostics.append(diagnostic)
  }

  private mutating func addIncidents(of history: VolumeHistory, at now: WallTime) {
    if let time = history.missedAt, now < time + Self.incidentLifetime, !history.missing.isEmpty {
      var diagnostic = Self.diagnostic(
        .snapshotsMissing, .warning, history, "Snapshots are missing from the repository.")
      diagnostic.cause = "This cluster did not remove \(listed(history.missing.map(\.id.shortID)))."
      diagnostic.remedy =
        "Find out what else deletes there. '\(diagnostic.command("volume backup now", history.id.shortID))' takes a "
        + "new one."
      diagnostic.since = time.unixMilliseconds
      diagnostics.append(diagnostic)
    }
    if let time = history.findings.foreignWrite, now < time + Self.incidentLifetime {
      var diagnostic = Self.diagnostic(
        .repositoryShared, .warning, history, "Another cluster writes to its repository.")
      diagnostic.cause = "That one may remove snapshots, and a recovery could fetch its state."
      diagnostic.remedy = "Run 'nomad volume backup disable' there, and then 'nomad volume backup now' here."
      diagnostic.since = time.unixMilliseconds
      diagnostics.append(diagnostic)
    }
  }

  /// A small volume is promised the shortest interval, but slow backups stretch it.
  private static func slowSchedule(of history: VolumeHistory, in repository: BackupRepository) -> Diagnostic? {
    var bySize = BackupCost()
    bySize.copiedBytes = history.snapshots.first?.bytes ?? 0
    guard repository.followsCost, history.kind != .state, bySize.interval == BackupCost.intervalMin,
      history.affordableInterval > BackupCost.intervalMin * 3
    else { return nil }
    let minutes = history.affordableInterval.nanoseconds / Interval.minutes(1).nanoseconds
    var diagnostic = diagnostic(.volumeBackupOld, .warning, history, "It is backed up only every \(minutes) minutes.")
    diagnostic.cause = "Its last backups were slow, so the schedule has made the usual five minutes longer."
    diagnostic.remedy =
      "Relieve its host, or the link to the repository. 'nomad volume backup enable -interval' sets a fixed interval."
    return diagnostic
  }

  private static func lost(_ history: VolumeHistory, on node: Node?, last: VolumeSnapshot) -> Diagnostic {
    var diagnostic = diagnostic(.volumeLost, .error, history, "Its host is \(node == nil ? "gone" : "down").")
    diagnostic.cause = "Its last backup is from \(GoTime(unixSeconds: last.currentAt.unixSeconds).text ?? "")"
    if let lostAt = node?.statusUpdatedAt, lostAt >= last.currentAt.unixSeconds {
      diagnostic.cause +=
        ", \(GoDuration.text(.seconds(lostAt - last.currentAt.unixSeconds))) before the host went down"
    }
    diagnostic.cause += "."
    let words = "volume restore -node HOST" + (history.volume.config.plugin == "mkdir" ? "" : " -name NAME")
    let command = diagnostic.command(words, history.id.shortID)
    diagnostic.remedy =
      "Bring it back if you can. Otherwise switch it off, since its tasks may still run. Then '\(command)' goes on "
      + "without the later changes."
    diagnostic.actions = [Diagnostic.Action(.volume, "Restore", command)]
    return diagnostic
  }

  private static func elsewhere(_ history: VolumeHistory, on node: Node?, holder: Node) -> Diagnostic {
    var diagnostic = diagnostic(.volumeLost, .error, history, "It is not on \(node?.name ?? "its host").")
    diagnostic.cause = "\(holder.name) has a copy, which is the current one if the state went back to before a move."
    diagnostic.remedy =
      "If so, '\(diagnostic.command("volume move -force", history.id.shortID, holder.name))' uses it. Otherwise bring "
      + "the volume's host back, or switch that off and restore a backup."
    return diagnostic
  }

  private static func diagnostic(
    _ kind: Diagnostic.Kind, _ severity: Diagnostic.Severity, _ history: VolumeHistory, _ summary: String
  ) -> Diagnostic {
    let subject = history.kind == .state ? "Cluster" : "Volume \(history.volume.config.name)"
    var diagnostic = Diagnostic(kind, severity, subject, summary)
    diagnostic.namespace = history.volume.config.namespace
    diagnostic.volumeID = history.id
    return diagnostic
  }
}
