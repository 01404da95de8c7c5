import Base
import RPC
import Wire

/// The server list: its sources and its changes.
extension Heartbeats {
  /// Adopts the list of an answer or a push.
  mutating func adopt(_ list: [ServerInfo]?, leader: String, _ core: inout ClientCore, _ effects: inout Effects) {
    core.status.leaderAddress = leader
    let fresh = (list ?? []).compactMap(\.socketAddress)
    guard !fresh.isEmpty else {
      // Keep the current list, since one of its servers has just responded.
      effects.log.log(.warn, ClientCore.serverLogModule, "heartbeat response returned no valid servers")
      return
    }
    let old = core.servers.listed
    let hasChanged = core.servers.replace(with: fresh, using: &effects.random)
    if hasChanged {
      effects.log.log(
        .debug, ClientCore.serverLogModule, "new server list",
        ["new": Self.text(core.servers.listed), "old": Self.text(old)])
    }
    // A server without a leader may only be cut off from the others, so its list takes none out of the memory.
    let kept = ServerList.unique(core.servers.listed + (leader.isEmpty ? core.persisted.servers : []))
    let remembered = Array(kept.prefix(ServerInfo.listCountMax))
    guard hasChanged || Set(remembered) != Set(core.persisted.servers) else { return }
    core.remember(servers: remembered)
    core.status.servers = core.servers.listed
  }

  private static func text(_ list: [SocketAddress]) -> String { list.map(\.description).joined(separator: ",") }

  /// Handles a new list that a server pushes over a session that we opened to it.
  mutating func handlePushedServers(
    _ request: RequestID, _ session: SessionID, _ body: RawSpan, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    let push: ServersChanged
    do throws(WireError) {
      var reader = MessagePackReader(body)
      push = try ServersChanged(&reader)
    } catch {
      return core.rpc.fail(request, error: "msgpack decode error: \(error)", at: core.now, effects: &effects)
    }
    core.answer(request, .fields { _ in }, &effects)
    guard !core.isStopped else { return }
    if let last = lastPush, last.session == session, push.index < last.index { return }
    lastPush = (session, push.index)
    lastPushAt = core.now
    adopt(push.servers, leader: push.leaderRPCAddress, &core, &effects)
    moveToFirstServer(&core, &effects)
  }

  /// Handles a closed session. If it carried the heartbeats, the next one is sent early, to another server.
  mutating func sessionEnded(_ session: SessionID, _ core: inout ClientCore, _ effects: inout Effects) {
    guard let position = core.sessions.firstIndex(where: { $0.id == session }) else { return }
    let peer = core.sessions[position].peer
    core.sessions.remove(at: position)
    if lastPush?.session == session { lastPush = nil }
    guard !core.isStopped, peer == core.servers.first, !core.isConnected(to: peer) else { return }
    core.servers.failed(at: peer)
    moveToFirstServer(&core, &effects)
  }

  /// Sends the next heartbeat early if the preferred server is not the one in use, because other calls and pushes need
  /// a server that has answered a heartbeat. The random delay is up to a millisecond per node of the region, since all
  /// clients of a server move at once.
  private mutating func moveToFirstServer(_ core: inout ClientCore, _ effects: inout Effects) {
    guard core.status.isRegistered, let due = nextRound, let head = core.servers.heartbeatOrder.first,
      core.servers.first == nil || head != core.servers.first
    else { return }
    let spread = max(Interval.milliseconds(500), Interval.milliseconds(Int64(min(core.status.nodeCount, 1_000_000))))
    nextRound = min(due, core.now + effects.random.interval(ClientTiming.retryMin, spread))
  }

  /// Periodically moves some clients to other servers, so that a restarted server gets its share again.
  mutating func rebalance(_ core: inout ClientCore, _ effects: inout Effects) {
    probes.forgetAll()
    if core.status.isRegistered {
      if core.servers.first != nil { core.servers.forgetFailures() }
      core.servers.shuffle(using: &effects.random)
      moveToFirstServer(&core, &effects)
    }
    // Limits rebalancing to about 64 new connections per server and second.
    let seconds = core.status.nodeCount / (64 * max(1, core.servers.listed.count))
    let pause = max(ClientTiming.rebalanceMin, .seconds(Int64(seconds)))
    nextRebalance = core.now + pause + effects.random.interval(.zero, pause)
  }

  // MARK: Distances

  /// Probes only after a heartbeat so slow that another server could be much nearer, or while some count as far. So
  /// the clients of a single site send no probes. Behind NAT, the listed addresses may be those of other hosts.
  mutating func measureDistances(after latency: Interval, _ core: ClientCore, _ effects: inout Effects) {
    let servers = core.servers
    guard latency > Distance.negligible || !servers.far.isEmpty, servers.own == nil, servers.unlistedServer == nil
    else { return }
    distances.begin(servers.listed, at: core.now, effects: &effects)
  }

  mutating func endDistanceProbe(
    _ id: ConnectionID, connectedAt: Instant?, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard let far = distances.end(id, connectedAt: connectedAt, effects: &effects) else { return }
    core.servers.putLast(far)
    moveToFirstServer(&core, &effects)
  }

  // MARK: Names

  /// Asks the I/O layer to resolve the names, at most once a second.
  mutating func requestResolution(_ core: inout ClientCore) {
    guard !core.configuration.serverNames.isEmpty, core.now >= nextResolve else { return }
    nextResolve = core.now + ClientTiming.resolveMin
    core.emit(.resolve(core.configuration.serverNames))
  }

  mutating func recordResolved(
    _ name: String, _ addresses: [SocketAddress], _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard !core.isStopped, !addresses.isEmpty, core.configuration.serverNames.contains(name) else { return }
    let known = core.servers.listed + resolved.flatMap(\.addresses)
    let fresh = addresses.filter { !known.contains($0) }
    let old = resolved.first { $0.name == name }?.addresses ?? []
    resolved.removeAll { $0.name == name }
    let kept = core.configuration.servers + core.persisted.servers + resolved.flatMap(\.addresses)
    resolved.append((name, addresses))
    if !core.status.isRegistered, core.status.lastHeartbeat == nil {
      core.servers.replace(old.filter { !kept.contains($0) }, with: addresses)
      core.status.servers = core.servers.listed
    }
    // Only new addresses shorten a wait. Otherwise a name without a working server would make the client spin.
    guard !fresh.isEmpty else { return }
    if let asked = round?.asked {
      round?.queue.insert(contentsOf: fresh.filter { !asked.contains($0) }, at: 0)
      if round?.hedgeAt == nil { tryNextServer(&core, &effects) }
    } else if !core.status.isRegistered || !backoff.isFresh {
      nextRound = core.now
    }
  }

  /// A round that is under way is not extended, so that ever new hints cannot keep it from ending.
  mutating func recordHints(_ addresses: [SocketAddress], _ core: ClientCore) {
    let hasNews = addresses.contains { !hints.contains($0) && !core.isKnown($0) }
    hints = addresses
    guard hasNews, !core.isStopped else { return }
    backoff.reset()
    if round == nil { nextRound = core.now }
  }

  /// Replaces the list with an operator's until a server sends its own. The next round starts immediately.
  mutating func setServers(_ list: [SocketAddress], _ core: inout ClientCore, _ effects: inout Effects) {
    guard !list.isEmpty, !core.isStopped else { return core.emit(.serversTried(failure: "the client is stopping")) }
    // A mistake in the list must not cost the client its servers.
    hints = ServerList.unique(core.persisted.servers + hints)
    core.servers.replace(with: list)
    core.remember(servers: core.servers.listed)
    redirection = .command(list)
    serversOnTrial = list
    restartRound(&core, &effects)
  }

  /// Tells the operator who has named other servers what has come of it.
  mutating func endTrial(failure: String?, _ core: inout ClientCore) {
    guard !serversOnTrial.isEmpty else { return }
    serversOnTrial = []
    core.emit(.serversTried(failure: failure))
  }

  /// Ends the trial after a round in which none of the named servers has served the client.
  mutating func failTrial(_ failures: [ServerFailure], outcome: String, _ core: inout ClientCore) {
    let causes = serversOnTrial.map { address in
      failures.first { $0.address == address }?.text ?? "\(address): no answer"
    }
    endTrial(failure: "no server there serves this client (\(causes.joined(separator: "; "))); \(outcome)", &core)
  }
}
