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

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Count", &count)
      field("Missing", &missing)
      field("At", &at)
    }
  }

  /// Adds the summary and the diagnostics of the volumes' backups.
  public mutating func add(_ observed: VolumeBackupObservations) {
    volumeBackups = observed.summary
    for diagnostic in observed.diagnostics.prefix(Self.diagnosticsMax) { insert(diagnostic) }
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
      "In a rehearsal, leave it so. If the other cluster is gone, run '\(RepositoryFindings.takeOverCommand)'."
    diagnostics = [diagnostic]
  }

  /// `node` is the volume's node; nil if that has been removed.
  public mutating func add(_ history: VolumeHistory, on node: Node?, in repository: BackupRepository?, at now: WallTime)
  {
    if !isReadOnly { addIncidents(of: history, at: now) }
    guard history.kind != .deleted else { return }
    let last = history.snapshots.first
    if history.kind != .state, !history.isExcluded {
      summary.count += 1
      if let time = last?.time.unixMilliseconds {
        summary.at = summary.at == 0 ? time : min(summary.at, time)
      } else {
        summary.missing += 1
      }
    }
    if history.kind == .dynamic, (node?.status ?? Node.down) == Node.down, let last {
      return diagnostics.append(Self.lost(history, on: node, last: last))
    }
    guard !isReadOnly, let repository, let due = history.due(in: repository) else { return }
    var diagnostic: Diagnostic
    if !history.failure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Its backup to the repository fails.")
      diagnostic.cause = history.failure.asSentence
    } else if now > due + max(repository.interval / 2, .minutes(10)) {
      diagnostic = Self.diagnostic(.volumeBackupOld, .warning, history, "Its backup to the repository is overdue.")
      diagnostic.since = due.unixMilliseconds
    } else if !history.findings.failure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Its repository cannot be checked.")
      diagnostic.cause = history.findings.failure.asSentence
    } else if !history.pruneFailure.isEmpty {
      diagnostic = Self.diagnostic(.volumeBackupFailing, .warning, history, "Old snapshots cannot be removed.")
      diagnostic.cause = history.pruneFailure.asSentence
      return diagnostics.append(diagnostic)
    } else {
      return
    }
    diagnostic.remedy = "'\(diagnostic.command("volume backup now", history.id.shortID))' tries now."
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

  private static func lost(_ history: VolumeHistory, on node: Node?, last: VolumeSnapshot) -> Diagnostic {
    var diagnostic = diagnostic(.volumeLost, .error, history, "Its node is \(node == nil ? "gone" : "down").")
    diagnostic.cause = "Its last backup is from \(GoTime(unixSeconds: last.time.unixSeconds).text ?? "")"
    if let lostAt = node?.statusUpdatedAt, lostAt >= last.time.unixSeconds {
      diagnostic.cause += ", \(GoDuration.text(.seconds(lostAt - last.time.unixSeconds))) before the node went down"
    }
    diagnostic.cause += "."
    let words = "volume restore -node NODE" + (history.volume.config.plugin == "mkdir" ? "" : " -name NAME")
    let command = diagnostic.command(words, history.id.shortID)
    diagnostic.remedy = "Bring the node back if you can. Otherwise '\(command)' goes on without the later changes."
    diagnostic.actions = [Diagnostic.Action(.volume, "Restore", command)]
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
