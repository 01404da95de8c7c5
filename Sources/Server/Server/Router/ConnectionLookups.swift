import Base
import RPC
import Region
import State
import Wire
import Workload

struct ConnectionLookupID: Hashable, Sendable {
  let number: UInt64
}

/// Asks the region's other servers which of them a client is connected to.
struct ConnectionLookups: Sendable {
  /// Which connection is wanted.
  enum Goal {
    /// The newest connection, in order to call the client.
    case newest
    /// Any connection, as evidence that the client is alive.
    case any
    /// A connection over which the client answers a ping.
    case answering
  }

  struct Connection: Sendable {
    /// Nil: this server itself.
    var server: SocketAddress?
    var since: GoTime
    /// The client's address, for log and error messages.
    var peer = ""
  }

  struct ConnectionLookup: Sendable {
    let goal: Goal
    let finish: Continuation<Connection?>
    /// Outstanding requests.
    var open = 0
    var found: Connection?
  }

  /// Concurrency limit; more are refused.
  static let maximum = 4096
  static let timeout = Interval.seconds(2)
  /// How long a client may take to answer a ping over its own connection.
  static let pingTimeout = Interval.seconds(1)

  private var connectionLookups: [ConnectionLookupID: ConnectionLookup] = [:]
  private var next: UInt64 = 0

  var count: Int { connectionLookups.count }
  var isFull: Bool { connectionLookups.count >= Self.maximum }

  mutating func begin(_ connectionLookup: ConnectionLookup) -> ConnectionLookupID {
    defer { next += 1 }
    connectionLookups[ConnectionLookupID(number: next)] = connectionLookup
    return ConnectionLookupID(number: next)
  }

  mutating func recordRequestSent(_ id: ConnectionLookupID) { connectionLookups[id]?.open += 1 }

  /// Forgets a lookup that found no server to ask.
  mutating func cancel(_ id: ConnectionLookupID) { connectionLookups[id] = nil }

  /// Records one server's response; `connection` is nil if that server has none. Returns the lookup once it is
  /// finished.
  mutating func answered(_ id: ConnectionLookupID, _ connection: Connection?) -> ConnectionLookup? {
    guard var connectionLookup = connectionLookups[id] else { return nil }
    connectionLookup.open -= 1
    // Only a reply with `peer` proves that the client answered a ping. Nomad servers do not ping, and the connection
    // that they report may be dead.
    if let connection, connectionLookup.goal != .answering || !connection.peer.isEmpty {
      let isNewer = connectionLookup.found.map {
        ($0.since.seconds, $0.since.nanoseconds) < (connection.since.seconds, connection.since.nanoseconds)
      }
      if isNewer ?? true { connectionLookup.found = connection }
    }
    let isOver = connectionLookup.open <= 0 || connectionLookup.goal != .newest && connectionLookup.found != nil
    connectionLookups[id] = isOver ? nil : connectionLookup
    return isOver ? connectionLookup : nil
  }
}

extension ServerCore {
  static let noPathToNode = RPCErrorCode.noPathToNode.rawValue

  /// False if a `NodeCall` is certain to fail, because the node is not connected here and there is no other server.
  mutating func mayReach(_ node: NodeID) -> Bool {
    connection(of: node) != nil || region.directory.localAlive.count > 1
  }

  /// Asks every other server of the region about a client. Returns false if no lookup was started. A lookup that wants
  /// a ping also tries the client's connection to this server, unless it is `session`.
  mutating func connectionLookup(
    _ node: NodeID, for goal: ConnectionLookups.Goal, except session: SessionID? = nil, _ effects: inout Effects,
    then finish: @escaping Continuation<ConnectionLookups.Connection?>
  ) -> Bool {
    guard !connectionLookups.isFull else { return false }
    let id = connectionLookups.begin(.init(goal: goal, finish: finish))
    var hasSentRequest = false
    if goal == .answering, let own = acceptedConnection(of: node, except: session) {
      let connection = ConnectionLookups.Connection(server: nil, since: .zero, peer: peerText(own.id))
      ping(own.id, &effects) { server, isAlive, effects in
        server.connectionLookupAnswered(id, isAlive ? connection : nil, &effects)
      }
      connectionLookups.recordRequestSent(id)
      hasSentRequest = true
    }
    var body: [UInt8] = []
    ConnectionQuery(node: "\(node)", wantsPing: goal == .answering)
      .pack(with: QueryOptions(region: configuration.region.name, allowStale: true), into: &body)
    for other in region.directory.localAlive where other.gossipName != configuration.region.gossipName {
      let address = other.address
      call(.statusHasNodeConnection, to: address, within: ConnectionLookups.timeout, body, &effects) {
        server, answer, effects in
        guard case .reply(let reply) = answer else { return server.connectionLookupAnswered(id, nil, &effects) }
        server.connectionLookupAnswered(id, .init(reply.bytes, server: address), &effects)
      }
      connectionLookups.recordRequestSent(id)
      hasSentRequest = true
    }
    if !hasSentRequest { connectionLookups.cancel(id) }
    return hasSentRequest
  }

  /// Any answer shows that the client is alive, even that it does not know the method.
  private mutating func ping(_ session: SessionID, _ effects: inout Effects, then finish: @escaping Continuation<Bool>)
  {
    let id = rpc.call(
      .statusPing, overSession: session, deadline: now.instant + ConnectionLookups.pingTimeout, at: now.instant,
      effects: &effects
    ) { EncodedFields().pack(into: &$0) }
    calls[id] = .then { server, answer, effects in
      // `.none` means that no response arrived.
      if case .none = answer { finish(&server, false, &effects) } else { finish(&server, true, &effects) }
    }
  }

  private func peerText(_ session: SessionID) -> String { rpc.peer(of: session).map { "\($0)" } ?? "(unknown)" }

  // MARK: Answering lookups

  /// `Status.HasNodeConn`: whether this server can call a client over the client's own connection.
  mutating func answerNodeConnection(_ request: borrowing AuthorizedRequest, _ effects: inout Effects) throws {
    let query: ConnectionQuery = try request.decoded()
    guard let node = try? NodeID(query.node) else { throw RequestError.refused("Must provide the NodeID") }
    guard query.wantsPing else {
      let since = connection(of: node)?.since
      return respondConnection(request.caller, since: since, &effects)
    }
    guard let session = acceptedConnection(of: node, except: nil) else {
      return respondConnection(request.caller, since: nil, &effects)
    }
    let caller = request.caller
    let peer = peerText(session.id)
    ping(session.id, &effects) { server, isAlive, effects in
      server.core.respondConnection(caller, since: isAlive ? session.since : nil, peer: peer, &effects)
    }
  }

  /// `peer` is sent to nomadd servers only.
  mutating func respondConnection(_ caller: CallerID, since: WallTime?, peer: String = "", _ effects: inout Effects) {
    let meta = queryMeta
    let reply = ConnectionReply(isConnected: since != nil, since: since.map { GoTime($0) } ?? .zero, peer: peer)
    respond(caller, &effects) { reply.pack(with: meta, into: &$0) }
  }
}

extension ServerMachine {
  fileprivate mutating func connectionLookupAnswered(
    _ id: ConnectionLookupID, _ connection: ConnectionLookups.Connection?, _ effects: inout Effects
  ) {
    if let connectionLookup = core.connectionLookups.answered(id, connection) {
      connectionLookup.finish(&self, connectionLookup.found, &effects)
    }
  }
}

private struct ConnectionQuery: Record {
  var node = ""
  /// nomadd only: the client must answer a ping.
  var wantsPing = false

  mutating func declare(_ field: inout Fields) {
    field(.nodeID, &node)
    field("NomaddAlive", &wantsPing, .sparse)
  }
}

private struct ConnectionReply: Record {
  var isConnected = false
  var since = GoTime.zero
  /// nomadd only: the address of a client that has answered the ping.
  var peer = ""

  mutating func declare(_ field: inout Fields) {
    field("Connected", &isConnected)
    field("Established", &since)
    field("NomaddPeer", &peer, .sparse)
  }
}

extension ConnectionLookups.Connection {
  /// Nil unless the reply says that there is a connection.
  init?(_ bytes: RawSpan, server: SocketAddress) {
    guard let reply = try? ConnectionReply(decoding: bytes), reply.isConnected else { return nil }
    self.init(server: server, since: reply.since, peer: reply.peer)
  }
}
