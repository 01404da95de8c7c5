import ACL
import Base
import RPC
import Wire
import Workload

/// One attempt to register or to send a heartbeat, over all servers.
struct HeartbeatRound: Sendable {
  enum Kind: Hashable, Sendable {
    case registration
    case heartbeat
  }

  struct Attempt: Hashable, Sendable {
    let call: CallID
    let address: SocketAddress
  }

  let kind: Kind
  let startedAt: Instant
  /// The node revision that this round registers.
  let nodeRevision: Int
  let nodeStatus: String
  /// Servers not asked yet, in order.
  var queue: [SocketAddress]
  /// Servers asked in this round, for the fallback.
  var asked: [SocketAddress] = []
  /// Requests in flight. At most `ClientTiming.parallelMax` are at servers; the others are still connecting.
  var attempts: [Attempt] = []
  /// When the next server is asked in parallel.
  var hedgeAt: Instant?
  /// True once the configured and resolved servers have been added.
  var hasFallenBack = false
  var failures: [ServerFailure] = []
  /// A server other than the current one did not know the node. The others are asked before registering again.
  var isNodeUnknown = false
}

extension Heartbeats {
  // MARK: Start

  mutating func startRound(_ core: inout ClientCore, _ effects: inout Effects) {
    precondition(round == nil)
    nextRound = nil
    // A clone that kept retrying would take the node over whenever the original's agent restarts.
    if core.persisted.isRefused, core.hasChangedHost {
      logRefusal(core, &effects)
      endTrial(failure: "this host is a copy of another node, and asks no server; see its log", &core)
      joinDeadline = nil
      nextRound = core.now + Self.refusalLogInterval
      return
    }
    let kind: HeartbeatRound.Kind =
      core.status.isRegistered && nodeRevision == registeredRevision ? .heartbeat : .registration
    round = HeartbeatRound(
      kind: kind, startedAt: core.now, nodeRevision: nodeRevision, nodeStatus: nodeStatus,
      queue: core.servers.heartbeatOrder)
    tryNextServer(&core, &effects)
  }

  /// Asks the next server; ends the round when none is left and no answer is pending.
  mutating func tryNextServer(_ core: inout ClientCore, _ effects: inout Effects) {
    guard let attempts = round?.attempts,
      attempts.count(where: { core.isConnected(to: $0.address) }) < ClientTiming.parallelMax
    else { return }
    if round?.queue.isEmpty == true { fallBack(&core) }
    guard var current = round, let address = current.queue.first else {
      if round?.attempts.isEmpty == true { failRound(&core, &effects) }
      return
    }
    current.queue.removeFirst()
    current.asked.append(address)
    let body = request(of: current, to: address, core)
    let call = core.call(
      current.kind.method.name, to: address, for: .heartbeat, within: ClientTiming.callTimeout, &effects
    ) { $0 += body }
    current.attempts.append(HeartbeatRound.Attempt(call: call, address: address))
    current.hedgeAt = core.now + ClientTiming.hedgeDelay
    round = current
  }

  private func request(of round: HeartbeatRound, to address: SocketAddress, _ core: ClientCore) -> [UInt8] {
    var write = WriteRequest(region: core.configuration.region)
    write.authToken = core.token
    // A first registration carries the introduction token, because servers that do not know the node reject its secret.
    if round.kind == .registration, !core.status.isRegistered, core.persisted.signedIdentity.isEmpty {
      write.authToken = skipsIntroduction ? "" : core.configuration.introductionToken
    }
    var encoded: [UInt8] = []
    switch round.kind {
    case .registration: node(status: round.nodeStatus, core).encodeRegister(write, into: &encoded)
    case .heartbeat:
      NodeStatusUpdate(core.persisted.nodeID, status: round.nodeStatus).pack(with: write, into: &encoded)
    }
    let cluster = wantedCluster(at: address, core)
    let raftCluster = cluster.isEmpty ? "" : core.persisted.raftCluster
    let former = round.kind == .registration ? core.persisted.formerSecrets : []
    guard !cluster.isEmpty || wantsIdentity || !former.isEmpty else { return encoded }
    let patched = try? [UInt8].patched(encoded.bytes) { patch in
      if !cluster.isEmpty { patch.set("\(ClusterMismatch.field)", text: cluster) }
      if !raftCluster.isEmpty { patch.set("\(ClusterMismatch.raftField)", text: raftCluster) }
      if wantsIdentity { patch.set("ForceIdentityRenewal") { $0.pack(true) } }
      if !former.isEmpty { patch.set("\(NodeSecret.formerField)") { former.pack(into: &$0) } }
    }
    // Patching fails only if the request is not a MessagePack map, and it always is one.
    return patched ?? encoded
  }

  func node(status: String, _ core: ClientCore) -> NodeDescription {
    var node = core.configuration.node
    let found = AttributeSource.allCases.flatMap { fingerprints[$0] ?? [] }
    node.attributes.removeAll { own in found.contains { $0.name == own.name } }
    node.attributes += found
    node.attributes += core.volumePlugins
    node.volumes += core.dynamicVolumes
    node.plugins = core.csiPlugins
    node.id = core.persisted.nodeID
    node.secretID = core.persisted.secretID
    node.meta = core.meta.map { NodeAttribute($0.name, $0.value) }
    node.status = status
    node.drivers = drivers
    // This attribute tells the servers that the node runs nomadd, and accepts pushed server lists.
    if !node.attributes.contains(where: { $0.name == NodeAttribute.nomaddMarker.name }) {
      node.attributes.append(NodeAttribute.nomaddMarker)
    }
    // This attribute asks the servers to deregister the node's services when the node can no longer do that itself.
    if core.configuration.rules.withdrawsFailingServices {
      node.attributes.append(NodeAttribute("nomadd.withdraw-failing-services", "true"))
    }
    return node
  }

  /// Adds the configured, resolved and persisted servers that were not asked in this round. DNS names may resolve
  /// differently by now, so they are looked up again.
  private mutating func fallBack(_ core: inout ClientCore) {
    guard var current = round, !current.hasFallenBack else { return }
    current.hasFallenBack = true
    let all = core.configuration.servers + resolved.flatMap(\.addresses) + core.servers.listed + core.persisted.servers
    current.queue = ServerList.unique(all + hints).filter { !current.asked.contains($0) }
    round = current
    requestResolution(&core)
  }

  mutating func hedge(_ core: inout ClientCore, _ effects: inout Effects) {
    round?.hedgeAt = nil
    tryNextServer(&core, &effects)
  }

  // MARK: End

  /// The words by which a ban differs from the other errors with the code `permissionDenied`.
  private static let banPhrase = "the key of this client is banned"

  mutating func finish(
    _ call: CallID, _ answer: Answer, from address: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    round?.attempts.removeAll { $0.call == call }
    guard let kind = round?.kind else { return }
    let failure: ServerFailure
    switch answer {
    case .reply(let bytes):
      var reader = MessagePackReader(bytes.bytes)
      do throws(WireError) {
        let response = try NodeUpdateResponse(&reader)
        recordCluster(of: response, at: address, &core)
        return succeed(kind, address, response, &core, &effects)
      } catch {
        failure = ServerFailure(address: address, cause: .call(.malformed))
      }
    case .remoteError(let text):
      joinDeadline = nil
      if text.contains(Self.banPhrase) { core.isBanned = true }
      failure = self.failure(of: address, refusing: text, core)
      // Such a server is there, although it has no leader or does not know the node yet.
      let code = RPCErrorCode(parsing: text)
      if failure.cause == .refusal(text), serversOnTrial.contains(address), code != .noPathToRegion {
        endTrial(failure: nil, &core)
      }
    case .failure(let reason, _): failure = diagnose(reason, of: address, &core, &effects)
    }
    // A connection from before the server's restart must not decide what the operator is told.
    if case .call(.ended) = failure.cause, serversOnTrial.contains(address),
      round?.asked.count(where: { $0 == address }) == 1
    {
      round?.queue.insert(address, at: 0)
      return tryNextServer(&core, &effects)
    }
    round?.failures.append(failure)
    effects.log.log(
      .debug, "client.rpc", "error performing RPC to server", ["error": failure.text, "rpc": kind.method.name])
    switch failure.cause {
    case .refusal(let text) where kind.isFinal(text):
      guard kind == .heartbeat, address != core.servers.first, !mayChangeCluster(at: address, core) else {
        if !serversOnTrial.isEmpty { failTrial(round?.failures ?? [], outcome: "it keeps trying", &core) }
        endRound(&core, &effects)
        return handleFinalRefusal(kind, failure, text, &core, &effects)
      }
      round?.isNodeUnknown = true
      core.servers.failed(at: address)
    case .otherCluster(let other):
      core.servers.markOtherCluster(at: address)
      // Pushes and pending responses from a server of another cluster must be ignored.
      core.endSessions(with: address, &effects)
      // This server's cluster was recovered from ours, which is gone. Failing the round now moves the client there
      // before its heartbeat TTL can expire.
      if let other, isRecovery(other, core), hasLostServers(core) { return failRound(&core, &effects) }
    case .refusal, .call, .port: core.servers.failed(at: address)
    }
    tryNextServer(&core, &effects)
  }

  private mutating func succeed(
    _ kind: HeartbeatRound.Kind, _ address: SocketAddress, _ response: NodeUpdateResponse, _ core: inout ClientCore,
    _ effects: inout Effects
  ) {
    if !response.schedulingEligibility.isEmpty { eligibility = response.schedulingEligibility }
    let latency = round.map { core.now - $0.startedAt } ?? .zero
    if kind == .registration, let round {
      registeredRevision = round.nodeRevision
      isRegisteredWithKey = core.isSecured(to: address)
    } else if !isRegisteredWithKey, core.isSecured(to: address) {
      // TLS was turned on by a reload, and a ban would not find the node without its key.
      markNodeChanged(core)
    }
    announcedStatus = round?.nodeStatus ?? announcedStatus
    // Servers that were asked earlier have had at least `hedgeDelay` to accept the connection.
    let earlier = round?.asked.prefix { $0 != address } ?? []
    let silent = round?.attempts.map(\.address).filter { earlier.contains($0) && !core.isConnected(to: $0) } ?? []
    let failures = (round?.failures ?? []) + silent.map { ServerFailure(address: $0, cause: .call(.dial(.timedOut))) }
    let hasMoved = core.servers.first != address
    if serversOnTrial.contains(address) { endTrial(failure: nil, &core) }
    if !serversOnTrial.isEmpty { failTrial(failures, outcome: "it goes on with \(address)", &core) }
    endRound(&core, &effects)
    // The backoff keeps growing while the servers accept registrations but then forget the node again.
    if kind == .heartbeat || lostRegistrations == 0 { backoff.reset() }
    joinDeadline = nil
    core.isBanned = false
    hasAcceptedSessions = true
    hints = []
    core.status.nodeCount = max(0, Int(response.numNodes))
    // The answer may be older than a push that overtook it.
    if lastPushAt.map({ $0 < core.now - latency }) ?? true {
      adopt(response.servers, leader: response.leaderRPCAddress, &core, &effects)
    }
    core.servers.answered(at: address, failed: failures.map(\.address))
    // This is a deliberate bug that only simulation tests turn on.
    if core.configuration.has(.ignoresUnlistedServer), let head = core.servers.listed.first {
      core.servers.answered(at: head, failed: [])
    }
    logBypassed(failures, by: address, &core, &effects)
    warned.remove(address)
    core.lastFailure = ""
    probes.forget(address)
    // A server without a leader may be cut off from the others, so their names are resolved in advance.
    if response.leaderRPCAddress.isEmpty { requestResolution(&core) }
    if !response.signedIdentity.isEmpty {
      wantsIdentity = false
      keep(identity: response.signedIdentity, &core)
    }
    let period = Self.period(response.heartbeatTTL)
    switch kind {
    case .registration:
      effects.log.log(.info, ClientCore.logModule, "node registration complete")
      hasLoggedIDConflict = false
      core.status.isRegistered = true
      core.status.refusal = ""
      core.allocations.isNodeIDTaken = false
      pendingEvents.append(.registered)
      core.emit(.registered)
      // The first heartbeat sets the status on servers that do not take it from a registration.
      nextRound = core.now
    case .heartbeat:
      // A nonzero index means that the heartbeat has changed the node's status, usually from `down`.
      if response.index != 0, let last = core.status.lastHeartbeat {
        effects.log.log(
          .warn, ClientCore.logModule, "missed heartbeat",
          [
            "req_latency": "\(latency.milliseconds)ms", "heartbeat_ttl": "\(core.status.heartbeatPeriod.seconds)s",
            "since_last_heartbeat": "\((core.now - last).seconds)s",
          ])
      }
      // The answer that reported a status change may have been lost, so a long silence counts too.
      if response.index != 0
        || core.now - core.allocations.lastContact > core.status.heartbeatPeriod + ClientTiming.callTimeout
      {
        pendingEvents.append(.mayHaveBeenDown)
      }
      lostRegistrations = 0
      if !hasMoved { measureDistances(after: latency, core, &effects) }
      core.status.lastHeartbeat = core.now
      (core.allocations.lastContact, core.allocations.nextContact) = (
        core.now, core.now + period + ClientTiming.hedgeDelay * 3
      )
      nextRound = nodeRevision == registeredRevision && nodeStatus == announcedStatus ? core.now + period : core.now
      if nodeRevision == registeredRevision, let lateRevision = inFlightRevision, lateRevision != nodeRevision {
        // A slow server may have applied a cancelled, older registration after the current one. Assuming so makes the
        // next round register again.
        registeredRevision = lateRevision
        inFlightRevision = nil
      }
      effects.log.log(.trace, ClientCore.logModule, "next heartbeat", ["period": "\(period.seconds)s"])
    }
    core.status.heartbeatPeriod = period
    pendingEvents.append(.answered(address, hasMoved: hasMoved))
  }

  /// Limits the period, so that neither a missing nor a hostile value makes the client spin or fall silent.
  private static func period(_ ttl: Interval) -> Interval {
    guard ttl > .zero else { return ClientTiming.heartbeatDefault }
    return min(max(ttl, ClientTiming.heartbeatMin), ClientTiming.heartbeatMax)
  }

  /// Handles a refusal by the region itself, where every other server would answer the same.
  private mutating func handleFinalRefusal(
    _ kind: HeartbeatRound.Kind, _ failure: ServerFailure, _ text: String, _ core: inout ClientCore,
    _ effects: inout Effects
  ) {
    let code = RPCErrorCode(parsing: text)
    switch kind {
    case .heartbeat where code == .nodeNotFound: registerAgain(&core, &effects)
    case .heartbeat where code == .permissionDenied:
      // The record is gone, or the signed identity has expired or belongs to another region.
      keep(identity: "", &core)
      registerAgain(&core, &effects)
    case .registration where code == .permissionDenied && !core.persisted.signedIdentity.isEmpty:
      keep(identity: "", &core)
      nextRound = core.now
    case .registration where code == .nodeIDTaken && hasAcceptedSessions:
      endAcceptedSessions(&core, &effects)
      nextRound = core.now
    case .registration, .heartbeat:
      if code == .nodeSecretMismatch { handleSecretRefusal(&core, &effects) }
      // The servers demand a new secret. If none can be generated, the next round is refused too and tries again.
      if code == .nodeSecretEnded { _ = replaceSecret(&core) }
      if code == .permissionDenied {
        // Attempts alternate with and without the introduction token, which a known node does not need.
        skipsIntroduction.toggle()
        effects.log.logRateLimited(
          .error, ClientCore.logModule,
          "the servers refuse this node: it needs a client certificate of their region, or a valid introduction token",
          ["remedy": "run `nomad node intro create`, and pass the token as NOMAD_CLIENT_INTRO_TOKEN"], at: core.now)
      }
      if code == .nodeIDTaken, core.status.refusal.isEmpty { handleDuplicateNodeRefusal(&core, &effects) }
      let wait = backoff.next(using: &effects.random)
      nextRound = core.now + wait
      logFailure(kind, [failure], wait, &core, &effects)
    }
  }

  private mutating func keep(identity: String, _ core: inout ClientCore) {
    guard identity != core.persisted.signedIdentity else { return }
    core.persisted.signedIdentity = identity
    core.emit(.persistedStateChanged)
  }

  /// Registers a node that the servers do not know, or know with another secret: immediately the first time, with
  /// backoff if they keep forgetting it.
  mutating func registerAgain(_ core: inout ClientCore, _ effects: inout Effects) {
    effects.log.log(.info, ClientCore.logModule, "re-registering node")
    core.status.isRegistered = false
    endRound(&core, &effects)
    nextRound = lostRegistrations == 0 ? core.now : core.now + backoff.next(using: &effects.random)
    lostRegistrations += 1
  }

  private mutating func failRound(_ core: inout ClientCore, _ effects: inout Effects) {
    guard let failed = round else { return }
    endRound(&core, &effects)
    if failed.isNodeUnknown || followSuccessor(among: failed.failures, &core, &effects) {
      keep(identity: "", &core)
      return registerAgain(&core, &effects)
    }
    if !serversOnTrial.isEmpty { failTrial(failed.failures, outcome: "it keeps trying", &core) }
    pendingEvents.append(.failed)
    failingSince = failingSince ?? failed.startedAt
    let wait = backoff.next(using: &effects.random)
    nextRound = core.now + wait
    if failed.asked.isEmpty {
      let names = core.configuration.serverNames.joined(separator: ", ")
      effects.log.log(
        .warn, ClientCore.serverLogModule, "no servers available",
        [
          "why": names.isEmpty
            ? "none is configured or listed in Consul; set servers, or pass --servers" : "no address yet for \(names)"
        ])
      effects.log.log(.debug, ClientCore.logModule, "registration waiting on servers")
    } else {
      logFailure(failed.kind, failed.failures, wait, &core, &effects)
    }
    requestResolution(&core)
  }

  /// Ends the round and cancels its requests.
  mutating func endRound(_ core: inout ClientCore, _ effects: inout Effects) {
    guard let ended = round else { return }
    round = nil
    if ended.kind == .registration, !ended.attempts.isEmpty {
      inFlightRevision = inFlightRevision ?? ended.nodeRevision
    }
    for attempt in ended.attempts { core.cancel(attempt.call, &effects) }
  }
}

extension HeartbeatRound.Kind {
  var method: RPCMethod {
    switch self {
    case .registration: .nodeRegister
    case .heartbeat: .nodeUpdateStatus
    }
  }

  /// Whether every server of the region would answer with this error.
  func isFinal(_ text: String) -> Bool {
    let code = RPCErrorCode(parsing: text)
    return switch self {
    case .registration: [.nodeSecretMismatch, .nodeIDTaken, .permissionDenied, .nodeSecretEnded].contains(code)
    case .heartbeat: [.nodeNotFound, .permissionDenied].contains(code)
    }
  }
}
