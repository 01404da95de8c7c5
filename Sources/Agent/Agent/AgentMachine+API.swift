import API
import Audit
import Base
import Client
import HTTP
import Membership
import RPC
import Region
import Server
import State
import Wire

/// The HTTP API: requests come from the HTTP state machine, are answered here or by an RPC, and leave as JSON.
extension AgentMachine {
  /// The timeout of an API request that is forwarded to a server: the longest blocking query plus its jitter.
  static let apiCallTimeout = Interval.seconds(335)

  /// Handles the pending events of the HTTP state machine. Returns false if there were none.
  mutating func drainHTTP() -> Bool {
    exemptAuthenticatedUploads()
    let pendingEvents = http.takeEvents()
    for event in pendingEvents {
      switch event {
      case .request(let id, let request): queue(id, request)
      case .message(let id, let bytes): received(message: bytes, id)
      case .abandoned(let id): abandon(id)
      case .tooLarge(let id, let head): auditOversizedRequest(id, head)
      }
    }
    return !pendingEvents.isEmpty
  }

  /// Stops the work for a request whose caller has disconnected.
  private mutating func abandon(_ id: HTTPRequestID) {
    let exchange = exchanges.end(id)
    abandonAudit(of: id, awaiting: exchange.callID)
    if let call = exchange.call { cancel(call.id, forward: call.forward) }
    dashboard.handleAbandoned(id, at: now)
    if let stream = exchange.stream { close(stream.source) }
  }

  private mutating func queue(_ id: HTTPRequestID, _ request: HTTPRequest) {
    if requests.append((id, request), bytes: request.heldBytes, to: request.remote.host.network) { return }
    effects.log.logRateLimited(
      .warn, "http", "too many requests, closing connection", ["from": "\(request.remote)"], at: now.instant)
    http.end(id.connection, effects: &effects)
  }

  /// Serves one queued request. Returns false if there is none, if this event loop iteration has used up its time, or
  /// if `events` is not empty: the I/O for the previous request must run first, so that its time is counted too.
  mutating func serveNextRequest() -> Bool {
    guard !requests.isEmpty, events.isEmpty, budget.admits(), let (id, request) = requests.popFirst() else {
      return false
    }
    if http.isOpen(id.connection) { serve(id, request) }
    return true
  }

  private mutating func serve(_ id: HTTPRequestID, _ request: HTTPRequest) {
    var logEntry: HTTPExchange.LogEntry?
    if effects.log.minimum <= .debug {
      if let kept = request.keptForLog {
        logEntry = (kept, now.instant)
      } else {
        effects.log.log(
          .debug, "http", "request started", ["method": request.method.rawValue, "path": request.loggedTarget])
      }
    }
    exchanges.begin(id, acceptsGzip: request.acceptsGzip, logEntry: logEntry)
    if let refusal = refusal(ofStranger: request) { return send(id, refusal) }
    route(id, request, sender(of: request))
  }

  /// Routes a request. Called again whenever more has become known about the sender.
  mutating func route(_ id: HTTPRequestID, _ request: HTTPRequest, _ sender: Sender) {
    guard request.isLarge else { return handleRoutingOutcome(id, request, sender, api.handle(request, from: sender)) }
    guard largeRequests.append((id, request, sender), bytes: request.heldBytes, to: request.remote.host.network) else {
      beginAudit(id, request, sender)
      return send(id, HTTPResponse(status: 429, text: "too many large requests are waiting; try again"))
    }
    routeNextLargeRequest()
  }

  /// Large requests are routed one at a time, so that they leave threads for the scheduler and for snapshots.
  private mutating func routeNextLargeRequest() {
    while !isRoutingLargeRequest, let (id, request, sender) = largeRequests.popFirst() {
      guard http.isOpen(id.connection) else { continue }
      isRoutingLargeRequest = true
      events.append(.work(.route(request, id, sender, api)))
    }
  }

  mutating func handleRoutedRequest(
    _ request: HTTPRequest, _ id: HTTPRequestID, _ sender: Sender, _ outcome: APIOutcome
  ) {
    isRoutingLargeRequest = false
    if http.isOpen(id.connection) { handleRoutingOutcome(id, request, sender, outcome) }
    routeNextLargeRequest()
  }

  private mutating func handleRoutingOutcome(
    _ id: HTTPRequestID, _ request: HTTPRequest, _ sender: Sender, _ outcome: APIOutcome
  ) {
    switch outcome {
    case .respond(let response):
      beginAudit(id, request, sender)
      send(id, response)
    case .identify: return identify(sender, of: request, id)
    case .webUI: serveWebUI(id, request)
    case .awaitHandshake: _ = upgrade(id, request, awaitsHandshake: true)
    case .call(.stream(let stream), let context) where stream.form == .webSocket:
      beginAudit(id, request, sender, .stream(stream))
      if upgrade(id, request, awaitsHandshake: false) {
        http.expectInput(id)
        open(stream, id, context)
      }
    case .call(let call, let context):
      beginAudit(id, request, sender, call)
      carryOut(call, id, context)
      if request.isPartial { exchanges.beginUpload(id) }
    }
    // A request that is neither answered nor waiting for a call is a stream, which may never end.
    if exchanges.takeLogEntry(of: id) != nil {
      effects.log.log(
        .debug, "http", "stream started", ["method": request.method.rawValue, "path": request.loggedTarget])
    }
  }

  private mutating func carryOut(_ call: APICall, _ id: HTTPRequestID, _ context: APIContext) {
    switch call {
    case .rpc(let rpc) where context.isList:
      start(rpc.method, ChunkedList.allowing(rpc.body), beginPendingCall(id, context, .list(rpc)))
    case .rpc(let rpc): start(rpc.method, rpc.body, beginPendingCall(id, context))
    case .ownClient(let rpc): callLocalClient(rpc, beginPendingCall(id, context))
    case .stream(let stream): open(stream, id, context)
    case .watch(let watch):
      recordNomadServers()
      dashboard.handleRequest(id, watch, context, at: now)
    case .agentSelf: respond(id, context, .agentSelf(agentSelf))
    case .join(let texts): events.append(.resolve(.join(beginPendingCall(id, context), texts)))
    case .forceLeave(let node, let prune): forceLeave(node, prune: prune, id, context)
    case .bootstrap:
      let blockingReason =
        server?.withRegion(at: now, effects: &effects) { region, effects in
          region.forceBootstrap(effects: &effects)
        } ?? nil
      respond(id, context, blockingReason.map { .failure(APIFailure($0, status: 409)) } ?? .done)
    case .detach(let region, let undo):
      let isSent =
        server?.withRegion(at: now, effects: &effects) { ownRegion, effects in
          ownRegion.detach(region, undo: undo, effects: &effects)
        } ?? false
      let failure = APIFailure("region \(region) is this server's own, or its name is too long", status: 400)
      respond(id, context, isSent ? .done : .failure(failure))
    case .leave(let isForced, let isDryRun):
      let refusal = Retirement.refusal(
        by: server?.region, isUnderWay: isLeaving || retirement != nil, isForced: isForced)
      if let refusal { return respond(id, context, .failure(refusal)) }
      if hasServer, !isDryRun { return retire(answering: beginPendingCall(id, context)) }
      respond(id, context, .done)
      if !isDryRun { leave(at: now) }
    case .reload: events.append(.reload(beginPendingCall(id, context)))
    case .testAlert:
      guard let send = server?.alertTest else {
        let text =
          settings.api.isServer
          ? "this server sends no notifications; set webhook or command in server.alerts, and restart it"
          : "only servers send notifications, and this agent is none; name one with -address"
        return respond(id, context, .failure(APIFailure(text, status: 400)))
      }
      events.append(.work(.testAlert(beginPendingCall(id, context), server: settings.api.name, send)))
    case .servers:
      respond(id, context, .servers((client?.status.servers ?? []).map(\.description).sorted()))
    case .setServers(let texts): events.append(.resolve(.setServers(beginPendingCall(id, context), texts)))
    case .health(let query): health(query, id, context)
    case .quorumReport: respond(id, context, quorumReport)
    case .metrics(let isPrometheus): requestMetrics(beginPendingCall(id, context), isPrometheus: isPrometheus)
    case .host:
      respond(
        id, context, settings.hostReport.map { .reply($0.data()) } ?? .failure(APIFailure(rpcError: HostReport.refusal))
      )
    case .keyring(let operation): changeKeyring(operation, id, context)
    case .parseJob(let file):
      let request = JobParseRequest(file: file, seed: effects.random.next(), id: id, context: context, api: api)
      events.append(.work(.parse(request)))
    }
  }

  mutating func respond(_ id: HTTPRequestID, _ context: APIContext, _ answer: APIAnswer) {
    // A failed join has status 200, so the audit log cannot take the outcome from the response.
    if case .join(let join) = answer, join.joined == 0, join.admitted.isEmpty {
      audit.requests.end(.request(id)) { $0.setOutcome(.failed, because: "no server was joined") }
    }
    guard case .reply(let bytes) = answer, bytes.count > Self.largeReplyBytes else {
      return send(id, api.response(to: answer, for: context))
    }
    guard renderingBytes < Self.renderingBytesMax else {
      return respond(
        id, context, .failure(APIFailure("too many large responses are in progress; try again", status: 429)))
    }
    renderingBytes += bytes.count
    events.append(.work(.render(bytes, id, context, api)))
  }

  /// Larger RPC replies are converted to JSON on another thread.
  private static let largeReplyBytes = 256 << 10
  /// Larger bodies are compressed on another thread. This size takes less than a millisecond.
  private static let largeBodyBytes = 32 << 10
  private static let renderingBytesMax = 256 << 20

  mutating func send(_ id: HTTPRequestID, _ response: HTTPResponse) {
    audit.requests.end(.request(id)) { $0.setOutcome(status: response.status, body: response.body) }
    let exchange = exchanges.end(id)
    if let (request, since) = exchange.logEntry {
      api.log(request, response, took: now.instant - since, into: &effects.log)
    }
    // After the upgrade no HTTP response can be sent, so the error becomes the reason in the close frame.
    if exchange.encoding == .webSocket {
      let reason = String(decoding: response.body, as: UTF8.self)
      return closeWebSocket(id, response.status == 500 ? .internalError : .policyViolation, reason: reason)
    }
    guard exchange.encoding == .gzip, !response.body.isEmpty, renderingBytes < Self.renderingBytesMax
    else { return http.respond(id, response, at: now.instant, effects: &effects) }
    guard response.body.count > Self.largeBodyBytes else {
      return http.respond(id, response.compressed, at: now.instant, effects: &effects)
    }
    // The compressed response comes back here, and is sent as it is because its exchange has ended.
    renderingBytes += response.body.count
    events.append(.work(.compress(response, id)))
  }

  // MARK: Pending calls

  mutating func makeCallID(for host: IPAddress = .loopback) -> LocalCallID {
    defer { nextCall += 1 }
    return LocalCallID(number: nextCall, host: host)
  }

  mutating func beginPendingCall(
    _ id: HTTPRequestID, _ context: APIContext, _ kind: PendingCall.Kind = .reply
  ) -> LocalCallID {
    let call = makeCallID(for: context.host)
    exchanges.beginCall(PendingCall(id: call, request: id, context: context, kind: kind))
    return call
  }

  private mutating func callLocalClient(_ rpc: APIRPC, _ call: LocalCallID) {
    if rpc.method == .clientStatsStats {
      return events.append(.statisticsWanted(StatisticsQuery(requester: .http(call))))
    }
    switch client?.answerLocally(rpc.method.name, rpc.body, at: now.instant) {
    case .reply(let bytes): finish(call, .success(bytes))
    case .error(let text): finish(call, .failure(RPCErrorMessage(text)))
    case nil: start(rpc.method, rpc.body, call)
    }
  }

  /// Starts an RPC on the local server or, if there is none, forwards it through the client to a known server.
  mutating func start(_ method: RPCMethod, _ given: [UInt8], _ call: LocalCallID) {
    let body: [UInt8]
    switch PushRoute(method, given, node: client?.persisted.nodeID) {
    case .servers(let routed): body = routed
    case .ownClient(let request): return events.append(.uploaded(call, request))
    }
    if hasServer {
      server?.call(call, method.name, body, at: now, effects: &effects)
    } else if let id = client?.forward(
      method.name, body: body, from: call.host, deadline: now.instant + Self.apiCallTimeout + method.extraTimeout,
      at: now.instant,
      effects: &effects)
    {
      forwards[id] = call
      // Only blocking queries are cancellable: they would hold a slot for minutes after the caller has disconnected.
      if Self.isBlocking(body) { exchanges.setForward(id, of: call) }
    }
  }

  /// Cancels a call and, if this agent's client has forwarded it to a server, the forwarded request `forward`.
  mutating func cancel(_ call: LocalCallID, forward: ForwardID?) {
    if let forward, forwards.removeValue(forKey: forward) != nil {
      client?.cancel(forward, at: now.instant, effects: &effects)
    }
    server?.cancel(call, effects: &effects)
  }

  private static func isBlocking(_ request: [UInt8]) -> Bool {
    var reader = MessagePackReader(request.bytes)
    do throws(WireError) { return try QueryOptions(&reader).minQueryIndex > 0 } catch { return false }
  }

  /// Starts an RPC on the agent's own behalf, routed like those of the HTTP API. The result arrives as `.answered`.
  public mutating func call(_ method: RPCMethod, _ body: [UInt8], at now: Moment) -> LocalCallID {
    self.now = now
    let call = makeCallID()
    ownCalls.insert(call)
    start(method, body, call)
    return call
  }

  /// Cancels a call that `call(_:_:at:)` has made. No `.answered` event follows.
  public mutating func cancelOwnCall(_ call: LocalCallID, at now: Moment) {
    self.now = now
    guard ownCalls.remove(call) != nil else { return }
    cancel(call, forward: forwards.first { entry in entry.value == call }?.key)
  }

  /// Delivers the result of an RPC to its initiator: the I/O layer, the dashboard or an HTTP request.
  mutating func finish(_ call: LocalCallID, _ result: Result<[UInt8], RPCErrorMessage>) {
    if ownCalls.remove(call) != nil { return events.append(.answered(call, result)) }
    if let ticket = dashboardLinks.remove(.call(call)) {
      return dashboard.handleAnswer(ticket, result.mapError { APIFailure(rpcError: $0.text) }, at: now)
    }
    endAudit(of: call, result)
    guard let pending = exchanges.endCall(call) else { return }
    switch pending.kind {
    case .reply, .list:
      if case .list(let rpc) = pending.kind, case .failure(let error) = result,
        RPCErrorCode(parsing: error.text) == .listNeedsStream
      {
        return open(APIStream(list: rpc), pending.request, pending.context)
      }
      switch result {
      case .success(let bytes): respond(pending.request, pending.context, .reply(bytes))
      case .failure(let error): respond(pending.request, pending.context, .failure(APIFailure(rpcError: error.text)))
      }
    case .health(let answer): respond(pending.request, pending.context, .health(completing(answer, with: result)))
    }
  }

  mutating func answer(_ call: LocalCallID, _ answer: APIAnswer) {
    guard let pending = exchanges.endCall(call) else { return }
    respond(pending.request, pending.context, answer)
  }

  // MARK: Endpoints of the agent

  /// Completes `.reload`. `failure` is the error if the configuration was left unchanged.
  public mutating func reloaded(_ call: LocalCallID, failure: String?, at now: Moment) {
    self.now = now
    answer(call, failure.map { .failure(APIFailure($0, status: 500)) } ?? .done)
  }

  private mutating func forceLeave(_ node: String, prune: Bool, _ id: HTTPRequestID, _ context: APIContext) {
    let outcome = server?.withRegion(at: now, effects: &effects) { region, effects in
      region.forceLeave(node, prune: prune, effects: &effects)
    }
    if outcome == .unknown {
      effects.log.log(.warn, "nomad", "force-leave did nothing: no member has this name, ID or address", ["node": node])
      audit.requests.end(.request(id)) { $0.setOutcome(.failed, because: "there is no such member") }
    }
    respond(id, context, .done)
  }

  private mutating func changeKeyring(_ operation: APIKeyring, _ id: HTTPRequestID, _ context: APIContext) {
    do {
      try server?.requireLeaderOrLocalCaller(for: "the use of the gossip keyring", from: context.host, at: now)
    } catch {
      return respond(id, context, .failure(APIFailure(error.text, status: 500)))
    }
    let change: KeyringOperation
    switch operation {
    case .list: change = .list
    case .install(let key): change = .install(key)
    case .use(let key): change = .use(key)
    case .remove(let key): change = .remove(key)
    }
    let call = beginPendingCall(id, context)
    server?.withRegion(at: now, effects: &effects) { region, effects in
      region.changeKeyring(call, change, effects: &effects)
    }
  }
}

extension HTTPRequest {
  /// Whether reading the body may take more than a few milliseconds. The number of JSON objects matters too,
  /// because defaults expand each `{}` in a job to a whole task group.
  fileprivate var isLarge: Bool { body.count > 64 << 10 || body.count { $0 == UInt8(ascii: "{") } > 256 }
}
