import ACL
import Audit
import Base
import RPC
import Region
import State
import Wire
import Workload

/// Request dispatch: the method table decides whether a request is served, forwarded or held.
extension ServerMachine {
  /// Queries must be small: their bodies are retained while they wait.
  private static let readBytesMax = 64 << 10

  mutating func serve(_ request: Request, _ effects: inout Effects) {
    var request = request
    // Only a request that has waited has a deadline, and it was counted and audited when it first arrived.
    if request.until == nil {
      core.activity.calls.received(request.method, from: request.caller, at: core.now.instant)
      do throws(RequestError) {
        try core.admitSource(of: request.method, request.body, from: core.origin(of: request.caller), &effects)
      } catch {
        return core.fail(request.caller, error.text, &effects)
      }
      if core.configuration.isAudited { core.beginAudit(of: request) }
      if let refusal = core.exceededLimit(of: request) { return core.fail(request.caller, refusal.text, &effects) }
    }
    if request.method == .nodeRegister { core.turnedAwayClients.forget(core.origin(of: request.caller).host) }
    do {
      // A node's registration is first rewritten to include the fingerprint of its TLS key.
      guard request.method == .nodeRegister, let body = try core.registrationWithKey(request) else {
        return try route(&request, &effects)
      }
      var registration = Request(request.caller, request.method, request.name, body.bytes, until: request.until)
      try route(&registration, &effects)
    } catch {
      core.fail(request.caller, RequestError(error).text, &effects)
    }
  }

  /// Checks access, and then serves, forwards or holds the request. All handlers are called from here, apart from those
  /// of streams (`StreamService.route`).
  private mutating func route(_ request: inout Request, _ effects: inout Effects) throws {
    let row = request.method.row
    if case .everyServer(let handler) = row, request.method.permission == .anyone {
      // A ping tells nothing, and a client that gets no answer to it never reads why its requests are refused.
      if request.method != .statusPing { try core.requireUnbanned(core.origin(of: request.caller)) }
      let authorized = try core.authorize(request)
      return try handler(&self, authorized, &effects)
    }
    var reader = MessagePackReader(request.body)
    request.options = try QueryOptions(&reader)
    if request.options.forwarded { reachability.wasReached = true }
    let ownName = core.configuration.region.name
    if case .everyServer = row { request.options.region = ownName }
    // A server's own call to a client, relayed through this server, carries no query options and thus no region.
    if case .client = row, request.method.permission == .server { request.options.region = ownName }
    if request.options.region.isEmpty {
      // An unknown method is reported in preference to a missing region.
      if request.method == .unrecognized { return core.reject(request.caller, request.name, &effects) }
      guard request.method == .statusLeader || request.method == .statusPeers else {
        throw RequestError.refused("missing region for target RPC")
      }
      request.options.region = ownName
    }
    if request.method == .unrecognized {
      try core.admit(unknown: request.name, from: core.origin(of: request.caller))
    } else {
      try core.admit(request.method, request.options, request.body, from: core.origin(of: request.caller))
    }
    // A node asks about the short-lived token that a server gave it in place of a user's token.
    if let token = request.delegationToken {
      let tasks = streams.tasks
      let isInUse = { tasks.values.contains { $0.delegation == token } }
      return try core.resolveDelegationToken(token, to: request, isInUse: isInUse, &effects)
    }
    if request.options.region != ownName { return core.forward(request, toRegion: request.options.region, &effects) }
    if try ACLAuthority.redirectIfNeeded(request, &core, &effects) { return }
    switch row {
    case .everyServer(let handler), .agent(let handler):
      let authorized = try core.authorize(request)
      try handler(&self, authorized, &effects)
    case .anyReplica(let read): try self.read(read, &request, &effects)
    case .leader(let needsRootKey, let handler):
      guard isLeaderElseForward(request, &effects) else { return }
      let authorized = try core.authorize(request)
      // A token that is being deleted must not make a successor, which a list right after the deletion would miss.
      if case .token(let accessor) = authorized.from.identity, core.pending.contains(.token(accessor)) {
        if core.deferIfWritePending(authorized, until: [.token(accessor)], &effects) { return }
      }
      if needsRootKey, core.replica.state.lacksRootKey { return try keyring.hold(authorized, &core, &effects) }
      try checkWrite(request)
      try handler(&self, authorized, &effects)
    case .client(let method):
      let authorized = try core.authorize(request)
      let isForController = method.name.hasPrefix("CSI.Controller")
      let node = isForController ? request.body.text(at: "ControllerNodeID") : request.body.text(at: .nodeID)
      try callClient(method, of: node, authorized, &effects)
    case .clientOfAllocation(let method):
      let authorized = try core.authorize(request)
      let node = try core.replica.state.node(ofAllocation: request.body.text(at: .allocationID))
      try callClient(method, of: "\(node)", authorized, &effects)
    case .nomad, .stream, .nobody: try forwardOrRejectUnsupported(&request, &effects)
    }
  }

  private mutating func read(_ row: ReadRow, _ request: inout Request, _ effects: inout Effects) throws {
    guard request.body.byteCount <= Self.readBytesMax else {
      throw RequestError.refused(
        "the request has \(request.body.byteCount) bytes, the limit is \(Self.readBytesMax)")
    }
    if row.traits.contains(.needsRootKey), core.replica.state.lacksRootKey {
      guard isLeaderElseForward(request, &effects) else { return }
      let authorized = try core.authorize(request)
      return try keyring.hold(authorized, &core, &effects)
    }
    if request.options.allowStale, core.mayAnswerStale(row, request) {
      // The first management token needs no state, and its holder must learn why no cluster forms.
      if row.traits.contains(.ignoresTokenWithoutState), core.lacksState,
        !core.authenticator.isInitialSecret(request.options.authToken, in: core.replica.state)
      {
        request.options.authToken = ""
      }
      let isFollower = if case .leader = core.route { true } else { false }
      do {
        let prepared = try core.prepare(row, request)
        if catalogFeed.subscribers.admit(request, at: prepared.subscription, &core, &effects) { return }
        if !(isFollower && prepared.prefersLeader) { return try core.answer(prepared, request, &effects) }
      } catch let error as RequestError where error.isDenial && isFollower {
        // Fall through to the leader. The token may be newer than our state, or be a secret that only a Nomad leader
        // knows.
      }
    }
    switch core.route {
    case .here where core.isConfirmedLeader(since: request.until):
      let prepared = try core.prepare(row, request)
      try core.answer(prepared, request, &effects)
    case .leader(let address): core.forward(request, to: address, &effects)
    case .here, .noLeader, .notReady: core.hold(request, &effects)
    }
  }

  /// Whether this server leads; otherwise the request is forwarded, or kept until there is a leader.
  ///
  /// A user's write that finds nothing to do, such as stopping an unknown job, is acknowledged without the log. That is
  /// a read, and a leader that may have been deposed must not answer it.
  private mutating func isLeaderElseForward(_ request: borrowing Request, _ effects: inout Effects) -> Bool {
    switch core.route {
    case .here where request.method.audience == .anyone || core.isConfirmedLeader(since: request.until): return true
    case .leader(let address): core.forward(request, to: address, &effects)
    case .here, .noLeader, .notReady: core.hold(request, &effects)
    }
    return false
  }

  private func checkWrite(_ request: borrowing Request) throws(RequestError) {
    if request.method.isNamespacedUserWrite, core.leavesSchedulingToNomad { throw .unsupported }
    if !MessagePackReader(request.body).isWithinDepthLimit, !core.hasPlantedBug(.nestingUnchecked) {
      throw .invalid("the request is nested more than \(MessagePack.writtenDepthMax) levels deep; flatten it")
    }
  }

  /// `System.GarbageCollect`.
  mutating func collectGarbage(_ request: borrowing AuthorizedRequest, _ effects: inout Effects) {
    planning.forceCollection(&core, &effects)
    acl.collect(olderThan: .zero, &core, &effects)
    nodes.collect(downFor: .zero, atOnce: true, &core, &effects)
    core.respond(request.caller, &effects, with: WriteMeta(index: 0))
  }

  /// Handles a method that nomadd does not serve. A follower forwards it, because the leader may be a Nomad server.
  private mutating func forwardOrRejectUnsupported(_ request: inout Request, _ effects: inout Effects) throws {
    // A request for one particular agent is forwarded once at most: the leader may believe that we can reach the agent.
    if request.options.forwarded, RPCService(ofMethod: request.name).addressesOneAgent {
      return core.reject(request.caller, request.name, &effects)
    }
    guard isLeaderElseForward(request, &effects) else { return }
    _ = try core.authorize(request)
    guard case .local = request.caller else { return core.reject(request.caller, request.name, &effects) }
    throw RequestError.coded(
      501, "\(request.name) is not supported by nomadd, which leads this region")
  }

  /// `Agent.Host`, for a node, a server or `leader`.
  mutating func describeHost(_ request: borrowing AuthorizedRequest, _ effects: inout Effects) throws {
    let wanted: AgentRequest = try request.decoded()
    let node = wanted.nodeID
    let name = wanted.serverID
    if !node.isEmpty { return try callClient(.agentHost, of: node, request, &effects) }
    let ownName = core.configuration.region.gossipName
    if name == "leader" {
      guard isLeaderElseForward(request.received, &effects) else { return }
    } else if !name.isEmpty {
      guard let server = core.server(named: name) else { throw RequestError.refused("unknown Nomad server \(name)") }
      if server.gossipName != ownName {
        // The next hop must answer itself. If gossip shows it under a wrong name, it would forward without end.
        var patch = MessagePackPatch()
        patch.set("ServerID") { $0.pack("") }
        var body: [UInt8] = []
        try patch.apply(to: request.body, into: &body)
        let method = request.method
        return core.forward(Request(request.caller, method, method.name, body.bytes), to: server.address, &effects)
      }
    }
    guard let reply = core.configuration.hostReport?.reply(agentID: ownName) else {
      throw RequestError.refused(HostReport.refusal)
    }
    core.respond(request.caller, &effects) { $0.append(contentsOf: reply) }
  }

  // MARK: Requests that a client agent answers

  /// The timeout of a round trip to the client.
  private static let clientCallTimeout = Interval.seconds(10)

  /// Calls a client over the connection that it opened, here or at another server. The node is looked up in our own
  /// state: one that has just registered may be unknown here for a moment, which costs less than asking the leader for
  /// every request.
  private mutating func callClient(
    _ method: RPCMethod, of text: String, _ request: borrowing AuthorizedRequest, _ effects: inout Effects
  ) throws {
    let caller = request.caller
    guard !text.isEmpty else { throw RequestError.refused("Must provide the NodeID") }
    let id = try NodeID(text)
    guard let node = core.replica.state.node(id) else { throw RequestError.refused("Unknown node \(text)") }
    guard let version = BuildNumber(node.version) else {
      throw RequestError.refused("Unable to determine Nomad version")
    }
    guard version >= .firstWithClientRPC else {
      throw RequestError.refused("Node does not support RPC; requires 0.8 or later")
    }
    if let session = core.connection(of: id) {
      let body = try core.delegate(request.method, request.body, of: request.from, to: id, over: session.id).body
      let call = core.rpc.call(
        method, overSession: session.id,
        deadline: core.now.instant + Self.clientCallTimeout + request.method.extraTimeout, at: core.now.instant,
        effects: &effects
      ) { $0.append(contentsOf: body) }
      var relay = Relay(for: caller)
      if method == .allocationsRestart, let target = core.target(.allocation, of: request.body, Caller.Target()) {
        relay.hidesChecks = !request.from.rights.allows(.readJob, in: target.namespace)
      }
      core.calls[call] = .relay(relay)
      return
    }
    let kept = core.retainRequest(request.received, until: core.now.instant + Self.clientCallTimeout)
    let hasStartedLookup = core.connectionLookup(id, for: .newest, &effects) { server, found, effects in
      guard let address = found?.server else { return server.core.fail(caller, ServerCore.noPathToNode, &effects) }
      server.core.forward(Request(caller, kept.method, kept.name, kept.body.bytes), to: address, &effects)
    }
    if !hasStartedLookup { core.fail(caller, ServerCore.noPathToNode, &effects) }
  }

  // MARK: Answers to our own calls

  mutating func handleAnswer(
    to call: CallID, _ outcome: RPCOutcome, in batch: borrowing RPCEventBatch, _ effects: inout Effects
  ) {
    switch core.calls.removeValue(forKey: call) {
    case .relay(let relay):
      core.release(relay)
      relayAnswered(relay, outcome, in: batch, &effects)
    case .then(let finish): finish(&self, outcome.answer(in: batch), &effects)
    case nil: break
    }
  }

  private mutating func relayAnswered(
    _ relay: Relay, _ outcome: RPCOutcome, in batch: borrowing RPCEventBatch, _ effects: inout Effects
  ) {
    switch outcome {
    case .reply(let range):
      core.rememberClient(registeredBy: relay)
      core.clients.recordAnswer(to: relay, error: nil)
      if acl.holdUntilReplicated(batch.bytes(range), to: relay, core) { return }
      core.respond(relay.caller, &effects) { $0.append(contentsOf: batch.bytes(range)) }
    case .remoteError(let range):
      var text = batch.bytes(range).text()
      if relay.hidesChecks, text.hasPrefix(AuditEntry.failedCheckPrefix) {
        text = AuditEntry.failedCheckPrefix + "of a service does not pass again after the restart; read-job shows which"
      }
      core.clients.recordAnswer(to: relay, error: text)
      core.fail(relay.caller, RPCErrorText.relayed(text), &effects)
    case .failure(let failure):
      if let kept = core.relayFailed(relay, failure, &effects) { queue(kept, .held, &effects) }
    }
  }

  // MARK: Waiting

  mutating func serve(_ kept: RequestTable.RetainedRequest, _ effects: inout Effects) {
    serve(Request(kept.caller, kept.method, kept.name, kept.body.bytes, until: kept.until), &effects)
  }

  mutating func queue(_ kept: RequestTable.RetainedRequest, _ stage: Backlog.Stage, _ effects: inout Effects) {
    if backlog.append(kept, stage) {
      if case .local(let id) = kept.caller { backlog.localCalls.insert(id) }
      return
    }
    let text = "too many requests from this address; try again"
    guard case .remote(let id, _) = kept.caller else { return core.fail(kept.caller, text, &effects) }
    core.activity.calls.forget(.remote(id))
    core.audits.end(.request(id)) { $0.setOutcome(.failed) }
    // Close the stream too, or the caller's next request on it would follow at once.
    core.rpc.failAndFinish(id, error: text, at: core.now.instant, effects: &effects)
  }

  /// Serves the next request of the backlog. Returns false if there is none, or if the turn's budget is spent.
  mutating func serveFromBacklog(_ effects: inout Effects) -> Bool {
    guard let (kept, stage) = backlog.next() else { return false }
    if case .remote(let id, _) = kept.caller, !core.rpc.isWaiting(id) { return true }
    if case .local(let id) = kept.caller, backlog.localCalls.remove(id) == nil { return true }
    var request = Request(kept.caller, kept.method, kept.name, kept.body.bytes, until: stage == .new ? nil : kept.until)
    request.wasBlocked = stage == .woken
    if stage == .timedOut { core.answerNow(kept, &effects) } else { serve(request, &effects) }
    return true
  }

  /// Serves a request that waited for an earlier write or for a subsystem. False if there is none, or if the turn's
  /// budget is spent.
  mutating func serveDeferred(_ effects: inout Effects) -> Bool {
    guard core.pending.hasUnblocked || !core.resumed.isEmpty, backlog.budget.admits(),
      var kept = core.pending.next() ?? core.resumed.popFirst()
    else { return false }
    // An emptied slice still holds its storage; this frees it.
    if core.resumed.isEmpty { core.resumed = [] }
    kept.until = core.now.instant + ServerCore.rpcHoldTimeout
    serve(kept, &effects)
    return true
  }

  /// Serves the requests that waited for a leader. Called when the leader, or our own readiness, has changed.
  mutating func retryHeld(_ effects: inout Effects) {
    guard core.route.hasReadyLeader else { return }
    streams.retryHeld(&core, &effects)
    for kept in core.requests.takeHeld() { queue(kept, .held, &effects) }
  }

  mutating func expireRequests(_ effects: inout Effects) {
    let instant = core.now.instant
    if core.requests.held.contains(where: { $0.until <= instant }) {
      let expired = core.requests.takeHeld { $0.until <= instant }
      let report = core.region.quorumReport
      effects.log.logRateLimited(
        .error, "nomad.rpc", "No cluster leader",
        ["requests": "\(expired.count)", "why": report.summary, "remedy": report.remedy], at: instant)
      // A server that restarted from its saved commit index and found no leader serves the requests once more, because
      // it may now answer the stale reads among them by itself.
      let servesAgain = core.region.raft.hasResumedFromCommitMark && !core.replica.hasCaughtUp
      for kept in expired {
        if servesAgain { serve(kept, &effects) } else { core.fail(kept.caller, core.noLeaderText, &effects) }
      }
    }
    for (waiter, kept) in core.requests.takeExpiredBlocked(at: instant) {
      core.replica.watches.unwatch(waiter)
      queue(kept, .timedOut, &effects)
    }
  }

  /// Queues the next batch of blocking queries whose topic has changed.
  mutating func drainWatches(_ effects: inout Effects) -> Bool {
    if core.replica.watches.hasWoken { core.requests.woken += core.replica.watches.takeWoken() }
    guard !core.requests.woken.isEmpty else { return false }
    let batch = core.requests.takeWokenBatch(at: core.now.instant)
    for kept in batch { queue(kept, .woken, &effects) }
    return !batch.isEmpty
  }
}

extension RPCMethod {
  /// Whether the method is a user's write in a namespace. Deregistering a service does not count, because clients must
  /// always be able to do that.
  fileprivate var isNamespacedUserWrite: Bool {
    switch permission {
    case .namespace, .variables: audience != .anyone
    default: false
    }
  }
}

extension RPCOutcome {
  fileprivate func answer(in batch: borrowing RPCEventBatch) -> PeerResponse {
    switch self {
    case .reply(let range): .reply(batch.bytes(range).copy())
    case .remoteError(let range): .refused(batch.bytes(range).text())
    case .failure(let failure): .none(failure.text(address: nil))
    }
  }
}
