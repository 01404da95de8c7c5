import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Carries out a `VolumePlan`, one step at a time. It lives in the leader's memory, and may be abandoned at any point:
/// until `commit` the volume's record names the old node, and only the copy on the node that it names is ever used.
struct VolumeOperation {
  /// What ends the current step.
  private enum Wait {
    /// The step has not begun.
    case nothing
    case nodes
    /// What the target has yet to fetch.
    case images([ImageFetch], isCalling: Bool)
    /// The call that the target has yet to get.
    case probe(VolumeOrder, SilentNode)
    case choice(MirrorChoice)
    case mirror(until: Instant)
    case plans(batch: UInt64?)
    case users(until: Instant, repeatAt: Instant)
    case turn(until: Instant, askAt: Instant)
    /// The entry has no index while a transfer of leadership postpones it.
    case entry(LogIndex?)
    case tool(Result<ToolOutcome, any Error>?)
  }

  private enum ToolOutcome {
    case done
    case saved(VolumeSnapshot)
    case surveyed(RepositorySurvey)
  }

  private(set) var activity: VolumeActivity
  private(set) var plan: VolumePlan
  private let origin: StateOrigin
  private let began: WallTime
  private let isManual: Bool
  /// For a backup, each volume's `VolumeSnapshot.version` when it began.
  private var versions: [UInt64?] = []
  private var position = 0
  /// The volume whose turn it is, in a step that takes one after the other.
  private var part = 0
  private var wait = Wait.nothing
  private var exchange = VolumeExchange()
  private var callFailure: String?
  /// It fails the backup only after the state is saved.
  private var imageFailure: String?
  private var isWithheld = false
  private var remarks: [String] = []
  /// How many volumes `compare` has found to be as in their newest snapshots.
  private var unchangedCount: Int = 0
  /// Ends the restic of a prune.
  private var interrupt: (@Sendable () -> Void)?

  /// How long it waits for tasks to stop, and for its turn. A node keeps an unfinished copy a little longer.
  private static let stopTimeout = Interval.minutes(15)
  private static let stopRepetition = Interval.seconds(3)
  private static let mirrorTimeout: Interval = .minutes(2)

  /// `isManual`: a user has asked for the change.
  init(_ activity: VolumeActivity, _ plan: VolumePlan, by origin: StateOrigin, isManual: Bool, at now: WallTime) {
    self.activity = activity
    self.activity.phase = .working
    self.isManual = isManual
    self.plan = plan
    self.origin = origin
    began = now
    if !isManual { self.plan.compareFirst(at: now) }
  }

  /// The backup has needed no new snapshot.
  var isUnchanged: Bool { unchangedCount == plan.parts.count }

  /// Tells the calls of each step and volume from all others.
  private var turn: Int { position * VolumeChange.volumesMax + part }

  /// The node that needs to read a namespace's pushed images now.
  var imageReader: (namespace: String, node: NodeID)? {
    guard case .images(let fetches, _) = wait, let fetch = fetches.first, let node = plan.target.node else {
      return nil
    }
    return (fetch.job.namespace, node)
  }

  /// Takes all steps that need no waiting. Afterwards `activity` may have ended. A cancellation comes too late once the
  /// target adopts its copy.
  mutating func advance(
    isCancelled: Bool, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    // A prune ends only when its restic has, which may delete files until then.
    if isCancelled { interrupt?() }
    do {
      if isCancelled, plan.steps.dropFirst(position + 1).contains(.adopt) {
        throw RequestError.refused("the \(activity.change.action.rawValue) was cancelled by a later one")
      }
      while position < plan.steps.count {
        if case .nothing = wait { wait = try begin(plan.steps[position], &planning, &core, &effects) }
        guard try isOver(planning, &core, &effects) else { return }
        try finish(plan.steps[position], &core, &effects)
        if position == plan.steps.lastIndex(where: { $0 == .commit || $0 == .awaitMirror }) {
          release(&planning, &core, &effects)
          if activity.change.action == .restore {
            VolumeUsers(of: plan.parts.map(\.target), in: core.replica.state).retryFailedInstances(&core, &effects)
          }
        }
        part = plan.steps[position].isPerVolume ? (part + 1) % plan.parts.count : 0
        if part == 0 { position += 1 }
        wait = .nothing
        exchange = VolumeExchange()
      }
    } catch {
      cancel(&core, &effects)
      // The volume is in use on its new node, and the leader retires the old copy when it can.
      if plan.steps[position] != .retire || activity.change.action == .retire {
        activity.failure = RequestError(error).sentence
      }
    }
    release(&planning, &core, &effects)
    activity.hasEnded = true
    activity.text = remarks.joined(separator: activity.change.action == .mirror ? "\n" : " ")
  }

  /// Tells the nodes to stop. A worker that does not hear this ends when it is no longer polled.
  func cancel(_ core: inout ServerCore, _ effects: inout Effects) {
    interrupt?()
    for order in exchange.cancellations {
      guard let node = try? NodeID(order.nodeID) else { continue }
      NodeCall.volumeWork.send(order, to: node, &core, &effects) { _, _, _ in }
    }
  }

  private mutating func release(_ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects) {
    guard isWithheld else { return }
    isWithheld = false
    activity.phase = .working
    for volume in plan.parts.flatMap({ [$0.history.volume, $0.target] }) {
      planning.withhold(volume, false, &core, &effects)
    }
  }

  // MARK: The start of a step

  private mutating func begin(
    _ step: VolumePlan.Step, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) throws -> Wait {
    if plan.steps.contains(.commit) {
      let name = if case .copy(let pass) = step { "copy-\(pass)" } else { "\(step)" }
      effects.log.log(.info, "nomad.volumes", "starting a step", ["volume_id": plan[part].history.id, "step": name])
    }
    if step.isPerVolume, !plan[part].needsWork { return .tool(.success(.done)) }
    switch step {
    case .chooseMirror:
      activity.text = "Looking for the second host"
      return .choice(try MirrorChoice(for: plan, activity.change, core))
    case .convert(let pass):
      return work(
        [.convert], pass == .live ? "Giving it a capacity while its tasks run" : "Copying the rest", pass: pass)
    case .confirmMirror:
      try plan.confirmOutdatedMirror(core)
      remarks = ["It \(plan.outdatedText)."]
      return .tool(.success(.done))
    case .handOver:
      try plan.handOver(&core, &effects)
      return .entry(nil)
    case .awaitMirror:
      activity.text = "Switching"
      return .mirror(until: core.now.instant + Self.mirrorTimeout)
    case .backup:
      versions = plan.parts.map { $0.target.releasedVersion(in: core.replica.state) }
      return work([.backup], "Backing up")
    case .probeFromLeader, .probeFromTarget: return probe(fromLeader: step == .probeFromLeader, &core)
    case .awaitTurn: return .turn(until: core.now.instant + Self.stopTimeout, askAt: core.now.instant)
    case .compare: return unchangedCount < part ? .tool(.success(.done)) : work([.measure], "Looking for changes")
    case .measure, .confirm: return work([.measure], "Measuring")
    case .restore: return work([.restore], "Fetching snapshot \(plan[part].snapshot.id.prefix(8))")
    case .create: return work([.restore], "Making it anew")
    case .copy(.live):
      return work([.send, .receive], "Copying \(plan[part].snapshot.bytes >> 20) MiB while its tasks run")
    case .copy(let pass): return work([.send, .receive], "Copying the rest", pass: pass)
    case .adopt: return work([.adopt], "Switching")
    case .retire: return work([.retire], "Setting the former copy aside", at: core.now.wall)
    case .pull:
      activity.text = "Fetching the images on \(Self.name(of: plan.target.node, core))"
      return .images(plan.imageFetches(core.replica.state, hasACLs: core.configuration.acl.isEnabled), isCalling: false)
    case .withhold:
      if core.hasPlantedBug(.commitBeforeAdopt) { plan.commitEarly() }
      let batch = planning.openBatch
      isWithheld = true
      activity.phase = .switching
      for one in plan.parts { planning.withhold(one.history.volume, true, &core, &effects) }
      // Withholding the first volume can begin a batch that still sees the others.
      return .plans(batch: plan.parts.count > 1 ? planning.openBatch : batch)
    case .stop:
      activity.text = "Stopping its tasks"
      try plan.requireStoppableUsers(core.replica.state)
      plan.users(core.replica.state).stop(&core, &effects)
      return .users(until: core.now.instant + Self.stopTimeout, repeatAt: core.now.instant + Self.stopRepetition)
    case .commit:
      for index in plan.parts.indices { plan[index].target.modifyTime = core.now.wall }
      try plan.decideMirrors(for: activity.change, core.replica.state, at: core.now.wall)
      var upsert = VolumeUpsert(plan.target)
      upsert.companions = plan.parts.dropFirst().map(\.target)
      core.proposeInternal(try core.entry(.hostVolumeUpsert, upsert), &effects)
      core.recordChange(to: [.namespaceUse(plan.target.config.namespace)])
      return .entry(nil)
    case .record, .noteLosses:
      if step == .noteLosses {
        if plan.steps.contains(.create), plan.source.flatMap(core.replica.state.node)?.status != Node.down {
          throw RequestError.refused("its host has returned, so the volume stays there")
        }
        plan.noteLosses(isRestore: plan.steps.contains(.restore), core.replica.state, at: core.now.wall)
      }
      for one in plan.parts { try OwnTables.histories.write(one.history, id: one.history.id, &core, &effects) }
      return .entry(nil)
    case .checkWriter:
      activity.text = "Backing up"
      return try runTool(&core) { tool, repository, origin in
        try origin.claim(after: tool.states(of: origin, in: repository))
        return .done
      }
    case .survey:
      activity.text = "Reading the repository"
      return try runTool(&core) { [own = plan.history, began] tool, repository, origin in
        .surveyed(try RepositorySurvey(of: repository, knowing: own, by: origin, with: tool, at: began))
      }
    case .images: return saveImages(&core)
    case .upload: return try upload(&core, &effects)
    case .prune: return try prune(&core)
    }
  }

  private mutating func probe(fromLeader: Bool, _ core: inout ServerCore) -> Wait {
    let state = core.replica.state
    guard let silent = SilentNode(plan.source, in: state), !core.hasPlantedBug(.silenceCountsAsDeath) else {
      return .tool(.success(.done))
    }
    activity.text = "Making sure that \(silent.name) is off"
    if fromLeader, let probe = core.configuration.probe {
      core.offLoop("probe", in: .outside) {
        probe(silent.addresses)
      } then: { [id = activity.id] server, answering, _ in
        let refusal = answering.map { RequestError.refused(silent.refusal(answeringAt: $0)) }
        server.volumeData.update(id) { $0.wait = .tool(refusal.map { .failure($0) } ?? .success(.done)) }
      }
      return .tool(nil)
    }
    guard !fromLeader, let target = plan.target.node.flatMap(state.node) else { return .tool(.success(.done)) }
    var order = VolumeOrder()
    (order.verb, order.nodeID, order.volume) = (.probe, "\(target.id)", plan.target.config)
    order.addresses = silent.addresses.map(\.description)
    return .probe(order, silent)
  }

  private mutating func saveImages(_ core: inout ServerCore) -> Wait {
    guard ImageCatalog.isUsed(in: core.replica.state), let tool = core.configuration.repositoryTool,
      let blobs = tool.blobs(in: plan.repository)
    else { return .tool(.success(.done)) }
    activity.text = "Saving the pushed images"
    ImageBackup.start(into: blobs, for: activity.id, &core) { [origin, repository = plan.repository] in
      try origin.claim(after: tool.states(of: origin, in: repository))
    } completion: { [id = activity.id] server, failure, _ in
      server.volumeData.update(id) { ($0.imageFailure, $0.wait) = (failure, .tool(.success(.done))) }
    }
    return .tool(nil)
  }

  private mutating func upload(_ core: inout ServerCore, _ effects: inout Effects) throws -> Wait {
    activity.text = "Backing up"
    let (series, write) = try BackupService.prepareUpload(core, &effects)
    return try runTool(&core) { [action = activity.change.action] tool, repository, origin in
      let claim = try origin.claim(after: tool.states(of: origin, in: repository), takingOver: action == .takeOver)
      let tags = [origin.tag, claim.tag, origin.leaderTag]
      let path = series.store.path(of: try write().name)
      let result = Result { try tool.upload(path, host: origin.host, tags: tags, to: repository) }
      try series.prune(keeping: 0)
      return .saved(try result.get())
    }
  }

  private mutating func prune(_ core: inout ServerCore) throws -> Wait {
    activity.text = "Removing old snapshots"
    let histories = BackupCatalog(core.replica.state).histories()
    let state = core.replica.state
    let own: (tool: any RepositoryTool, interrupt: @Sendable () -> Void)? =
      core.configuration.repositoryTool?.interruptible()
    interrupt = own?.interrupt
    // A node may have named a snapshot as discarded that is not its own.
    let kept: Set<Substring> = Set(histories.flatMap(\.snapshots).map { $0.id.prefix(8) })
    let expired: [String] = histories.filter { $0.kind != .state }.flatMap(\.expired)
    return try runTool(&core, with: own?.tool) { tool, repository, origin in
      try origin.claim(after: tool.states(of: origin, in: repository))
      try tool.forget(expired.filter { !kept.contains($0.prefix(8)) }, in: repository.forVolumes)
      let blobs = try tool.blobs(in: repository).map { try ImageBackup.obsoleteSnapshots(in: $0, state) } ?? []
      try tool.forget(histories.filter { $0.kind == .state }.flatMap(\.expired) + blobs, in: repository.forState)
      return .done
    }
  }

  private mutating func work(
    _ verbs: [VolumeOrder.Verb], _ text: String, pass: VolumeOrder.Pass = .live, at now: WallTime? = nil
  ) -> Wait {
    let isPerVolume = plan.steps[position].isPerVolume
    activity.text = text + (isPerVolume && plan.parts.count > 1 ? " (\(plan[part].target.config.name))" : "")
    let orders = verbs.map { verb in
      var order = VolumeOrder()
      let isOnTarget = [.restore, .receive, .convert, .adopt].contains(verb) || plan.steps[position] == .confirm
      let parts: [VolumePlan] = isPerVolume ? [plan[part]] : plan.parts.filter(\.needsWork)
      let volumes = parts.map { isOnTarget ? $0.target.config : $0.history.volume.config }
      order.volume = volumes[0]
      order.companions = Array(volumes.dropFirst())
      order.nodeID = (isOnTarget ? plan.target.node : plan.source)?.description ?? ""
      order.verb = verb
      order.operation = activity.id
      order.step = turn
      order.snapshot = plan[part].snapshot
      // A refusal for lack of room names what all the volumes need that have yet to arrive.
      if verb == .receive || verb == .restore {
        order.snapshot.bytes = plan.parts[part...].reduce(0) { $0 + min(max(0, $1.snapshot.bytes), 1 << 50) }
      }
      order.pass = pass
      if verb == .adopt { order.formerCopy = activity.change.formerCopy }
      if verb == .retire, let copy = plan[part].history.abandonedCopy(on: order.nodeID) {
        (order.abandonedAt, order.orderedAt) = (copy.divergedAt, now)
      }
      if verb == .backup || verb == .restore { order.repository = plan.repository.forVolumes }
      return order
    }
    exchange = VolumeExchange(orders)
    return .nodes
  }

  private func runTool(
    _ core: inout ServerCore, with own: (any RepositoryTool)? = nil,
    _ body: @escaping @Sendable (any RepositoryTool, BackupRepository, StateOrigin) throws -> ToolOutcome
  ) throws -> Wait {
    guard let tool = own ?? core.configuration.repositoryTool else { throw RequestError.unsupported("restic here") }
    core.offLoop("repository", in: .backups) { [repository = plan.repository, origin] in
      Result { try body(tool, repository, origin) }
    } then: { [id = activity.id] server, result, _ in
      server.volumeData.update(id) { $0.wait = .tool(result) }
    }
    return .tool(nil)
  }

  // MARK: Waiting

  private mutating func isOver(_ planning: PlanningService, _ core: inout ServerCore, _ effects: inout Effects) throws
    -> Bool
  {
    switch wait {
    case .nothing: return true
    case .turn(let until, let askAt):
      guard core.isDue(askAt) else { return false }
      guard let work = Turns(core).awaited(by: activity.change, hasBegun: true) else { return true }
      if core.isDue(until) { throw RequestError.refused("\(work) has not ended; try again when it has") }
      activity.text = "Waiting for \(work)"
      wait = .turn(until: until, askAt: core.now.instant + VolumeQueue.turnInterval)
      return false
    case .probe(let order, let silent):
      wait = .tool(nil)
      let name = Self.name(of: plan.target.node, core)
      NodeCall.volumeWork.send(order, to: try NodeID(order.nodeID), &core, &effects) {
        [id = activity.id] server, answer, _ in
        let refusal: String? =
          switch answer.map(\.answeringAddress) {
          case .success(""): nil
          case .success(let address): silent.refusal(answeringAt: address.prefix(64))
          case .failure(let failure): "\(name) does not answer (\(failure.text)); try again when it does"
          }
        let result: Result<ToolOutcome, any Error> =
          refusal.map { .failure(RequestError.refused($0)) } ?? .success(.done)
        server.volumeData.update(id) { $0.wait = .tool(result) }
      }
      return false
    case .choice(var choice):
      let order: VolumeOrder? = try choice.takeOrder()
      wait = .choice(choice)
      guard let order else { return choice.outcome != nil }
      NodeCall.volumeWork.send(order, to: try NodeID(order.nodeID), &core, &effects) {
        [id = activity.id, choice] server, answer, _ in
        server.volumeData.update(id) { $0.wait = .choice(choice.after(answer)) }
      }
      return false
    case .mirror(let until):
      return try plan.hasSettledMirror(for: activity.change, core.replica.state, isLate: core.isDue(until))
    case .plans(let batch): return batch == nil || batch != planning.openBatch
    case .entry(nil):
      if !core.hasPostponed { wait = .entry(core.region.raft.lastLogIndex) }
      return false
    case .entry(let index?): return index <= core.replica.appliedIndex
    case .tool(.failure(let error)):
      // Errors of other types come from restic.
      activity.isFailurePublic = error is RequestError
      throw error
    case .tool(let result): return result != nil
    case .users(let until, let repeatAt):
      if core.isDue(until) { throw RequestError.refused("its tasks have not stopped; stop their job, and try again") }
      if core.isDue(repeatAt) {
        // A plan that was under way may have updated an allocation in place, from a copy without the mark.
        plan.users(core.replica.state).stop(&core, &effects)
        wait = .users(until: until, repeatAt: core.now.instant + Self.stopRepetition)
      }
      // The tasks of a lost node cannot report their end.
      let state = core.replica.state
      return plan.source.flatMap(state.node)?.status != Node.ready || plan.users(state).all.isEmpty
    case .images(let fetches, let isCalling):
      if let callFailure { throw RequestError.refused(callFailure) }
      guard let fetch = fetches.first, let node = plan.target.node else { return true }
      if isCalling { return false }
      wait = .images(fetches, isCalling: true)
      let name = Self.name(of: node, core)
      NodeCall.fetchImages.send(fetch, to: node, &core, &effects) { [id = activity.id] server, answer, _ in
        server.volumeData.update(id) { $0.handle(answer, to: fetches, from: name) }
      }
      return false
    case .nodes:
      if let callFailure { throw RequestError.refused(callFailure) }
      if exchange.outcome != nil { return true }
      for (order, ticket) in exchange.takeCalls(at: core.now.instant) { try call(order, ticket, &core, &effects) }
      return false
    }
  }

  private mutating func handle(
    _ answer: Result<ImageFetchProgress, NodeFailure>, to fetches: [ImageFetch], from node: String
  ) {
    switch answer {
    case .failure(let failure): callFailure = "\(node) does not answer (\(failure.text)); try again when it does"
    case .success(let progress) where !progress.failure.isEmpty:
      callFailure = "nothing was stopped, because on \(node), \(progress.failure.prefix(1000))"
    case .success(let progress): wait = .images(Array(fetches.dropFirst(progress.isBusy ? 0 : 1)), isCalling: false)
    }
  }

  private func call(
    _ order: VolumeOrder, _ ticket: VolumeExchange.Ticket, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let node = try NodeID(order.nodeID)
    let name = Self.name(of: node, core)
    NodeCall.volumeWork.send(order, to: node, &core, &effects) { [id = activity.id, step = turn] server, answer, _ in
      let now = server.core.now.instant
      server.volumeData.update(id) { if $0.turn == step { $0.handle(answer, to: ticket, from: name, at: now) } }
    }
  }

  private mutating func handle(
    _ answer: Result<VolumeProgress, NodeFailure>, to ticket: VolumeExchange.Ticket, from node: String, at now: Instant
  ) {
    guard callFailure == nil else { return }
    switch answer {
    case .failure(.notConnected): callFailure = "\(node) cannot be reached; start its agent, and try again"
    case .failure(.silent(let text)): callFailure = "\(node) does not answer (\(text)); try again when it does"
    case .failure(.refused(let text)):
      activity.isFailurePublic = RPCErrorCode(parsing: text) != .resticFailed
      callFailure =
        "on \(node), " + String(decoding: text.trimmingPrefix("rpc error: ").utf8.prefix(1000), as: UTF8.self)
    case .success(let reply):
      guard reply.parts.count <= plan.parts.count,
        reply.parts.allSatisfy({ ($0.path + $0.formerPath).utf8.count <= 8192 })
      else { return callFailure = "the answer of \(node) cannot be read" }
      activity.sentBytes += Int64(reply.data.count) + Int64(reply.directBytes)
      exchange.handle(reply, to: ticket, at: now)
    }
  }

  // MARK: The end of a step

  private mutating func finish(_ step: VolumePlan.Step, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let reply = exchange.outcome ?? VolumeProgress()
    let worked: [Int] = plan.parts.indices.filter { plan[$0].needsWork }
    if step == .adopt || step == .backup, reply.parts.count != worked.count {
      throw RequestError.refused("the host has not answered for every volume; upgrade its nomadd")
    }
    for reply in reply.parts where !reply.formerPath.isEmpty {
      let node = Self.name(of: step == .adopt ? plan.target.node : plan.source, core)
      remarks.append("The former copy stays in \(reply.formerPath) on \(node) until you delete it.")
    }
    switch step {
    case .measure: plan[part].snapshot = reply.result ?? plan[part].snapshot
    case .compare:
      if reply.result?.fingerprint == plan[part].snapshot.fingerprint { unchangedCount += 1 }
      guard isUnchanged else { break }
      for index in plan.parts.indices { plan[index].history.snapshots[0].unchangedAt = began }
      plan.steps = [.compare, .record]
      remarks.append("Nothing has changed since the last snapshot.")
    case .chooseMirror: if case .choice(let choice) = wait { remarks += choice.apply(to: &plan) }
    case .awaitMirror where plan.steps.contains(.handOver): remarks = placeRemarks(core)
    case .adopt:
      for (index, reply) in zip(worked, reply.parts) {
        plan[index].target.config.path = reply.path
        // This is the capacity that the node enforces. A plain folder has none.
        plan[index].target.config.bytes = reply.result?.bytes ?? 0
      }
    case .backup:
      // The pause may come minutes after the beginning, and the snapshots have all that was written until then.
      let elapsed: Interval = max(.zero, core.now.wall - began)
      let time: WallTime = core.now.wall - min(max(.zero, reply.result?.age ?? elapsed), elapsed)
      for (index, reply) in reply.parts.enumerated() { try add(reply.result ?? VolumeSnapshot(), to: index, at: time) }
      noteCost(pause: reply.result?.pause ?? .zero, core)
    case .retire:
      // A survey may have changed the record since the plan was made.
      guard let node = plan.source?.description, var copy = plan[part].history.abandonedCopy(on: node),
        var history = try BackupCatalog(core.replica.state).history(of: plan[part].history.id)
      else { break }
      history.forgetAbandonedCopy(on: node)
      (copy.path, copy.lastWrite) = (reply.formerPath, reply.lastWrite)
      if reply.hasChanged, !copy.path.isEmpty, !core.hasPlantedBug(.changedCopyIsForgotten) {
        history.abandonedCopies.append(copy)
        remarks.append("It has newer data than the volume.")
      }
      try OwnTables.histories.write(history, id: history.id, &core, &effects)
    case .upload:
      if case .tool(.success(.saved(let snapshot))) = wait { try add(snapshot, to: 0, at: began) }
      plan.history.findings.writer = origin.writer
      var cost = BackupCost()
      cost.duration = core.now.wall - began
      plan.history.note(cost)
      // The schedule now tries the prune again, and records what that finds.
      if isManual { plan.history.pruneFailure = "" }
    case .survey:
      let catalog = BackupCatalog(core.replica.state)
      guard case .tool(.success(.surveyed(let survey))) = wait, catalog.repository?.id == plan.repository.id else {
        throw RequestError.refused("the repository was changed meanwhile; try again")
      }
      let unreadable = OwnTables.histories.rows(in: catalog.state).unreadable
      for history in survey.corrections(to: catalog.histories(), at: core.now.wall)
      where !unreadable.contains(history.id) {
        try OwnTables.histories.write(history, id: history.id, &core, &effects)
        if history.id == plan.history.id { plan.history = history }
      }
    case .commit:
      guard core.replica.state.hostVolume(plan.target.key)?.modifyTime == plan.target.modifyTime else {
        throw RequestError.refused("the volume's host, its mirror or its namespace has changed meanwhile")
      }
      if ![.mirror, .unmirror].contains(activity.change.action) { remarks = placeRemarks(core) + remarks }
    case .prune:
      for var history in BackupCatalog(core.replica.state).histories() {
        guard !history.expired.isEmpty || !history.pruneFailure.isEmpty else { continue }
        history.expired = []
        history.pruneFailure = ""
        try OwnTables.histories.write(history, id: history.id, &core, &effects)
      }
    case .record:
      guard let imageFailure else { return }
      activity.isFailurePublic = false
      throw RequestError.refused("the state is saved, but not all images: " + imageFailure)
    case .restore, .confirm, .copy, .withhold, .stop, .images, .pull, .checkWriter, .probeFromLeader, .probeFromTarget,
      .awaitTurn, .noteLosses, .convert, .handOver, .awaitMirror, .create, .confirmMirror:
      break
    }
  }

  private func placeRemarks(_ core: ServerCore) -> [String] {
    plan.parts.map { "The volume \($0.target.config.name) is on \(Self.name(of: plan.target.node, core))." }
  }

  private mutating func noteCost(pause: Interval, _ core: ServerCore) {
    let state = core.replica.state
    let sets = VolumeSets(in: state)
    func count(_ volumes: [HostVolume]) -> Int { max(1, Set(volumes.map { sets.name(of: $0.config.id) }).count) }
    var cost = BackupCost()
    (cost.pause, cost.duration) = (pause, core.now.wall - began)
    cost.copiedBytes = plan.parts.filter { $0.target.config.bytes == 0 }
      .reduce(0) { $0 + min(max(0, $1.history.snapshots.first?.bytes ?? 0), 1 << 50) }
    cost.setsOfApplication = count(plan.parts.map(\.target).writers(in: state).flatMap { $0.writtenVolumes(in: state) })
    cost.setsOfCluster = count(state.hostVolumes)
    for index in plan.parts.indices { plan[index].history.note(cost) }
    if pause > .zero { remarks.append("Tasks were paused for \(pause.nanoseconds / 1_000_000) ms.") }
  }

  private mutating func add(_ made: VolumeSnapshot, to index: Int, at time: WallTime) throws {
    let isHash = VolumeSnapshot.isHash
    guard isHash(made.id) else {
      throw RequestError.refused("restic has named no snapshot; install version 0.14 or later")
    }
    var snapshot = made
    snapshot.time = time
    snapshot.age = nil
    snapshot.unchangedAt = nil
    snapshot.discarded = []
    if !isHash(made.fingerprint) { snapshot.fingerprint = "" }
    plan[index].history.expired += made.discarded.filter(isHash).prefix(8)
    snapshot.isManual = isManual
    snapshot.version = versions.indices.contains(index) ? versions[index] : nil
    snapshot.repository = plan.history.kind == .state ? plan.repository.stateID : plan.repository.id
    let repository = plan.repository
    plan[index].history.add(snapshot, in: repository)
    let owner = plan.parts.count > 1 ? " for \(plan[index].target.config.name)" : ""
    remarks.append("Snapshot \(made.id.prefix(8)) is saved\(owner)\(made.isVerified ? " and was read back" : "").")
  }

  private static func name(of node: NodeID?, _ core: ServerCore) -> String {
    node.flatMap(core.replica.state.node)?.name ?? "its host"
  }
}
