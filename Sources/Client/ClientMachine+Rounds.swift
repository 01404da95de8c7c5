import Base
import RPC
import Wire

/// One attempt to register or to send a heartbeat, over all servers.
struct Round: Sendable {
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
  /// Servers not asked yet, in order.
  var queue: [SocketAddress]
  /// Servers asked in this round, for the fallback.
  var asked: [SocketAddress] = []
  /// Requests in flight, at most `ClientTiming.maximumParallel`.
  var attempts: [Attempt] = []
  /// When the next server is asked in parallel.
  var hedgeAt: Instant?
  /// True once the configured and resolved servers have been added.
  var hasFallenBack = false
  var lastError = ""
}

extension ClientMachine {
  // MARK: Start

  mutating func startRound(at now: Instant, effects: inout Effects) {
    precondition(round == nil)
    nextRound = nil
    let kind: Round.Kind = status.isRegistered && nodeRevision == registeredRevision ? .heartbeat : .registration
    round = Round(kind: kind, startedAt: now, nodeRevision: nodeRevision, queue: servers.addresses)
    askNext(at: now, effects: &effects)
  }

  /// Asks the next server; ends the round when none is left and no answer is pending.
  private mutating func askNext(at now: Instant, effects: inout Effects) {
    guard let kind = round?.kind, round?.attempts.count ?? 0 < ClientTiming.maximumParallel else { return }
    if round?.queue.isEmpty == true { fallBack() }
    guard var current = round, let address = current.queue.first else {
      if round?.attempts.isEmpty == true { failRound(at: now, effects: &effects) }
      return
    }
    current.queue.removeFirst()
    current.asked.append(address)
    let deadline = now + ClientTiming.callTimeout
    var write = WriteRequest(region: configuration.region)
    // A node that is unknown to the region must register without a token.
    write.authToken = kind == .registration && !status.isRegistered ? persisted.signedIdentity : token
    let node = node(status: Self.statusReady)
    let call: CallID
    switch kind {
    case .registration:
      call = rpc.call(.nodeRegister, to: address, deadline: deadline, at: now, effects: &effects) { bytes in
        node.encodeRegister(write, into: &bytes)
      }
    case .heartbeat:
      call = rpc.call(.nodeUpdateStatus, to: address, deadline: deadline, at: now, effects: &effects) { bytes in
        ClientRequest.encodeUpdateStatus(nodeID: node.id, status: Self.statusReady, write, into: &bytes)
      }
    }
    current.attempts.append(Round.Attempt(call: call, address: address))
    current.hedgeAt = now + ClientTiming.hedgeDelay
    round = current
  }

  static let statusReady = "ready"

  /// The token that servers from Nomad 1.6 on require: the signed identity, or else our secret. Older ones ignore it.
  var token: String { persisted.signedIdentity.isEmpty ? persisted.secretID : persisted.signedIdentity }

  private func node(status: String) -> NodeDescription {
    var node = configuration.node
    node.attributes.removeAll { own in consulAttributes.contains { $0.name == own.name } }
    node.attributes += consulAttributes
    node.id = persisted.nodeID
    node.secretID = persisted.secretID
    node.meta = meta.map { NodeAttribute($0.name, $0.value) }
    node.status = status
    node.drivers = drivers
    if !node.attributes.contains(where: { $0.name == ServersChanged.attribute.name }) {
      node.attributes.append(ServersChanged.attribute)
    }
    return node
  }

  /// Adds the configured, persisted and resolved servers that were not asked in this round.
  private mutating func fallBack() {
    guard var current = round, !current.hasFallenBack else { return }
    current.hasFallenBack = true
    let all = configuration.servers + resolved.flatMap(\.addresses) + persisted.servers
    current.queue = ServerList(all).addresses.filter { !current.asked.contains($0) }
    round = current
  }

  mutating func hedge(at now: Instant, effects: inout Effects) {
    round?.hedgeAt = nil
    // At the end of the list, wait for the slow server: the fallback applies only when all have failed.
    guard let current = round, !current.queue.isEmpty else { return }
    askNext(at: now, effects: &effects)
  }

  // MARK: End

  mutating func finish(_ attempt: Round.Attempt, _ answer: Answer, at now: Instant, effects: inout Effects) {
    round?.attempts.removeAll { $0 == attempt }
    guard let kind = round?.kind else { return }
    if case .reply(let bytes) = answer {
      var reader = MessagePackReader(bytes.bytes)
      do throws(WireError) {
        let response = try NodeUpdateResponse(&reader)
        return succeed(kind, attempt.address, response, at: now, effects: &effects)
      } catch {
        round?.lastError = "cannot decode answer: \(error)"
      }
    } else {
      round?.lastError = answer.errorText
    }
    effects.log.log(
      .debug, "client.rpc", "error performing RPC to server",
      ["error": round?.lastError ?? "", "rpc": kind.method.name, "server": "\(attempt.address)"])
    if case .remoteError(let text) = answer, kind.isFinal(text) {
      endRound(at: now, effects: &effects)
      return refused(kind, text, at: now, effects: &effects)
    }
    servers.moveToEnd(attempt.address)
    askNext(at: now, effects: &effects)
  }

  private mutating func succeed(
    _ kind: Round.Kind, _ address: SocketAddress, _ response: NodeUpdateResponse, at now: Instant,
    effects: inout Effects
  ) {
    if !response.schedulingEligibility.isEmpty { eligibility = response.schedulingEligibility }
    let latency = round.map { now - $0.startedAt } ?? .zero
    if kind == .registration, let round { registeredRevision = round.nodeRevision }
    endRound(at: now, effects: &effects)
    // A registration does not count as success while the region keeps forgetting it.
    if kind == .heartbeat || losses == 0 { backoff.reset() }
    // A configured server that is not in the list stays in use until the answer's list replaces it.
    if servers.append([address]) { status.servers = servers.addresses }
    servers.moveToFront(address)
    status.nodeCount = max(0, Int(response.numNodes))
    // The answer may be older than a push that overtook it.
    if lastPushAt.map({ $0 < now - latency }) ?? true {
      adopt(response.servers, leader: response.leaderRPCAddress, at: now, effects: &effects)
    }
    // Without a leader the region may be only a fragment, so the other servers are looked up in advance.
    if response.leaderRPCAddress.isEmpty { requestResolution(at: now) }
    if !response.signedIdentity.isEmpty { keep(identity: response.signedIdentity) }
    let period = Self.period(response.heartbeatTTL)
    switch kind {
    case .registration:
      effects.log.log(.info, Self.logModule, "node registration complete")
      hasLoggedIDConflict = false
      status.isRegistered = true
      // Servers may have marked this node's allocations as lost in the meantime.
      keeper.reportAll()
      scheduleReport(at: now)
      registerServicesAgain(at: now)
      emit(.registered)
      // The first heartbeat sets the status on servers that do not take it from a registration.
      nextRound = now
    case .heartbeat:
      if response.index != 0, let last = status.lastHeartbeat {
        effects.log.log(
          .warn, Self.logModule, "missed heartbeat",
          [
            "req_latency": "\(latency.milliseconds)ms", "heartbeat_ttl": "\(status.heartbeatPeriod.seconds)s",
            "since_last_heartbeat": "\((now - last).seconds)s",
          ])
      }
      // The answer that reported a status change may have been lost, so a long silence counts too.
      if response.index != 0 || now - keeper.lastContact > status.heartbeatPeriod + ClientTiming.callTimeout {
        registerServicesAgain(at: now)
      }
      losses = 0
      status.lastHeartbeat = now
      (keeper.lastContact, keeper.nextContact) = (now, now + period + ClientTiming.hedgeDelay * 3)
      nextRound = nodeRevision == registeredRevision ? now + period : now
      if nodeRevision == registeredRevision, let stray = strayRevision, stray != nodeRevision {
        // The next round registers again. No server holds a request for that long.
        (registeredRevision, strayRevision) = (stray, nil)
      }
      effects.log.log(.trace, Self.logModule, "next heartbeat", ["period": "\(period.seconds)s"])
    }
    status.heartbeatPeriod = period
    followPoll(to: address, at: now, effects: &effects)
  }

  /// Limits the period, so that neither a missing nor a hostile value makes the client spin or fall silent.
  private static func period(_ ttl: Interval) -> Interval {
    guard ttl > .zero else { return ClientTiming.heartbeatDefault }
    return min(max(ttl, ClientTiming.heartbeatMin), ClientTiming.heartbeatMax)
  }

  /// Handles a refusal by the region itself, where every other server would answer the same.
  private mutating func refused(
    _ kind: Round.Kind, _ text: String, at now: Instant, effects: inout Effects
  ) {
    switch kind {
    case .heartbeat where text.contains(Self.nodeNotFound): registerAgain(at: now, effects: &effects)
    case .heartbeat where text.contains(Self.permissionDenied):
      // The record is gone, or the signed identity has expired or belongs to another region.
      keep(identity: "")
      registerAgain(at: now, effects: &effects)
    case .registration where text.contains(Self.permissionDenied) && !persisted.signedIdentity.isEmpty:
      keep(identity: "")
      nextRound = now
    case .registration, .heartbeat:
      if text.contains(NodeIDTaken.prefix), isCopy { emit(.newIdentityNeeded) }
      let wait = backoff.next(using: &effects.random)
      nextRound = now + wait
      logFailure(kind, text, wait, &effects)
    }
  }

  /// Whether the identity was created on another machine. That alone proves nothing, since disks are moved.
  private var isCopy: Bool { !configuration.machineID.isEmpty && persisted.machineID != configuration.machineID }

  private mutating func keep(identity: String) {
    guard identity != persisted.signedIdentity else { return }
    persisted.signedIdentity = identity
    emit(.identityChanged)
  }

  static let nodeNotFound = "node not found"
  static let permissionDenied = "Permission denied"
  static let secretMismatch = "node secret ID does not match"

  /// Registers a node that the servers do not know, or know with another secret: immediately the first time, with
  /// backoff if they keep forgetting it.
  mutating func registerAgain(at now: Instant, effects: inout Effects) {
    effects.log.log(.info, Self.logModule, "re-registering node")
    status.isRegistered = false
    endRound(at: now, effects: &effects)
    nextRound = losses == 0 ? now : now + backoff.next(using: &effects.random)
    losses += 1
  }

  private mutating func failRound(at now: Instant, effects: inout Effects) {
    guard let failed = round else { return }
    endRound(at: now, effects: &effects)
    let wait = backoff.next(using: &effects.random)
    nextRound = now + wait
    if failed.asked.isEmpty {
      effects.log.log(.warn, Self.serverLogModule, "no servers available")
      effects.log.log(.debug, Self.logModule, "registration waiting on servers")
    } else {
      logFailure(failed.kind, failed.lastError, wait, &effects)
    }
    requestResolution(at: now)
  }

  private mutating func logFailure(
    _ kind: Round.Kind, _ error: String, _ wait: Interval, _ effects: inout Effects
  ) {
    // Only the operator can fix this, so it is logged once.
    if error.contains(NodeIDTaken.prefix) {
      guard !hasLoggedIDConflict else { return }
      hasLoggedIDConflict = true
    }
    switch kind {
    case .registration: effects.log.log(.error, Self.logModule, "error registering", ["error": error])
    case .heartbeat:
      effects.log.log(
        .error, Self.logModule, "error heartbeating. retrying", ["error": error, "period": "\(wait.milliseconds)ms"])
    }
  }

  /// Ends the round and cancels its requests.
  mutating func endRound(at now: Instant, effects: inout Effects) {
    guard let ended = round else { return }
    round = nil
    if ended.kind == .registration, !ended.attempts.isEmpty { strayRevision = strayRevision ?? ended.nodeRevision }
    for attempt in ended.attempts { rpc.cancel(attempt.call, at: now, effects: &effects) }
  }
}

extension Round.Kind {
  var method: RPCMethod {
    switch self {
    case .registration: .nodeRegister
    case .heartbeat: .nodeUpdateStatus
    }
  }

  /// Whether every server of the region would answer with this error.
  func isFinal(_ text: String) -> Bool {
    switch self {
    case .registration:
      text.contains(ClientMachine.secretMismatch) || text.contains(NodeIDTaken.prefix)
        || text.contains(ClientMachine.permissionDenied)
    case .heartbeat:
      text.contains(ClientMachine.nodeNotFound) || text.contains(ClientMachine.permissionDenied)
    }
  }
}
