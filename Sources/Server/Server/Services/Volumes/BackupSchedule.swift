import Base
import Diagnostics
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
    /// It is not yet so late that it would rather not wait for its turn.
    var mayWait = false
  }

  /// The changes that must not be repeated before these times.
  private var pauses: [VolumeChange: Instant] = [:]
  /// The state in the repository lacks a snapshot's record, or a volume's new node. A new leader has to assume so.
  private var isUploadDue = true
  /// What the saved state lacks is more than a snapshot's record. A new leader has to assume that too.
  private var hasMoved = true
  /// Something has happened that calls for a survey, even if backups are not scheduled.
  private var isSurveyDue = false
  private var hasPruneFailed = false
  /// False in a rehearsal, whose repository belongs to the real cluster.
  var mayTakeOver: Bool = false
  /// Whether this leader has read the repository since it last tried to take it over.
  private var hasSurveyed: Bool = false
  /// `lastEdit` when volumes were last found unchanged.
  private var seenEdit: UInt64 = 0
  /// By the ID of a `MirrorSet`, since when this leader has seen that its second node could not take over.
  private var hinderedSince: [String: Instant] = [:]

  static let upload = VolumeChange(.backup, of: VolumeHistory.stateID)
  static let survey = VolumeChange(.survey, of: VolumeHistory.stateID)
  private static let prune = VolumeChange(.prune, of: VolumeHistory.stateID)
  private static let retryDelay = Interval.minutes(10)
  private static let surveyInterval = Interval.hours(1)
  private static let surveyRetryDelay = Interval.minutes(1)
  /// While nothing changes, the state is still saved this often. That tells a rebuilt cluster that this one lives.
  private static let idleInterval: Interval = .minutes(45)

  /// The most urgent first. `isBackingUp` defers the upload of the state, so that one serves a whole round of backups.
  mutating func duties(_ catalog: BackupCatalog, isReadOnly: Bool, isBackingUp: Bool, at now: Moment) -> [Duty] {
    var duties = Self.findings(in: catalog.state)
    let earlier = exchange(&hinderedSince, with: [:])
    for set in MirrorSet.all(in: catalog.state) {
      if set.obstacle(in: catalog.state) != nil { hinderedSince[set.id] = earlier[set.id] ?? now.instant }
      let hindered = now.instant - (hinderedSince[set.id] ?? now.instant)
      guard let change: VolumeChange = set.repair(in: catalog.state, hindered: hindered, at: now.wall) else { continue }
      duties.append(Duty(change: change, node: set.primary, pause: .minutes(1), mayWait: true))
    }
    for change in UnwrittenVolumes.moves(in: catalog.state) {
      duties.append(Duty(change: change, node: try? NodeID(change.nodeID), pause: .seconds(30)))
    }
    if BackupCatalog.isUsed(in: catalog.state) { duties += Self.retirements(in: catalog.state) }
    if let repository = catalog.repository {
      let histories = isReadOnly ? [] : catalog.histories()
      for history in histories {
        // Frequent backups of many volumes share an upload.
        let isAffordable =
          !repository.followsCost
          || history.snapshots.first.map { $0.time + history.affordableInterval <= now.wall } ?? true
        let isOutdated = history.kind == .state && isUploadDue && !isBackingUp && (isAffordable || hasMoved)
        guard Self.needsBackup(history, isOutdated: isOutdated, in: repository, catalog.state, at: now.wall) else {
          continue
        }
        duties.append(
          Duty(
            change: VolumeChange(.backup, of: history.id), node: history.volume.node,
            pause: min(Self.retryDelay, history.interval(in: repository)),
            mayWait: now.wall < (history.due(in: repository) ?? now.wall) + VolumeQueue.backupPatience))
      }
      if repository.isScheduled, let most = histories.map(\.expired.count).max(), most > 0 {
        // With frequent backups, a day's expired snapshots would not fit into the record.
        if most >= VolumeHistory.expiredMax / 2, !hasPruneFailed { pauses[Self.prune] = nil }
        duties.append(Duty(change: Self.prune, pause: min(repository.interval * 4, .hours(24))))
      }
      if isReadOnly, mayTakeOver, repository.isScheduled { duties += succession(catalog, repository, at: now.instant) }
      if repository.isScheduled || isSurveyDue { duties.append(Duty(change: Self.survey, pause: .zero)) }
    }
    pauses = pauses.filter { $0.value > now.instant }
    return duties.filter { pauses[$0.change] == nil }
  }

  /// A rebuilt or recovered cluster takes the repository over once the former writer has missed three backups.
  private mutating func succession(_ catalog: BackupCatalog, _ repository: BackupRepository, at now: Instant) -> [Duty]
  {
    let histories: [VolumeHistory] = catalog.histories().filter { $0.due(in: repository) != nil }
    guard let own: VolumeHistory = histories.first(where: { $0.kind == .state }),
      let silence: Interval = own.findings.writerSilence
    else { return [] }
    // The state is saved after each round of backups, as often as its own cost allows.
    let rounds: [Interval] = histories.map { history in
      let mayIdle: Bool = repository.followsCost && history.snapshots.first?.fingerprint.isEmpty == false
      return history.interval(in: repository) + (mayIdle ? Self.idleInterval / 3 : .zero)
    }
    let shortest: Interval = rounds.min() ?? repository.interval
    let limit: Interval = max(shortest, repository.followsCost ? own.affordableInterval : .zero, .seconds(20)) * 3
    guard silence >= limit else {
      pauses[Self.survey] = pauses[Self.survey].map { min($0, now + (limit - silence)) }
      return []
    }
    return hasSurveyed ? [Duty(change: VolumeChange(.takeOver, of: own.id), pause: Self.retryDelay)] : []
  }

  mutating func handleQueued(_ duty: Duty, at now: Instant) { pauses[duty.change] = now + duty.pause }
  mutating func handleStart(of change: VolumeChange) {
    if change == Self.upload { (isUploadDue, hasMoved) = (false, false) }
    if change.action == .takeOver { hasSurveyed = false }
  }
  mutating func handleNewSettings() { pauses = [:] }
  mutating func handleInterruptedPrune(at now: Instant) { pauses[Self.prune] = now + Self.retryDelay }

  /// Takes the place of `handleEnd` for a backup that has needed no snapshot.
  mutating func handleUnchanged(_ change: VolumeChange, _ catalog: BackupCatalog, at now: WallTime) {
    pauses[VolumeChange(.backup, of: change.volumeID)] = nil
    let saved: WallTime? = catalog.histories().first { $0.kind == .state }?.snapshots.first?.time
    let edit: UInt64 = Self.lastEdit(in: catalog.state)
    if edit != seenEdit || saved.map({ now - $0 >= Self.idleInterval }) ?? true { isUploadDue = true }
    seenEdit = edit
  }

  mutating func handleEnd(of change: VolumeChange, succeeded: Bool, isManual: Bool, at now: Instant) {
    // A duty has no companions until it is queued.
    var change = change
    change.companions = []
    switch (change.action, succeeded) {
    case (.survey, _):
      hasSurveyed = succeeded
      isSurveyDue = isSurveyDue && !succeeded
      pauses[change] = now + (succeeded ? Self.surveyInterval : Self.surveyRetryDelay)
    case (.takeOver, true):
      pauses = [:]
      isUploadDue = false
    case (.backup, true):
      pauses[change] = nil
      if change != Self.upload { isUploadDue = true }
      guard change == Self.upload, isManual else { break }
      requestSurvey()
      if hasPruneFailed { pauses[Self.prune] = nil }
    case (.move, true), (.restore, true), (.find, true), (.include, true), (.exclude, true), (.mirror, true),
      (.unmirror, true):
      (isUploadDue, hasMoved) = (true, true)
    case (.prune, _):
      hasPruneFailed = !succeeded
      guard hasPruneFailed else { break }
      pauses[change] = min(pauses[change] ?? now + Self.retryDelay, now + Self.retryDelay)
      requestSurvey()
    // The cause may be another writer, or a snapshot that is gone.
    case (.backup, false), (.restore, false): requestSurvey()
    case (.retire, true), (.listFiles, true), (.readFile, true), (_, false): break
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
    let isMisdated = history.snapshots.first.map { $0.currentAt > now + .hours(1) } ?? false
    return due <= now || isOutdated || isMisdated || !history.failure.isEmpty
  }

  private static func findings(in state: StateStore) -> [Duty] {
    state.hostVolumes.compactMap { volume in
      volume.newHome(in: state).map {
        Duty(change: VolumeChange(.find, of: volume.config.id), node: $0.id, pause: .seconds(30))
      }
    }
  }

  /// The copies on other nodes than a volume's own. That node must offer the volume, so the only copy is never retired.
  private static func retirements(in state: StateStore) -> [Duty] {
    var homes: [String: [String]] = [:]
    for volume in state.hostVolumes where volume.state == HostVolume.ready && isOnReadyNode(volume, state) {
      // A deposed primary gets the orders of a mirror instead.
      homes[volume.config.id] = [volume.config.nodeID] + (volume.mirror.map { [$0.nodeID] + $0.formerNodeIDs } ?? [])
    }
    var duties: [Duty] = []
    state.forEachNode { node in
      for id in node.volumeIDs.values where node.status == Node.ready {
        guard homes[id]?.contains("\(node.id)") == false else { continue }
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

  /// The index of the last change that a rebuild would miss. The variables that are rewritten all the time are none.
  private static func lastEdit(in state: StateStore) -> UInt64 {
    let reports: [ScopedName] = [IngressObservations.heartbeatVariable, IngressObservations.trafficVariable]
    let histories: String = OwnTables.histories.key().name
    let edited: [VariableRecord] = state.variables.filter {
      !reports.contains($0.key) && !$0.key.name.hasPrefix(histories)
    }
    let tables: [String] = ["jobs", "namespaces", "host_volumes"] + ACLTableName.allCases.map(\.rawValue)
    return (edited.map(\.indexes.modify) + tables.map(state.index(ofTable:))).max() ?? 0
  }
}
