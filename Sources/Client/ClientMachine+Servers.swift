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
    let old = servers.addresses
    guard servers.replace(with: fresh, using: &effects.random) else {
      if persisted.servers.isEmpty { remember(servers: servers.addresses) }
      return
    }
    effects.log.log(
      .debug, Self.serverLogModule, "new server list", ["new": Self.text(servers.addresses), "old": Self.text(old)])
    remember(servers: servers.addresses)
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
    guard !isStopped else { return }
    if peer == servers.first, status.isRegistered, nextRound != nil { servers.moveToEnd(peer) }
    followHead(at: now, effects: &effects)
  }

  /// Only a server with a session can push, so without a session to the first server, the next heartbeat is brought
  /// forward to open one. The delay is spread over a time that grows with the region, because all clients of a server
  /// move at once.
  private mutating func followHead(at now: Instant, effects: inout Effects) {
    guard status.isRegistered, let due = nextRound, let head = servers.first,
      !sessions.contains(where: { $0.peer == head })
    else { return }
    let spread = max(Interval.milliseconds(500), Interval.milliseconds(Int64(min(status.nodeCount, 1_000_000))))
    nextRound = min(due, now + effects.random.interval(ClientTiming.retryMin, spread))
  }

  /// Periodically moves some clients to other servers, so that a restarted server gets its share again.
  mutating func rebalance(at now: Instant, effects: inout Effects) {
    if status.isRegistered {
      servers.shuffle(using: &effects.random)
      followHead(at: now, effects: &effects)
    }
    let seconds = status.nodeCount / (64 * max(1, servers.count))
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
    let known = servers.addresses + resolved.flatMap(\.addresses)
    let fresh = addresses.filter { !known.contains($0) }
    if let position = resolved.firstIndex(where: { $0.name == name }) {
      resolved[position].addresses = addresses
    } else {
      resolved.append((name, addresses))
    }
    // Only new addresses shorten a wait. Otherwise a name without a working server would make the client spin.
    guard !fresh.isEmpty else { return }
    if !status.isRegistered, status.lastHeartbeat == nil {
      _ = servers.append(fresh)
      status.servers = servers.addresses
      round?.queue.append(contentsOf: fresh)
    }
    if status.isRegistered, backoff.isFresh { return }
    if nextRound != nil { nextRound = now }
  }

  /// Replaces the list with an operator's until a server sends its own. The next round starts immediately.
  public mutating func setServers(_ list: [SocketAddress], at now: Instant, effects: inout Effects) {
    guard !list.isEmpty, !isStopped else { return }
    servers = ServerList(list)
    remember(servers: servers.addresses)
    backoff.reset()
    if round == nil { nextRound = now }
  }
}
