import Base
import Wire

/// One server as the fleet sees it: the clients' connections to it, and whether it still answers.
final class FleetServer {
  let target: TargetCluster.Server
  /// Beyond this number, clients share connections.
  let connectionsMax: Int
  /// When it last answered a ping; nil if it never has.
  private(set) var answeredAt: Instant?
  /// Why its last ping failed; nil if it did not.
  private(set) var loss: BenchFailure?
  /// Called when it stops answering, with the time of its last answer.
  var onLoss: (Instant) -> Void = { _ in }
  private let loop: BenchLoop
  private let handshake: TLSHandshake?
  private let api: APIEndpoint?
  private var sessions: [FleetSession] = []
  private var turn = 0

  init(_ target: TargetCluster.Server, of cluster: TargetCluster, api: APIPool, on loop: BenchLoop) {
    self.target = target
    self.loop = loop
    self.api = api.endpoints.first { $0.api.server == target.name }
    handshake = cluster.handshake
    let files = loop.connectionsMax / cluster.servers.count - APIPool.connectionsPerEndpoint - 1
    connectionsMax = max(1, min(files, Self.connectionsAllowed(by: target)))
    ping(over: nil)
  }

  /// The fleet leaves most of a limit unused. The agent of this host has the same address, and Raft would fail without
  /// connections, also if two runs meet.
  static func connectionsAllowed(by server: TargetCluster.Server) -> Int {
    if case .v4 = server.address.host, server.address.host.isLoopback { return .max }
    return server.connectionsPerAddress == 0 ? .max : server.connectionsPerAddress * 2 / 5
  }

  var connectionCount: Int { sessions.count { $0.failure == nil } }

  /// A new connection if one more is allowed, or else one to share.
  func connect() -> FleetSession {
    if sessions.count >= connectionsMax { sessions.removeAll { $0.failure != nil } }
    turn += 1
    guard sessions.count < connectionsMax else { return sessions[turn % sessions.count] }
    let session = FleetSession(to: target.address, securing: handshake, on: loop)
    sessions.append(session)
    return session
  }

  /// A host that loses power closes no connection, so only a ping shows that its clients must move.
  private func ping(over former: FleetSession?) {
    let session = former ?? FleetSession(to: target.address, securing: handshake, on: loop)
    session.call(.statusPing, QueryOptions().packed, within: .seconds(answeredAt == nil ? 15 : 5)) { [self] _ in
      let wasAnswering = loss == nil
      loss = session.failure
      api?.isLost = loss != nil
      loop.after(.milliseconds(500)) { [self] in ping(over: loss == nil ? session : nil) }
      if loss == nil { answeredAt = loop.now }
      guard let loss, wasAnswering, let answeredAt else { return }
      onLoss(answeredAt)
      api?.disconnect(loss)
      for session in exchange(&sessions, with: []) { session.end(loss) }
    }
  }
}
