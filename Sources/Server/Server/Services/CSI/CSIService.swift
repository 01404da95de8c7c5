import ACL
import Base
import CSI
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Creates, attaches, detaches and deletes CSI volumes, on the leader.
///
/// A claim is written before its volume is attached. It is removed only after its node has confirmed the unmount, or an
/// operator has vouched for a lost node, and the controller has then detached the volume. Every step is decided from
/// the applied state and may be repeated, so a new leader simply goes on.
struct CSIService: Service {
  private indirect enum Goal {
    case store(CSIVolume, creates: Bool, by: Caller)
    case remove(CSIRequest, deletes: Bool)
    case claim(CSIClaim)
    /// With `isFromNode` the claim's state is what the node reports. Otherwise an operator detaches the node.
    case release(CSIClaim, isFromNode: Bool)
  }

  private struct Waiter {
    let caller: CallerID
    let goal: Goal
    /// From then on, an obstacle is the answer.
    let until: Instant
  }

  /// The work on one volume.
  private struct Work {
    var waiters: [Waiter] = []
    /// Whether a call to the controller is under way. There is one at a time.
    var isCalling = false
    /// The request for which that call is made.
    var served: CallerID?
    /// The allocations about which their nodes are being asked.
    var asking: Set<String> = []
    var failures = 0
    var lastFailure = ""
    var retryAt = Instant.start
  }

  private typealias Reply = @Sendable (inout CSIService, CSIOrder, inout ServerCore, inout Effects) throws -> Void

  private var work: [ScopedName: Work] = [:]
  /// Nothing is decided until this entry is applied.
  private var written = LogIndex(0)
  /// Counts changes of leadership, so that answers to earlier calls are ignored.
  private var epoch = 0
  private var advanceAt: Instant?
  private var sweepAt: Instant?
  /// Since when a ready node has kept the claims of each allocation that has ended.
  private var leftovers: [String: Instant] = [:]

  private static let patience = Interval.seconds(5)
  private static let sweepInterval = Interval.seconds(20)
  /// Longer than the default `max_kill_timeout`, because Nomad's clients unmount without waiting for the tasks.
  private static let leftoverTime = Interval.minutes(1)
  private static let waitersMax = 1024

  // MARK: Requests

  /// Every method of `CSIVolume` that writes.
  mutating func begin(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let (key, goal) = try Self.goal(of: request.method, StateQuery(request, core), &core)
    // A caller who floods one volume, or invents IDs, must not keep other volumes from being claimed.
    let waiting = core.replica.state.csi[key] == nil ? work.count : 0
    guard waiting + (work[key]?.waiters.count ?? 0) < Self.waitersMax else {
      throw RequestError.coded(429, "too many changes of volumes are waiting; try again")
    }
    let waiter = Waiter(caller: request.caller, goal: goal, until: core.now.instant + Self.patience)
    work[key, default: Work()].waiters.append(waiter)
    sweepAt = sweepAt ?? core.now.instant + Self.sweepInterval
    advanceAt = core.now.instant
  }

  private static func goal(of method: RPCMethod, _ query: StateQuery, _ core: inout ServerCore) throws
    -> (ScopedName, Goal)
  {
    if method == .csiVolumeClaim {
      let change: CSIClaimChange = try query.decoded()
      // The reply has the volume's secrets, so the job decides what is claimed, and not the node.
      guard let allocation = change.claim.allocation(in: query.state),
        let claim = allocation.csiClaims[change.volume.name], claim.nodeID == change.claim.nodeID.lowercased()
      else { throw RequestError.refused("the node has no such allocation that asks for this volume") }
      return (ScopedName(change.volume.name, in: allocation.jobKey.namespace), .claim(claim))
    }
    let request: CSIRequest = try query.decoded()
    let notOne = RequestError.invalid("name exactly one volume in a request")
    switch method {
    case .csiVolumeUnpublish:
      var claim = request.claim ?? CSIClaim()
      let node = try NodeID(claim.nodeID)
      claim.nodeID = "\(node)"
      let isFromNode =
        !claim.allocationID.isEmpty
        && core.authenticator.isCredential(query.options.authToken, of: node, in: query.state)
      if !isFromNode {
        try query.caller.require(RPCMethod.csiVolumeDelete.permission, on: .init(namespace: query.namespace))
      }
      return (ScopedName(request.volumeID, in: query.namespace), .release(claim, isFromNode: isFromNode))
    case .csiVolumeCreate, .csiVolumeRegister:
      guard var volume = request.volumes.first, request.volumes.count == 1 else { throw notOne }
      if volume.key.namespace.isEmpty { volume.key.namespace = query.namespace }
      guard volume.key.namespace.isName(allowing: "-_") else { throw RequestError.invalid("invalid namespace") }
      try query.caller.require(RPCMethod.csiVolumeDelete.permission, on: .init(namespace: volume.key.namespace))
      return (volume.key, .store(volume, creates: method == .csiVolumeCreate, by: query.caller))
    default:
      guard let id = request.volumeIDs.first, request.volumeIDs.count == 1 else { throw notOne }
      return (ScopedName(id, in: query.namespace), .remove(request, deletes: method == .csiVolumeDelete))
    }
  }

  // MARK: Events

  func deadline(_ core: ServerCore) -> Instant? { earliest(advanceAt, sweepAt) }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    leadershipLost(&core, &effects)
    if !core.replica.state.csi.volumes.isEmpty { sweepAt = core.now.instant }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for key in work.keys.sorted() {
      for case let caller? in [work[key]?.served] + (work[key]?.waiters ?? []).map({ $0.caller }) {
        core.fail(caller, "leadership lost while the volume was being changed", invitesRetry: true, &effects)
      }
    }
    let next = epoch + 1
    self = CSIService()
    epoch = next
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    guard written.value > 0, written <= index else { return }
    written = LogIndex(0)
    advanceAt = core.now.instant
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if core.isDue(sweepAt) { sweep(core) }
    for key in work.keys.sorted() where isFree(key, core) { advance(key, &core, &effects) }
    // What is left waits for a plugin, a node or a retry.
    advanceAt = work.isEmpty ? nil : core.now.instant + .milliseconds(250)
  }

  /// Finds the releases that an earlier leader has begun, and the claims that no node has given up.
  private mutating func sweep(_ core: ServerCore) {
    let state = core.replica.state
    let volumes = state.csi.volumes
    let former = exchange(&leftovers, with: [:])
    for volume in volumes {
      for claim in volume.claims.values {
        if claim.state == .taken {
          guard claim.hasEnded(in: state) else { continue }
          let status = claim.node(in: state)?.status
          guard status == Node.ready || (status == nil && !claim.excludes(claim)) else { continue }
          leftovers[claim.allocationID] = former[claim.allocationID] ?? core.now.instant
        }
        work[volume.key] = work[volume.key] ?? Work()
      }
    }
    sweepAt = volumes.isEmpty ? nil : core.now.instant + Self.sweepInterval
  }

  // MARK: Steps

  private func isFree(_ key: ScopedName, _ core: ServerCore) -> Bool {
    // A transfer of leadership postpones entries, whose indexes `written` cannot know.
    let isPostponed = core.hasPostponed || core.pending.contains(.anything)
    return written <= core.replica.appliedIndex && !isPostponed && work[key]?.isCalling == false
  }

  private mutating func advance(_ key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects) {
    let isReleasing = release(key, &core, &effects)
    var kept: [Waiter] = []
    for waiter in work[key]?.waiters ?? [] {
      do throws(RequestError) {
        if isFree(key, core), try serve(waiter, key, &core, &effects) { continue }
        kept.append(waiter)
      } catch {
        core.fail(waiter.caller, error.text, &effects)
      }
    }
    work[key]?.waiters = kept
    if !isReleasing, kept.isEmpty, isFree(key, core) { work[key] = nil }
  }

  /// Takes the next step for a request. Returns false if it must be served again.
  private mutating func serve(_ waiter: Waiter, _ key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects)
    throws(RequestError) -> Bool
  {
    let caller = waiter.caller
    let obstacle: String?
    switch (waiter.goal, core.replica.state.csi[key]) {
    case (.store(let posted, let creates, let author), _):
      obstacle = try store(posted, creates, by: author, for: caller, &core, &effects)
    case (.remove(let request, let deletes), let volume?):
      obstacle = try remove(volume, request, deletes, for: caller, &core, &effects)
    case (.claim(let claim), let volume?): obstacle = try take(claim, on: volume, for: caller, &core, &effects)
    case (.release(_, false), nil): throw .refused("no such volume")
    case (.release(let claim, let isFromNode), let volume):
      obstacle = try giveUp(claim, on: volume ?? CSIVolume(), isFromNode, &core, &effects)
      if obstacle == nil { core.respond(caller, &effects, with: WriteMeta(index: core.replica.state.lastIndex)) }
    case (_, nil): throw .refused("volume not found: \(key.name)")
    }
    guard let obstacle else { return true }
    if core.isDue(waiter.until), isFree(key, core) { throw .refused(obstacle) }
    return false
  }

  /// Like the next three methods, returns what the request has to wait for; nil if nothing.
  private mutating func store(
    _ posted: CSIVolume, _ creates: Bool, by author: Caller, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws(RequestError) -> String? {
    let state = core.replica.state
    let namespace = posted.key.namespace
    guard state.hasNamespace(namespace) else { throw .invalid("namespace \(namespace.quoted) does not exist") }
    let admitted = try CSIAdmitter.admit(posted, creates: creates, state, at: core.now.wall)
    guard state.csi.pluginIDs.contains(posted.pluginID) else {
      throw .refused("no CSI plugin named: \(posted.pluginID) could be found")
    }
    let plugin = state.csi.plugin(posted.pluginID)
    let isNew = creates && state.csi[posted.key] == nil
    if isNew, plugin.controller?.creates == false {
      throw .refused("plugin does not support creating volumes; use 'nomad volume register'")
    }
    let method: RPCMethod? = isNew ? .csiCreate : plugin.controllers.isEmpty ? nil : .csiValidate
    return call(method, admitted, for: caller, &core, &effects) { service, made, core, effects in
      guard core.replica.state.hasNamespace(namespace), !core.pending.contains(.namespace(namespace)) else {
        throw RequestError.refused("namespace \(namespace.quoted) was changed or deleted meanwhile; try again")
      }
      var volume = admitted
      if isNew {
        volume.externalID = made.volumeID
        volume.bytes = made.bytes
        volume.topologies = made.topologies
        for (name, value) in made.context { volume.context[name] = value }
      }
      try CSIAdmitter.requireOwnStorage(volume, creates: creates, by: author, core.replica.state)
      var message = CSIRequest()
      message.volumes = [volume]
      let reply = EncodedFields(reply: .volumes, [plugin.describing(volume).redacted])
      core.propose(try core.entry(.csiVolumeRegister, message), .fields(reply), caller, &effects)
      core.recordChange(to: [.namespaceUse(namespace)])
      service.written = core.region.raft.lastLogIndex
    }
  }

  private mutating func remove(
    _ stored: CSIVolume, _ request: CSIRequest, _ deletes: Bool, for caller: CallerID, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws(RequestError) -> String? {
    let state = core.replica.state
    if deletes, !CSIAdmitter.namespaces(sharing: stored, state).isEmpty {
      throw .coded(409, "another namespace has a volume on the same storage; use 'nomad volume deregister'")
    }
    let claims = deletes ? state.csi.claims(onStorageOf: stored) : stored.claims.values
    let inUse = "volume in use: \(stored.key.name)"
    if claims.contains(where: { $0.allocation(in: state)?.isTerminal == false }) { throw .refused(inUse) }
    if claims.contains(where: { deletes || !request.isForced || !$0.hasEnded(in: state) }) { return inUse }
    var volume = stored
    for (name, value) in request.secrets { volume.secrets[name] = value }
    return call(deletes ? .csiDelete : nil, volume, for: caller, &core, &effects) { service, _, core, effects in
      var message = CSIRequest()
      message.volumeIDs = request.volumeIDs
      message.namespace = stored.key.namespace
      message.isForced = request.isForced
      core.propose(try core.entry(.csiVolumeDeregister, message), .writeMeta, caller, &effects)
      service.written = core.region.raft.lastLogIndex
    }
  }

  private mutating func take(
    _ wanted: CSIClaim, on volume: CSIVolume, for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> String? {
    let state = core.replica.state
    guard !wanted.hasEnded(in: state) else { throw .refused("the allocation has ended") }
    let plugin = state.csi.plugin(volume.pluginID)
    if let claim = volume.claims[wanted.allocationID], claim.state == .taken {
      return call(plugin.attaches(volume) ? .csiAttach : nil, volume, claim, for: caller, &core, &effects) {
        _, attached, core, effects in
        var grant = CSIGrant()
        grant.volume = plugin.describing(volume)
        grant.publishContext = attached.publishContext
        core.respond(caller, &effects, with: grant)
      }
    }
    // The claim takes the storage system's name for the node from this instance.
    guard plugin.nodes[wanted.nodeID]?.isHealthy == true else {
      return "the plugin \(volume.pluginID.quoted) is not healthy on this node"
    }
    guard volume.offers(wanted) else { throw .refused("the volume lacks the access mode \(wanted.accessMode)") }
    let others = state.csi.claims(onStorageOf: volume).filter { $0.allocationID != wanted.allocationID }
    if let rival = volume.claims[wanted.allocationID] ?? others.first(where: wanted.conflicts) {
      // Nomad's clients try again when they read the first words.
      return "volume max claims reached: " + obstacle(rival, on: volume.key, state)
    }
    write(wanted, as: .taken, on: volume.key, &core, &effects)
    return "the claim could not be written"
  }

  private mutating func giveUp(
    _ named: CSIClaim, on volume: CSIVolume, _ isFromNode: Bool, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> String? {
    let state = core.replica.state
    let claims = volume.claims.values.filter {
      $0.nodeID == named.nodeID && ["", $0.allocationID].contains(named.allocationID)
    }
    let isLost = named.node(in: state)?.isSilent ?? true
    if !isFromNode, !isLost, let user = claims.first(where: { !$0.hasEnded(in: state) }) {
      throw .refused("volume in use: stop allocation \(user.allocationID.prefix(8)) first")
    }
    // Nomad's clients give a volume up even if they could not unmount it, so they are asked once more.
    let next: CSIClaim.State = (isFromNode ? named.state == .unmounted : isLost) ? .unmounted : .unmounting
    for claim in claims where claim.mayBeMounted && claim.state != next {
      write(claim, as: next, on: volume.key, &core, &effects)
      work[volume.key]?.retryAt = .start
    }
    return claims.first.map { obstacle($0, on: volume.key, state) }
  }

  private func obstacle(_ claim: CSIClaim, on key: ScopedName, _ state: StateStore) -> String {
    let node = claim.nodeID.prefix(8)
    let holder = "allocation \(claim.allocationID.prefix(8)) still has the volume on node \(node)"
    if claim.mayBeMounted, claim.node(in: state)?.isSilent != false {
      return holder + ", which does not answer; once that host is off, use 'nomad volume detach'"
    }
    let failure = work[key]?.lastFailure ?? ""
    return failure.isEmpty ? holder : "\(holder): \(failure)"
  }

  /// Takes the next step for each claim that is being released. Returns whether there is any.
  private mutating func release(_ key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    let state = core.replica.state
    guard let volume = state.csi[key] else { return false }
    let claims = volume.claims.values.filter {
      $0.state != .taken || core.isDue(leftovers[$0.allocationID].map { $0 + Self.leftoverTime })
    }
    // After a failure another claim comes first, so that one which always fails does not hold up the rest.
    let first = (work[key]?.failures ?? 0) % max(1, claims.count)
    for claim in claims[first...] + claims[..<first] where isFree(key, core) {
      if claim.mayBeMounted, claim.node(in: state) != nil || claim.excludes(claim) {
        if core.isDue(work[key]?.retryAt) { askNode(about: claim, on: volume, &core, &effects) }
        continue
      }
      let isLastOnNode = state.csi.claims(onStorageOf: volume).count { $0.nodeID == claim.nodeID } == 1
      let detaches = isLastOnNode && claim.state != .detached && state.csi.plugin(volume.pluginID).attaches(volume)
      guard !detaches || core.isDue(work[key]?.retryAt) else { continue }
      let obstacle = call(detaches ? .csiDetach : nil, volume, claim, for: nil, &core, &effects) {
        service, _, core, effects in service.write(claim, as: .free, on: key, &core, &effects)
      }
      if let obstacle { work[key]?.lastFailure = obstacle }
    }
    return !claims.isEmpty
  }

  private mutating func askNode(
    about claim: CSIClaim, on volume: CSIVolume, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let key = volume.key
    guard let node = claim.node(in: core.replica.state), !node.isSilent,
      work[key]?.asking.contains(claim.allocationID) == false
    else { return }
    var order = CSIOrder(volume, claim)
    order.volumeID = key.name
    order.nodeID = claim.nodeID
    let isSent = core.call(client: node.id, .csiUnmount, order.packed, &effects) { [epoch] server, answer, effects in
      guard server.csi.epoch == epoch else { return }
      server.csi.work[key]?.asking.remove(claim.allocationID)
      guard server.core.replica.state.csi[key]?.claims[claim.allocationID] == claim else { return }
      switch answer {
      case .reply: server.csi.write(claim, as: .unmounted, on: key, &server.core, &effects)
      case .none(let text), .refused(let text): server.csi.recordFailure(text, on: key, server.core, &effects)
      }
    }
    if isSent { work[key]?.asking.insert(claim.allocationID) }
  }

  // MARK: Calls and entries

  /// Calls the volume's controller, and then `reply`; without a method, only `reply`. A failure goes to the caller.
  /// Returns the obstacle if the call cannot be made now.
  private mutating func call(
    _ method: RPCMethod?, _ volume: CSIVolume, _ claim: CSIClaim? = nil, for caller: CallerID?,
    _ core: inout ServerCore, _ effects: inout Effects, then reply: @escaping Reply
  ) -> String? {
    let key = volume.key
    guard let method else {
      finish(key, .reply(EncodedFields().packed), for: caller, reply, &core, &effects)
      return nil
    }
    let state = core.replica.state
    var order = CSIOrder(volume, claim ?? CSIClaim())
    order.claim.externalNodeID = state.csi.externalNodeID(of: order.claim, on: volume)
    // Without a node, the plugin would detach the volume from all nodes.
    if claim != nil, order.claim.externalNodeID.isEmpty { return "the plugin has not named the node; run it there" }
    // Every leader prefers the same controller, whose client keeps the calls for a volume from overlapping.
    let nodes = state.csi.plugin(volume.pluginID).controllers.filter { $0.value.isHealthy }
      .compactMap { try? NodeID($0.name) }
    guard let node = nodes.first(where: { state.node($0)?.isDraining == false }) ?? nodes.first else {
      return "the plugin \(volume.pluginID.quoted) has no healthy controller"
    }
    order.nodeID = "\(node)"
    let isSent = core.call(client: node, method, order.packed, &effects) { [epoch] server, answer, effects in
      if server.csi.epoch == epoch { server.csi.finish(key, answer, for: caller, reply, &server.core, &effects) }
    }
    guard isSent else { return "the node of the plugin's controller is not connected" }
    work[key]?.isCalling = true
    work[key]?.served = caller
    return nil
  }

  private mutating func finish(
    _ key: ScopedName, _ answer: PeerResponse, for caller: CallerID?, _ reply: Reply, _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    work[key]?.isCalling = false
    work[key]?.served = nil
    advanceAt = core.now.instant
    do {
      switch answer {
      case .reply(let bytes): try reply(&self, CSIOrder(decoding: bytes.bytes), &core, &effects)
      case .none(let text), .refused(let text): throw RequestError.refused("controller plugin: \(text.prefix(1024))")
      }
    } catch {
      let text = RequestError(error).text
      guard let caller else { return recordFailure(text, on: key, core, &effects) }
      // The status is given because "No path to node" would become 404, as if there were no such volume.
      core.fail(caller, RPCErrorCode(parsing: text) == nil ? text : RPCErrorText.coded(500, text), &effects)
    }
  }

  private mutating func recordFailure(_ text: String, on key: ScopedName, _ core: ServerCore, _ effects: inout Effects)
  {
    guard let failures = work[key]?.failures else { return }
    work[key]?.failures += 1
    work[key]?.lastFailure = String(text.prefix(1024))
    work[key]?.retryAt = core.now.instant + .milliseconds(200 << min(6, failures))
    effects.log.logRateLimited(
      .warn, "nomad.csi", "cannot release a volume yet", ["volume_id": key.name, "error": String(text.prefix(1024))],
      at: core.now.instant)
  }

  private mutating func write(
    _ claim: CSIClaim, as state: CSIClaim.State, on key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    var change = CSIClaimChange(claim, on: key)
    change.claim.state = state
    core.proposeInternal([MessageType.csiVolumeClaim.rawValue] + change.packed, &effects)
    written = core.region.raft.lastLogIndex
  }
}

extension CSIClaim {
  /// Whether the servers count the allocation as over. On a lost node its tasks may still run.
  fileprivate func hasEnded(in state: StateStore) -> Bool { allocation(in: state)?.clientStatus.hasEnded ?? true }
}
