import ACL
import Base
import RPC
import Region
import State
import Wire

/// Request dispatch: the method table decides whether a request is served, forwarded or held.
extension ServerMachine {
  /// Queries must be small: their bodies are retained while they wait.
  private static let maximumReadBytes = 64 << 10

  mutating func serve(_ request: Request, _ effects: inout Effects) {
    var request = request
    let row = request.method.row
    if request.until == nil { core.activity.calls.received(request.method, from: request.caller, at: core.now.instant) }
    if case .everyServer(let endpoint) = row.answerer {
      return status.answer(endpoint, request, &core, &effects)
    }
    do throws(WireError) {
      var reader = MessagePackReader(request.body)
      request.options = try QueryOptions(&reader)
    } catch {
      return core.fail(request.caller, "msgpack decode error: \(error)", &effects)
    }
    let own = core.configuration.region.name
    if request.options.region.isEmpty {
      // Go's dispatcher looks for the method before anybody asks for a region.
      if request.method == .unrecognized { return core.reject(request.caller, request.name, &effects) }
      guard request.method == .statusLeader || request.method == .statusPeers else {
        return core.fail(request.caller, "missing region for target RPC", &effects)
      }
      request.options.region = own
    }
    if let refusal = core.refusal(of: request) { return core.fail(request.caller, refusal, &effects) }
    if request.options.region != own { return core.forward(request, toRegion: request.options.region, &effects) }
    if request.method.needsRootKey, core.lacksRootKey {
      if let request = routeToLeader(request, &effects) { core.awaitRootKey(request, &effects) }
      return
    }
    switch row.answerer {
    case .everyServer: break
    case .anyReplica(let endpoint): read(endpoint, request, &effects)
    case .leader(let endpoint):
      if let request = routeToLeader(request, &effects) { write(endpoint, request, &effects) }
    case .agent: describeHost(request, &effects)
    case .client: callClient(of: request.text("NodeID"), request, &effects)
    case .clientOfAllocation: callClientOfAllocation(request, &effects)
    case .nomad, .stream, .nobody: refuseUnlessLed(request, &effects)
    }
  }

  private mutating func read(_ endpoint: ReadEndpoint, _ request: borrowing Request, _ effects: inout Effects) {
    guard request.body.byteCount <= Self.maximumReadBytes else {
      return core.fail(
        request.caller, "the request has \(request.body.byteCount) bytes, the limit is \(Self.maximumReadBytes)",
        &effects)
    }
    if request.options.allowStale, core.answerFromBeforeRestart(endpoint, request, &effects) { return }
    if request.options.allowStale, core.mayAnswerStale(endpoint, request), !core.leaderMayKnowDeployment(of: request) {
      return core.answer(endpoint, request, &effects)
    }
    switch core.route {
    case .here where core.isConfirmedLeader(since: request.until): core.answer(endpoint, request, &effects)
    case .leader(let address): core.forward(request, to: address, &effects)
    case .here, .nobody, .notReady: core.hold(request, &effects)
    }
  }

  /// Returns the request if this server leads; otherwise it is forwarded, or kept until there is a leader.
  @_lifetime(copy request)
  private mutating func routeToLeader(_ request: Request, _ effects: inout Effects) -> Request? {
    switch core.route {
    case .here where request.method.audience == .anyone || core.isConfirmedLeader(since: request.until):
      return request
    case .leader(let address): core.forward(request, to: address, &effects)
    case .here, .nobody, .notReady: core.hold(request, &effects)
    }
    return nil
  }

  private mutating func write(_ endpoint: WriteEndpoint, _ request: borrowing Request, _ effects: inout Effects) {
    if request.method.changesWork,
      core.leavesSchedulingToNomad
    {
      return core.fail(request.caller, RequestError.unsupported.text, &effects)
    }
    if !MessagePackReader(request.body).isShallow, !core.rehearses(.nestingUnchecked) {
      let text = "the request is nested more than \(MessagePack.maximumWrittenDepth) levels deep; flatten it"
      return core.fail(request.caller, RPCErrorText.coded(400, text), &effects)
    }
    switch endpoint {
    case .node(let endpoint): nodes.answer(endpoint, request, &core, &effects)
    case .operators(let endpoint):
      if endpoint == .collectGarbage { planning.forceCollection(&core, &effects) }
      operators.answer(endpoint, request, &nodes, &core, &effects)
    case .job(let endpoint): JobService().answer(endpoint, request, &core, &effects)
    case .catalog(let endpoint): core.write(catalog: endpoint, request, &effects)
    case .jobPlan: planning.dryRun(request, &core, &effects)
    case .allocationReport:
      core.rememberClient(request)
      AllocationService().report(request, &core, &effects)
    case .evaluationDelete: core.deleteEvaluations(request, &effects)
    case .deriveToken: AllocationService().refuseToken(request, &core, &effects)
    case .allocationStop: AllocationService().stop(request, &core, &effects)
    case .deployment(let endpoint): DeploymentService().answer(endpoint, request, &core, &effects)
    case .dequeueEvaluation: evaluations.dequeue(request, &core, &effects)
    }
  }

  /// A method that nomadd does not serve. The leader may be a Nomad server, which does.
  private mutating func refuseUnlessLed(_ request: borrowing Request, _ effects: inout Effects) {
    // What is meant for one agent is forwarded once at most: the leader may believe that we can reach the agent.
    if request.options.forwarded, RPCMethod.isForOneAgent(request.name) {
      return core.reject(request.caller, request.name, &effects)
    }
    guard let request = routeToLeader(copy request, &effects) else { return }
    guard case .local = request.caller else { return core.reject(request.caller, request.name, &effects) }
    core.fail(
      request.caller,
      RPCErrorText.coded(501, "\(request.name) is not supported by nomadd, which leads this region"), &effects)
  }

  /// `Agent.Host`, for a node, a server or `leader`.
  private mutating func describeHost(_ request: borrowing Request, _ effects: inout Effects) {
    let (node, name) = (request.text("NodeID"), request.text("ServerID"))
    if !node.isEmpty { return callClient(of: node, request, &effects) }
    let own = core.configuration.region.gossipName
    if name == "leader" {
      guard case .some = routeToLeader(copy request, &effects) else { return }
    } else if !name.isEmpty {
      guard let server = core.server(named: name) else {
        return core.fail(request.caller, "unknown Nomad server \(name)", &effects)
      }
      if server.gossipName != own { return core.forward(request, to: server.address, &effects) }
    }
    guard let reply = core.configuration.hostReport?.reply(agentID: own) else {
      return core.fail(request.caller, HostReport.refusal, &effects)
    }
    core.respond(request.caller, &effects) { $0.append(contentsOf: reply) }
  }

  // MARK: Requests that a client agent answers

  /// For the round trip to the client.
  private static let clientCallTimeout = Interval.seconds(10)

  /// Calls a client over the connection that it opened, here or at another server. The node is looked up in our own
  /// state: one that has just registered may be unknown here for a moment, which costs less than asking the leader for
  /// every request.
  private mutating func callClient(of text: String, _ request: borrowing Request, _ effects: inout Effects) {
    let caller = request.caller
    guard !text.isEmpty else { return core.fail(caller, "Must provide the NodeID", &effects) }
    let unknown = "Unknown node \(text)"
    let id: NodeID
    do throws(NodeIDError) { id = try NodeID(text) } catch { return core.fail(caller, error.text, &effects) }
    guard let node = core.replica.state.node(id) else { return core.fail(caller, unknown, &effects) }
    guard let version = BuildNumber(node.version) else {
      return core.fail(caller, "Unable to determine Nomad version", &effects)
    }
    guard version >= .firstWithClientRPC else {
      return core.fail(caller, "Node does not support RPC; requires 0.8 or later", &effects)
    }
    if let session = core.clients.session(of: id) {
      let body = request.body
      let call = core.rpc.call(
        request.method.nameAtClient, overSession: session.id,
        deadline: core.now.instant + Self.clientCallTimeout + request.method.extraTime, at: core.now.instant,
        effects: &effects
      ) { $0.append(contentsOf: body) }
      core.calls[call] = .relay(Relay(for: caller))
      return
    }
    let kept = core.keep(request, until: core.now.instant + Self.clientCallTimeout)
    if !core.survey(id, for: .call(kept), &effects) { core.fail(caller, "No path to node", &effects) }
  }

  private mutating func callClientOfAllocation(_ request: borrowing Request, _ effects: inout Effects) {
    switch core.node(ofAllocation: request.text("AllocID")) {
    case .success(let node): callClient(of: "\(node)", request, &effects)
    case .failure(let error): core.fail(request.caller, error.text, &effects)
    }
  }

  // MARK: Answers to our own calls

  mutating func handleAnswer(
    to call: CallID, _ outcome: RPCOutcome, in batch: borrowing RPCEventBatch, _ effects: inout Effects
  ) {
    switch core.calls.removeValue(forKey: call) {
    case .relay(let relay):
      core.release(relay)
      relayAnswered(relay, outcome, in: batch, &effects)
    case .survey(let id, let server):
      var connection: ConnectionSurveys.Connection?
      if case .reply(let range) = outcome { connection = .init(batch.bytes(range), server: server) }
      surveyAnswered(id, connection, &effects)
    case .legacyKey: if case .reply(let range) = outcome { core.legacyKeyFetched(batch.bytes(range), &effects) }
    case .surveyPing(let id, let peer):
      surveyAnswered(id, outcome.isAnswer ? .init(server: nil, since: .zero, peer: peer) : nil, &effects)
    case .ping(let caller, let since, let peer):
      core.respondConnection(caller, since: outcome.isAnswer ? since : nil, peer: peer, &effects)
    case .region(let purpose):
      let answer: PeerAnswer =
        switch outcome {
        case .reply(let range): .reply(batch.bytes(range).copy())
        case .remoteError(let range): .refused(batch.bytes(range).text())
        case .failure(let failure): .none(failure.text(address: nil))
        }
      core.region.handleAnswer(answer, to: purpose, effects: &effects)
    case nil: break
    }
  }

  private mutating func relayAnswered(
    _ relay: Relay, _ outcome: RPCOutcome, in batch: borrowing RPCEventBatch, _ effects: inout Effects
  ) {
    switch outcome {
    case .reply(let range):
      core.clients.noteAnswer(to: relay, error: nil)
      core.respond(relay.caller, &effects) { $0.append(contentsOf: batch.bytes(range)) }
    case .remoteError(let range):
      let text = batch.bytes(range).text()
      core.clients.noteAnswer(to: relay, error: text)
      core.fail(relay.caller, RPCErrorText.relayed(text), &effects)
    case .failure(let failure):
      if let kept = core.relayFailed(relay, failure, &effects) { queue(kept, .held, &effects) }
    }
  }

  private mutating func surveyAnswered(
    _ id: SurveyID, _ connection: ConnectionSurveys.Connection?, _ effects: inout Effects
  ) {
    guard let (purpose, found) = core.surveys.answered(id, connection) else { return }
    switch purpose {
    case .call(let kept):
      guard let server = found?.server else { return core.fail(kept.caller, "No path to node", &effects) }
      core.forward(Request(kept.caller, kept.method, kept.name, kept.body.bytes), to: server, &effects)
    case .stream(let id): streams.clientSurveyed(id, at: found?.server, &core, &effects)
    case .heartbeat(let id): nodes.heartbeatSurveyed(id, isConnected: found != nil, &core, &effects)
    case .clone(let id):
      for kept in nodes.cloneSurveyed(id, aliveAt: found?.peer, &core, &effects) { serve(kept, &effects) }
    }
  }

  // MARK: Waiting

  mutating func serve(_ kept: RequestTable.Kept, _ effects: inout Effects) {
    serve(Request(kept.caller, kept.method, kept.name, kept.body.bytes, until: kept.until), &effects)
  }

  mutating func queue(_ kept: RequestTable.Kept, _ stage: Backlog.Stage, _ effects: inout Effects) {
    if backlog.append(kept, stage) {
      if case .local(let id) = kept.caller { backlog.localCalls.insert(id) }
      return
    }
    let text = "too many requests from this address; try again"
    guard case .remote(let id, _) = kept.caller else { return core.fail(kept.caller, text, &effects) }
    core.activity.calls.forget(.remote(id))
    // Otherwise the next request of the stream would follow at once.
    core.rpc.failAndFinish(id, error: text, at: core.now.instant, effects: &effects)
  }

  /// False if there is none, or no time for one.
  mutating func serveFromBacklog(_ effects: inout Effects) -> Bool {
    guard let (kept, stage) = backlog.next() else { return false }
    if case .remote(let id, _) = kept.caller, !core.rpc.isWaiting(id) { return true }
    if case .local(let id) = kept.caller, backlog.localCalls.remove(id) == nil { return true }
    var request = Request(kept.caller, kept.method, kept.name, kept.body.bytes, until: stage == .new ? nil : kept.until)
    request.wasBlocked = stage == .woken
    if stage == .timedOut { core.answerNow(kept, &effects) } else { serve(request, &effects) }
    return true
  }

  /// Serves a write that waited for an earlier one. False if there is none, or no time for one.
  mutating func serveDeferred(_ effects: inout Effects) -> Bool {
    guard core.pending.hasReleased || core.drafts.hasNext, backlog.budget.admits(),
      var kept = core.pending.next() ?? core.drafts.next()
    else { return false }
    kept.until = core.now.instant + ServerCore.leaderHold
    serve(kept, &effects)
    return true
  }

  /// Serves what waited for a leader. Called when the leader, or our own readiness, has changed.
  mutating func retryHeld(_ effects: inout Effects) {
    guard core.route.isOpen else { return }
    streams.retryHeld(&core, &effects)
    for kept in core.requests.takeHeld() { queue(kept, .held, &effects) }
  }

  mutating func expireRequests(_ effects: inout Effects) {
    let instant = core.now.instant
    if core.requests.held.contains(where: { $0.until <= instant }) {
      let expired = core.requests.takeHeld { $0.until <= instant }
      let report = core.region.quorumReport
      effects.log.logSparingly(
        .error, "nomad.rpc", "No cluster leader",
        ["requests": "\(expired.count)", "why": report.summary, "remedy": report.remedy], at: instant)
      for kept in expired { core.fail(kept.caller, core.noLeaderText, &effects) }
    }
    for (waiter, kept) in core.requests.takeExpiredBlocked(at: instant) {
      core.replica.watches.unwatch(waiter)
      queue(kept, .timedOut, &effects)
    }
  }

  /// Blocking queries whose topic has changed.
  mutating func drainWatches(_ effects: inout Effects) -> Bool {
    if core.replica.watches.hasWoken { core.requests.woken += core.replica.watches.takeWoken() }
    guard !core.requests.woken.isEmpty else { return false }
    let batch = core.requests.takeWokenBatch(at: core.now.instant)
    for kept in batch { queue(kept, .woken, &effects) }
    return !batch.isEmpty
  }
}

extension RPCMethod {
  /// A user's change in a namespace. Not the removal of a service, which clients must always be able to do.
  fileprivate var changesWork: Bool {
    switch permission {
    case .namespace, .variables: audience != .anyone
    default: false
    }
  }
}

extension RPCOutcome {
  /// The peer said something, so it is alive.
  fileprivate var isAnswer: Bool { if case .failure = self { false } else { true } }
}
