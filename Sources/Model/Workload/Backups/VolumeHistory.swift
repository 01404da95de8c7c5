import Base
import Wire

/// A snapshot that restic has completed. The repository may hold others, which are never listed or restored.
public struct VolumeSnapshot: Record, Hashable, Sendable {
  /// restic's ID, which older versions shorten to 8 digits.
  public var id = ""
  /// The `id` of its repository.
  public var repository = ""
  /// When the backup began, by the leader's clock.
  public var time = WallTime(unixNanoseconds: 0)
  /// The space that the volume took on its disk.
  public var bytes: Int64 = 0
  /// How long tasks were frozen.
  public var pause = Interval.zero
  /// All its data was read back from the repository.
  public var isVerified = false
  /// Somebody has asked for it, as before a risky change.
  public var isManual = false
  /// The version that was released of the job that writes to the volume; nil unless there was exactly one such job.
  public var version: UInt64?

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Repository", &repository, .hidden)
    field("Time", &time)
    field("Bytes", &bytes)
    field("Pause", &pause)
    field("IsVerified", &isVerified)
    field("IsManual", &isManual, .sparse)
    field("Version", &version, .sparse)
  }
}

/// The copy of a volume on a node that was silent when the volume was brought up elsewhere. Its tasks may have gone on.
public struct AbandonedCopy: Record, Hashable, Sendable {
  public var nodeID = ""
  /// When it was given up, by the leader's clock.
  public var since = WallTime(unixNanoseconds: 0)
  /// Where the node has set it aside with later changes; empty until the node has returned.
  public var path = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("Since", &since)
    field("Path", &path)
  }
}

/// The backups of one volume, or of the servers' state. It outlasts the volume, so that a deleted one can be restored.
public struct VolumeHistory: Record, Hashable, Sendable {
  /// What is backed up.
  public enum Kind: String, WireEnum, Sendable {
    case dynamic, `static`, deleted, state
  }

  public var kind = Kind.dynamic
  /// A static volume has a made-up ID, and the servers' state has `stateID`.
  public var volume = HostVolume()
  /// The schedule leaves the volume out.
  public var isExcluded = false
  /// Its namespace was deleted, so a later one of that name has no right to it.
  public var isOrphaned = false
  /// The newest first.
  public var snapshots: [VolumeSnapshot] = []
  /// The IDs of snapshots that are no longer kept, and are still in the repository.
  public var expired: [String] = []
  /// Why the last backup has failed, and why expired snapshots could not be removed; empty if they have not.
  public var failure = "", pruneFailure = ""
  /// `failure` is known not to name the repository, so it needs no management token.
  public var isFailurePublic = false
  /// Snapshots that have left the repository although they were to be kept, and when that was last noticed.
  public var missing: [VolumeSnapshot] = []
  public var missedAt: WallTime?
  /// The node on which the volume was created; empty unless it was to leave that.
  public var firstNodeID = ""
  /// Only in the history of the servers' state.
  public var findings = RepositoryFindings()
  /// `BackupCost.interval` of the last backup; zero if that is not known.
  public var affordableInterval = Interval.zero
  /// The oldest first. One that turns out to be unchanged is dropped.
  public var abandonedCopies: [AbandonedCopy] = []
  /// When the volume last went back to a snapshot from before a step of its job, such as a migration.
  public var stepsUndoneAt: WallTime?

  /// Stands for the servers' state where a volume's ID is expected.
  public static let stateID = "state"
  /// Bounds the record of a repository that allows no deletion.
  public static let expiredMax = 200
  /// Bounds the record of a volume that is backed up by hand very often.
  private static let manualMax = 50

  public init() {}

  public init(_ volume: HostVolume, kind: Kind = .dynamic) {
    self.volume = volume
    self.kind = kind
  }

  public mutating func declare(_ field: inout Fields) {
    field("Kind", &kind)
    field("Volume", &volume)
    field("IsExcluded", &isExcluded)
    field("IsOrphaned", &isOrphaned, .omitEmpty)
    field("Snapshots", &snapshots, .neverNil)
    field("Expired", &expired, .hidden)
    field("Failure", &failure)
    field("PruneFailure", &pruneFailure)
    field("IsFailurePublic", &isFailurePublic, [.sparse, .hidden])
    field("Missing", &missing, .omitEmpty)
    field("MissedAt", &missedAt, .omitEmpty)
    field("FirstNodeID", &firstNodeID, [.sparse, .hidden])
    field("Findings", &findings, .hidden)
    field("AffordableInterval", &affordableInterval, .sparse)
    field("AbandonedCopies", &abandonedCopies, .sparse)
    field("StepsUndoneAt", &stepsUndoneAt, .sparse)
  }

  /// The volume's ID.
  public var id: String { volume.config.id }

  /// The time between two of its scheduled backups.
  public func interval(in repository: BackupRepository) -> Interval {
    repository.followsCost && kind != .state && affordableInterval > .zero ? affordableInterval : repository.interval
  }

  /// When the next backup is due; nil if none is. A new volume gets some minutes in which to receive its first data.
  public func due(in repository: BackupRepository) -> WallTime? {
    guard repository.isScheduled, !isExcluded, kind != .deleted else { return nil }
    let first = volume.createTime + min(repository.interval, BackupCost.intervalMin)
    return max(repository.since, snapshots.first.map { $0.time + interval(in: repository) } ?? first)
  }

  /// Adds the newest snapshot, and lets those expire that the retention does not keep. Periods are in UTC, and count
  /// only if they have a snapshot.
  ///
  /// How far the history reaches does not depend on the interval. Unless neither days nor weeks are to be kept, it has
  /// the last day's hours, `keepLast` quarters of a day, and a week of the snapshots that were taken by hand.
  public mutating func add(_ snapshot: VolumeSnapshot, in repository: BackupRepository) {
    snapshots.insert(snapshot, at: 0)
    failure = ""
    func lastOfEach(hours: Int64) -> [VolumeSnapshot] {
      var periods: Set<Int64> = []
      return snapshots.filter { periods.insert($0.time.unixSeconds / (hours * 3600)).inserted }
    }
    var wanted = Array(snapshots.prefix(repository.keepLast))
    wanted += lastOfEach(hours: 24).prefix(repository.keepDaily)
    wanted += lastOfEach(hours: 7 * 24).prefix(repository.keepWeekly)
    if repository.keepsHistory {
      wanted += lastOfEach(hours: 1).filter { snapshot.time - $0.time < .hours(24) }.prefix(25)
      wanted += lastOfEach(hours: 6).prefix(repository.keepLast)
      wanted += snapshots.filter { $0.isManual && snapshot.time - $0.time <= .hours(7 * 24) }.prefix(Self.manualMax)
    }
    var kept = Set(wanted.map(\.id))
    if let verified = snapshots.first(where: \.isVerified) { kept.insert(verified.id) }
    expired = Array((expired + snapshots.map(\.id).filter { !kept.contains($0) }).suffix(Self.expiredMax))
    snapshots.removeAll { !kept.contains($0.id) }
  }
}

/// The request of `Nomadd.ChangeVolume`. The reply has the `ID` of its `VolumeActivity`.
public struct VolumeChange: Record, Hashable, Sendable {
  /// `include` and `exclude` concern the schedule. `retire`, `find`, `prune` and `survey` are the leader's own.
  public enum Action: String, WireEnum, Sendable {
    case backup, move, restore, include, exclude, retire, prune
    /// Makes the record name the node that has the volume, after the state has gone back to before a move.
    case find
    /// Compares the records with the repository.
    case survey
    /// Makes this cluster the repository's writer.
    case takeOver = "take-over"
    /// These read `path` in a snapshot. They are not queued, and their reply has `Data` in base64: restic's lines of
    /// JSON for a directory's entries, or a file's content.
    case listFiles = "list-files"
    case readFile = "read-file"
  }

  public var action = Action.backup
  /// Empty to include the static volume `name` of the node.
  public var volumeID = ""
  /// The destination. For a restore, empty means the volume's own node.
  public var nodeID = ""
  /// A prefix of the ID of the snapshot to restore; empty for the newest.
  public var snapshot = ""
  /// Restores into a new volume of this name.
  public var name = ""
  /// The IDs of further volumes of the same node and namespace: all switch, or none. A request to move may give names.
  /// For a backup, the leader chooses them.
  public var companions: [String] = []
  /// Relative to the volume's top.
  public var path = ""
  /// A move or a restore neither waits for its turn, nor for a node that is down to stop answering.
  public var isForced = false

  /// The limit on the volumes of one change.
  public static let volumesMax = 32
  /// The IDs of all volumes that are changed.
  public var volumeIDs: [String] { [volumeID] + companions }

  public init() {}

  public init(_ action: Action, of volumeID: String) {
    self.action = action
    self.volumeID = volumeID
  }

  public mutating func declare(_ field: inout Fields) {
    field("Action", &action)
    field("VolumeID", &volumeID)
    field("NodeID", &nodeID)
    field("Snapshot", &snapshot)
    field("Name", &name)
    field("Companions", &companions)
    field("Path", &path, .omitEmpty)
    field("IsForced", &isForced, .sparse)
  }
}

/// The progress of a `VolumeChange`. Only the leader knows it, and a new leader does not continue the change.
public struct VolumeActivity: Record, Hashable, Sendable {
  /// How far the change has come.
  public enum Phase: Sendable {
    case waiting, working
    /// It is stopping the volumes' tasks, or has stopped them.
    case switching
  }

  /// This is not sent.
  public var phase = Phase.waiting
  public var id = ""
  public var change = VolumeChange()
  /// The current step in words, or the outcome of a change that has succeeded.
  public var text = ""
  /// The compressed bytes that a move has transferred.
  public var sentBytes: Int64 = 0
  public var hasEnded = false
  /// Empty unless the change has failed.
  public var failure = ""
  /// `failure` is known not to name the repository. This is not sent.
  public var isFailurePublic = true

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field.embed(&change)
    field("Text", &text)
    field("SentBytes", &sentBytes)
    field("HasEnded", &hasEnded)
    field("Failure", &failure)
  }
}

/// The reply of `Nomadd.VolumeBackups`, with the volumes that the caller may read.
public struct VolumeBackupList: Record, Sendable {
  /// Nil if there is none. Only a management token sees its location.
  public var repository: BackupRepository?
  /// Another cluster is the repository's writer.
  public var isReadOnly = false
  public var volumes: [VolumeHistory] = []
  /// By a volume's ID, a name that it shares with the other volumes of its job on its node.
  public var sets: NameMap<String> = [:]
  /// By a volume's ID, the IDs of the jobs that write to it.
  public var jobs: NameMap<[String]> = [:]
  /// The oldest first.
  public var activities: [VolumeActivity] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Repository", &repository)
    field("IsReadOnly", &isReadOnly)
    field("Volumes", &volumes, .neverNil)
    field("Sets", &sets, .neverNil)
    field("Jobs", &jobs, .neverNil)
    field("Activities", &activities, .neverNil)
  }
}
