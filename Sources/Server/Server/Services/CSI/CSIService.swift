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
/// A request becomes a `CSIGoal`, and waits in its volume's queue. Whenever the volume is idle, `CSIPlanner` names the
/// next step, and this service takes it. Every step is decided from the applied state and may be repeated, so a new
/// leader simply goes on. A claim is written before its volume is attached, and is released like this:
///
///     taken -> unmounting   its node or an operator gives it up
///           -> unmounted    its node confirms that, or an operator vouches for a lost node
///           -> free         the controller has detached the volume
struct CSIService: Service {
  private struct Waiter {
    let caller: CallerID
    let goal: CSIGoal
    /// From then on, an obstacle is the answer.
    let until: Instant
  }

  /// The work on one volume.
  private struct Work {
    var waiters: [Waiter] = []
    /// There is one at a time.
    var call: ControllerCall?
    /// The allocations about which their nodes are being asked.
    var asking: Set<String> = []
    /// The failed attempts to release a claim.
    var failures = 0
    var lastFailure = ""
    var retryAt = Instant.start
  }

  private struct ControllerCall {
    let conclusion: CSIStep.Conclusion
    /// Nil in a release.
    let caller: CallerID?
  }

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
    let (key, goal) = try CSIGoal.read(request.method, StateQuery(request, core), &core)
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

  // MARK: Events

  func deadline(_ core: ServerCore) -> Instant? { earliest(advanceAt, sweepAt) }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    leadershipLost(&core, &effects)
    if !core.replica.state.csi.volumes.isEmpty { sweepAt = core.now.instant }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    for key in work.keys.sorted() {
      for case let caller? in [work[key]?.call?.caller] + (work[key]?.waiters ?? []).map({ $0.caller }) {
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
    for key in work.keys.sorted() where isIdle(key, core) { advance(key, &core, &effects) }
    // What is left waits for a plugin, a node or a retry.
    advanceAt = work.isEmpty ? nil : core.now.instant + .milliseconds(250)
  }

  // MARK: Steps

  /// Whether the applied state shows the outcome of all earlier steps.
  private func isIdle(_ key: ScopedName, _ core: ServerCore) -> Bool {
    // A transfer of leadership postpones entries, whose indexes `written` cannot know.
    let isPostponed = core.hasPostponed || core.pending.contains(.anything)
    return written <= core.replica.appliedIndex && !isPostponed && work[key]?.call == nil
  }

  private func planner(for key: ScopedName, _ core: ServerCore) -> CSIPlanner {
    CSIPlanner(key: key, state: core.replica.state, now: core.now.wall, releaseFailure: work[key]?.lastFailure ?? "")
  }

  private mutating func advance(_ key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects) {
    let releases = claimsToRelease(on: key, core)
    for claim in releases where isIdle(key, core) { release(claim, on: key, &core, &effects) }
    let waiters = work[key]?.waiters ?? []
    work[key]?.waiters = []
    for waiter in waiters { serve(waiter, on: key, &core, &effects) }
    if releases.isEmpty, work[key]?.waiters.isEmpty == true, isIdle(key, core) { work[key] = nil }
  }

  /// Takes the next step for a request. Unless that was its last, the request goes back into the queue.
  private mutating func serve(_ waiter: Waiter, on key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects)
  {
    do throws(RequestError) {
      if isIdle(key, core) {
        let step = try planner(for: key, core).step(towards: waiter.goal)
        guard let obstacle = take(step, on: key, for: waiter.caller, &core, &effects) else { return }
        if core.isDue(waiter.until), isIdle(key, core) { throw .refused(obstacle) }
      }
      work[key]?.waiters.append(waiter)
    } catch {
      core.fail(waiter.caller, error.text, &effects)
    }
  }

  /// Returns what is still in the way; nil if the step leads to a conclusion, which answers the caller.
  private mutating func take(
    _ step: CSIStep, on key: ScopedName, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects
  ) -> String? {
    switch step {
    case .wait(let obstacle): return obstacle
    case .write(let claims, let obstacle):
      for claim in claims { write(claim, on: key, &core, &effects) }
      // A new release does not wait out the failures of another.
      if claims.contains(where: { $0.state != .taken }) { work[key]?.retryAt = .start }
      return obstacle
    case .call(let method, let order, let node, let conclusion):
      guard core.mayReach(node) else { return "the node of the plugin's controller is not connected" }
      work[key]?.call = ControllerCall(conclusion: conclusion, caller: caller)
      NodeCall.csi(method).send(order, to: node, &core, &effects) { [epoch] server, answer, effects in
        if server.csi.epoch == epoch { server.csi.controllerAnswered(answer, on: key, &server.core, &effects) }
      }
    case .conclude(let conclusion): conclude(conclusion, on: key, for: caller, &core, &effects)
    }
    return nil
  }

  private mutating func controllerAnswered(
    _ answer: Result<CSIOrder, NodeFailure>, on key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let call = work[key]?.call.take() else { return }
    advanceAt = core.now.instant
    switch answer {
    case .success(let reply): conclude(call.conclusion, with: reply, on: key, for: call.caller, &core, &effects)
    case .failure(let failure):
      let text = "controller plugin: \(failure.text.prefix(1024))"
      guard let caller = call.caller else { return recordFailure(text, on: key, core, &effects) }
      // The status is given because "No path to node" would become 404, as if there were no such volume.
      core.fail(caller, RPCErrorCode(parsing: text) == nil ? text : RPCErrorText.coded(500, text), &effects)
    }
  }

  /// `reply` is the controller's, if it was called.
  private mutating func conclude(
    _ conclusion: CSIStep.Conclusion, with reply: CSIOrder = CSIOrder(), on key: ScopedName, for caller: CallerID?,
    _ core: inout ServerCore, _ effects: inout Effects
  ) {
    if case .free(let claim) = conclusion { write(claim.entering(.free), on: key, &core, &effects) }
    guard let caller else { return }
    do {
      switch conclusion {
      case .register(let posted, let isNew, let creates, let author):
        let volume = isNew ? posted.onStorage(reply) : posted
        try CSIAdmitter.requireOwnStorage(volume, creates: creates, by: author, core.replica.state)
        try register(volume, for: caller, &core, &effects)
      case .deregister(let isForced): try deregister(key, isForced: isForced, for: caller, &core, &effects)
      case .grant(let volume):
        var grant = CSIGrant()
        grant.volume = volume
        grant.publishContext = reply.publishContext
        core.respond(caller, &effects, with: grant)
      case .acknowledge, .free: core.respond(caller, &effects, with: WriteMeta(index: core.replica.state.lastIndex))
      }
    } catch {
      core.fail(caller, RequestError(error).text, &effects)
    }
  }

  // MARK: Releases

  /// Finds the releases that an earlier leader has begun, and the claims that no node has given up.
  private mutating func sweep(_ core: ServerCore) {
    let state = core.replica.state
    let volumes = state.csi.volumes
    let former = exchange(&leftovers, with: [:])
    for volume in volumes {
      for claim in volume.claims.values {
        if claim.state == .taken {
          let isReleasable = claim.node(in: state)?.status == Node.ready || claim.needsNoNode(in: state)
          guard claim.hasEnded(in: state), isReleasable else { continue }
          leftovers[claim.allocationID] = former[claim.allocationID] ?? core.now.instant
        }
        work[volume.key] = work[volume.key] ?? Work()
      }
    }
    sweepAt = volumes.isEmpty ? nil : core.now.instant + Self.sweepInterval
  }

  private func claimsToRelease(on key: ScopedName, _ core: ServerCore) -> [CSIClaim] {
    guard let volume = core.replica.state.csi[key] else { return [] }
    let claims = volume.claims.values.filter {
      $0.state != .taken || core.isDue(leftovers[$0.allocationID].map { $0 + Self.leftoverTime })
    }
    // After a failure another claim comes first, so that one which always fails does not hold up the rest.
    let first = (work[key]?.failures ?? 0) % max(1, claims.count)
    return Array(claims[first...] + claims[..<first])
  }

  /// Takes the next step of a release. After a failure, neither node nor controller is called before `retryAt`.
  private mutating func release(
    _ claim: CSIClaim, on key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let volume = core.replica.state.csi[key] else { return }
    let mayCall = core.isDue(work[key]?.retryAt)
    if claim.mayBeMounted, !claim.needsNoNode(in: core.replica.state) {
      if mayCall { askNode(about: claim, on: volume, &core, &effects) }
      return
    }
    let step = planner(for: key, core).step(freeing: claim, on: volume)
    if case .call = step, !mayCall { return }
    if let obstacle = take(step, on: key, for: nil, &core, &effects) { work[key]?.lastFailure = obstacle }
  }

  /// Has the claim's node confirm that the volume is unmounted.
  private mutating func askNode(
    about claim: CSIClaim, on volume: CSIVolume, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let key = volume.key
    guard let node = claim.node(in: core.replica.state), !node.isSilent, core.mayReach(node.id),
      work[key]?.asking.insert(claim.allocationID).inserted == true
    else { return }
    var order = CSIOrder(volume, claim)
    order.volumeID = key.name
    NodeCall.csi(.csiUnmount).send(order, to: node.id, &core, &effects) { [epoch] server, answer, effects in
      guard server.csi.epoch == epoch else { return }
      server.csi.work[key]?.asking.remove(claim.allocationID)
      guard server.core.replica.state.csi[key]?.claims[claim.allocationID] == claim else { return }
      switch answer {
      case .success: server.csi.write(claim.entering(.unmounted), on: key, &server.core, &effects)
      case .failure(let failure): server.csi.recordFailure(failure.text, on: key, server.core, &effects)
      }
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

  // MARK: Log entries

  private mutating func register(
    _ volume: CSIVolume, for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let namespace = volume.key.namespace
    guard core.replica.state.hasNamespace(namespace), !core.pending.contains(.namespaceRemoval(namespace)) else {
      throw RequestError.refused("namespace \(namespace.quoted) was deleted meanwhile")
    }
    let plugin = core.replica.state.csi.plugin(volume.pluginID)
    var message = CSIRequest()
    message.volumes = [volume]
    let reply = EncodedFields(reply: .volumes, [plugin.describing(volume).redacted])
    core.propose(try core.entry(.csiVolumeRegister, message), .fields(reply), caller, &effects)
    core.recordChange(to: [.namespaceUse(namespace)])
    written = core.region.raft.lastLogIndex
  }

  private mutating func deregister(
    _ key: ScopedName, isForced: Bool, for caller: CallerID, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    var message = CSIRequest()
    message.volumeIDs = [key.name]
    message.namespace = key.namespace
    message.isForced = isForced
    core.propose(try core.entry(.csiVolumeDeregister, message), .writeMeta, caller, &effects)
    written = core.region.raft.lastLogIndex
  }

  private mutating func write(_ claim: CSIClaim, on key: ScopedName, _ core: inout ServerCore, _ effects: inout Effects)
  {
    core.proposeInternal([MessageType.csiVolumeClaim.rawValue] + CSIClaimChange(claim, on: key).packed, &effects)
    written = core.region.raft.lastLogIndex
  }
}

extension CSIVolume {
  /// The volume with what the controller says about the storage that it has created.
  fileprivate func onStorage(_ made: CSIOrder) -> CSIVolume {
    var volume = self
    volume.externalID = made.volumeID
    volume.bytes = made.bytes
    volume.topologies = made.topologies
    for (name, value) in made.context { volume.context[name] = value }
    return volume
  }
}
