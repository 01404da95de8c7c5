import ACL
import Base
import Diagnostics
import State
import Wire
import Workload

/// The repository's settings and each volume's snapshots.
struct BackupCatalog {
  let state: StateStore
  /// Nil also if its record cannot be read, which the overview reports. Volumes can still be moved then.
  let repository: BackupRepository?

  init(_ state: StateStore) {
    self.state = state
    repository = try? OwnTables.repository.row(in: state)
  }

  /// Whether the region has a repository, or has moved a volume.
  static func isUsed(in state: StateStore) -> Bool {
    OwnTables.repository.hasRows(in: state) || OwnTables.histories.hasRows(in: state)
  }

  /// Nil for an ID that is unknown. Throws if its record cannot be read.
  func history(of id: String) throws -> VolumeHistory? {
    let stored = try OwnTables.histories.row(id, in: state)
    let known = history(of: id, stored: stored, current: state.hostVolumes.first { $0.config.id == id })
    return known ?? (stored == nil && repository != nil ? histories().first { $0.id == id } : nil)
  }

  /// One for each dynamic volume, then those of static and deleted ones, and that of the state. Those that cannot be
  /// read are left out, so that nothing overwrites them. With a repository, a static volume that a job writes to has
  /// one without being included.
  func histories() -> [VolumeHistory] {
    let (rows, unreadable) = OwnTables.histories.rows(in: state)
    let stored = Dictionary(rows.map { ($0.id, $0) }) { first, _ in first }
    let volumes = state.hostVolumes.filter { !unreadable.contains($0.config.id) }
    let others = Set(rows.map(\.id) + [VolumeHistory.stateID]).subtracting(volumes.map(\.config.id) + unreadable)
    let statics = repository == nil ? [] : StaticVolumes.written(in: state, besides: rows)
    return volumes.compactMap { history(of: $0.config.id, stored: stored[$0.config.id], current: $0) }
      + statics.filter { !unreadable.contains($0.id) }
      + others.sorted().compactMap { history(of: $0, stored: stored[$0], current: nil) }
  }

  private func history(of id: String, stored: VolumeHistory?, current: HostVolume?) -> VolumeHistory? {
    guard var history = stored else {
      guard id == VolumeHistory.stateID, repository != nil else { return current.map { VolumeHistory($0) } }
      var history = VolumeHistory(HostVolume(), kind: .state)
      history.volume.config.id = id
      history.volume.config.namespace = "default"
      return history
    }
    if let repository {
      history.snapshots.removeAll { $0.repository != repository.id && $0.repository != repository.stateID }
    }
    if let current {
      history.kind = .dynamic
      history.volume = current
      history.isOrphaned = false
    } else if history.kind == .dynamic {
      history.kind = .deleted
    }
    let isRestorable: Bool = !history.snapshots.isEmpty || !history.deletedCopy.isEmpty
    return history.kind == .deleted && !isRestorable && history.missing.isEmpty ? nil : history
  }

  /// The volume's snapshots, followed by those of its predecessors.
  func restorableSnapshots(of history: VolumeHistory) -> [VolumeSnapshot] {
    history.snapshots + histories().filter { $0.precedes(history) }.flatMap(\.snapshots).sorted { $0.time > $1.time }
  }

  /// Of the job's volumes, the one whose restore has last undone a step; nil if none has.
  func lastUndoing(of job: Job) throws -> VolumeHistory? {
    let own = try job.writtenVolumes(in: state).compactMap { try history(of: $0.config.id) }
    return own.compactMap { history in history.stepsUndoneAt.map { ($0, history) } }.max { $0.0 < $1.0 }?.1
  }

  /// Whether the repository had another writer at the last look. Before the first, that is the original cluster.
  func isReadOnly(forRaftCluster own: String?) -> Bool {
    guard repository != nil, let original = state.cluster?.clusterID else { return false }
    let writer = (try? history(of: VolumeHistory.stateID))?.findings.writer ?? ""
    return (writer.isEmpty ? original : writer) != (own ?? original)
  }

  /// `Nomadd.VolumeBackups`.
  static func list(_ request: borrowing AuthorizedRequest, _ core: ServerCore) -> PreparedRead {
    let query = StateQuery(request, core)
    let activities = core.volumeActivities
    let cluster = core.region.raft.cluster
    let voters = core.region.raft.configuration.servers.count(where: \.isVoter)
    return PreparedRead(nil, index: max(1, query.state.lastIndex), isLong: query.isLong(reading: .hostVolumes)) {
      let catalog = BackupCatalog(query.state)
      var list = VolumeBackupList()
      list.repository = catalog.repository?.withoutSecrets
      list.isReadOnly = catalog.isReadOnly(forRaftCluster: cluster)
      list.volumes = catalog.histories().filter {
        $0.isVisible(with: query.caller.rights) && query.covers($0.volume.config.namespace)
      }
      let sets = VolumeSets(in: query.state)
      list.sets = NameMap(list.volumes.map { (name: $0.id, value: sets.name(of: $0.id)) })
      list.jobs = NameMap(list.volumes.map { (name: $0.id, value: sets.jobs[$0.id] ?? []) })
      let ids = Set(list.volumes.map(\.id))
      list.mirrorable = MirrorSet.mirrorable(in: query.state, voters: voters, rights: query.caller.rights)
        .map(\.config.id).filter(ids.contains)
      list.activities = activities.filter {
        ids.contains($0.change.volumeID) || $0.change.action == .survey || query.caller.rights.isManagement
      }
      if !query.caller.rights.isManagement {
        list.repository?.location = ""
        for index in list.volumes.indices { list.volumes[index].hideRepository() }
        for index in list.activities.indices where !list.activities[index].isFailurePublic {
          list.activities[index].failure = hiddenFailure
        }
      }
      return EncodedFields(of: list)
    }
  }

  /// Stands for a failure that may quote restic, which names the repository's address in many forms.
  static let hiddenFailure = "the work has failed; a management token shows why"
}

extension VolumeHistory {
  /// Static volumes, the servers' state and what a deleted namespace has left belong to no namespace.
  var needsManagement: Bool { kind == .static || kind == .state || isOrphaned }

  /// Whether this one was deleted and the other made in its place, as when an application is removed and deployed
  /// again. Volumes of one name on several nodes have been there together, and have nothing to do with each other.
  func precedes(_ other: VolumeHistory) -> Bool {
    let (old, new) = (volume.config, other.volume.config)
    return kind == .deleted && other.kind != .static && isOrphaned == other.isOrphaned && old.id != new.id
      && (old.name, old.namespace) == (new.name, new.namespace)
      && snapshots.allSatisfy { $0.time < other.volume.createTime }
  }

  fileprivate mutating func hideRepository() {
    if !failure.isEmpty, !isFailurePublic { failure = BackupCatalog.hiddenFailure }
  }

  fileprivate func isVisible(with rights: Rights) -> Bool {
    needsManagement ? rights.isManagement : rights.allows(.hostVolumeRead, in: volume.config.namespace)
  }
}

extension VolumeBackupObservations {
  init(in state: StateStore, raftCluster: String?, rights: Rights, at now: WallTime) {
    self.init()
    guard rights.allows(.hostVolumeRead, in: "*") else { return }
    let catalog = BackupCatalog(state)
    self = Self(isReadOnly: catalog.isReadOnly(forRaftCluster: raftCluster))
    let histories = catalog.histories()
    // A volume whose record cannot be read counts as having no backup.
    let readable = Set(histories.map(\.id))
    for volume in state.hostVolumes where !readable.contains(volume.config.id) {
      let history = VolumeHistory(volume)
      if history.isVisible(with: rights) { add(history, on: nil, in: nil, at: now) }
    }
    for var history in histories where history.isVisible(with: rights) {
      if !rights.isManagement { history.hideRepository() }
      let holder = history.kind == .dynamic ? history.volume.strayHolders(in: state).first : nil
      add(history, on: history.volume.node.flatMap(state.node), holder: holder, in: catalog.repository, at: now)
      for copy in history.abandonedCopies {
        if let node = (try? NodeID(copy.nodeID)).flatMap(state.node) { add(copy, of: history, on: node) }
      }
    }
    for set in MirrorSet.all(in: state) where rights.allows(.hostVolumeRead, in: set.job.namespace) {
      if let diagnostic: Diagnostic = set.diagnostic(in: state) { add(diagnostic) }
    }
    let restored = histories.filter { $0.stepsUndoneAt != nil && $0.isVisible(with: rights) }
    for job in restored.map(\.volume).writers(in: state) {
      // A record that cannot be read has a diagnostic of its own.
      if let history = try? catalog.lastUndoing(of: job) { add(job, restoredIn: history) }
    }
  }
}

extension HostVolumeConfig {
  /// For the simulator's checks. Empty also if the volume's record cannot be read.
  package func abandonedCopies(in state: StateStore) -> [AbandonedCopy] {
    (try? BackupCatalog(state).history(of: id))?.abandonedCopies ?? []
  }
}

extension HostVolume {
  /// The ready nodes that offer the volume, if the node of its record is down or has stopped offering it.
  func strayHolders(in state: StateStore) -> [Node] {
    let status = node.flatMap(state.status(ofNode:)) ?? Node.down
    guard status == Node.down || self.state == HostVolume.unavailable, wantedMirror == nil else { return [] }
    var holders: [Node] = []
    state.forEachNode { if $0.status == Node.ready, $0.volumeIDs[config.name] == config.id { holders.append($0) } }
    return holders
  }

  /// The node to which the volume has moved unknown to this state, which was restored from before that.
  ///
  /// An interrupted move can leave a second copy too, which is outdated. So the node of the record must show that it
  /// has set the volume aside, and is not merely unable to offer it.
  func newHome(in state: StateStore) -> Node? {
    guard self.state == HostVolume.unavailable, let former = node.flatMap(state.node), former.status == Node.ready,
      former.formerCopies.contains(where: { $0.volumeID == config.id }),
      case let holders = strayHolders(in: state), holders.count == 1
    else { return nil }
    return holders[0]
  }
}
