import Base
import State
import Wire
import Workload

/// The snapshots that an application's release takes before its steps, since a rollback does not undo a migration.
/// Like the rest of a preparation, they are not stored: a new leader takes them again.
struct MigrationSnapshots {
  /// What a version has recorded in its `Release`.
  enum Policy: String {
    case required
    /// The release goes on if the snapshot fails.
    case optional
  }

  /// How far the snapshots of a deployment are.
  enum Outcome {
    case pending, done
    case failed(String)
  }

  /// For the `VolumeDataService` to queue.
  private var wanted: [DeploymentID: [VolumeChange]] = [:]
  /// The IDs of their activities.
  private var queued: [DeploymentID: [String]] = [:]

  var hasRequests: Bool { !wanted.isEmpty }

  /// Nil if the version takes none. One that replaces an application by a plain job has no place to record consent.
  static func policy(of job: Job, in state: StateStore) -> Policy? {
    let versions = state.versions(of: job.key)
    guard job.origin != .automaticRevert, versions.contains(where: { $0.version < job.version }) else { return nil }
    let policy =
      job.definition.releaseBlock.map { Policy(rawValue: $0.snapshot) }
      ?? (state.isApplication(job.key) ? .optional : nil)
    guard policy != nil, versions.contains(where: \.isStable), BackupCatalog(state).repository?.isScheduled == true
    else { return nil }
    return policy
  }

  /// The first call asks for the snapshots.
  mutating func outcome(for id: DeploymentID, of job: Job, _ core: ServerCore) -> Outcome {
    guard let ids = queued[id] else {
      let changes = Self.changes(before: job, core)
      wanted[id] = changes.isEmpty ? nil : changes
      return changes.isEmpty ? .done : .pending
    }
    let own = core.volumeActivities.filter { ids.contains($0.id) }
    if let failed = own.first(where: { $0.hasEnded && !$0.failure.isEmpty }) {
      return .failed(failed.isFailurePublic ? failed.failure : BackupCatalog.hiddenFailure)
    }
    if own.count == ids.count { return own.allSatisfy(\.hasEnded) ? .done : .pending }
    // The queue keeps only its last outcomes.
    queued[id] = nil
    return .pending
  }

  /// Hands over the backups that have been asked for. `add` returns the ID of an activity.
  mutating func enqueue(_ add: (VolumeChange) -> String) {
    for (id, changes) in wanted.sorted(by: { $0.key < $1.key }) { queued[id] = changes.map(add) }
    wanted = [:]
  }

  mutating func forget(_ id: DeploymentID) {
    wanted[id] = nil
    queued[id] = nil
  }

  private static func changes(before job: Job, _ core: ServerCore) -> [VolumeChange] {
    let catalog = BackupCatalog(core.replica.state)
    guard !catalog.isReadOnly(forRaftCluster: core.region.raft.cluster),
      let earlier = catalog.state.versions(of: job.key).first(where: { $0.version < job.version })
    else { return [] }
    var changes: [VolumeChange] = []
    for history in catalog.backedUpVolumes(of: earlier)
    where !changes.contains(where: { $0.volumeIDs.contains(history.id) }) {
      changes.append(VolumeChange(.backup, of: history.id).withCompanions(catalog))
    }
    return changes
  }
}

extension BackupCatalog {
  /// The histories of the host volumes that the job asks for, unless they are excluded from backups.
  func backedUpVolumes(of job: Job) -> [VolumeHistory] {
    let names = Set(job.groups.flatMap { $0.volumes.values }.filter { $0.type != "csi" }.map { $0.source })
    return histories().filter { history in
      let isOwn = history.kind == .dynamic && history.volume.config.namespace == job.key.namespace
      return (isOwn || history.kind == .static) && !history.isExcluded && names.contains(history.volume.config.name)
    }
  }
}
