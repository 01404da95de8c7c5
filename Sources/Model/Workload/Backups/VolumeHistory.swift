import Base
import Wire

/// A snapshot that restic has completed. The repository may hold others, which are never listed or restored.
public struct VolumeSnapshot: Record, Hashable, Sendable {
  /// restic's ID, which older versions shorten to 8 digits.
  public var id = ""
  /// The `id` of its repository.
  public var repository = ""
  /// The instant whose data it has, by the leader's clock.
  public var time = WallTime(unixNanoseconds: 0)
  /// The space that the volume took on its disk.
  public var bytes: Int64 = 0
  /// The size of its files with their holes; 0 if that is not known.
  public var fileBytes: Int64 = 0
  /// How long tasks were frozen.
  public var pause = Interval.zero
  /// All its data was read back from the repository.
  public var isVerified = false
  /// Somebody has asked for it, as before a risky change.
  public var isManual = false
  /// The version that was released of the job that writes to the volume; nil unless there was exactly one such job.
  public var version: UInt64?
  /// The volume's `TreeFingerprint`; empty if it was being written to.
  public var fingerprint: String = ""
  /// When the volume last had that fingerprint, so that no other snapshot was needed.
  public var unchangedAt: WallTime?
  /// Only in a node's answer: the IDs of the snapshots that it has made in vain.
  public var discarded: [String] = []
  /// Only in a node's answer: how long ago the instant of its data was. No two clocks need to agree on a duration.
  public var age: Interval?

  public init() {}

  /// The latest time for which it is known to have the volume's data.
  public var currentAt: WallTime { unchangedAt ?? time }

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Repository", &repository, .hidden)
    field("Time", &time)
    field("Bytes", &bytes)
    field("FileBytes", &fileBytes, [.sparse, .hidden])
    field("Pause", &pause)
    field("IsVerified", &isVerified)
    field("IsManual", &isManual, .sparse)
    field("Version", &version, .sparse)
    field("Fingerprint", &fingerprint, [.sparse, .hidden])
    field("UnchangedAt", &unchangedAt, .sparse)
    field("Discarded", &discarded, [.sparse, .hidden])
    field("Age", &age, [.sparse, .hidden])
  }
}

/// The copy of a volume on a node that was silent when the volume was brought up elsewhere. Its tasks may have gone on.
public struct AbandonedCopy: Record, Hashable, Sendable {
  public var nodeID = ""
  /// When it was given up, by the leader's clock.
  public var since = WallTime(unixNanoseconds: 0)
  /// Where the node has set it aside with later changes; empty until the node has returned.
  public var path = ""
  /// The time of the snapshot that has replaced it; nil if none has.
  public var restoredTo: WallTime?
  /// See `VolumeProgress.lastWrite`.
  public var lastWrite: WallTime?

  public init() {}

  /// What was written after this time is only in the copy.
  public var divergedAt: WallTime { restoredTo ?? since }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("Since", &since)
    field("Path", &path)
    field("RestoredTo", &restoredTo, .sparse)
    field("LastWrite", &lastWrite, .sparse)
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
  /// What `note(_:)` has concluded from the last backups; zero if that is not known.
  public var affordableInterval = Interval.zero
  /// `BackupCost.interval` of the last two backups, with the newest first.
  private var formerIntervals: [Interval] = []
  /// The oldest first. One that turns out to be unchanged is dropped.
  public var abandonedCopies: [AbandonedCopy] = []
  /// When the volume last went back to a snapshot from before a step of its job, such as a migration.
  public var stepsUndoneAt: WallTime?
  /// The name of the `FormerCopy` that its deletion has left on its node; empty once that is gone.
  public var deletedCopy: String = ""
  public var unfinishedRestore: UnfinishedRestore?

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
    field("FormerIntervals", &formerIntervals, [.sparse, .hidden])
    field("AbandonedCopies", &abandonedCopies, .sparse)
    field("StepsUndoneAt", &stepsUndoneAt, .sparse)
    field("DeletedCopy", &deletedCopy, .sparse)
    field("UnfinishedRestore", &unfinishedRestore, .sparse)
  }

  /// The volume's ID.
  public var id: String { volume.config.id }

  /// The time between two of its scheduled backups.
  public func interval(in repository: BackupRepository) -> Interval {
    repository.followsCost && kind != .state && affordableInterval > .zero ? affordableInterval : repository.interval
  }

  /// Sets `affordableInterval`. A busy host can make any one backup slow, so times count by the median of the last
  /// three. The size counts at once.
  public mutating func note(_ cost: BackupCost) {
    var untimed: BackupCost = cost
    untimed.pause = .zero
    untimed.duration = .zero
    let recent: [Interval] = Array(([cost.interval] + formerIntervals).prefix(3))
    affordableInterval = max(untimed.interval, recent.sorted(by: >).dropFirst().first ?? .zero)
    formerIntervals = Array(recent.prefix(2))
  }

  /// When the next backup is due; nil if none is. A new volume gets some minutes in which to receive its first data.
  public func due(in repository: BackupRepository) -> WallTime? {
    guard repository.isScheduled, !isExcluded, kind != .deleted else { return nil }
    let first = volume.createTime + min(repository.interval, BackupCost.intervalMin)
    return max(repository.since, snapshots.first.map { $0.currentAt + interval(in: repository) } ?? first)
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
  /// The IDs of the volumes without a mirror, for which the cluster has the servers and the hosts that one needs.
  public var mirrorable: [String] = []
  /// The oldest first.
  public var activities: [VolumeActivity] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Repository", &repository)
    field("IsReadOnly", &isReadOnly)
    field("Volumes", &volumes, .neverNil)
    field("Sets", &sets, .neverNil)
    field("Jobs", &jobs, .neverNil)
    field("Mirrorable", &mirrorable, .neverNil)
    field("Activities", &activities, .neverNil)
  }
}
