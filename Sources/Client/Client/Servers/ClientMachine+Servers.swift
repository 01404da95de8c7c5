import Base
import RPC
import Wire

/// The server list: its sources and its changes.
extension ClientMachine {
  /// Adopts the list of an answer or a push.
  mutating func adopt(
    _ list: [ServerInfo]?, leader: String, at now: Instant, effects: inout Effects
  ) {
    status.leaderAddress = leader
    let fresh = (list ?? []).compactMap(\.socketAddress)
    guard !fresh.isEmpty else {
      // The servers that answer are the best ones known.
      effects.log.log(.warn, Self.serverLogModule, "heartbeat response returned no valid servers")
      return
    }
    let old = servers.listed
    guard servers.replace(with: fresh, using: &effects.random) else {
      if persisted.servers.isEmpty { remember(servers: servers.listed) }
      return
    }
    effects.log.log(
      .debug, Self.serverLogModule, "new server list", ["new": Self.text(servers.listed), "old": Self.text(old)])
    remember(servers: servers.listed)
  }

  private static func text(_ list: [SocketAddress]) -> String { list.map(\.description).joined(separator: ",") }

  /// Handles a new list that a server pushes over a session that we opened to it.
  mutating func takePush(
    _ request: RequestID, _ session: SessionID, _ body: RawSpan, at now: Instant, effects: inout Effects
  ) {
    let push: ServersChanged
    do throws(WireError) {
      var reader = MessagePackReader(body)
      push = try ServersChanged(&reader)
    } catch {
      return rpc.fail(request, error: "msgpack decode error: \(error)", at: now, effects: &effects)
    }
    rpc.respond(to: request, at: now, effects: &effects) { $0.packMapHeader(0) }
    guard !isStopped else { return }
    if let last = lastPush, last.session == session, push.index < last.index { return }
    lastPush = (session, push.index)
    lastPushAt = now
    adopt(push.servers, leader: push.leaderRPCAddress, at: now, effects: &effects)
    followHead(at: now, effects: &effects)
  }

  /// A connection has closed. If it carried the heartbeats, the next one is sent early, to another server.
  mutating func sessionEnded(_ session: SessionID, at now: Instant, effects: inout Effects) {
    guard let position = sessions.firstIndex(where: { $0.id == session }) else { return }
    let peer = sessions[position].peer
    sessions.remove(at: position)
    if lastPush?.session == session { lastPush = nil }
    guard !isStopped, peer == servers.first, !isConnected(to: peer) else { return }
    servers.failed(at: peer)
    followHead(at: now, effects: &effects)
  }

  /// Closes the connections to one address, or all. Their calls fail.
  mutating func endSessions(with address: SocketAddress? = nil, at now: Instant, effects: inout Effects) {
    for session in sessions where address == nil || session.peer == address {
      rpc.endSession(session.id, at: now, effects: &effects)
    }
  }

  /// Calls need a server that has answered, and only a server with a session can push. So when the first server is not
  /// the one in use, the next heartbeat is brought forward. The delay is spread over a time that grows with the region,
  /// because all clients of a server move at once.
  private mutating func followHead(at now: Instant, effects: inout Effects) {
    guard status.isRegistered, let due = nextRound, let head = servers.heartbeatOrder.first,
      servers.first == nil || head != servers.first
    else { return }
    let spread = max(Interval.milliseconds(500), Interval.milliseconds(Int64(min(status.nodeCount, 1_000_000))))
    nextRound = min(due, now + effects.random.interval(ClientTiming.retryMin, spread))
  }

  /// Periodically moves some clients to other servers, so that a restarted server gets its share again.
  mutating func rebalance(at now: Instant, effects: inout Effects) {
    probes.forgetAll()
    if status.isRegistered {
      if servers.first != nil { servers.forgetFailures() }
      servers.shuffle(using: &effects.random)
      followHead(at: now, effects: &effects)
    }
    let seconds = status.nodeCount / (64 * max(1, servers.listed.count))
    let pause = max(ClientTiming.rebalanceMin, .seconds(Int64(seconds)))
    nextRebalance = now + pause + effects.random.interval(.zero, pause)
  }

  // MARK: Names

  /// Asks the shell to resolve the names, at most once a second.
  mutating func requestResolution(at now: Instant) {
    guard !configuration.serverNames.isEmpty, now >= nextResolve else { return }
    nextResolve = now + ClientTiming.resolveMin
    emit(.resolve(configuration.serverNames))
  }

  mutating func noteResolved(
    _ name: String, _ addresses: [SocketAddress], at now: Instant, effects: inout Effects
  ) {
    guard !isStopped, !addresses.isEmpty, configuration.serverNames.contains(name) else { return }
    let known = servers.listed + resolved.flatMap(\.addresses)
    let fresh = addresses.filter { !known.contains($0) }
    let old = resolved.first { $0.name == name }?.addresses ?? []
    resolved.removeAll { $0.name == name }
    let kept = configuration.servers + persisted.servers + resolved.flatMap(\.addresses)
    resolved.append((name, addresses))
    if !status.isRegistered, status.lastHeartbeat == nil {
      servers.replace(old.filter { !kept.contains($0) }, with: addresses)
      status.servers = servers.listed
    }
    // Only new addresses shorten a wait. Otherwise a name without a working server would make the client spin.
    guard !fresh.isEmpty else { return }
    if let asked = round?.asked {
      round?.queue.insert(contentsOf: fresh.filter { !asked.contains($0) }, at: 0)
      if round?.hedgeAt == nil { askNext(at: now, effects: &effects) }
    } else if !status.isRegistered || !backoff.isFresh {
      nextRound = now
    }
  }

  /// Replaces the list with an operator's until a server sends its own. The next round starts immediately.
  public mutating func setServers(_ list: [SocketAddress], at now: Instant, effects: inout Effects) {
    guard !list.isEmpty, !isStopped else { return }
    servers.replace(with: list)
    remember(servers: servers.listed)
    isRedirected = true
    backoff.reset()
    endRound(at: now, effects: &effects)
    nextRound = now
  }
}
