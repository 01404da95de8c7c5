import ACL
import Base
import Diagnostics
import History
import JobRules
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// Creates, registers and deletes dynamic host volumes, on the leader: it calls the volume's client, and then writes
/// the result to the log.
///
/// A stored volume may be updated or deleted only while no allocation uses it. So the service hides it from the
/// planner, waits for the plans in progress, and only then checks the state for allocations.
struct VolumeService: Service {
  private struct Operation {
    enum Stage {
      /// Waits for this batch of plans to be applied.
      case waiting(batch: UInt64?)
      case calling
      /// Waits for this entry to be applied. `ServerCore.propose` then sends the reply.
      case writing(LogIndex)
    }

    let caller: CallerID
    let method: RPCMethod
    var volume: HostVolume
    var isNew = false
    var isForced = false
    /// Whether the caller may read the volume, and so learn which allocations use it.
    var showsUsers = true
    var stage = Stage.calling
    /// Who has asked for a deletion.
    var author: String = ""
    /// Those who have asked for the same new volume meanwhile, and share the outcome.
    var repeaters: [CallerID] = []
    /// The mirror's node has said that it has room for the new capacity.
    var fitsMirror: Bool = false
  }

  private var operations: [UInt64: Operation] = [:]
  private var lastNumber: UInt64 = 0
  /// The last `operationsMax` volumes that were deleted. Their nodes list them until they register again.
  private var deletedIDs: [String] = []
  private static let operationsMax = 1024
  private static let repeatersMax = 64

  func isChanging(_ id: String) -> Bool { operations.values.contains { $0.volume.config.id == id } }

  func isDeleting(_ id: String) -> Bool {
    operations.values.contains { $0.volume.config.id == id && $0.method == .hostVolumeDelete }
  }

  // MARK: Requests

  /// `HostVolume.Create` and `HostVolume.Register`.
  mutating func store(
    _ request: borrowing AuthorizedRequest, _ planning: inout PlanningService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let query = StateQuery(request, core)
    var volume = try VolumeAdmitter(query: query, method: request.method).draft(using: &effects.random)
    let isNew = query.state.hostVolume(volume.key) == nil
    if isNew, request.method == .hostVolumeCreate {
      let underWay = operations.sorted { $0.key < $1.key }.map(\.value).filter(\.isNew).map(\.volume)
      let original = try RepeatedCreation(wanted: volume, state: query.state)
        .original(among: query.state.hostVolumes + underWay, in: planning.currentFleet(query.state))
      if let original { return try answerRepetition(of: original, to: request.caller, &core, &effects) }
    }
    let readsNodes = query.caller.rights.allows(.read, on: .node)
    if volume.config.nodeID.isEmpty {
      try requireNoOrphan(named: volume.config.name, showsIDs: readsNodes, query.state)
      volume.config.nodeID = try place(volume, in: planning.currentFleet(query.state), query.state)
    } else if isNew, let node = volume.node, let nameConflict = nameConflict(to: volume, on: node, query.state) {
      let reason = readsNodes ? nameConflict : HostVolumeConfig.nameTaken
      throw RequestError.refused("\(request.method.name) error: \(reason)")
    }
    if let node = volume.node.flatMap(query.state.node) {
      volume.config.nodeID = "\(node.id)"
      volume.nodePool = node.nodePool
    }
    let operation = Operation(caller: request.caller, method: request.method, volume: volume, isNew: isNew)
    try begin(operation, &planning, &core, &effects)
  }

  private mutating func answerRepetition(
    of volume: HostVolume, to caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) {
    guard let (number, operation) = operations.first(where: { $0.value.volume.key == volume.key }) else {
      return core.respond(caller, &effects, with: RepeatedCreation.reply(with: volume))
    }
    guard operation.isNew, operation.repeaters.count < Self.repeatersMax else { throw Self.busy(volume.config.id) }
    operations[number]?.repeaters.append(caller)
  }

  private static func busy(_ id: String) -> RequestError {
    .refused("volume \(id) is being changed by another request; try again when that has ended")
  }

  /// `HostVolume.Delete`.
  mutating func delete(
    _ request: borrowing AuthorizedRequest, _ planning: inout PlanningService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    let query = StateQuery(request, core)
    let wanted = try request.decoded(as: VolumeDeletion.self)
    guard
      let volume = query.state.hostVolume(ScopedName(wanted.volumeID, in: query.namespace))
        ?? orphanedVolume(wanted, query)
    else { throw RequestError.refused("no such volume: \(wanted.volumeID)") }
    var operation = Operation(caller: request.caller, method: request.method, volume: volume, isForced: wanted.isForced)
    operation.volume.config.isErased = wanted.erases
    operation.author = core.author(query.caller).name
    operation.showsUsers = query.caller.rights.allows(.hostVolumeRead, in: volume.config.namespace)
    try begin(operation, &planning, &core, &effects)
  }

  /// `TaskGroupHostVolumeClaim.Delete`.
  static func deleteClaim(_ query: StateQuery) throws -> PreparedWrite {
    var message = VolumeDeletion()
    message.namespace = query.namespace
    message.claimID = try query.decoded(as: VolumeDeletion.self).claimID
    return PreparedWrite(type: .volumeClaimDelete) {
      guard query.state.volumeClaim(ScopedName(message.claimID, in: message.namespace)) != nil else {
        throw RequestError.refused("Task group volume claim does not exist")
      }
      return EncodedFields(of: message)
    }
  }

  /// A volume that only its node knows: it was deleted by force while the node was unreachable, or a leader died while
  /// it was created. Its namespace is unknown, so deleting it needs a management token. Its plugin is unknown too, so
  /// the deletion frees only the name and keeps the data.
  private func orphanedVolume(_ wanted: VolumeDeletion, _ query: StateQuery) -> HostVolume? {
    guard query.caller.rights.isManagement,
      !query.state.hostVolumes.contains(where: { $0.config.id == wanted.volumeID })
    else { return nil }
    var volume = HostVolume()
    query.state.forEachNode { node in
      for (name, id) in node.volumeIDs where id == wanted.volumeID {
        volume.config.id = id
        volume.config.name = name
        volume.config.nodeID = "\(node.id)"
      }
    }
    volume.config.namespace = query.namespace
    return volume.config.id.isEmpty ? nil : volume
  }

  private func place(_ volume: HostVolume, in fleet: Fleet, _ state: StateStore) throws(RequestError) -> String {
    let (fit, taken, unfit) = fleet.nodes(for: volume)
    if let node = fit.first(where: { nameConflict(to: volume, on: NodeID($0), state) == nil }) { return "\(node)" }
    throw .refused(
      "could not place volume \(volume.config.name.quoted): no node meets constraints: \(taken + fit.count) nodes had "
        + "existing volume, 0 nodes filtered by node pool governance, \(unfit) nodes were infeasible")
  }

  /// Refuses to choose a node while one has a volume of this name that the servers do not know. Jobs could use only the
  /// new, empty volume, and no list shows the one that has their data.
  private func requireNoOrphan(named name: String, showsIDs: Bool, _ state: StateStore) throws(RequestError) {
    var found: [(node: NodeID, id: String)] = []
    state.forEachNode { node in
      if node.status != Node.down, let id = node.volumeIDs[name] { found.append((node.id, id)) }
    }
    let changing = Set(deletedIDs + operations.values.map(\.volume.config.id))
    for (node, id) in found where !changing.contains(id) {
      // After a move or a restore, the record of this ID names another node.
      if state.hostVolumes.contains(where: { $0.config.id == id }) { continue }
      guard showsIDs else {
        throw .refused(
          "could not place volume \(name.quoted): a node has one that the servers do not know; node:read shows which")
      }
      throw .refused(
        "could not place volume \(name.quoted): the node \(node) has one that the servers do not know, as after a "
          + "restore; 'nomad volume delete -type host \(id)' frees its name and keeps its data, which you can then "
          + "register. For an empty volume on another node, set node_id")
    }
  }

  /// Why the node cannot have a new volume of this name. The server checks this because a Nomad client would let the
  /// new volume shadow a static one.
  private func nameConflict(to volume: HostVolume, on node: NodeID, _ state: StateStore) -> String? {
    let name = volume.config.name
    let known =
      MirrorSet.volumes(keptOn: node, in: state) + operations.values.map(\.volume).filter { $0.node == node }
    if known.contains(where: { $0.config.name == name }) { return HostVolumeConfig.nameTaken }
    guard let profile = state.profile(of: node), profile.hostVolumes[name] != nil else { return nil }
    guard let id = profile.volumeIDs[name] else { return HostVolumeConfig.nameTaken }
    if state.hostVolumes.contains(where: { $0.config.id == id }) {
      return "\(HostVolumeConfig.nameTaken), by a copy of a volume that is on another node; "
        + "the copy is set aside once both nodes are ready"
    }
    return "\(HostVolumeConfig.nameTaken), left by a volume that the servers do not know; "
      + "free it with 'nomad volume delete -type host \(id)'"
  }

  // MARK: Steps

  private mutating func begin(
    _ operation: Operation, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) {
    var operation = operation
    let id = operation.volume.config.id
    try core.requireServers(since: "1.10.0")
    guard operations.count < Self.operationsMax else {
      throw RequestError(JobRejection("too many volumes are being changed at once; try again", status: 429))
    }
    if core.volumeActivities.contains(where: { $0.change.volumeIDs.contains(id) && !$0.hasEnded }) {
      throw .refused("volume \(id) is being backed up, moved or restored; try again when that has ended")
    }
    if isChanging(id) { throw Self.busy(id) }
    // Reject a volume that is already in use right away, so that it is never withheld from the planner.
    if let text = Self.refusal(of: operation, core.replica.state) { throw .refused(text) }
    operation.stage = .waiting(batch: operation.isNew ? nil : planning.openBatch)
    if !operation.isNew { planning.withhold(operation.volume, true, &core, &effects) }
    lastNumber += 1
    operations[lastNumber] = operation
  }

  private static func refusal(of operation: Operation, _ state: StateStore) -> String? {
    let id = operation.volume.config.id
    let users = state.users(of: operation.volume).map { "\($0.id)" }
    guard !operation.isNew, !users.isEmpty, !onlyGrows(operation, state) else { return nil }
    guard operation.showsUsers else { return "volume \(id) in use by allocations; host-volume-read shows which" }
    if operation.method == .hostVolumeDelete {
      return "volume \(id) in use by allocations: [\(users.joined(separator: " "))]"
    }
    let reason = "cannot update a volume in use: claimed by allocs (\(users.joined(separator: ", ")))"
    return "validating volume \(id.quoted) update failed: \(RequestError.list([reason]))"
  }

  /// `mkdir` can raise a capacity, or add capabilities, while tasks use the volume.
  private static func onlyGrows(_ operation: Operation, _ state: StateStore) -> Bool {
    let new = operation.volume
    guard operation.method == .hostVolumeCreate, let old = state.hostVolume(new.key) else { return false }
    let gains = old.config.bytes > 0 || new.capabilities.count > old.capabilities.count
    return old.config.plugin == "mkdir" && gains && new.config.bytesMax >= old.config.bytes
      && old.capabilities.allSatisfy(new.capabilities.contains) && new.config.parameters == old.config.parameters
  }

  /// Advances the operations that are no longer waiting. Returns false if there were none.
  mutating func advance(_ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    guard !operations.isEmpty else { return false }
    let open = planning.openBatch
    let applied = core.replica.appliedIndex
    let due = operations.filter {
      switch $0.value.stage {
      case .waiting(let batch): batch == nil || batch != open
      case .calling: false
      case .writing(let index): index <= applied
      }
    }
    for (number, operation) in due.sorted(by: { $0.key < $1.key }) {
      if case .waiting = operation.stage {
        callNode(number, operation, &core, &effects)
      } else {
        operations[number] = nil
        Self.answerRepeaters(of: operation, &core, &effects)
        if !operation.isNew { planning.withhold(operation.volume, false, &core, &effects) }
      }
    }
    return !due.isEmpty
  }

  private static func answerRepeaters(of operation: Operation, _ core: inout ServerCore, _ effects: inout Effects) {
    for caller in operation.repeaters {
      if let volume = core.replica.state.hostVolume(operation.volume.key) {
        core.respond(caller, &effects, with: RepeatedCreation.reply(with: volume))
      } else {
        core.fail(caller, "another request was creating this volume, and has not succeeded; try again", &effects)
      }
    }
  }

  private mutating func callNode(
    _ number: UInt64, _ operation: Operation, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    if let text = Self.refusal(of: operation, core.replica.state) { return fail(number, text, &core, &effects) }
    guard let node = operation.volume.node, core.replica.state.node(node) != nil else {
      if operation.isForced { return write(number, &core, &effects) }
      return fail(number, "volume cannot be removed from unknown node without force=true", &core, &effects)
    }
    operations[number]?.stage = .calling
    if !operation.fitsMirror, askMirror(number, operation, &core, &effects) { return }
    NodeCall.hostVolume(operation.method).send(operation.volume.config, to: node, &core, &effects) {
      server, answer, effects in
      if operation.method == .hostVolumeDelete, case .success(let gone) = answer {
        server.volumeData.remember(deleted: operation.volume, at: gone.path, &server.core, &effects)
      }
      server.volumes.answered(number, answer, &server.core, &effects)
    }
  }

  /// A volume never shrinks, so a mirror without room for its growth would stay outdated. Returns false if there is no
  /// mirror to ask. One that is down is replaced in any case.
  private func askMirror(_ number: UInt64, _ operation: Operation, _ core: inout ServerCore, _ effects: inout Effects)
    -> Bool
  {
    let state = core.replica.state
    guard operation.method == .hostVolumeCreate, let old = state.hostVolume(operation.volume.key),
      operation.volume.config.bytesMax > old.config.bytes,
      let second = (try? NodeID(old.wantedMirror?.nodeID ?? "")).flatMap(state.node), second.status == Node.ready
    else { return false }
    let sizes = [min(operation.volume.config.bytesMax, 1 << 50), old.config.bytes].map(HostVolumeConfig.imageBytes)
    var order = VolumeOrder()
    order.verb = .inspect
    order.volume = old.config
    NodeCall.volumeWork.send(order, to: second.id, &core, &effects) { [name = second.name] server, answer, effects in
      let problem: String
      switch answer.map({ max(0, $0.inspection?.freeBytes ?? 0) }) {
      case .success(let free) where free >= sizes[0] - sizes[1]:
        server.volumes.operations[number]?.fitsMirror = true
        server.volumes.operations[number]?.stage = .waiting(batch: nil)
        return
      case .success(let free): problem = "has room for \(free >> 20) MiB, and needs \((sizes[0] - sizes[1]) >> 20)"
      case .failure(let failure): problem = "does not say how much room it has (\(failure.text.prefix(300)))"
      }
      let text = "nothing was changed, because \(name), which has its mirror, \(problem)"
      server.volumes.fail(number, RPCErrorText.coded(400, text), &server.core, &effects)
    }
    return true
  }

  private mutating func answered(
    _ number: UInt64, _ answer: Result<HostVolumeConfig, NodeFailure>, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard let operation = operations[number] else { return }
    let name = operation.method.name
    switch answer {
    case .success(let made):
      if operation.method == .hostVolumeDelete { Self.deleteCopies(of: operation.volume, &core, &effects) }
      guard operation.method == .hostVolumeCreate else { break }
      guard made.path.utf8.count <= 4096 else {
        return fail(number, "\(name) error: the client's answer cannot be read", &core, &effects)
      }
      operations[number]?.volume.config.path = made.path
      operations[number]?.volume.config.bytes = made.bytes
    // Force is for a node that cannot be reached, not for one that rejects the request.
    case .failure(.notConnected) where operation.isForced, .failure(.silent) where operation.isForced: break
    // "No path to node" normally becomes 404, which here would mean that there is no such volume.
    case .failure(.notConnected): return fail(number, RPCErrorText.coded(500, ServerCore.noPathToNode), &core, &effects)
    case .failure(.silent(let text)), .failure(.refused(let text)):
      return fail(number, text.hasPrefix(name) ? text : "\(name) error: \(text)", &core, &effects)
    }
    write(number, &core, &effects)
  }

  /// The copies on other nodes share the volume's fate. A node that misses this keeps them until `volume copies
  /// -delete`.
  private static func deleteCopies(of volume: HostVolume, _ core: inout ServerCore, _ effects: inout Effects) {
    guard volume.config.plugin == "mkdir" else { return }
    let mirrors: [String] = volume.mirror.map { [$0.nodeID] + $0.formerNodeIDs } ?? []
    var holders: [NodeID] = []
    core.replica.state.forEachNode { node in
      let isHolder: Bool = node.formerCopies.contains { $0.volumeID == volume.config.id }
      if node.id != volume.node, isHolder || mirrors.contains("\(node.id)") { holders.append(node.id) }
    }
    for node in holders {
      NodeCall.hostVolume(.hostVolumeDelete).send(volume.config, to: node, &core, &effects) { _, _, _ in }
    }
  }

  private mutating func write(_ number: UInt64, _ core: inout ServerCore, _ effects: inout Effects) {
    guard let operation = operations[number] else { return }
    let volume = operation.volume
    let isDeletion = operation.method == .hostVolumeDelete
    let namespace = volume.config.namespace
    if operation.isNew,
      !core.replica.state.hasNamespace(namespace) || core.pending.contains(.namespaceRemoval(namespace))
    {
      // Undo the creation on the node. For a registered volume, omit the plugin so that its directory is not deleted.
      var config = volume.config
      if operation.method == .hostVolumeRegister { config.plugin = "" }
      if let node = volume.node {
        NodeCall.hostVolume(.hostVolumeDelete).send(config, to: node, &core, &effects) { _, _, _ in }
      }
      return fail(number, "namespace \(namespace.quoted) was deleted meanwhile", &core, &effects)
    }
    var deletion = VolumeDeletion()
    deletion.namespace = namespace
    deletion.volumeID = volume.config.id
    deletion.isForced = operation.isForced
    var reply = EncodedFields(of: VolumeUpsert(volume))
    do throws(RequestError) {
      let entry = try isDeletion ? core.entry(.hostVolumeDelete, deletion) : core.entry(.hostVolumeUpsert, reply)
      let isUnbounded = volume.config.plugin == "mkdir" && volume.config.bytesMax > 0 && volume.config.bytes == 0
      reply.append("Warnings", isUnbounded ? "capacity_max is not enforced: the node keeps a plain folder." : "")
      core.propose(entry, isDeletion ? .writeMeta : .fields(reply), operation.caller, &effects)
    } catch {
      return fail(number, error.text, &core, &effects)
    }
    core.recordChange(to: [.namespaceUse(namespace)])
    if isDeletion {
      deletedIDs.append(volume.config.id)
      let text: String = "had its volume \(volume.config.name) \(volume.config.isErased ? "erased" : "deleted")"
      TimelineService.tell(TimelineEntry(text, of: volume.historyKey, by: operation.author, at: core.now.wall), &core)
    }
    if deletedIDs.count > Self.operationsMax { deletedIDs.removeFirst() }
    operations[number]?.stage = .writing(core.region.raft.lastLogIndex)
  }

  private mutating func fail(_ number: UInt64, _ text: String, _ core: inout ServerCore, _ effects: inout Effects) {
    if let caller = operations[number]?.caller { core.fail(caller, text, &effects) }
    // This index is already applied, so the next `advance` removes the operation and releases its volume.
    operations[number]?.stage = .writing(core.replica.appliedIndex)
  }

  /// Fails the operations in progress, because the planner restarts and forgets which volumes were withheld.
  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) { leadershipLost(&core, &effects) }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for (_, operation) in operations.sorted(by: { $0.key < $1.key }) {
      Self.answerRepeaters(of: operation, &core, &effects)
      if case .writing = operation.stage { continue }
      core.fail(operation.caller, "leadership lost while the volume was being changed; try again", &effects)
    }
    operations = [:]
    deletedIDs = []
  }
}
