import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Heartbeats, with two differences from Nomad that no client notices: a node is declared down only when no server has
/// a live connection to it, and five minutes are granted when most nodes fall silent together (`HeartbeatCensus`), not
/// after each election (docs/internals/protocol/rpc.md).
extension NodeService {
  /// Extra time for a client whose connection is alive but that sends no heartbeat. The connection itself is watched: a
  /// client that hangs does not answer yamux's pings and loses it after 40 s at most.
  private static let connectedGrace = Interval.seconds(60)
  /// How often to check that an overdue node is still connected.
  private static let connectedRecheck = Interval.seconds(10)
  /// How long a Nomad client may wait between two attempts while no server answers.
  private static let retryMargin = Interval.seconds(30)

  /// Only the old leader knew how much time each client still had, and none may be declared down because leaders have
  /// changed. The old leader granted at most twice the base TTL, and a client that finds no leader tries again within
  /// half a minute. `failover_heartbeat_ttl` overrides this.
  mutating func armAllAfterFailover(_ core: ServerCore) {
    let nodes = core.replica.state.nodeCount
    let configuration = core.configuration
    let longestTTL = Self.baseTTL(nodes: nodes, configuration) * 2
    let longest = longestTTL + configuration.heartbeatGrace + Self.retryMargin
    let wait = max(configuration.heartbeatFailoverTTL ?? longest, Self.waitForRestoredClients(core))
    livenessTracker.timers.reserve(nodes)
    livenessTracker.pendingTimers = NodeLivenessTracker.PendingTimers(
      next: NodeID(high: 0, low: 0), until: core.now.instant + wait,
      dueAt: core.now.instant + min(longestTTL, wait / 2), at: core.now.instant)
    armNextTimerBatch(core)
  }

  /// How much longer the clients of a cluster that was rebuilt from a backup have to join it; zero in any other
  /// cluster. The stored end may come from a wrong clock, so the wait starts over if that time has passed while nodes
  /// are still awaited.
  static func waitForRestoredClients(_ core: ServerCore) -> Interval {
    guard let end = core.configuration.clientsAwaitedUntil else { return .zero }
    let left = Interval.seconds(end.unixSeconds - core.now.wall.unixSeconds)
    if left > .zero, left <= ServerConfiguration.clientsAwaitedFor { return left }
    let isAwaiting = core.replica.state.nodes(matching: .all).contains { node in
      // Events that cannot be decoded were not written by a restore.
      node.status == Node.initializing && (try? node.events.decoded())?.last?.message == NodeEvent.awaitedAfterRestore
    }
    return isAwaiting ? ServerConfiguration.clientsAwaitedFor : .zero
  }

  /// Arms a limited number of timers in each turn, so that gossip and Raft keep running. Nodes that were heard from
  /// meanwhile have their timers already.
  mutating func armNextTimerBatch(_ core: ServerCore) {
    guard var pendingTimers = livenessTracker.pendingTimers, pendingTimers.at <= core.now.instant else { return }
    let next = core.replica.state.forEachNode(from: pendingTimers.next, limit: NodeLivenessTracker.armedPerTurn) {
      node in
      guard node.status != Node.down, livenessTracker.timers.deadline(of: node.id) == nil else { return }
      livenessTracker.timers.arm(node.id, at: pendingTimers.until)
      livenessTracker.census.expect(node.id, by: pendingTimers.dueAt, heardAt: .start)
    }
    guard let next else {
      livenessTracker.pendingTimers = nil
      return
    }
    pendingTimers.next = next
    pendingTimers.at = core.now.instant + NodeLivenessTracker.expiryPause
    livenessTracker.pendingTimers = pendingTimers
  }

  mutating func expireHeartbeats(_ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now.instant
    if let pause = livenessTracker.expiresAgainAt, pause > now { return }
    livenessTracker.expiresAgainAt = nil
    var budget = NodeLivenessTracker.expiriesPerTurn
    while let due = livenessTracker.timers.deadline, due <= now {
      guard budget > 0, core.region.raft.uncommittedCount < NodeLivenessTracker.uncommittedLogMax else {
        livenessTracker.expiresAgainAt = now + NodeLivenessTracker.expiryPause
        return
      }
      guard let id = livenessTracker.timers.popExpired(at: now) else { return }
      budget -= 1
      expireHeartbeat(id, &core, &effects)
    }
  }

  private mutating func expireHeartbeat(_ id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    let now = core.now.instant
    guard let node = core.replica.state.node(id) else { return livenessTracker.forget(id) }
    if core.replica.state.awaitsBanEvent(node) {
      livenessTracker.forget(id)
      return declareBanned(id, &core, &effects)
    }
    guard node.status != Node.down else { return livenessTracker.forget(id) }
    let since = livenessTracker.overdueNodes[id]?.since ?? now
    guard now - since < Self.connectedGrace else { return judgeSilence(of: id, &core, &effects) }
    if core.connection(of: id) != nil { return keepConnected(id, since: since, at: now) }
    guard core.connectionLookups.count < NodeLivenessTracker.overdueNodesMax else {
      return livenessTracker.timers.arm(id, at: now + .seconds(1))
    }
    let hasStartedLookup = core.connectionLookup(id, for: .any, &effects) { server, connection, effects in
      server.nodes.heartbeatLookupFinished(id, isConnected: connection != nil, &server.core, &effects)
    }
    guard hasStartedLookup else { return judgeSilence(of: id, &core, &effects) }
    livenessTracker.overdueNodes[id] = NodeLivenessTracker.OverdueNode(since: since, isLookupPending: true)
  }

  private mutating func keepConnected(_ id: NodeID, since: Instant, at now: Instant) {
    livenessTracker.overdueNodes[id] = NodeLivenessTracker.OverdueNode(since: since)
    livenessTracker.timers.arm(id, at: min(now + Self.connectedRecheck, since + Self.connectedGrace))
  }

  /// Handles the result of asking the other servers whether an overdue node is connected to one of them.
  mutating func heartbeatLookupFinished(
    _ id: NodeID, isConnected: Bool, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard core.region.isEstablished, let overdueNode = livenessTracker.overdueNodes[id], overdueNode.isLookupPending
    else { return }
    if isConnected {
      keepConnected(id, since: overdueNode.since, at: core.now.instant)
    } else {
      judgeSilence(of: id, &core, &effects)
    }
  }

  /// Declares an overdue node down, unless its silence may be the fault of the servers.
  private mutating func judgeSilence(of id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    guard !core.hasPlantedBug(.leaderNeverDoubts) else { return declareDown(id, &core, &effects) }
    let now = core.now.instant
    let wasDoubting = livenessTracker.census.isDoubting
    livenessTracker.overdueNodes[id]?.isLookupPending = false
    switch livenessTracker.census.verdict(on: id, grace: core.configuration.heartbeatGrace, at: now) {
    case .down: declareDown(id, &core, &effects)
    case .doubted(let end):
      // Its time for finding another server is over by then.
      livenessTracker.overdueNodes[id] = NodeLivenessTracker.OverdueNode(since: now)
      livenessTracker.timers.arm(id, at: end)
    case .unclear:
      livenessTracker.overdueNodes[id] = livenessTracker.overdueNodes[id] ?? .init(since: now)
      livenessTracker.timers.arm(id, at: now + HeartbeatCensus.countInterval)
      pingWitness(for: id, &core, &effects)
    }
    reportDoubt(changedFrom: wasDoubting, &core, &effects)
  }

  /// In a small cluster the next heartbeat of another node may be seconds away, and a ping proves as much.
  private mutating func pingWitness(for id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    // Nomad's clients would log an error for each ping.
    guard let witness = livenessTracker.census.takeWitness(), core.replica.state.node(witness)?.runsNomadd == true
    else { return }
    _ = core.connectionLookup(witness, for: .answering, &effects) { server, connection, _ in
      guard connection != nil, server.core.region.isEstablished else { return }
      let now = server.core.now.instant
      server.nodes.livenessTracker.census.recordAnswer(of: witness, at: now)
      server.nodes.livenessTracker.hasten(id, to: now)
    }
  }

  mutating func countSilentNodes(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.isDue(livenessTracker.census.deadline) else { return }
    livenessTracker.census.count(grace: core.configuration.heartbeatGrace, at: core.now.instant)
    reportDoubt(changedFrom: true, &core, &effects)
  }

  private func reportDoubt(changedFrom wasDoubting: Bool, _ core: inout ServerCore, _ effects: inout Effects) {
    guard livenessTracker.census.isDoubting != wasDoubting else { return }
    core.region.announce(areClientsSilent: !wasDoubting, effects: &effects)
    guard !wasDoubting else { return }
    effects.log.log(
      .error, "nomad.heartbeat", "most nodes have fallen silent together; they count as down only after five minutes",
      ["remedy": "check that they can reach the servers' RPC port"])
  }

  mutating func declareDown(_ id: NodeID, _ core: inout ServerCore, _ effects: inout Effects) {
    livenessTracker.forget(id)
    let wall = core.now.wall
    let mayReturn = core.replica.state.allocations(on: id).contains { $0.isWithinLostAfter(at: wall) }
    if mayReturn {
      livenessTracker.timers.arm(id, at: core.now.instant + Self.retryMargin)
      if core.replica.state.node(id)?.status == Node.disconnected { return }
    }
    effects.log.log(.warn, "nomad.heartbeat", "node TTL expired", ["node_id": "\(id)"])
    let status = mayReturn ? Node.disconnected : Node.down
    core.proposeInternal(
      StateMessage.heartbeatMissed(
        nodeID: id, status: status, at: wall, write: core.leaderWriteOptions), &effects)
    livenessTracker.proposed(
      status, of: id, at: core.region.raft.lastLogIndex.value, applied: core.replica.state.lastIndex)
  }

  // MARK: Garbage collection of down nodes

  private static let gcBatchSize = 1024

  /// Deregisters nodes that have been down for longer than `limit`. The records have wall-clock times, so a node must
  /// be found twice, one round apart: a clock that jumps must not clear the table.
  mutating func collect(
    downFor limit: Interval, atOnce: Bool, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard !core.replica.state.hasUnsupportedData else { return }
    var found: Set<NodeID> = []
    var due: [NodeID] = []
    let before = core.now.wall.unixSeconds - limit.nanoseconds / 1_000_000_000
    let now = core.now
    var misdated: [NodeID: Instant] = [:]
    core.replica.state.forEachNode { node in
      guard node.status == Node.down else { return }
      if node.statusUpdatedAt > now.wall.unixSeconds {
        misdated[node.id] = livenessTracker.misdatedSince[node.id] ?? now.instant
      }
      let isOld = node.statusUpdatedAt <= before || misdated[node.id].map { now.instant - $0 >= limit } == true
      guard isOld, due.count < Self.gcBatchSize else { return }
      found.insert(node.id)
      if atOnce || livenessTracker.collectable.contains(node.id) { due.append(node.id) }
    }
    livenessTracker.collectable = found
    livenessTracker.misdatedSince = misdated
    guard !due.isEmpty else { return }
    effects.log.log(.info, "core.sched", "node GC found eligible nodes", ["nodes": "\(due.count)"])
    deregister(due, &core, &effects)
  }

  /// Proposes to forget nodes that are down.
  mutating func deregister(_ due: [NodeID], _ core: inout ServerCore, _ effects: inout Effects) {
    for id in due { livenessTracker.forget(id) }
    core.proposeInternal(
      StateMessage.nodeBatchDeregister(nodeIDs: due, write: core.leaderWriteOptions),
      &effects)
    core.recordChange(to: due.map { .nodeRemoval($0) })
  }
}

extension Allocation {
  /// Whether the group's `lost_after` has yet to pass, so that the silent node counts as disconnected and not as down.
  fileprivate func isWithinLostAfter(at now: WallTime) -> Bool {
    guard desiredStatus == .run, let limit = group?.disconnect?.lostAfter, limit > .zero else { return false }
    guard clientStatus == .unknown, let since = statusChanges.last?.time.wall else { return clientStatus == .running }
    return now < since + limit
  }
}
