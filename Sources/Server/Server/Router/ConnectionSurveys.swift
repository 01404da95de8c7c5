import Base
import RPC
import Region
import State
import Wire
import Workload

struct SurveyID: Hashable, Sendable {
  let number: UInt64
}

/// Asks the region's other servers which of them a client is connected to.
struct ConnectionSurveys: Sendable {
  enum Purpose: Sendable {
    /// A request that the client has to answer. The newest connection is used.
    case call(RequestTable.Kept)
    case stream(StreamTaskID)
    /// Its heartbeat is overdue: is it really gone?
    case heartbeat(NodeID)
    /// Another agent registers with its ID. Only a client that answers a ping counts.
    case clone(NodeID)
    /// This server itself has a call for the client. The newest connection is used.
    case then(Continuation<SocketAddress?>)

    /// The first connection settles it; otherwise the newest of all counts.
    var takesFirst: Bool {
      switch self {
      case .call, .then: false
      case .stream, .heartbeat, .clone: true
      }
    }
    var wantsPing: Bool { if case .clone = self { true } else { false } }
  }

  struct Connection: Sendable {
    /// Nil: this server itself.
    var server: SocketAddress?
    var since: GoTime
    /// The client's end, for messages.
    var peer = ""
  }

  private struct Survey: Sendable {
    var purpose: Purpose
    /// Outstanding requests.
    var open: Int
    var found: Connection?
  }

  /// Concurrency limit; more are refused.
  static let maximum = 4096
  static let timeout = Interval.seconds(2)
  /// How long a client may take to answer a ping over its own connection.
  static let pingTimeout = Interval.seconds(1)

  private var surveys: [SurveyID: Survey] = [:]
  private var next: UInt64 = 0

  var count: Int { surveys.count }
  var isFull: Bool { surveys.count >= Self.maximum }

  mutating func begin(_ purpose: Purpose) -> SurveyID {
    defer { next += 1 }
    surveys[SurveyID(number: next)] = Survey(purpose: purpose, open: 0)
    return SurveyID(number: next)
  }

  mutating func asked(_ id: SurveyID) { surveys[id]?.open += 1 }

  /// Forgets a survey that found nobody to ask.
  mutating func cancel(_ id: SurveyID) { surveys[id] = nil }

  /// One answer; nil when there is no connection. Returns the result when the survey is over.
  mutating func answered(_ id: SurveyID, _ connection: Connection?) -> (purpose: Purpose, found: Connection?)? {
    guard var survey = surveys[id] else { return nil }
    survey.open -= 1
    // Nomad servers do not ping; a connection alone proves nothing about a clone.
    if let connection, !survey.purpose.wantsPing || !connection.peer.isEmpty {
      let isNewer = survey.found.map {
        ($0.since.seconds, $0.since.nanoseconds) < (connection.since.seconds, connection.since.nanoseconds)
      }
      if isNewer ?? true { survey.found = connection }
    }
    let isOver = survey.open <= 0 || survey.purpose.takesFirst && survey.found != nil
    surveys[id] = isOver ? nil : survey
    return isOver ? (survey.purpose, survey.found) : nil
  }
}

extension ServerCore {
  static let noPathToNode = "No path to node"

  /// Calls a client on this server's own account: over its connection here, or else through the server that has one,
  /// where the method has `Client` before its name. False if there is no way, and then `finish` does not run.
  mutating func call(
    client node: NodeID, _ method: RPCMethod, _ body: [UInt8], _ effects: inout Effects,
    then finish: @escaping Continuation<PeerAnswer>
  ) -> Bool {
    guard let relayed = RPCMethod(rawValue: "Client" + method.name) else { return false }
    let limit = .seconds(15) + relayed.extraTime
    if let session = clients.session(of: node) {
      let id = rpc.call(
        method, overSession: session.id, deadline: now.instant + limit, at: now.instant, effects: &effects
      ) { $0 += body }
      calls[id] = .then(finish)
      return true
    }
    let relay: Continuation<SocketAddress?> = { server, address, effects in
      guard let address else { return finish(&server, .none(Self.noPathToNode), &effects) }
      server.core.call(relayed, to: address, within: limit, body, &effects, then: finish)
    }
    return survey(node, for: .then(relay), &effects)
  }

  /// Asks every other server of the region about a client. False: there was nobody to ask. A survey that wants a ping
  /// also tries the client's connection to this server, unless it is `session`.
  mutating func survey(
    _ node: NodeID, for purpose: ConnectionSurveys.Purpose, except session: SessionID? = nil, _ effects: inout Effects
  ) -> Bool {
    guard !surveys.isFull else { return false }
    let id = surveys.begin(purpose)
    var hasAsked = false
    if purpose.wantsPing, let own = clients.acceptedSession(of: node, except: session) {
      calls[ping(own.id, &effects)] = .surveyPing(id, peer: peerText(own.id))
      surveys.asked(id)
      hasAsked = true
    }
    let options = QueryOptions(region: configuration.region.name, allowStale: true)
    for server in region.directory.localAlive where server.gossipName != configuration.region.gossipName {
      let call = rpc.call(
        .statusHasNodeConnection, to: server.address, deadline: now.instant + ConnectionSurveys.timeout,
        at: now.instant, effects: &effects
      ) { ConnectionQuery(node: "\(node)", wantsPing: purpose.wantsPing).pack(with: options, into: &$0) }
      calls[call] = .survey(id, server: server.address)
      surveys.asked(id)
      hasAsked = true
    }
    if !hasAsked { surveys.cancel(id) }
    return hasAsked
  }

  /// Any answer shows that the client is alive, even that it does not know the method.
  private mutating func ping(_ session: SessionID, _ effects: inout Effects) -> CallID {
    rpc.call(
      .statusPing, overSession: session, deadline: now.instant + ConnectionSurveys.pingTimeout, at: now.instant,
      effects: &effects
    ) { EncodedFields().pack(into: &$0) }
  }

  private func peerText(_ session: SessionID) -> String { rpc.peer(of: session).map { "\($0)" } ?? "(unknown)" }

  // MARK: The other side

  /// `Status.HasNodeConn`: whether this server can call a client over the client's own connection.
  mutating func answerNodeConnection(_ request: borrowing Request, _ effects: inout Effects) throws {
    let query: ConnectionQuery = try request.decoded()
    guard let node = try? NodeID(query.node) else { throw RequestError.refused("Must provide the NodeID") }
    guard query.wantsPing else {
      return respondConnection(request.caller, since: clients.session(of: node)?.since, &effects)
    }
    guard let session = clients.acceptedSession(of: node, except: nil) else {
      return respondConnection(request.caller, since: nil, &effects)
    }
    calls[ping(session.id, &effects)] = .ping(for: request.caller, since: session.since, peer: peerText(session.id))
  }

  /// `peer` is sent to nomadd servers only.
  mutating func respondConnection(_ caller: CallerID, since: WallTime?, peer: String = "", _ effects: inout Effects) {
    let meta = queryMeta
    let reply = ConnectionReply(isConnected: since != nil, since: since.map { GoTime($0) } ?? .zero, peer: peer)
    respond(caller, &effects) { reply.pack(with: meta, into: &$0) }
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

extension ConnectionSurveys.Connection {
  /// Nil unless the reply says that there is a connection.
  init?(_ bytes: RawSpan, server: SocketAddress) {
    guard let reply = try? ConnectionReply(decoding: bytes), reply.isConnected else { return nil }
    self.init(server: server, since: reply.since, peer: reply.peer)
  }
}
