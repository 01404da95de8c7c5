import Base
import RPC
import Wire
import Workload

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
  let nodeStatus: String
  /// Servers not asked yet, in order.
  var queue: [SocketAddress]
  /// Servers asked in this round, for the fallback.
  var asked: [SocketAddress] = []
  /// Requests in flight. At most `ClientTiming.maximumParallel` are at servers; the others are still connecting.
  var attempts: [Attempt] = []
  /// When the next server is asked in parallel.
  var hedgeAt: Instant?
  /// True once the configured and resolved servers have been added.
  var hasFallenBack = false
  var failures: [ServerFailure] = []
  /// A server did not know the node, but not the one that knew it last, so the others are asked before registering.
  var isUnknown = false
}

extension ClientMachine {
  // MARK: Start

  mutating func startRound(at now: Instant, effects: inout Effects) {
    precondition(round == nil)
    nextRound = nil
    let kind: Round.Kind = status.isRegistered && nodeRevision == registeredRevision ? .heartbeat : .registration
    round = Round(
      kind: kind, startedAt: now, nodeRevision: nodeRevision, nodeStatus: nodeStatus, queue: servers.heartbeatOrder)
    askNext(at: now, effects: &effects)
  }

  /// Asks the next server; ends the round when none is left and no answer is pending.
  mutating func askNext(at now: Instant, effects: inout Effects) {
    guard let attempts = round?.attempts,
      attempts.count(where: { isConnected(to: $0.address) }) < ClientTiming.maximumParallel
    else { return }
    if round?.queue.isEmpty == true { fallBack(at: now) }
    guard var current = round, let address = current.queue.first else {
      if round?.attempts.isEmpty == true { failRound(at: now, effects: &effects) }
      return
    }
    current.queue.removeFirst()
    current.asked.append(address)
    let body = request(of: current)
    let call = rpc.call(
      current.kind.method, to: address, deadline: now + ClientTiming.callTimeout, at: now, effects: &effects
    ) { $0 += body }
    current.attempts.append(Round.Attempt(call: call, address: address))
    current.hedgeAt = now + ClientTiming.hedgeDelay
    round = current
  }

  func isConnected(to address: SocketAddress) -> Bool { sessions.contains { $0.peer == address } }

  private func request(of round: Round) -> [UInt8] {
    var write = WriteRequest(region: configuration.region)
    // A node that is unknown to the region must register without a token.
    write.authToken = round.kind == .registration && !status.isRegistered ? persisted.signedIdentity : token
    var plain: [UInt8] = []
    switch round.kind {
    case .registration: node(status: round.nodeStatus).encodeRegister(write, into: &plain)
    case .heartbeat:
      ClientRequest.encodeUpdateStatus(nodeID: persisted.nodeID, status: round.nodeStatus, write, into: &plain)
    }
    let cluster = wantedCluster
    guard !cluster.isEmpty else { return plain }
    // Our own encoding is always a map.
    return (try? [UInt8].patched(plain.bytes) { $0.set(ClusterMismatch.field, text: cluster) }) ?? plain
  }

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

  /// Adds the configured, resolved and persisted servers that were not asked in this round. Names may lead elsewhere by
  /// now, so they are looked up again.
  private mutating func fallBack(at now: Instant) {
    guard var current = round, !current.hasFallenBack else { return }
    current.hasFallenBack = true
    let all = configuration.servers + resolved.flatMap(\.addresses) + servers.listed + persisted.servers
    current.queue = ServerList.unique(all).filter { !current.asked.contains($0) }
    round = current
    requestResolution(at: now)
  }

  mutating func hedge(at now: Instant, effects: inout Effects) {
    round?.hedgeAt = nil
    askNext(at: now, effects: &effects)
  }

  // MARK: End

  mutating func finish(_ attempt: Round.Attempt, _ answer: Answer, at now: Instant, effects: inout Effects) {
    round?.attempts.removeAll { $0 == attempt }
    guard let kind = round?.kind else { return }
    let address = attempt.address
    let failure: ServerFailure
    switch answer {
    case .reply(let bytes):
      var reader = MessagePackReader(bytes.bytes)
      do throws(WireError) {
        let response = try NodeUpdateResponse(&reader)
        noteCluster(try DriverValue(member: "ClusterID", of: bytes.bytes).string)
        return succeed(kind, address, response, at: now, effects: &effects)
      } catch {
        failure = ServerFailure(address: address, cause: .call(.malformed))
      }
    case .remoteError(let text):
      givesUpAt = nil
      failure = self.failure(of: address, refusing: text)
    case .failure(let reason, _): failure = diagnose(reason, of: address, at: now, effects: &effects)
    }
    round?.failures.append(failure)
    effects.log.log(
      .debug, "client.rpc", "error performing RPC to server", ["error": failure.text, "rpc": kind.method.name])
    switch failure.cause {
    case .refusal(let text) where kind.isFinal(text):
      guard kind == .heartbeat, address != servers.first, !isFreeToMove else {
        endRound(at: now, effects: &effects)
        return refused(kind, failure, text, at: now, effects: &effects)
      }
      round?.isUnknown = true
      servers.failed(at: address)
    case .otherCluster:
      servers.foundForeign(at: address)
      // Nothing that it pushes, or answers to earlier calls, may count.
      endSessions(with: address, at: now, effects: &effects)
    case .refusal, .call, .port: servers.failed(at: address)
    }
    askNext(at: now, effects: &effects)
  }

  private mutating func succeed(
    _ kind: Round.Kind, _ address: SocketAddress, _ response: NodeUpdateResponse, at now: Instant,
    effects: inout Effects
  ) {
    if !response.schedulingEligibility.isEmpty { eligibility = response.schedulingEligibility }
    let latency = round.map { now - $0.startedAt } ?? .zero
    if kind == .registration, let round { registeredRevision = round.nodeRevision }
    announcedStatus = round?.nodeStatus ?? announcedStatus
    // Those that were asked earlier have had at least the delay between two attempts.
    let earlier = round?.asked.prefix { $0 != address } ?? []
    let silent = round?.attempts.map(\.address).filter { earlier.contains($0) && !isConnected(to: $0) } ?? []
    let failures = (round?.failures ?? []) + silent.map { ServerFailure(address: $0, cause: .call(.dial(.timedOut))) }
    let hasMoved = servers.first != address
    endRound(at: now, effects: &effects)
    // A registration does not count as success while the region keeps forgetting it.
    if kind == .heartbeat || losses == 0 { backoff.reset() }
    givesUpAt = nil
    status.nodeCount = max(0, Int(response.numNodes))
    // The answer may be older than a push that overtook it.
    if lastPushAt.map({ $0 < now - latency }) ?? true {
      adopt(response.servers, leader: response.leaderRPCAddress, at: now, effects: &effects)
    }
    servers.answered(at: address, failed: failures.map(\.address))
    if configuration.forgetsDetours, let head = servers.listed.first { servers.answered(at: head, failed: []) }
    logBypassed(failures, by: address, &effects)
    warned.remove(address)
    lastFailure = ""
    probes.forget(address)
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
      allocationTable.reportAll()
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
      if response.index != 0 || now - allocationTable.lastContact > status.heartbeatPeriod + ClientTiming.callTimeout {
        registerServicesAgain(at: now)
      }
      losses = 0
      status.lastHeartbeat = now
      (allocationTable.lastContact, allocationTable.nextContact) = (now, now + period + ClientTiming.hedgeDelay * 3)
      nextRound = nodeRevision == registeredRevision && nodeStatus == announcedStatus ? now + period : now
      if nodeRevision == registeredRevision, let stray = strayRevision, stray != nodeRevision {
        // The next round registers again. No server holds a request for that long.
        (registeredRevision, strayRevision) = (stray, nil)
      }
      effects.log.log(.trace, Self.logModule, "next heartbeat", ["period": "\(period.seconds)s"])
    }
    status.heartbeatPeriod = period
    followPoll(to: address, at: now, effects: &effects)
    guard hasMoved else { return }
    // What waited for a server, or waits at the last one, goes to this one.
    resumePull(at: now, effects: &effects)
    resumeReports(at: now)
    settle(at: now, effects: &effects)
  }

  /// Limits the period, so that neither a missing nor a hostile value makes the client spin or fall silent.
  private static func period(_ ttl: Interval) -> Interval {
    guard ttl > .zero else { return ClientTiming.heartbeatDefault }
    return min(max(ttl, ClientTiming.heartbeatMin), ClientTiming.heartbeatMax)
  }

  /// Handles a refusal by the region itself, where every other server would answer the same.
  private mutating func refused(
    _ kind: Round.Kind, _ failure: ServerFailure, _ text: String, at now: Instant, effects: inout Effects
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
      logFailure(kind, [failure], wait, &effects)
    }
  }

  /// Whether the identity was created on another machine. That alone proves nothing, since disks are moved.
  var isCopy: Bool { !configuration.machineID.isEmpty && persisted.machineID != configuration.machineID }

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
    if failed.isUnknown || followSuccessor(among: failed.failures, &effects) {
      keep(identity: "")
      return registerAgain(at: now, effects: &effects)
    }
    // Fetching cannot be blamed while heartbeats fail too.
    if poll.failure?.isLasting == false { poll.failure = nil }
    if pull.failure?.isLasting == false { pull.failure = nil }
    let wait = backoff.next(using: &effects.random)
    nextRound = now + wait
    if failed.asked.isEmpty {
      let names = configuration.serverNames.joined(separator: ", ")
      effects.log.log(
        .warn, Self.serverLogModule, "no servers available",
        ["why": names.isEmpty ? "none is configured; set servers, or pass --servers" : "no address yet for \(names)"])
      effects.log.log(.debug, Self.logModule, "registration waiting on servers")
    } else {
      logFailure(failed.kind, failed.failures, wait, &effects)
    }
    requestResolution(at: now)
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
