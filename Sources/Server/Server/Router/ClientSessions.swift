import ACL
import Base
import RPC
import State
import Wire
import Workload

/// The clients that are connected to this server, and the sessions over which they can be called.
struct ClientSessions: Sendable {
  private struct Client: Sendable {
    var node: NodeID
    /// Grows with each session: the order in which they were made.
    var number: UInt64
    var since: WallTime
    var trust = SessionTrust.unproven
    /// The node secrets that this session is valid for: the one stored when the session was recorded, and at most one
    /// other that the client has sent since. Empty if the session has shown only `identity`, or if the node was not
    /// known yet, which is allowed only without ACLs.
    var secrets: [String]
    /// The signed identity on which the session rests for as long as it has not shown the node's secret.
    var identity: String?
  }

  enum SessionTrust: Hashable, Sendable {
    /// Only read requests so far.
    case unproven
    /// A registration or a heartbeat was accepted over it.
    case accepted
    /// The session's registration was rejected: another agent has the ID.
    case refused
  }

  private var clients: [SessionID: Client] = [:]
  /// The sessions of each node, the newest last. A node usually has one.
  private var sessionsByNode: [NodeID: [SessionID]] = [:]
  private var nextNumber: UInt64 = 0
  /// Grows with each change of the server list that is pushed to the clients.
  private var listIndex: UInt64 = 0

  /// In the order in which the connections were made. O(n log n).
  var sessions: [(SessionID, NodeID)] {
    clients.sorted { $0.value.number < $1.value.number }.map { ($0.key, $0.value.node) }
  }

  /// O(n).
  func hasSession(where isWanted: (SessionID, NodeID) -> Bool) -> Bool {
    clients.contains { $0.value.trust != .refused && isWanted($0.key, $0.value.node) }
  }

  func node(of session: SessionID) -> NodeID? { clients[session].flatMap { $0.trust == .refused ? nil : $0.node } }

  func knows(_ session: SessionID) -> Bool { clients[session] != nil }

  /// The newest session of a node, preferring accepted sessions, and the time when it was opened.
  func session(of node: NodeID) -> (id: SessionID, since: WallTime)? {
    guard
      let id = sessionsByNode[node]?.last(where: { clients[$0]?.trust == .accepted })
        ?? sessionsByNode[node]?.last(where: { clients[$0]?.trust == .unproven }), let client = clients[id]
    else { return nil }
    return (id, client.since)
  }

  /// The newest session over which the servers accepted the node.
  func acceptedSession(of node: NodeID, except other: SessionID?) -> (id: SessionID, since: WallTime)? {
    guard let id = sessionsByNode[node]?.last(where: { $0 != other && clients[$0]?.trust == .accepted }),
      let client = clients[id]
    else { return nil }
    return (id, client.since)
  }

  /// Records whether a registration or a heartbeat over this session was accepted. O(1).
  mutating func setTrust(_ session: SessionID, _ trust: SessionTrust) {
    guard let client = clients[session], client.trust != trust else { return }
    clients[session]?.trust = trust
  }

  mutating func sessionOpened(_ session: SessionID, by node: NodeID, secret: String?, at now: WallTime) {
    guard clients[session] == nil else { return }
    clients[session] = Client(node: node, number: nextNumber, since: now, secrets: secret.map { [$0] } ?? [])
    nextNumber += 1
    sessionsByNode[node, default: []].append(session)
  }

  /// The signed identity of a session that has not shown its node's secret.
  func identity(of session: SessionID) -> String? { clients[session]?.identity }

  mutating func setIdentity(_ identity: String, of node: NodeID, on session: SessionID) {
    if clients[session]?.node == node { clients[session]?.identity = identity }
  }

  /// The sessions of `node` that rest on a signed identity.
  func identities(of node: NodeID) -> [(session: SessionID, identity: String)] {
    sessionsByNode[node]?.compactMap { session in identity(of: session).map { (session, $0) } } ?? []
  }

  /// Records a secret that the client has sent (`shown`), so that its session stays valid when that secret replaces the
  /// `stored` one. It need not be verified here, because it has no effect until the node's record has it.
  mutating func recordSecret(_ shown: String, stored: String?, of node: NodeID, on session: SessionID) {
    guard let client = clients[session], client.node == node, !client.secrets.contains(shown),
      shown == stored || shown.utf8.count == NodeID.textLength
    else { return }
    clients[session]?.secrets = client.secrets.filter { $0 == stored } + [shown]
    if shown == stored { clients[session]?.identity = nil }
  }

  /// Forgets the sessions of `node` that have presented neither its current `secret` nor an identity.
  mutating func forgetSessions(of node: NodeID, without secret: String) {
    for session in sessionsByNode[node] ?? [] {
      guard let client = clients[session], !client.secrets.isEmpty else { continue }
      if client.secrets.contains(secret) {
        clients[session]?.identity = nil
      } else if client.identity == nil {
        sessionEnded(session)
      }
    }
  }

  mutating func sessionEnded(_ session: SessionID) {
    guard let client = clients.removeValue(forKey: session) else { return }
    sessionsByNode[client.node]?.removeAll { $0 == session }
    if sessionsByNode[client.node]?.isEmpty ?? false { sessionsByNode[client.node] = nil }
  }

  /// Records the leader's response to a registration or a heartbeat that this server forwarded.
  mutating func recordAnswer(to relay: Relay, error: String?) {
    guard relay.method == .nodeRegister || relay.method == .nodeUpdateStatus,
      case .remote(_, let session) = relay.caller
    else { return }
    guard let error else { return setTrust(session, .accepted) }
    if RPCErrorCode(parsing: error) == .nodeIDTaken { setTrust(session, .refused) }
  }

  mutating func nextListIndex() -> UInt64 {
    listIndex += 1
    return listIndex
  }
}

/// The session over which a stream was opened to a node.
struct NodeConnection: Sendable {
  let node: NodeID
  let session: SessionID
  /// The name of the key that was on the node's record then.
  let keyName: String?
}

extension ServerCore {
  static let pushTimeout = Interval.seconds(5)

  /// The connection over which a node can be called, and which shows that it is alive. Banned sessions are skipped.
  /// A banned node has none, because another key may have shown its secret.
  mutating func connection(of node: NodeID) -> (id: SessionID, since: WallTime)? {
    if replica.state.isBanned(node) { return nil }
    dropStaleSessions(of: node)
    while let session = clients.session(of: node) {
      guard isBanned(session.id) else { return session }
      clients.sessionEnded(session.id)
    }
    return nil
  }

  /// The newest connection over which the servers have accepted the node, other than `session`.
  mutating func acceptedConnection(of node: NodeID, except session: SessionID?) -> (id: SessionID, since: WallTime)? {
    if replica.state.isBanned(node) { return nil }
    dropStaleSessions(of: node)
    return clients.acceptedSession(of: node, except: session)
  }

  /// The node as which this session has authenticated with that node's current secret, or a valid identity.
  mutating func authenticatedNode(of session: SessionID) -> NodeID? {
    if let node = clients.node(of: session) { dropStaleSessions(of: node) }
    return clients.node(of: session)
  }

  /// When a node's secret is replaced, or another host registers its ID after a purge, the connections that were opened
  /// with the former secret must not go on getting its `alloc exec` sessions. Nor must those whose identity has ended.
  private mutating func dropStaleSessions(of node: NodeID) {
    if let secret = replica.state.secret(ofNode: node) { clients.forgetSessions(of: node, without: secret) }
    for (session, identity) in clients.identities(of: node) where !isValid(identity, for: node) {
      clients.sessionEnded(session)
    }
  }

  /// Whether a heartbeat with `token` proves that it comes from the node.
  private mutating func isValid(_ token: String, for node: NodeID) -> Bool {
    guard configuration.acl.isEnabled else { return authenticator.isCredential(token, of: node, in: replica.state) }
    return (try? caller(presenting: token, from: origin(ofLocal: .any4)))?.node == node
  }

  /// Tells connected nomadd clients about a new server list at once. All others learn it with their next heartbeat, and
  /// so does a client that does not answer.
  mutating func pushServerList(_ effects: inout Effects) {
    let change = ServersChanged(
      servers: region.serversForClients, leaderRPCAddress: region.raft.leader?.address ?? "",
      index: clients.nextListIndex())
    var body: [UInt8] = []
    change.pack(into: &body)
    for (session, id) in clients.sessions {
      // Only nomadd clients set this attribute.
      guard replica.state.node(id)?.attribute(NodeAttribute.nomaddMarker.name) == NodeAttribute.nomaddMarker.value
      else { continue }
      _ = rpc.call(
        .clientServersChanged, overSession: session, deadline: now.instant + Self.pushTimeout, at: now.instant,
        effects: &effects
      ) { $0.append(contentsOf: body) }
    }
  }

  /// Remembers over which connection a client can be called, if the request comes from the client itself.
  mutating func rememberClient(_ request: borrowing Request) {
    guard case .remote(_, let session) = request.caller, !request.options.forwarded else { return }
    if request.method == .nodeUpdateStatus { return rememberClient(byHeartbeat: request, over: session) }
    guard request.method == .nodeRegister || request.method == .nodeGetClientAllocations else { return }
    let names = request.method == .nodeRegister ? try? NodeService.Names(ofRegistration: request.body) : nil
    guard let id = try? NodeID(names?.id ?? request.body.text(at: .nodeID)) else { return }
    // The connection will get the node's `alloc exec` sessions, and may ask about its delegation tokens.
    let stored = replica.state.secret(ofNode: id)
    let secret = names?.secret ?? request.body.text(at: "SecretID")
    if clients.knows(session) { return clients.recordSecret(secret, stored: stored, of: id, on: session) }
    // With ACLs, a node that is not in our state yet is remembered only after the leader has accepted it.
    guard stored.map({ $0 == secret }) ?? !configuration.acl.isEnabled else { return }
    clients.sessionOpened(session, by: id, secret: stored, at: now.wall)
  }

  /// A heartbeat identifies a new session, and renews the identity of one that has shown no secret.
  private mutating func rememberClient(byHeartbeat request: borrowing Request, over session: SessionID) {
    let token = request.options.authToken
    if clients.knows(session), clients.identity(of: session) ?? token == token { return }
    guard let id = try? NodeID(request.body.text(at: .nodeID)) else { return }
    let isProven = isValid(token, for: id)
    // Without ACLs, heartbeats are checked on arrival.
    guard isProven || !configuration.acl.isEnabled else { return }
    let stored = replica.state.secret(ofNode: id)
    let showsIdentity = isProven && token != stored
    clients.sessionOpened(session, by: id, secret: showsIdentity ? nil : stored, at: now.wall)
    if showsIdentity {
      clients.setIdentity(token, of: id, on: session)
    } else if isProven {
      clients.recordSecret(token, stored: stored, of: id, on: session)
    }
  }

  /// Remembers the connection of a client whose forwarded registration the leader has accepted. The client's next
  /// requests may arrive before this server has applied the registration, and would not identify it then.
  mutating func rememberClient(registeredBy relay: Relay) {
    guard relay.isDirectRegistration, case .remote(_, let session) = relay.caller, !clients.knows(session),
      rpc.peer(of: session) != nil
    else { return }
    let body = relay.body
    guard let names = try? NodeService.Names(ofRegistration: body.bytes), let id = try? NodeID(names.id) else { return }
    clients.sessionOpened(session, by: id, secret: names.secret, at: now.wall)
  }
}
