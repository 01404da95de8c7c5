import ACL
import Base
import RPC
import Wire
import Workload

/// A client agent. It registers its node, sends heartbeats, keeps its server list current, also from lists that servers
/// push, and decides which tasks run on its host. Does no I/O.
///
/// Calling order: the I/O layer passes each input to the matching `handle...` method and calls `handleTimeout` when
/// `deadline` has passed; after each call it takes `takeEvents()`. To start, call `handleTimeout` once after `init`.
///
/// Each component owns its state and sees only `ClientCore`. This file contains only the wiring between the components.
/// They are private, so that no extension in another file can change them.
public struct ClientMachine: Sendable {
  private(set) var core: ClientCore
  private(set) var heartbeats: Heartbeats
  /// `poll` watches the list of this node's allocations, and `pull` fetches those that have changed.
  private var poll = AllocationPoll()
  private var pull = AllocationPull()
  private var reports = AllocationReports()
  private var peerQueries = PeerQueries()
  private var catalog = ServiceCatalog()
  private(set) var watches = TemplateWatches()
  private var rootKeys = RootKeyWatch()
  private(set) var restarts = RestartRequests()
  private(set) var drain: DrainProgress?
  private var forwards = Forwards()
  private(set) var streams = ForwardedStreams()
  private(set) var servedStreams = ServedStreams()
  private(set) var access = AccessCheck()
  private(set) var volumes: HostVolumes
  private var csi: CSIMounts
  private var gate = NodeCallGate()
  private var batch = RPCEventBatch()

  /// The first round is due immediately. Known servers are the configured addresses and the persisted list; the first
  /// events ask for the names to be resolved.
  public init(
    configuration: ClientConfiguration, restoring persisted: ClientPersistedState, at now: Instant,
    effects: inout Effects
  ) {
    core = ClientCore(configuration, persisted, at: now)
    volumes = HostVolumes(&core)
    csi = CSIMounts(&core)
    heartbeats = Heartbeats(&core, &effects)
  }

  /// Removes and returns the events that the I/O layer must handle, in order.
  public mutating func takeEvents() -> [ClientEvent] {
    defer { core.events.removeAll() }
    return core.events
  }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? {
    guard !core.isStopped else { return core.rpc.deadline }
    return earliest(of: [
      core.rpc.deadline, heartbeats.deadline, poll.query.nextAt, pull.nextAt, reports.nextAt, drain?.deadline,
      core.allocations.checks.deadline, catalog.deadline, servedStreams.checkAt, advanceDeadline,
    ])
  }

  private var advanceDeadline: Instant? {
    // A call can fail immediately, and its event must not wait for the next packet.
    if core.rpc.hasEvents { return core.now }
    let allocations = core.allocations.deadline
    return earliest(of: [
      allocations, peerQueries.deadline, watches.deadline, restarts.deadline, volumes.deadline, csi.deadline,
    ])
  }

  // MARK: Input

  /// Updates both clocks, since task events carry wall-clock time. Call it once per turn.
  public mutating func synchronise(_ now: Moment) { core.clock = now }

  /// A connection that the client requested is open.
  public mutating func handleConnected(_ id: ConnectionID, at now: Instant, effects: inout Effects) {
    if heartbeats.probes.owns(id) { return heartbeats.probes.handleConnected(id, effects: &effects) }
    if heartbeats.distances.owns(id) { return heartbeats.endDistanceProbe(id, connectedAt: now, &core, &effects) }
    core.rpc.handleConnected(id, at: now, effects: &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// The handshake with a server has succeeded; `handleConnected` follows.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, at now: Instant) {
    core.rpc.handleSecured(id, peer, at: now)
  }

  /// Bytes have arrived on one of the client's connections.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    if heartbeats.probes.owns(id) {
      heartbeats.probes.handleReceived(id, bytes, at: now, effects: &effects)
      return heartbeats.logFindings(&core, &effects)
    }
    core.rpc.handleReceived(id, bytes, at: now, effects: &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// One of the client's connections has ended, or could not be opened.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects
  ) {
    if heartbeats.probes.owns(id) {
      heartbeats.probes.handleDisconnected(id, at: now, effects: &effects)
      return heartbeats.logFindings(&core, &effects)
    }
    if heartbeats.distances.owns(id) { return heartbeats.endDistanceProbe(id, connectedAt: nil, &core, &effects) }
    core.rpc.handleDisconnected(id, end, at: now, effects: &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// The result of resolving a name; an empty list means that it failed.
  public mutating func handleResolved(
    _ name: String, _ addresses: [SocketAddress], at now: Instant, effects: inout Effects
  ) {
    core.advance(to: now)
    heartbeats.recordResolved(name, addresses, &core, &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// Replaces the RPC addresses from Consul, which are tried when all others have failed.
  public mutating func handleServerHints(_ addresses: [SocketAddress], at now: Instant) {
    core.advance(to: now)
    if needsServers { heartbeats.recordHints(addresses, core) }
  }

  /// Call it when `deadline` has passed, at most once per event loop turn: it renews the `WorkMeter` budget.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    core.allocations.remainingBudget = WorkMeter.turnLimit
    core.rpc.handleTimeout(at: now, effects: &effects)
    dispatchRPCEvents(at: now, effects: &effects)
    guard !core.isStopped else { return }
    if let due = drain?.deadline, now >= due {
      let duties = duties
      follow(drain?.advance(isReporting: reports.call != nil, duties, &core, &effects), &effects)
    }
    heartbeats.handleTimeout(&core, &effects)
    if poll.query.isDue(at: now) { poll.start(&core, &effects) }
    if let due = pull.nextAt, now >= due { pull.start(&core, &effects) }
    if let due = advanceDeadline, now >= due { advanceAllocations(&effects) }
    publishChanges(of: core.advanceChecks(&effects), &effects)
    if let due = servedStreams.checkAt, now >= due { servedStreams.checkAll(&access, &core, &effects) }
    if let due = reports.nextAt, now >= due { reports.send(&core, &effects) }
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// Restores what `.storeAllocation` wrote in the agent's previous run. Call it once, right after `init`.
  ///
  /// `traces` are all allocations that have left files or tasks on this host. For those without a readable record, the
  /// servers decide: their tasks are either recovered or removed.
  public mutating func restore(
    allocations records: [[UInt8]], traces: Set<AllocationID> = [], at now: Moment, effects: inout Effects
  ) {
    core.clock = now
    core.emit(core.allocations.restore(records, traces: traces, at: now, &effects))
    advanceAllocations(&effects)
  }

  /// Handles the outcome of a `.task` directive, or a report about a running task.
  public mutating func handleTask(_ id: TaskID, _ report: TaskReport, at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now) else { return }
    core.allocations.handle(report, of: id, at: core.clock, &effects)
    let isDeferred = core.allocations.deferAdvancing(after: report, of: id.allocation, at: now)
    if !isDeferred { advanceAllocations(only: id.allocation, &effects) }
  }

  // MARK: Commands

  /// Forwards a request to a server; `body` is its encoded argument. If the server cannot be reached, so that nothing
  /// was sent, the next one is tried; any other result is reported. The answer arrives as `.answered`.
  public mutating func forward(
    _ method: String, body: [UInt8], from: IPAddress? = nil, deadline: Instant, at now: Instant, effects: inout Effects
  ) -> ForwardID {
    core.advance(to: now)
    return forwards.start(method, body: body, from: from, deadline: deadline, &core, &effects)
  }

  /// Cancels a forward; no event follows.
  public mutating func cancel(_ id: ForwardID, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    forwards.cancel(id, &core, &effects)
  }

  /// Replaces the server list with an operator's until a server sends its own. `.serversTried` follows.
  public mutating func setServers(_ list: [SocketAddress], at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    heartbeats.setServers(list, &core, &effects)
  }

  /// Starts `drain_on_shutdown`, and `.drained` follows. Returns false if that is not configured, or if the servers
  /// reject this agent as a duplicate of its node.
  public mutating func beginDrain(at now: Instant, effects: inout Effects) -> Bool {
    drain = drain ?? DrainProgress(draining: core, at: now, &effects)
    return isDraining
  }

  /// Tells the servers that the host goes away, and stops all tasks until the agent starts again. `.drained` follows.
  /// Returns false if there is nothing to stop or to hand over.
  public mutating func stopTasks(at now: Instant) -> Bool {
    let duties = duties
    if drain == nil { drain = DrainProgress(stoppingTasksOf: &core, duties, at: now) }
    if isDraining { setAttributes([NodeAttribute(Node.shutdownAttribute, "true")], of: .shutdown, at: now) }
    return isDraining
  }

  /// Stops all activity; no event follows. The node record stays and goes down when heartbeats are missed.
  public mutating func stop(at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    core.isStopped = true
    core.cancel(drain.take()?.call, &effects)
    heartbeats.stop(&core, &effects)
    poll.stop(&core, &effects)
    pull.cancel(&core, &effects)
    peerQueries.stop(&core, &effects)
    csi.cancelCalls(&core, &effects)
    reports.stop(&core, &effects)
    catalog.stop(&core, &effects)
    watches.stop(&core, &effects)
    rootKeys.stop(&core, &effects)
    forwards.stop(&core, &effects)
    access.stop(&core, &effects)
    streams.stop(&core, &effects)
    servedStreams.stop(&core, &effects)
    core.events = []
  }

  // MARK: The node

  /// Continues with a new identity, in answer to `.newIdentityNeeded`. Both arguments are UUIDs of 36 characters.
  public mutating func adopt(nodeID: String, secretID: String, at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now) else { return }
    poll.stop(&core, &effects)
    heartbeats.adopt(nodeID: nodeID, secretID: secretID, &core, &effects)
    volumes = HostVolumes(&core)
  }

  /// Registers the node as `node` describes it, after the host's name, addresses or devices have changed.
  public mutating func setHost(_ node: NodeDescription, at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now), heartbeats.updateHost(node, &core, &effects) else { return }
    dispatchRPCEvents(at: now, effects: &effects)
    core.servers.forgetFailures()
    heartbeats.restartRound(&core, &effects)
  }

  /// Applies a changed `tls` block to new connections, and to the node's description.
  public mutating func setSecurity(
    _ security: RPCSecurity?, servesHTTPS: Bool, at now: Instant, effects: inout Effects
  ) {
    core.rpc.setSecurity(security)
    heartbeats.probes.forgetAll()
    guard advanceClock(at: now), servesHTTPS != configuration.node.isTLSEnabled else { return }
    core.configuration.node.isTLSEnabled = servesHTTPS
    heartbeats.markNodeChanged(core)
  }

  /// Call it after `setSecurity` if the new certificate has another key.
  public mutating func handleKeyReplaced(at now: Instant, effects: inout Effects) {
    if advanceClock(at: now) { heartbeats.registerNewKey(&core, &effects) }
  }

  /// Handles a new driver fingerprint. Re-registers the node if anything changed.
  public mutating func setDrivers(_ list: [NodeDriver], at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now), list != heartbeats.drivers else { return }
    heartbeats.drivers = list
    heartbeats.applyAttributes(list.flatMap(\.attributes), &core)
  }

  /// Handles a new fingerprint of Consul or Vault. Re-registers the node if anything changed.
  public mutating func setAttributes(_ attributes: [NodeAttribute], of source: AttributeSource, at now: Instant) {
    guard advanceClock(at: now), attributes != heartbeats.fingerprints[source] else { return }
    heartbeats.fingerprints[source] = attributes
    if source == .consul { core.allocations.advancesAt = now }
    heartbeats.applyAttributes(attributes, &core)
  }

  /// Handles a new fingerprint of the plugins for volumes. Re-registers the node if anything changed.
  public mutating func setVolumePlugins(_ attributes: [NodeAttribute], at now: Instant) {
    guard advanceClock(at: now), attributes != core.volumePlugins else { return }
    core.volumePlugins = attributes
    heartbeats.applyAttributes(attributes, &core)
  }

  /// Handles the outcome of a `.volume` directive for the volume with this ID.
  public mutating func handleVolume(_ id: String, _ outcome: VolumeOutcome, at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now) else { return }
    volumes.finish(id, outcome, &core, &effects)
    advanceAllocations(&effects)
  }

  /// Handles the outcome of the `.csi` directive with this number.
  public mutating func handleCSI(_ number: Int, _ outcome: CSIOutcome, at now: Instant, effects: inout Effects) {
    guard advanceClock(at: now) else { return }
    csi.finish(number, outcome, &core, &effects)
    advanceAllocations(&effects)
  }

  // MARK: Requests

  /// Resolves `token` from the cache. On a miss, returns nil, and `.tokenResolved` follows.
  public mutating func caller(presenting token: String, at now: Instant, effects: inout Effects) -> Caller? {
    core.advance(to: now)
    defer { dispatchRPCEvents(at: now, effects: &effects) }
    return access.tokens.caller(token, &core, &effects)
  }

  /// Answers an HTTP API call locally, without a server. Nil if it is not about this node.
  public mutating func answerLocally(_ name: String, _ body: [UInt8], at now: Instant) -> ForwardAnswer? {
    guard let method = RPCMethod(rawValue: name), method.isAboutNode, advanceClock(at: now),
      let request = try? HostRequest(decoding: body.bytes),
      request.node == persisted.nodeID || (request.node.isEmpty && method != .agentHost)
    else { return nil }
    return request.serve(method, &heartbeats, &core)
  }

  /// Answers a server's request. Ignored when the request is gone.
  public mutating func answer(_ request: RequestID, _ answer: ForwardAnswer, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    if volumes.finishOrder(request, answer, &core, &effects), !core.isStopped { advanceAllocations(&effects) }
    core.answer(request, answer, &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  // MARK: Streams

  /// Opens a streaming RPC here, if this client `serves` it, or else at the first reachable server. `.streamBytes`
  /// events and one `.streamEnded` follow.
  public mutating func openStream(
    _ method: RPCMethod, request: [UInt8], input: [UInt8] = [], at now: Instant, effects: inout Effects
  ) -> ForwardID {
    let id = core.makeForwardID()
    let isOwn = serves(method, request: request)
    if !advanceClock(at: now) || (core.servers.isEmpty && !isOwn) {
      core.emit(.streamEnded(id, "no servers"))
    } else if let streamRefusal {
      core.emit(.streamEnded(id, RPCErrorText.coded(429, streamRefusal)))
    } else if isOwn {
      servedStreams.open(FileReaderID(.own(id)), method)
      sendStream(id, request + input, at: now, effects: &effects)
    } else {
      streams.open(id, method, input: request + input, &core, &effects)
    }
    return id
  }

  private var streamRefusal: String? { configuration.rpc.streams.refusal(open: streams.count + servedStreams.count) }

  /// Closes a stream whose caller is gone; no event follows.
  public mutating func closeStream(_ id: ForwardID, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    streams.close(id, &core, &effects)
    servedStreams.forget(FileReaderID(.own(id)), &core)
  }

  /// Sends more input over an open stream.
  public mutating func sendStream(_ id: ForwardID, _ bytes: [UInt8], at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    streams.send(id, bytes, &core, &effects)
    servedStreams.receive(bytes.bytes, from: FileReaderID(.own(id)), &access, &core, &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// Reports that an `alloc exec` command has consumed or discarded `count` more bytes of its input.
  public mutating func recordRead(_ count: Int, by id: FileReaderID, at now: Instant, effects: inout Effects) {
    if advanceClock(at: now) { servedStreams.recordRead(count, by: id, &core, &effects) }
  }

  /// Pauses or resumes the sender of a stream. Data in flight still arrives.
  public mutating func pauseStream(_ id: ForwardID, _ isPaused: Bool, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    streams.pause(id, isPaused, &core, &effects)
    servedStreams.pause(FileReaderID(.own(id)), isPaused, &core)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  /// Sends a chunk of a file, of a program's output or of the agent's log. After a result of false, wait for `.resume`
  /// before sending more. The agent's log need not wait, and drops lines instead.
  public mutating func sendFile(_ id: FileReaderID, _ payload: [UInt8], at now: Instant, effects: inout Effects) -> Bool
  {
    core.advance(to: now)
    defer { dispatchRPCEvents(at: now, effects: &effects) }
    return servedStreams.send(payload, to: id, &core, &effects)
  }

  /// Ends the stream of `sendFile`. A `.close` directive may still follow.
  public mutating func endFile(_ id: FileReaderID, _ failure: FileFailure?, at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    servedStreams.end(id, failure, &core, &effects)
    dispatchRPCEvents(at: now, effects: &effects)
  }

  // MARK: Between the components

  /// Advances the clock. False after `stop`.
  private mutating func advanceClock(at now: Instant) -> Bool {
    core.advance(to: now)
    return !core.isStopped
  }

  /// Advances every allocation, or `only` one, and updates the volumes, queries and reports that depend on them.
  private mutating func advanceAllocations(only: AllocationID? = nil, _ effects: inout Effects) {
    // This is a deliberate bug that only simulation tests turn on.
    if configuration.has(.skipsRestartPauses) { core.allocations.skipRestartPauses(at: core.now) }
    core.emit(core.allocations.advanceAllocations(only: only, at: core.clock, &effects))
    volumes.advance(&core, &effects)
    if csi.advance(only: only, &core, &effects) || volumes.isChanged { heartbeats.markNodeChanged(core) }
    volumes.isChanged = false
    peerQueries.update(&core, &effects)
    publishChanges(of: only.map { [$0] }, &effects)
  }

  /// Updates the service catalogs, watches, restart requests and reports for these allocations, or for all if nil.
  private mutating func publishChanges(of ids: [AllocationID]?, _ effects: inout Effects) {
    catalog.update(ids, &core, &effects)
    let registering = { [catalog] in catalog.registeringAllocations }
    watches.update(registering: registering(), &core, &effects)
    restarts.answer(registering: registering(), &core, &effects)
    catalog.updateConsul(after: ids, &core)
    reports.schedule(core)
  }

  /// Passes RPC and heartbeat events to the components until none are left.
  private mutating func dispatchRPCEvents(at now: Instant, effects: inout Effects) {
    core.advance(to: now)
    dispatchPendingEvents(&effects)
    while core.rpc.hasEvents {
      // The batch is swapped out and back to reuse its buffers while the handlers mutate `self`.
      var taken = RPCEventBatch()
      swap(&taken, &batch)
      core.rpc.takeEvents(into: &taken)
      for event in taken.events {
        handle(event, taken, at: now, effects: &effects)
        dispatchPendingEvents(&effects)
      }
      taken.removeAll()
      swap(&taken, &batch)
    }
  }

  private mutating func dispatchPendingEvents(_ effects: inout Effects) {
    while !access.tokens.outcomes.isEmpty {
      let (token, error) = access.tokens.outcomes.removeFirst()
      if let actor = access.tokens.actor(presenting: token) { core.changeAudits { $0.attribute(token, to: actor) } }
      for call in access.release(token) {
        if let error { core.answer(call.id, .error(error), &effects) } else { serve(call, &effects) }
      }
      servedStreams.handleTokenResolved(token, error: error, &access, &core, &effects)
      core.emit(.tokenResolved(token: token, error: error))
    }
    while !heartbeats.pendingEvents.isEmpty {
      switch heartbeats.pendingEvents.removeFirst() {
      case .registered:
        // Servers may have marked this node's allocations as lost in the meantime.
        core.allocations.reportAll()
        reports.schedule(core)
        catalog.registerAgain(core)
        // No allocation is fetched while the node is not registered, and no further list may come to trigger the fetch.
        if core.allocations.hasServerAnswered, !poll.requiresLeader { pull.follow(&core, &effects) }
      case .mayHaveBeenDown: catalog.registerAgain(core)
      case .answered(let server, let hasMoved):
        poll.follow(to: server, &core, &effects)
        watches.renewInvalidIdentities(core)
        rootKeys.resume(hasServerChanged: hasMoved, &core, &effects)
        guard hasMoved else { break }
        // Requests that were waiting for a server, or are pending at the previous one, go to this server.
        if !poll.requiresLeader { pull.resume(&core, &effects) }
        reports.resume(core)
        csi.cancelCalls(&core, &effects)
        advanceAllocations(&effects)
      case .failed:
        poll.failure.resetUnlessPersistent()
        pull.failure.resetUnlessPersistent()
      case .refused:
        poll.stop(&core, &effects)
        pull.cancel(&core, &effects)
        reports.stop(&core, &effects)
        advanceAllocations(&effects)
      }
    }
    // A node that cannot fetch its allocations reports `initializing`, so that it gets no new ones. `has` tests for a
    // deliberate bug of the simulation tests.
    let cannotFetch =
      (poll.failure.isPersistent || pull.failure.isPersistent) && !core.configuration.has(.ignoresUnlistedServer)
    heartbeats.announce(status: cannotFetch ? Node.initializing : Node.ready, core)
  }

  private mutating func finish(
    _ call: CallID, _ outcome: RPCOutcome, _ batch: borrowing RPCEventBatch, _ effects: inout Effects
  ) {
    guard let (purpose, server) = core.finish(call) else { return }
    let answer = Answer(outcome, batch, from: server)
    switch purpose {
    case .heartbeat: heartbeats.finish(call, answer, from: server, &core, &effects)
    case .poll: follow(poll.finish(answer, from: server, &core, &effects), &effects)
    case .pull:
      pull.finish(answer, &core, &effects)
      advanceAllocations(&effects)
    case .reports: reports.finish(answer, from: server, &core, &effects)
    case .drain: follow(drain?.finish(answer, core, &effects), &effects)
    case .peerQuery(let id):
      peerQueries.finish(id, answer, migrateToken: poll.migrateTokens["\(id)"] ?? "", &core, &effects)
    case .csi(let key): csi.finish(key, answer, &core)
    case .service(let id): catalog.finish(id, answer, &core, &effects)
    case .rootKeys: if rootKeys.finish(answer, &watches, &core, &effects) { pull.follow(&core, &effects) }
    case .watch(let key):
      watches.finish(key, answer, &core, &effects)
      if answer.isDenial { pull.follow(&core, &effects) }  // Fetches a fresh workload identity.
    case .token(let token): access.tokens.finish(token, answer, &core, &effects)
    case .forward(let id): forwards.finish(id, answer, from: server, &core, &effects)
    }
  }

  private mutating func follow(_ outcome: AllocationPoll.Outcome, _ effects: inout Effects) {
    if let (digest, isFirst) = poll.digest.take() {
      catalog.compare(with: digest, core)
      // The first list follows the registration so closely that a follower may not have applied that yet.
      if !isFirst { heartbeats.compareRegistration(with: digest, &core, &effects) }
      if !isFirst { watches.restartQueries(&core, &effects) }
      if !isFirst { rootKeys.stop(&core, &effects) }
    }
    switch outcome {
    case .nothing: break
    case .secretMismatch: if status.isRegistered { heartbeats.registerAgain(&core, &effects) }
    // The pull's result could be newer than the leader's answer, which would then look like a restored backup.
    case .contradicted: pull.cancel(&core, &effects)
    case .listed(let isRolledBack):
      if isRolledBack {
        core.allocations.reportAll()
        catalog.registerAgain(core)
      }
      pull.follow(&core, &effects)
      advanceAllocations(&effects)
    }
  }

  private mutating func follow(_ step: DrainProgress.Step?, _ effects: inout Effects) {
    guard case .finished(let failure) = step else { return }
    core.cancel(drain.take()?.call, &effects)
    core.emit(.drained(failure: failure))
  }

  private mutating func handle(
    _ event: RPCEvent, _ batch: borrowing RPCEventBatch, at now: Instant, effects: inout Effects
  ) {
    switch event {
    case .response(let call, let outcome): finish(call, outcome, batch, &effects)
    case .responsePart(let call, let body):
      if case .forward(let id)? = core.calls[call]?.purpose { core.emit(.answeredInPart(id, batch.bytes(body).copy())) }
    case .request(let request, let session, .clientServersChanged, let body):
      heartbeats.handlePushedServers(request, session, batch.bytes(body), &core, &effects)
    case .request(let request, let session, .clientCheckCertificate, _):
      core.handleCertificateCheck(request, from: session, &effects)
    case .request(let request, _, let method, let body) where NodeCallGate.serves(method) && !core.isStopped:
      let answer = gate.serve(method, batch.bytes(body), as: request, &volumes, &csi, &core)
      if let answer { core.answer(request, answer, &effects) }
      if volumes.deadline != nil { advanceAllocations(&effects) }
    case .request(let request, let session, let method, let body) where core.serves(method):
      core.beginAudit(.call(request), method, batch.bytes(body), from: session)
      do throws(WireError) {
        let fields = try AllocationRequest(decoding: batch.bytes(body))
        serve(AccessCheck.Call(id: request, method: method, request: fields, body: batch.bytes(body).copy()), &effects)
      } catch {
        core.answer(request, .error("msgpack decode error: \(error)"), &effects)
      }
    case .request(let request, _, _, _): core.rpc.reject(request, at: now, effects: &effects)
    case .sessionStarted(let session, let peer, _):
      core.sessions.append((session, peer))
      core.emit(.connectedTo(peer))
    case .sessionEnded(let session): heartbeats.sessionEnded(session, &core, &effects)
    case .streamingRequest(let handle, let session, let method, let name):
      let isServed = method.isStreamOfClient && !core.isStopped
      if let refusal = isServed ? streamRefusal : "Unknown rpc method: \"\(batch.bytes(name).text())\"" {
        return core.rpc.rejectStream(handle, error: refusal, at: now, effects: &effects)
      }
      servedStreams.open(FileReaderID(.server(handle)), method, from: session)
      core.rpc.acceptStream(handle, at: now, effects: &effects)
    case .streamingAnswer, .streamBytes, .streamFinished, .streamDrained, .streamEnded:
      if !streams.handle(event, batch, &core, &effects) { servedStreams.handle(event, batch, &access, &core, &effects) }
    case .requestAbandoned(let request):
      restarts.abandon(request)
      access.abandon(request, &core)
    case .raftConnection, .joinConnection: break
    }
  }

  /// Answers a server's call about this node or one of its allocations, now or when its token is known.
  private mutating func serve(_ call: AccessCheck.Call, _ effects: inout Effects) {
    guard access.admit(call, &core, &effects) else { return }
    guard call.method != .clientStatsStats else { return core.emit(.statisticsRequested(call.id)) }
    var directives: [TaskDirective] = []
    let answer = call.serve(&heartbeats, &restarts, &core, into: &directives)
    // Store the allocation's record before the directives restart or signal its tasks.
    if call.method == .allocationsRestart || call.method == .allocationsSignal { advanceAllocations(&effects) }
    core.emit(directives.map { .task($0) })
    if let answer { core.answer(call.id, answer, &effects) }
  }
}
