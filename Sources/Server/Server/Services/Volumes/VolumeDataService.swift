import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Backs up, moves and restores volumes, on the leader (docs/internals/volume-data.md). It queues the changes that
/// users and the schedule ask for, and runs each as a `VolumeOperation` when no earlier one is in its way.
struct VolumeDataService: Service {
  private struct Entry {
    var activity: VolumeActivity
    /// The volume's node when the change was queued.
    let node: NodeID?
    var operation: VolumeOperation?
    /// The entry stays in the queue until its last write is applied, because the next one is planned from the state.
    var lastWrite: LogIndex?
    var isCancelled = false
    /// A user has asked for this backup of a volume, so it succeeds only with an upload of the state.
    var needsUpload = false

    /// Pruning needs the repository to itself, and two backups on one node could thaw each other's tasks.
    func excludes(_ other: Entry) -> Bool {
      let actions = [activity.change.action, other.activity.change.action]
      return activity.change.volumeID == other.activity.change.volumeID
        || (actions.contains(.prune) && !actions.contains(.move))
        || (actions == [.backup, .backup] && node == other.node)
    }
  }

  private var queue: [Entry] = []
  private var ended: [VolumeActivity] = []
  private var pending = PendingBackups()
  private var hasNews = false
  /// Nil in a region that uses none of this.
  private var checkDue: Instant?
  /// The changes that the schedule must not repeat before these times.
  private var pauses: [VolumeChange: Instant] = [:]
  /// The state in the repository lacks a snapshot's record, or a volume's new node.
  private var isUploadDue = false
  /// Two runs of `restic init` at once can leave a repository that does not open.
  private var isConfiguring = false

  private static let checkInterval = Interval.seconds(3)
  private static let retryDelay = Interval.minutes(10)
  private static let scheduledMax = 4
  private static let queueMax = 64

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? checkDue : nil }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    leadershipLost(&core, &effects)
    // The former leader may not have got round to it.
    isUploadDue = true
    if BackupCatalog.isUsed(in: core.replica.state) { checkDue = core.now.instant + Self.checkInterval }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for entry in queue { entry.operation?.cancel(&core, &effects) }
    queue = []
    ended = []
    pending = PendingBackups()
    checkDue = nil
    pauses = [:]
    core.volumeActivities = []
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) { hasNews = true }

  // MARK: Requests

  /// `Nomadd.ConfigureBackups`. New settings are stored only if restic can open the repository with them. Without a
  /// location, the request ends the schedule.
  mutating func configure(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    var wanted = try request.decoded(as: BackupRepository.self)
    let former = try BackupCatalog(core.replica.state).repository
    let caller = request.caller
    // restic tries only so many keys, so the same repository does not get a further one.
    if let former, former.location == wanted.location { wanted.clientPassword = former.clientPassword }
    if wanted.location.isEmpty, !wanted.isScheduled {
      guard var stored = former else {
        return core.respond(caller, &effects, with: WriteMeta(index: 0))
      }
      stored.isScheduled = false
      return try store(stored, for: caller, &core, &effects)
    }
    if let text = wanted.error { throw RequestError.invalid(text) }
    try Self.requireOwnServers(core)
    guard let tool = core.configuration.repositoryTool else { throw RequestError.unsupported("restic here") }
    guard !isConfiguring else { throw RequestError.coded(429, "a repository is being opened; try again") }
    let origin = try StateOrigin(core)
    isConfiguring = true
    core.offLoop("repository", in: .backups) { [wanted] in
      Result { try tool.open(wanted, for: origin) }
    } then: { [name = core.configuration.region.serverName] server, result, effects in
      server.volumeData.isConfiguring = false
      do {
        var opened = try result.get()
        opened.since = server.core.now.wall
        try server.volumeData.store(opened, for: caller, &server.core, &effects)
      } catch {
        server.core.fail(caller, RPCErrorText.coded(400, "on \(name), \(RequestError(error).sentence)"), &effects)
      }
    }
  }

  private mutating func store(
    _ repository: BackupRepository, for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    try BackupCatalog.write(repository, to: BackupCatalog.settings, for: caller, &core, &effects)
    checkDue = core.now.instant + Self.checkInterval
    pauses = [:]
  }

  /// A Nomad leader would neither keep the schedule, nor leave a volume's former copy unused.
  private static func requireOwnServers(_ core: ServerCore) throws(RequestError) {
    guard let other = core.nomadServers.first else { return }
    throw .invalid("\(other.gossipName) runs Nomad; backups and moves of volumes need nomadd on all servers")
  }

  /// `Nomadd.ChangeVolume`. It is answered when the change is queued.
  mutating func change(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let query = StateQuery(request, core)
    var change = try request.decoded(as: VolumeChange.self)
    try RequestError.checkSize(change.packed.count, of: "the request", limit: 16 << 10)
    let catalog = try BackupCatalog(query.state)
    if change.action == .include, change.volumeID.isEmpty {
      try query.caller.require(.management)
      let known = try catalog.histories().first {
        $0.kind == .static && $0.volume.config.name == change.name && $0.volume.config.nodeID == change.nodeID
      }
      change.volumeID = known?.id ?? effects.random.uuid()
    } else {
      try Self.authorize(change, of: catalog.history(of: change.volumeID), query)
    }
    try Self.requireOwnServers(core)
    let plan = try VolumePlan(change, catalog, newID: "new", at: query.now)
    guard queue.count + pending.count < Self.queueMax else {
      throw RequestError.coded(429, "too many volumes are waiting; try again")
    }
    for (index, earlier) in queue.map(\.activity.change).enumerated() where earlier.volumeID == change.volumeID {
      // The latest destination counts, so a move to the volume's own node cancels one that is under way.
      if change.action == .move, earlier.action == .move, earlier.nodeID != change.nodeID {
        queue[index].isCancelled = true
      }
    }
    let id = enqueue(change, on: plan.source, &core, &effects)
    if plan.steps.contains(.backup), let index = queue.firstIndex(where: { $0.activity.id == id }) {
      queue[index].needsUpload = true
    }
    core.respond(request.caller, &effects, with: EncodedFields("ID", id))
  }

  private static func authorize(_ change: VolumeChange, of history: VolumeHistory?, _ query: StateQuery) throws {
    guard let history, history.volume.config.namespace == query.namespace else {
      throw RequestError.coded(404, "volume not found")
    }
    if history.needsManagement { try query.caller.require(.management) }
    switch change.action {
    case .retire, .prune: throw RequestError.invalid("only the leader may \(change.action.rawValue)")
    case .backup, .include: break
    case .restore where !change.name.isEmpty:
      // Policies guard a volume's data by its name.
      let name = String(history.volume.config.name.prefix { $0 != "[" })
      guard query.caller.rights.allowsMounting(hostVolume: name, readOnly: true) else {
        let right = "\(HostVolumeCapability.mountReadonly.name) on the host_volume \(Denial.quote(name))"
        throw RequestError.forbidden(query.caller.denial(lacking: right))
      }
      var copy = history.volume
      copy.config.name = change.name
      try VolumeAdmitter(query: query, method: .hostVolumeCreate).requireName(of: copy)
    case .move, .restore, .exclude:
      try query.caller.require(.namespace([.hostVolumeDelete]), on: .init(namespace: query.namespace))
    }
  }

  @discardableResult
  private mutating func enqueue(
    _ change: VolumeChange, on node: NodeID?, _ core: inout ServerCore, _ effects: inout Effects
  ) -> String {
    // A repeated command follows the first. A backup must begin after its request.
    if let last = queue.last(where: { $0.activity.change.volumeID == change.volumeID }), last.activity.change == change,
      last.lastWrite == nil, change.action != .backup || last.operation == nil
    {
      return last.activity.id
    }
    var activity = VolumeActivity()
    activity.id = effects.random.uuid()
    activity.change = change
    activity.text = "Waiting for earlier work"
    queue.append(Entry(activity: activity, node: node))
    core.volumeActivities.append(activity)
    hasNews = true
    checkDue = checkDue ?? core.now.instant + Self.checkInterval
    return activity.id
  }

  // MARK: The schedule

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    hasNews = true
    checkDue = core.now.instant + Self.checkInterval
    pauses = pauses.filter { !core.isDue($0.value) }
    do {
      for (change, node, pause) in try dueChanges(BackupCatalog(core.replica.state), at: core.now.wall) {
        let isBusy = queue.contains { $0.activity.change.volumeID == change.volumeID || $0.node == node }
        guard queue.count < Self.scheduledMax, pauses[change] == nil, !isBusy else { continue }
        // Pruning would make all later changes wait for the earlier ones.
        if change.action == .prune, !queue.isEmpty { continue }
        pauses[change] = core.now.instant + pause
        enqueue(change, on: node, &core, &effects)
      }
    } catch {
      effects.log.logRateLimited(
        .error, "nomad.volumes", "cannot read the records of backups", ["error": RequestError(error).text],
        at: core.now.instant)
    }
  }

  /// Each with the time after which it may be tried again.
  private func dueChanges(_ catalog: BackupCatalog, at now: WallTime) throws -> [(VolumeChange, NodeID?, Interval)] {
    var due: [(VolumeChange, NodeID?, Interval)] = []
    // A copy is retired only while the volume's own node offers it, so never the only one.
    let ready = catalog.state.hostVolumes.filter {
      $0.state == HostVolume.ready && $0.node.flatMap(catalog.state.node)?.status == Node.ready
    }
    let homes = Dictionary(ready.map { ($0.config.id, $0.node) }) { first, _ in first }
    catalog.state.forEachNode { node in
      for id in node.volumeIDs.values where node.status == Node.ready && homes[id, default: node.id] != node.id {
        var change = VolumeChange(.retire, of: id)
        change.nodeID = "\(node.id)"
        due.append((change, node.id, .seconds(30)))
      }
    }
    guard let repository = catalog.repository else { return due }
    let histories = try catalog.histories()
    let isRoundOver = !queue.contains { $0.activity.change.action == .backup }
    for history in histories {
      guard let time = history.due(in: repository) else { continue }
      let isState = history.kind == .state
      guard isState || history.volume.node.flatMap(catalog.state.node)?.status == Node.ready else { continue }
      // A snapshot from the future means that a clock was wrong.
      let isDue = time <= now || history.snapshots.first.map { $0.time > now + .hours(1) } == true
      guard isDue || !history.failure.isEmpty || (isState && isUploadDue && isRoundOver) else { continue }
      due.append(
        (VolumeChange(.backup, of: history.id), history.volume.node, min(Self.retryDelay, repository.interval)))
    }
    if repository.isScheduled, histories.contains(where: { !$0.expired.isEmpty }) {
      due.append((VolumeChange(.prune, of: VolumeHistory.stateID), nil, min(repository.interval * 4, .hours(24))))
    }
    return due
  }

  // MARK: Operations

  /// Does nothing if the operation has ended.
  mutating func update(_ id: String, _ body: (inout VolumeOperation) -> Void) {
    guard let index = queue.firstIndex(where: { $0.activity.id == id }), var operation = queue[index].operation else {
      return
    }
    body(&operation)
    queue[index].operation = operation
    hasNews = true
  }

  /// Starts and continues operations. Returns false if nothing has happened since the last call.
  mutating func advance(
    _ volumes: VolumeService, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) -> Bool {
    guard hasNews, !queue.isEmpty, core.region.raft.role == .leader else { return false }
    hasNews = false
    for index in queue.indices where queue[index].lastWrite == nil {
      var entry = queue[index]
      if entry.operation == nil {
        if queue[..<index].contains(where: entry.excludes) || volumes.isChanging(entry.activity.change.volumeID) {
          continue
        }
        do {
          let catalog = try BackupCatalog(core.replica.state)
          let plan = try VolumePlan(entry.activity.change, catalog, newID: entry.activity.id, at: core.now.wall)
          entry.operation = VolumeOperation(entry.activity, plan, at: core.now.wall)
          if plan.steps.first == .upload { isUploadDue = false }
        } catch {
          entry.activity.hasEnded = true
          entry.activity.failure = RequestError(error).sentence
        }
      }
      entry.operation?.advance(isCancelled: entry.isCancelled, &planning, &core, &effects)
      entry.activity = entry.operation?.activity ?? entry.activity
      if entry.activity.hasEnded {
        conclude(entry.activity, &core, &effects)
        entry.operation = nil
        entry.lastWrite = core.region.raft.lastLogIndex
      }
      queue[index] = entry
    }
    let applied = core.replica.appliedIndex
    while let index = queue.firstIndex(where: { $0.lastWrite.map { $0 <= applied } ?? false }) {
      let entry = queue.remove(at: index)
      if entry.needsUpload, entry.activity.failure.isEmpty {
        let upload = enqueue(VolumeChange(.backup, of: VolumeHistory.stateID), on: nil, &core, &effects)
        pending.add(entry.activity, awaiting: upload)
      } else {
        let finished = pending.finish(after: entry.activity) + [entry.activity]
        ended = ended.suffix(Self.queueMax) + finished
      }
      hasNews = true
    }
    core.volumeActivities = ended + pending.activities + queue.map(\.activity)
    return true
  }

  /// Logs the outcome, and records the failure of a backup for the overview and the notifications.
  private mutating func conclude(_ activity: VolumeActivity, _ core: inout ServerCore, _ effects: inout Effects) {
    let action = activity.change.action
    let id = activity.change.volumeID
    guard !activity.failure.isEmpty else {
      if action == .backup { pauses[activity.change] = nil }
      if id != VolumeHistory.stateID, action != .retire { isUploadDue = true }
      return effects.log.log(
        .info, "nomad.volumes", "finished", ["action": action.rawValue, "volume_id": id, "result": activity.text])
    }
    effects.log.log(
      .error, "nomad.volumes", "failed", ["action": action.rawValue, "volume_id": id, "error": activity.failure])
    guard action == .backup || action == .prune else { return }
    do {
      guard var history = try BackupCatalog(core.replica.state).history(of: id) else { return }
      if action == .backup { history.failure = activity.failure } else { history.pruneFailure = activity.failure }
      try BackupCatalog.write(history, to: BackupCatalog.variable(ofVolume: id), &core, &effects)
    } catch {
      effects.log.log(.error, "nomad.volumes", "cannot record a failure", ["error": RequestError(error).text])
    }
  }
}
