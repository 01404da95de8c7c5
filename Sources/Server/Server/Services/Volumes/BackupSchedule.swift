import Base
import State
import Wire
import Workload

/// Decides which changes the leader begins by itself.
struct BackupSchedule {
  /// A change whose time has come.
  struct Duty {
    let change: VolumeChange
    /// Nil for work on the leader.
    var node: NodeID?
    /// The time before it is tried again.
    let pause: Interval
  }

  /// The changes that must not be repeated before these times.
  private var pauses: [VolumeChange: Instant] = [:]
  /// The state in the repository lacks a snapshot's record, or a volume's new node. A new leader has to assume so.
  private var isUploadDue = true
  /// Something has happened that calls for a survey, even if backups are not scheduled.
  private var isSurveyDue = false

  static let upload = VolumeChange(.backup, of: VolumeHistory.stateID)
  static let survey = VolumeChange(.survey, of: VolumeHistory.stateID)
  private static let prune = VolumeChange(.prune, of: VolumeHistory.stateID)
  private static let retryDelay = Interval.minutes(10)
  private static let surveyInterval = Interval.hours(1)
  private static let surveyRetryDelay = Interval.minutes(1)

  /// The most urgent first. `isBackingUp` defers the upload of the state, so that one serves a whole round of backups.
  mutating func duties(_ catalog: BackupCatalog, isReadOnly: Bool, isBackingUp: Bool, at now: Moment) -> [Duty] {
    var duties = Self.retirements(in: catalog.state)
    if let repository = catalog.repository {
      let histories = isReadOnly ? [] : catalog.histories()
      for history in histories {
        let isOutdated = history.kind == .state && isUploadDue && !isBackingUp
        guard Self.needsBackup(history, isOutdated: isOutdated, in: repository, catalog.state, at: now.wall) else {
          continue
        }
        let pause = min(Self.retryDelay, repository.interval)
        duties.append(Duty(change: VolumeChange(.backup, of: history.id), node: history.volume.node, pause: pause))
      }
      if repository.isScheduled, histories.contains(where: { !$0.expired.isEmpty }) {
        duties.append(Duty(change: Self.prune, pause: min(repository.interval * 4, .hours(24))))
      }
      if repository.isScheduled || isSurveyDue { duties.append(Duty(change: Self.survey, pause: .zero)) }
    }
    pauses = pauses.filter { $0.value > now.instant }
    return duties.filter { pauses[$0.change] == nil }
  }

  mutating func handleQueued(_ duty: Duty, at now: Instant) { pauses[duty.change] = now + duty.pause }
  mutating func handleStart(of change: VolumeChange) { if change == Self.upload { isUploadDue = false } }
  mutating func handleNewSettings() { pauses = [:] }

  mutating func handleEnd(of change: VolumeChange, succeeded: Bool, at now: Instant) {
    // A duty has no companions until it is queued.
    var change = change
    change.companions = []
    switch (change.action, succeeded) {
    case (.survey, _):
      isSurveyDue = isSurveyDue && !succeeded
      pauses[change] = now + (succeeded ? Self.surveyInterval : Self.surveyRetryDelay)
    case (.takeOver, true):
      pauses = [:]
      isUploadDue = false
    case (.backup, true):
      pauses[change] = nil
      if change == Self.upload { requestSurvey() } else { isUploadDue = true }
    case (.move, true), (.restore, true), (.include, true), (.exclude, true): isUploadDue = true
    // The cause may be another writer, or a snapshot that is gone.
    case (.backup, false), (.restore, false), (.prune, false): requestSurvey()
    case (.retire, true), (.prune, true), (.listFiles, true), (.readFile, true), (_, false): break
    }
  }

  private mutating func requestSurvey() {
    isSurveyDue = true
    pauses[Self.survey] = nil
  }

  private static func needsBackup(
    _ history: VolumeHistory, isOutdated: Bool, in repository: BackupRepository, _ state: StateStore, at now: WallTime
  ) -> Bool {
    guard let due = history.due(in: repository), history.kind == .state || isOnReadyNode(history.volume, state) else {
      return false
    }
    // A snapshot from the future means that a clock was wrong.
    let isMisdated = history.snapshots.first.map { $0.time > now + .hours(1) } ?? false
    return due <= now || isOutdated || isMisdated || !history.failure.isEmpty
  }

  /// The copies on other nodes than a volume's own. That node must offer the volume, so the only copy is never retired.
  private static func retirements(in state: StateStore) -> [Duty] {
    var homes: [String: NodeID] = [:]
    for volume in state.hostVolumes where volume.state == HostVolume.ready && isOnReadyNode(volume, state) {
      homes[volume.config.id] = volume.node
    }
    var duties: [Duty] = []
    state.forEachNode { node in
      for id in node.volumeIDs.values where node.status == Node.ready {
        guard let home = homes[id], home != node.id else { continue }
        var change = VolumeChange(.retire, of: id)
        change.nodeID = "\(node.id)"
        duties.append(Duty(change: change, node: node.id, pause: .seconds(30)))
      }
    }
    return duties
  }

  private static func isOnReadyNode(_ volume: HostVolume, _ state: StateStore) -> Bool {
    volume.node.flatMap(state.node)?.status == Node.ready
  }
}
