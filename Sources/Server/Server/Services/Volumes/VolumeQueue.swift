import Base
import Raft
import Wire
import Workload

/// The changes of volumes that wait or run, in the order of their requests, and the outcomes of the last ones.
struct VolumeQueue {
  struct Entry {
    enum Stage {
      /// An earlier change may be in its way. Next is `running`, or `ending` if it is no longer possible.
      case waiting
      case running(VolumeOperation)
      /// It keeps its place until its last write is applied, because the next change is planned from the state.
      case ending(lastWrite: LogIndex)
    }

    var activity: VolumeActivity
    /// The volume's node when the change was queued.
    let node: NodeID?
    var stage = Stage.waiting
    var isCancelled = false
    /// A user has asked for it.
    var isManual = false
    /// The name of the token that has asked for it.
    var author: String = ""
    /// Set while it waits for other work on its application, and not for this queue.
    var turn: (since: Instant, askAt: Instant)?

    var change: VolumeChange { activity.change }
    /// A user's backup of a volume succeeds only with an upload of the state.
    var needsUpload: Bool { isManual && change.action == .backup && change.volumeID != VolumeHistory.stateID }

    /// A backup that waits for its turn can be overtaken, so that it holds up no restore and no other application.
    fileprivate var keepsPlace: Bool { turn == nil || change.action != .backup }
    fileprivate var hasBegun: Bool { if case .waiting = stage { false } else { true } }

    /// Whoever sees the end of a change must find its writes in the state.
    fileprivate var shown: VolumeActivity {
      guard activity.hasEnded else { return activity }
      var shown = activity
      shown.hasEnded = false
      shown.failure = ""
      shown.isFailurePublic = true
      shown.text = "Finishing"
      return shown
    }

    fileprivate func excludes(_ other: Entry) -> Bool {
      if change.overlaps(other.change) { return true }
      let actions = [change.action, other.change.action]
      // Two backups on one node could thaw each other's tasks.
      if actions == [.backup, .backup] { return node == other.node }
      return actions.contains(where: \.concernsAllHistories) && !actions.contains(.move) && !actions.contains(.retire)
    }

    /// A repeated command follows the first. But a backup or a survey must begin after its request.
    fileprivate func serves(_ wanted: VolumeChange) -> Bool {
      switch stage {
      case .waiting: change == wanted
      case .running: change == wanted && wanted.action != .backup && wanted.action != .survey
      case .ending: false
      }
    }

    fileprivate func isOver(applied: LogIndex) -> Bool {
      if case .ending(let lastWrite) = stage { lastWrite <= applied } else { false }
    }
  }

  var entries: [Entry] = []
  private var pending = PendingBackups()
  private var ended: [VolumeActivity] = []

  /// How often a change asks again whether its turn has come.
  static let turnInterval = Interval.seconds(1)
  /// How long a backup waits for its turn. A step may hang, and a snapshot of its middle is better than none.
  static let backupPatience = Interval.minutes(10)
  private static let entriesMax = 64
  /// The schedule adds nothing to a queue of this length.
  private static let scheduledMax = 4

  var activities: [VolumeActivity] { ended + pending.activities + entries.map(\.shown) }
  var isFull: Bool { entries.count + pending.count >= Self.entriesMax }
  var hasBackup: Bool { entries.contains { $0.change.action == .backup } }

  func isBlocked(at index: Int) -> Bool {
    let ahead = entries[..<index].filter(\.keepsPlace) + entries[(index + 1)...].filter(\.hasBegun)
    return ahead.contains(where: entries[index].excludes)
  }

  func hasRoom(for duty: BackupSchedule.Duty) -> Bool {
    // Such a change would make all later ones wait for the earlier ones.
    if duty.change.action.concernsAllHistories { return entries.isEmpty }
    // A survey may find that nothing is due, or that this cluster must not write.
    return entries.count < Self.scheduledMax
      && !entries.contains {
        $0.change.overlaps(duty.change) || $0.node == duty.node || $0.change.action == .survey
      }
  }

  /// Returns the ID of the change's activity.
  mutating func setAuthor(of id: String, to name: String) {
    for index in entries.indices where entries[index].activity.id == id { entries[index].author = name }
  }

  /// Queues a restore that an earlier leader has begun, under its ID.
  mutating func resume(_ restore: UnfinishedRestore, on node: NodeID?) {
    var activity: VolumeActivity = VolumeActivity()
    (activity.id, activity.change, activity.text) = (restore.id, restore.change, "Continuing under a new leader")
    entries.append(Entry(activity: activity, node: node, isManual: true, author: restore.author))
    cancelPrune()
  }

  /// A prune can take hours, and would delete files under a restore. restic may be interrupted at any point of it.
  private mutating func cancelPrune() {
    for index in entries.indices where entries[index].change.action == .prune { entries[index].isCancelled = true }
  }

  @discardableResult
  mutating func add(
    _ change: VolumeChange, on node: NodeID? = nil, isManual: Bool = false, using random: inout RandomSource
  ) -> String {
    let earlier = entries.indices.filter { entries[$0].change.overlaps(change) }
    // The latest destination counts, so a move to the volume's own node cancels one that is under way.
    for index in earlier where change.action == .move && entries[index].change.action == .move {
      if entries[index].change.nodeID != change.nodeID { entries[index].isCancelled = true }
    }
    // Whoever forces a change does not want to stand behind one that waits for its turn.
    for index in earlier where change.isForced && entries[index].turn != nil && entries[index].keepsPlace {
      entries[index].isCancelled = true
    }
    if change.action == .restore { cancelPrune() }
    if let last = earlier.last, entries[last].serves(change) {
      if isManual { entries[last].isManual = true }
      return entries[last].activity.id
    }
    var activity = VolumeActivity()
    activity.id = random.uuid()
    activity.change = change
    let ahead: VolumeChange? = earlier.first.map { entries[$0].change }
    activity.text =
      ahead.map { "Waiting for the \($0.action.rawValue) of " + ($0.volumeID.isEmpty ? "the repository" : $0.volumeID) }
      ?? "Waiting for earlier work"
    entries.append(Entry(activity: activity, node: node, isManual: isManual))
    return activity.id
  }

  /// Removes the changes whose last write is applied. Returns false if there are none.
  mutating func removeEnded(applied: LogIndex, using random: inout RandomSource) -> Bool {
    let over = entries.filter { $0.isOver(applied: applied) }
    entries.removeAll { $0.isOver(applied: applied) }
    for entry in over {
      if entry.needsUpload, entry.activity.failure.isEmpty {
        let upload = add(BackupSchedule.upload, isManual: true, using: &random)
        pending.add(entry.activity, awaiting: upload)
      } else {
        let finished = pending.finish(after: entry.activity) + [entry.activity]
        ended = ended.suffix(Self.entriesMax) + finished
      }
    }
    return !over.isEmpty
  }
}

extension VolumeChange {
  fileprivate func overlaps(_ other: VolumeChange) -> Bool { volumeIDs.contains(where: other.volumeIDs.contains) }
}

extension VolumeChange.Action {
  /// Such a change needs the repository and the records to itself.
  fileprivate var concernsAllHistories: Bool { self == .prune || self == .survey || self == .takeOver }
}
