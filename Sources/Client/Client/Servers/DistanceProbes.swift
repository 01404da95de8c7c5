import Base

/// Finds the servers that are much farther than another, by the time that each takes to accept a connection.
struct DistanceProbes: Sendable {
  private var dials: [ConnectionID: SocketAddress] = [:]
  private var roundTrips: [SocketAddress: Interval] = [:]
  private var beganAt: Instant?

  private static let timeout = Interval.seconds(2)
  private static let serversMax = 16

  func owns(_ id: ConnectionID) -> Bool { dials[id] != nil }

  /// Does nothing if the last probes are more recent than the shortest time between two rebalancings.
  mutating func begin(_ servers: [SocketAddress], at now: Instant, effects: inout Effects) {
    guard servers.count > 1, dials.isEmpty, beganAt.map({ now - $0 >= ClientTiming.rebalanceMin }) ?? true else {
      return
    }
    (beganAt, roundTrips) = (now, [:])
    for server in servers.prefix(Self.serversMax) {
      dials[effects.outbox.connect(to: server, within: Self.timeout)] = server
    }
  }

  /// Returns the far servers when the last probe has ended. One that does not accept the connection is not among them.
  mutating func end(_ id: ConnectionID, connectedAt: Instant?, effects: inout Effects) -> Set<SocketAddress>? {
    guard let server = dials.removeValue(forKey: id), let beganAt else { return nil }
    if let connectedAt {
      roundTrips[server] = connectedAt - beganAt
      effects.outbox.close(id)
    }
    guard dials.isEmpty, let nearest = roundTrips.values.min() else { return nil }
    return Set(roundTrips.filter { Distance.isFar($0.value, nearest: nearest) }.keys)
  }

  mutating func stop(effects: inout Effects) {
    for id in exchange(&dials, with: [:]).keys.sorted() { effects.outbox.abort(id) }
  }
}
