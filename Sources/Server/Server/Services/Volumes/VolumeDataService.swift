import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Backs up, moves and restores volumes, on the leader (docs/internals/volume-data.md). Users and the `BackupSchedule`
/// put changes into the `VolumeQueue`, and each runs as a `VolumeOperation` when no earlier one is in its way.
struct VolumeDataService: Service {
  private var queue = VolumeQueue()
  private var schedule = BackupSchedule()
  /// When the schedule is asked next; nil in a region that uses none of this.
  private var checkDue: Instant?
  private var leadingSince = WallTime(unixNanoseconds: 0)
  /// Something has happened for which an entry of the queue may be waiting.
  private var mayAdvance = false
  /// Two runs of `restic init` at once can leave a repository that does not open.
  private var isOpeningRepository = false
  /// Reading files of snapshots must not take all the threads that backups need.
  private var isReadingFile = false
  /// The IDs of the restores that this leader has taken over.
  private var resumed: Set<String> = []
  /// When this leader first found such a restore.
  private var inheritedAt: Instant?

  private static let checkInterval = Interval.seconds(3)

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? checkDue : nil }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    leadershipLost(&core, &effects)
    leadingSince = core.now.wall
    if RemovedSecrets.exist(in: core.replica.state) { beginChecks(core) }
    // Even a state that knows of no move may have been restored from before one.
    guard BackupCatalog.isUsed(in: core.replica.state) || !core.replica.state.hostVolumes.isEmpty else { return }
    // The state may have been restored, and so be older than the repository.
    // Whoever follows a restore finds it again at once.
    let catalog: BackupCatalog = BackupCatalog(core.replica.state)
    for history in OwnTables.histories.rows(in: catalog.state).rows { settle(history, catalog, &core, &effects) }
    if catalog.repository != nil {
      queue.add(BackupSchedule.survey, using: &effects.random)
    }
    queueChanged(&core)
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for case .running(let operation) in queue.entries.map(\.stage) { operation.cancel(&core, &effects) }
    queue = VolumeQueue()
    schedule = BackupSchedule()
    (resumed, inheritedAt) = ([], nil)
    checkDue = nil
    core.volumeActivities = []
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    mayAdvance = true
    // Any volume may have to leave its host; see `UnwrittenVolumes`.
    if checkDue == nil, core.region.isEstablished, !core.replica.state.hostVolumes.isEmpty { beginChecks(core) }
  }

  // MARK: Settings

  /// `Nomadd.ConfigureBackups`. New settings are stored only if restic can open the repository with them. Ending the
  /// schedule needs no repository that works.
  mutating func configure(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let posted = try request.decoded(as: BackupRepository.self)
    let former = BackupCatalog(core.replica.state).repository
    if posted.location.isEmpty, !posted.isScheduled {
      guard var stored = former else { return core.respond(request.caller, &effects, with: WriteMeta(index: 0)) }
      stored.isScheduled = false
      return try OwnTables.repository.write(stored, for: request.caller, &core, &effects)
    }
    // If only the secrets are lost, the retention must not fall back to its defaults.
    let wanted = try (former ?? OwnTables.repository.redactedRow(in: core.replica.state) ?? BackupRepository()).changed(
      by: request.body)
    if let text = wanted.error { throw RequestError.invalid(text) }
    try Self.requireOwnServers(core)
    try openAndStore(wanted, for: request.caller, &core)
  }

  private mutating func openAndStore(_ wanted: BackupRepository, for caller: CallerID, _ core: inout ServerCore) throws
  {
    guard let tool = core.configuration.repositoryTool else { throw RequestError.unsupported("restic here") }
    guard !isOpeningRepository else { throw RequestError.coded(429, "a repository is being opened; try again") }
    let origin = try StateOrigin(core, leadingSince: leadingSince)
    isOpeningRepository = true
    core.offLoop("repository", in: .backups) {
      Result { try tool.open(wanted, for: origin) }
    } then: { [name = core.configuration.region.serverName] server, result, effects in
      server.volumeData.isOpeningRepository = false
      do {
        var opened = try result.get()
        opened.since = server.core.now.wall
        let answer = ProposalAnswer.then { server, entry, effects in
          server.volumeData.settingsChanged(&server.core, &effects)
          server.core.respond(caller, &effects, with: WriteMeta(index: entry.index))
        }
        try OwnTables.repository.write(opened, for: caller, answer: answer, &server.core, &effects)
      } catch {
        server.core.fail(caller, RPCErrorText.coded(400, "on \(name), \(RequestError(error).sentence)"), &effects)
      }
    }
  }

  private mutating func settingsChanged(_ core: inout ServerCore, _ effects: inout Effects) {
    schedule.handleNewSettings()
    // It may be another repository, with another writer.
    queue.add(BackupSchedule.survey, using: &effects.random)
    queueChanged(&core)
  }

  /// A Nomad leader would neither keep the schedule, nor leave a volume's former copy unused.
  private static func requireOwnServers(_ core: ServerCore) throws(RequestError) {
    guard let other = core.nomadServers.first else { return }
    throw .invalid("\(other.gossipName) runs Nomad; backups and moves of volumes need nomadd on all servers")
  }

  /// With fewer than three servers, the loss of one host can leave nobody to decide which copy goes on.
  private static func requireArbiter(_ core: ServerCore) throws(RequestError) {
    let voters: Int = core.region.raft.configuration.servers.count(where: \.isVoter)
    guard voters >= 3 else { throw .invalid("a mirror needs three servers to decide, and the cluster has \(voters)") }
  }

  // MARK: Filling the queue

  /// `Nomadd.ChangeVolume`. It is answered when the change is queued.
  mutating func change(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let query = StateQuery(request, core)
    let catalog = BackupCatalog(query.state)
    let change = try VolumeChange(requested: query, catalog, using: &effects.random).withCompanions(catalog)
    try Self.requireOwnServers(core)
    if change.action == .mirror { try Self.requireArbiter(core) }
    // This plan only refuses an impossible change early. The one that runs is made when the change's turn comes, and
    // a reboot makes it look impossible until then.
    let outcome = Result { try VolumePlan(change, catalog, newID: "new", at: query.now) }
    let plan = Turns(core).reboot(awaitedBy: change) == nil ? try outcome.get() : try? outcome.get()
    if let plan, change.action == .listFiles || change.action == .readFile {
      return try read(change, plan, for: request.caller, isManagement: query.caller.rights.isManagement, &core)
    }
    guard !queue.isFull else { throw RequestError.coded(429, "too many volumes are waiting; try again") }
    let node = try catalog.history(of: change.volumeID)?.volume.node
    let id = queue.add(change, on: node, isManual: true, using: &effects.random)
    queue.setAuthor(of: id, to: core.author(query.caller).name)
    queueChanged(&core)
    core.respond(request.caller, &effects, with: EncodedFields("ID", id))
  }

  private mutating func read(
    _ change: VolumeChange, _ plan: VolumePlan, for caller: CallerID, isManagement: Bool, _ core: inout ServerCore
  ) throws {
    guard let tool = core.configuration.repositoryTool else { throw RequestError.unsupported("restic here") }
    guard !isReadingFile else { throw RequestError.coded(429, "another file is being read; try again") }
    isReadingFile = true
    core.offLoop("repository", in: .backups) { [id = plan.snapshot.id, repository = plan.repository] in
      Result { () throws -> String in
        let bytes = try tool.read(change.path, in: id, lists: change.action == .listFiles, from: repository)
        return Base64.encode(bytes.bytes)
      }
    } then: { server, result, effects in
      server.volumeData.isReadingFile = false
      do { server.core.respond(caller, &effects, with: EncodedFields("Data", try result.get())) } catch {
        let text = RequestError(error).sentence
        let isPublic = isManagement || RPCErrorCode(parsing: text) != .resticFailed
        server.core.fail(caller, RPCErrorText.coded(400, isPublic ? text : BackupCatalog.hiddenFailure), &effects)
      }
    }
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    checkDue = core.now.instant + Self.checkInterval
    do { try RemovedSecrets.expire(&core, &effects) } catch {
      effects.log.log(.error, "nomad.volumes", "cannot erase removed secrets", ["error": RequestError(error).text])
    }
    let catalog = BackupCatalog(core.replica.state)
    for history in OwnTables.histories.rows(in: catalog.state).rows { settle(history, catalog, &core, &effects) }
    let isReadOnly = catalog.isReadOnly(forRaftCluster: core.region.raft.cluster)
    schedule.mayTakeOver = !core.configuration.isRehearsal
    let duties = schedule.duties(catalog, isReadOnly: isReadOnly, isBackingUp: queue.hasBackup, at: core.now)
    for duty in duties where queue.hasRoom(for: duty) {
      if duty.mayWait, Turns(core).awaited(by: duty.change) != nil { continue }
      queue.add(duty.change.withCompanions(catalog), on: duty.node, using: &effects.random)
      schedule.handleQueued(duty, at: core.now.instant)
    }
    queueChanged(&core)
  }

  // MARK: What outlasts a leader

  /// Keeps the record of a volume that its node has set aside at this path, so that it can be restored by its name.
  mutating func remember(
    deleted volume: HostVolume, at path: String, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let copy: FormerCopy = FormerCopy(name: String(path.split(separator: "/").last ?? "")) else { return }
    do {
      guard var history: VolumeHistory = try BackupCatalog(core.replica.state).history(of: volume.config.id) else {
        return
      }
      history.deletedCopy = copy.name
      history.volume.modifyTime = core.now.wall
      try OwnTables.histories.write(history, id: history.id, &core, &effects)
    } catch {
      effects.log.log(.error, "nomad.volumes", "cannot record a deleted volume", ["error": RequestError(error).text])
    }
    queueChanged(&core)
  }

  /// Finishes a restore that is no longer in the queue, and forgets the copy of a deletion once that is gone. `stored`
  /// is the row itself, in which `modifyTime` is that of the deletion.
  @inline(never)
  private mutating func settle(
    _ stored: VolumeHistory, _ catalog: BackupCatalog, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard stored.unfinishedRestore != nil || !stored.deletedCopy.isEmpty,
      !queue.entries.contains(where: { $0.change.volumeIDs.contains(stored.id) || $0.change.action == .survey })
    else { return }
    var history: VolumeHistory = stored
    let isListed: Bool =
      stored.volume.node.flatMap(catalog.state.node)?.formerCopies.contains { $0.name == stored.deletedCopy } == true
    // A node lists a copy only some seconds after it has made it.
    if !isListed, core.now.wall - stored.volume.modifyTime > .minutes(2) { history.deletedCopy = "" }
    if let restore: UnfinishedRestore = stored.unfinishedRestore {
      let isCommitted: Bool = catalog.state.hostVolume(stored.volume.key).map { $0.modifyTime > restore.since } == true
      // A restore that has failed is not repeated, and neither is one that people have long stopped waiting for.
      if !isCommitted, restore.term < core.region.raft.term.value, core.now.wall - restore.since < .hours(1),
        !resumed.contains(restore.id)
      {
        // The node may have been connected to the former leader only, and needs some time to notice.
        let since: Instant = inheritedAt ?? core.now.instant
        inheritedAt = since
        let target: NodeID? = (try? NodeID(restore.change.nodeID)) ?? stored.volume.node
        guard target.flatMap({ core.connection(of: $0) }) != nil || core.now.instant - since >= .seconds(30) else {
          return
        }
        resumed.insert(restore.id)
        queue.resume(restore, on: stored.volume.node)
        return
      }
      do { if isCommitted, try !RestoreSequel.perform(restore, &core, &effects) { return } } catch {
        effects.log.log(
          .error, "nomad.volumes", "cannot finish a restore",
          ["volume_id": stored.id, "error": RequestError(error).text])
      }
      history.unfinishedRestore = nil
    }
    guard history != stored else { return }
    do { try OwnTables.histories.write(history, id: history.id, &core, &effects) } catch {
      effects.log.log(.error, "nomad.volumes", "cannot update a record", ["error": RequestError(error).text])
    }
  }

  private mutating func queueChanged(_ core: inout ServerCore) {
    core.volumeActivities = queue.activities
    mayAdvance = true
    beginChecks(core)
  }

  mutating func beginChecks(_ core: ServerCore) { checkDue = checkDue ?? core.now.instant + Self.checkInterval }

  // MARK: Running the queue

  /// Hands an answer to the operation that waits for it. Does nothing if that has ended.
  mutating func update(_ id: String, _ body: (inout VolumeOperation) -> Void) {
    guard let index = queue.entries.firstIndex(where: { $0.activity.id == id }),
      case .running(var operation) = queue.entries[index].stage
    else { return }
    body(&operation)
    queue.entries[index].stage = .running(operation)
    mayAdvance = true
  }

  /// Starts and continues operations. Returns false if nothing has happened since the last call.
  mutating func advance(
    _ volumes: VolumeService, _ images: inout ImageService, _ planning: inout PlanningService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) -> Bool {
    if planning.preparer.snapshots.hasRequests { queueSnapshots(for: &planning, &core, &effects) }
    guard mayAdvance, !queue.entries.isEmpty, core.region.raft.role == .leader else { return false }
    for index in queue.entries.indices {
      var entry = queue.entries[index]
      if case .waiting = entry.stage, !queue.isBlocked(at: index),
        !entry.change.volumeIDs.contains(where: volumes.isChanging), Self.hasTurn(&entry, core)
      {
        start(&entry, &core, &effects)
      }
      if case .running(var operation) = entry.stage {
        operation.advance(isCancelled: entry.isCancelled, &planning, &core, &effects)
        if let (namespace, node) = operation.imageReader { images.allowReading(namespace, on: [node], core) }
        entry.stage = .running(operation)
        entry.activity = operation.activity
        if entry.activity.hasEnded { end(&entry, &core, &effects) }
      }
      queue.entries[index] = entry
    }
    mayAdvance = queue.removeEnded(applied: core.replica.appliedIndex, using: &effects.random)
    core.volumeActivities = queue.activities
    return true
  }

  @inline(never)
  private mutating func queueSnapshots(
    for planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    planning.preparer.snapshots.enqueue { change in
      let node = try? BackupCatalog(core.replica.state).history(of: change.volumeID)?.volume.node
      return queue.add(change, on: node, isManual: true, using: &effects.random)
    }
    queueChanged(&core)
  }

  /// The schedule has asked already for the changes that it begins.
  @inline(never)
  private static func hasTurn(_ entry: inout VolumeQueue.Entry, _ core: ServerCore) -> Bool {
    let now = core.now.instant
    let turn = entry.turn ?? (since: now, askAt: now)
    let isImpatient = entry.change.action == .backup && now - turn.since >= VolumeQueue.backupPatience
    if entry.isManual, !entry.isCancelled, !isImpatient {
      guard now >= turn.askAt else { return false }
      if let work = Turns(core).awaited(by: entry.change) {
        entry.turn = (turn.since, now + VolumeQueue.turnInterval)
        entry.activity.text = "Waiting for \(work)"
        return false
      }
    }
    entry.turn = nil
    return true
  }

  // This is rare, and copies the core. Inlined, it would look like a copy in every turn to the gate `copies`.
  @inline(never)
  private mutating func start(_ entry: inout VolumeQueue.Entry, _ core: inout ServerCore, _ effects: inout Effects) {
    do {
      let catalog = BackupCatalog(core.replica.state)
      var plan = try VolumePlan(entry.change, catalog, newID: entry.activity.id, at: core.now.wall)
      if plan.steps.contains(.restore), plan.steps.contains(.stop), !core.hasPlantedBug(.restoreIsNotRecorded) {
        var restore: UnfinishedRestore = UnfinishedRestore()
        (restore.id, restore.change, restore.author) = (entry.activity.id, entry.change, entry.author)
        (restore.since, restore.term) = (core.now.wall, core.region.raft.term.value)
        plan.record(restore)
      }
      let origin = try StateOrigin(core, leadingSince: leadingSince)
      entry.stage = .running(
        VolumeOperation(entry.activity, plan, by: origin, isManual: entry.isManual, at: core.now.wall))
      schedule.handleStart(of: entry.change)
    } catch {
      entry.activity.hasEnded = true
      entry.activity.failure = RequestError(error).sentence
      end(&entry, &core, &effects)
    }
  }

  private mutating func end(_ entry: inout VolumeQueue.Entry, _ core: inout ServerCore, _ effects: inout Effects) {
    if entry.change.action == .prune, entry.isCancelled, !entry.activity.failure.isEmpty {
      entry.activity.failure = ""
      entry.activity.text = "It has made way for a restore, and is repeated later."
      schedule.handleInterruptedPrune(at: core.now.instant)
    }
    if case .running(let operation) = entry.stage, entry.activity.failure.isEmpty,
      let deleted = operation.plan.undoneDeletion
    {
      do {
        let secrets = RemovedSecrets(in: deleted.config.namespace, core.replica.state)
        if let text = try secrets.bringBack(with: deleted, &core, &effects) { entry.activity.text += "\n" + text }
      } catch {
        entry.activity.failure = "the data is back, but not its secrets: \(RequestError(error).sentence)"
      }
    }
    let activity = entry.activity
    let (action, id) = (entry.change.action.rawValue, entry.change.volumeID)
    if activity.failure.isEmpty {
      effects.log.log(.info, "nomad.volumes", "finished", ["action": action, "volume_id": id, "result": activity.text])
      if case .running(let operation) = entry.stage {
        for told in operation.plan.timelineEntries(of: entry.change, by: entry.author, core) {
          TimelineService.tell(told, &core)
        }
      }
    } else {
      effects.log.log(
        .error, "nomad.volumes", "failed", ["action": action, "volume_id": id, "error": activity.failure])
      // A release that begins during a backup can spoil its pause. The schedule tries again, and reports if it is late.
      let isOvertaken = !entry.isManual && Turns(core).awaited(by: entry.change) != nil
      do { if !isOvertaken { try Self.recordFailure(of: activity, &core, &effects) } } catch {
        effects.log.log(.error, "nomad.volumes", "cannot record a failure", ["error": RequestError(error).text])
      }
    }
    if case .running(let operation) = entry.stage, operation.isUnchanged, activity.failure.isEmpty {
      schedule.handleUnchanged(entry.change, BackupCatalog(core.replica.state), at: core.now.wall)
    } else {
      schedule.handleEnd(
        of: entry.change, succeeded: activity.failure.isEmpty, isManual: entry.isManual, at: core.now.instant)
    }
    if entry.change.action == .restore { checkDue = core.now.instant + .milliseconds(100) }
    entry.stage = .ending(lastWrite: core.region.raft.lastLogIndex)
  }

  /// Keeps the failures of work that nobody may be watching, for the overview and the notifications.
  private static func recordFailure(of activity: VolumeActivity, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let catalog = BackupCatalog(core.replica.state)
    guard var history = try catalog.history(of: activity.change.volumeID) else { return }
    switch activity.change.action {
    // The overview explains this refusal, which must not outlast a take-over.
    case .backup where catalog.isReadOnly(forRaftCluster: core.region.raft.cluster): return
    case .backup: (history.failure, history.isFailurePublic) = (activity.failure, activity.isFailurePublic)
    case .prune: history.pruneFailure = activity.failure
    case .survey: history.findings.failure = activity.failure
    case .move, .restore, .include, .exclude, .retire, .find, .takeOver, .listFiles, .readFile, .mirror, .unmirror:
      return
    }
    try OwnTables.histories.write(history, id: history.id, &core, &effects)
  }
}
