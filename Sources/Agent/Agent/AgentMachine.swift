import API
import Base
import Client
import Dashboard
import HTTP
import Region
import Server

/// One agent without I/O: a server, a client or both, and the HTTP API. The daemon and the simulator drive this same
/// state machine, so the simulation tests the production code. The code that drives it and does its I/O is called the
/// I/O layer, and a turn is one iteration of the I/O layer's event loop.
///
/// Calling order: pass what happened to the `handle...` methods. At the end of a turn call `endTurn` and carry out
/// `takeEvents()`, again until there are none. Then carry out `effects.outbox`, give the disk `takeStorage()` when it
/// is idle, print `effects.log`, call `beginTurn`, and wake up at `deadline` to call `handleTimeout`.
public struct AgentMachine {
  /// The socket on which a connection was accepted.
  public enum Listener: Hashable, Sendable {
    case gossip, rpc, http
    /// A task's `secrets/api.sock`: plain HTTP, from a `SocketAddress.taskSocket`.
    case taskAPI
  }

  let api: APIMachine
  var webUIFiles = WebUIFiles()
  var dashboardLinks = DashboardLinks()
  var now: Moment
  let startedAt: Instant
  /// The work for the I/O layer, which takes it with `takeEvents`.
  var events: [AgentEvent] = []

  /// HTTP requests that wait to be routed.
  var requests = FairQueue<IPAddress, (HTTPRequestID, HTTPRequest)>(capacity: 128 << 20)
  /// Requests that wait to be routed off the loop.
  var largeRequests = FairQueue<IPAddress, (HTTPRequestID, HTTPRequest, Sender)>(capacity: 128 << 20)
  var isRoutingLargeRequest = false
  /// Requests that wait for the client to resolve their tokens.
  var requestsAwaitingToken = RequestsAwaitingToken()
  /// Limits the time that one turn spends on HTTP requests.
  var budget: TurnBudget
  var exchanges = HTTPExchangeTable()
  /// WebSockets whose reading is paused, because their `exec` processes consume input too slowly. A pause can outlast
  /// its exchange, and is lifted at the end of that turn.
  var pausedWebSockets: [HTTPRequestID] = []
  /// The calls that were made through `call(_:_:at:)`.
  var ownCalls: Set<LocalCallID> = []
  /// The calls that the client has forwarded to a server, and that have no answer yet.
  var forwards: [ForwardID: LocalCallID] = [:]
  var serverNames = ServerNames()
  /// The requests that have replaced the client's servers, until it has tried them.
  var serverUpdates: [LocalCallID] = []
  var logSubscribers: [LogSubscriber] = [] {
    didSet { monitorKeepaliveAt = logSubscribers.map(\.dueAt).min() }
  }
  /// When the next monitor keepalive is due.
  private(set) var monitorKeepaliveAt: Instant?
  /// Connections that streams have written to in this turn.
  var writtenConnections: Set<ConnectionID> = []
  /// Unsent bytes of connections that carry a stream.
  var backlogs: [ConnectionID: Int] = [:]
  /// The size of the replies that are being turned into JSON off the loop.
  var renderingBytes = 0
  var nextCall: UInt64 = 1
  /// Lines to append to the gossip snapshot file at the end of the turn.
  var gossipLines: [String] = []
  var audit = AuditTrail()
  var scrapes = ScrapeQueue()
  var isReady = false
  var isLeaving = false
  /// The request that makes this server leave for good. It is answered with the outcome.
  var retirement: LocalCallID?
  var hostShutdown = HostShutdown.none
  /// True once the agent has finished shutting down.
  public internal(set) var hasEnded = false

  /// The network actions, log lines and random source that all state machines of this agent share.
  public var effects: Effects
  var http: HTTPMachine
  var dashboard: DashboardMachine
  public var settings: AgentSettings
  /// The state of `nomadd join` and certificate renewal (not of gossip). The I/O layer sets it before the first turn.
  public var enrollment = ClusterMembership()
  /// Nil if the agent does not use Consul. The I/O layer sets it before the first turn.
  public var consul: AgentConsul?
  /// Nil on an agent that is only a server.
  public internal(set) var client: ClientMachine?
  /// Nil on an agent that is only a client.
  public internal(set) var server: ServerMachine?
  /// Comparing `server` with nil would copy it.
  let hasServer: Bool

  /// Combines the server and client state machines; pass nil for a disabled role. Uptime counts from `now`.
  public init(
    settings: AgentSettings, server: ServerMachine?, client: ClientMachine?, effects: Effects,
    budget: TurnBudget, at now: Moment
  ) {
    self.settings = settings
    self.server = server
    hasServer = server != nil
    self.client = client
    self.effects = effects
    self.now = now
    startedAt = now.instant
    http = HTTPMachine(limits: settings.http)
    api = APIMachine(settings: settings.api)
    dashboard = DashboardMachine(settings.api)
    // The HTTP and the RPC port each get a budget, so that neither starves the other.
    self.budget = budget
    self.server?.budget = budget
  }

  // MARK: Inputs

  /// A UDP packet has arrived on the gossip port. Ignored without a server.
  public mutating func handleDatagram(_ bytes: RawSpan, from: SocketAddress, at now: Moment) {
    self.now = now
    server?.handleDatagram(bytes, from: from, at: now, effects: &effects)
  }

  /// A peer has connected. Gossip and RPC go to the server, the rest to the HTTP API.
  public mutating func handleAccepted(
    _ id: ConnectionID, from: SocketAddress, on listener: Listener, at now: Moment
  ) {
    self.now = now
    switch listener {
    case .gossip: server?.handleAccepted(id, from: from, on: .gossip, at: now, effects: &effects)
    case .rpc: server?.handleAccepted(id, from: from, on: .rpc, at: now, effects: &effects)
    case .http: http.handleAccepted(id, from: from, securing: settings.https, at: now.instant, effects: &effects)
    case .taskAPI: http.handleAccepted(id, from: from, at: now.instant, effects: &effects)
    }
  }

  /// Reports an established outgoing connection to the state machine that dialed it.
  public mutating func handleConnected(_ id: ConnectionID, at now: Moment) {
    self.now = now
    if client?.owns(id) ?? false {
      client?.handleConnected(id, at: now.instant, effects: &effects)
    } else if !enrollment.owns(id) {
      server?.handleConnected(id, at: now, effects: &effects)
    }
  }

  /// Bytes have arrived on a connection, in any chunks; they go to the state machine that owns it.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Moment) {
    self.now = now
    if http.isOpen(id) {
      http.handleReceived(id, bytes, at: now.instant, effects: &effects)
    } else if client?.owns(id) ?? false {
      client?.handleReceived(id, bytes, at: now.instant, effects: &effects)
    } else if enrollment.owns(id) {
      handleJoinReceived(id, bytes)
    } else {
      server?.handleReceived(id, bytes, at: now, effects: &effects)
    }
  }

  /// Reports a closed or failed connection to the state machine that owns it, and logs any TLS failure.
  public mutating func handleDisconnected(_ id: ConnectionID, _ end: StreamEnd, at now: Moment) {
    self.now = now
    // The client logs its own connection failures.
    if case .tls(let failure, let peer) = end, client?.owns(id) != true {
      report(failure, with: peer, isHTTP: http.isOpen(id))
    }
    backlogs[id] = nil
    writtenConnections.remove(id)
    if http.isOpen(id) {
      http.handleDisconnected(id, end, at: now.instant, effects: &effects)
    } else if client?.owns(id) ?? false {
      client?.handleDisconnected(id, end, at: now.instant, effects: &effects)
    } else if enrollment.owns(id) {
      handleJoinDisconnected(id, end)
    } else {
      server?.handleDisconnected(id, end, at: now, effects: &effects)
    }
  }

  /// Runs the timers that are due at `now`. Harmless when none is.
  public mutating func handleTimeout(at now: Moment) {
    self.now = now
    if serverDeadline().map({ $0 <= now.instant }) ?? false {
      server?.handleTimeout(at: now, effects: &effects)
    }
    if client?.deadline.map({ $0 <= now.instant }) ?? false {
      client?.handleTimeout(at: now.instant, effects: &effects)
    }
    if enrollment.deadline.map({ $0 <= now.instant }) ?? false { handleJoinTimeout() }
    measureIfDue()
    if dashboard.deadline.map({ $0 <= now.instant }) ?? false { dashboard.handleTimeout(at: now) }
    if http.deadline.map({ $0 <= now.instant }) ?? false { http.handleTimeout(at: now.instant, effects: &effects) }
  }

  /// When `handleTimeout` must be called next. The getter changes nothing: it is `mutating` so that it works in place,
  /// also on the property of a class.
  public var deadline: Instant? {
    mutating get {
      guard requests.isEmpty else { return now.instant }
      let ofServer = serverDeadline()
      return earliest(of: [
        ofServer, client?.deadline, dashboard.deadline, enrollment.deadline, http.deadline, monitorKeepaliveAt,
        scrapes.deadline, settings.audit.isEnabled ? audit.deadline : nil, consul?.deadline,
      ])
    }
  }

  private mutating func serverDeadline() -> Instant? { server?.inPlace { $0.deadline } }

  /// Lets a simulation change the server directly.
  package mutating func changeServer(_ body: (inout ServerMachine, Moment, inout Effects) -> Void) {
    server?.inPlace { machine in body(&machine, now, &effects) }
  }

  // MARK: The turn

  /// Routes events between the state machines until none are left.
  public mutating func endTurn(at now: Moment) {
    self.now = now
    while drainServer() || drainClient() || drainJoining() || drainHTTP() || drainDashboard() || serveNextRequest()
      || feedUploads() || drainAudit()
    {}
    drainConsul()
    listRefusedJoiners()
    if !pausedWebSockets.isEmpty { resumeWebSockets() }
    if !gossipLines.isEmpty {
      events.append(.appendGossip(gossipLines))
      gossipLines.removeAll(keepingCapacity: true)
    }
  }

  /// Renews the time budgets. The I/O layer calls this before it polls for new input.
  public mutating func beginTurn() {
    budget.renew()
    server?.budget.renew()
  }

  /// Connections of the HTTP API.
  public var httpConnections: [ConnectionID] { http.openConnections }

  /// Removes and returns the events that the I/O layer has to carry out, oldest first.
  public mutating func takeEvents() -> [AgentEvent] {
    if events.isEmpty { return [] }
    defer { events = [] }
    return events
  }
}

extension ServerMachine {
  /// Lends an optional server. Reading `server?.property` may copy all of it, which costs a tenth of a small request.
  mutating func inPlace<Result>(_ body: (inout ServerMachine) -> Result) -> Result { body(&self) }
}
