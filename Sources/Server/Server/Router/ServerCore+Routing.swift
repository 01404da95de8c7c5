import ACL
import Base
import RPC
import Raft
import Region
import State
import Wire
import Workload

/// Where a request can be answered, and how it gets there.
extension ServerCore {
  /// How long a request waits for a leader before it fails with "No cluster leader".
  static let rpcHoldTimeout = Interval.seconds(5)
  /// The timeout of a forwarded request, not counting a blocking query's wait.
  private static let forwardTimeout = Interval.seconds(30)
  static let defaultMaxQueryTime = Interval.seconds(300)
  /// A blocking query waits longer by a random part of its wait time: at most that time divided by this.
  static let blockingJitterDivisor = 16
  /// The most attempts to forward one request.
  private static let triesMax = 3
  /// The most regions that an error message lists.
  private static let namedRegionsMax = 32

  enum Route: Hashable {
    case here
    case leader(SocketAddress)
    /// This server is the leader, but cannot serve consistent requests yet.
    case notReady
    /// No leader is known.
    case noLeader

    /// Whether a leader can take requests now.
    var hasReadyLeader: Bool { self != .notReady && self != .noLeader }
  }

  /// Where consistent requests are currently served.
  var route: Route {
    if region.raft.role == .leader { return region.isEstablished && !region.raft.awaitsFirstCommit ? .here : .notReady }
    guard let text = region.raft.leader?.address else { return .noLeader }
    return (text == parsedLeader?.text ? parsedLeader?.address : SocketAddress(text)).map { .leader($0) } ?? .noLeader
  }

  /// Whether this server has no leader to ask and its state may be older than before its restart: it is new, or it
  /// started without a commit mark (the commit index saved on disk).
  var lacksState: Bool {
    !replica.hasCaughtUp && !region.raft.hasCaughtUp && !region.raft.hasResumedFromCommitMark && !route.hasReadyLeader
  }

  /// Whether this server's state is recent enough for a backup that allows stale data.
  var mayBackUpStale: Bool {
    switch route {
    case .here: true
    case .leader: !replica.hasDiverged && region.raft.hasCaughtUp
    case .noLeader: !replica.hasDiverged && !lacksState
    case .notReady: false
    }
  }

  var noLeaderText: String {
    region.raft.role == .leader ? "Not ready to serve consistent reads" : "No cluster leader"
  }

  /// Whether a consistent read may be answered from our own state. `until` is the deadline of a held read, and nil for
  /// a new one. The check is usually a comparison of two instants. A leader that has not heard from a majority for half
  /// a second holds the read until it does, or until it learns that it no longer leads.
  func isConfirmedLeader(since until: Instant?) -> Bool {
    // A held read arrived one hold timeout before its deadline.
    let asked = until.map { min($0 - Self.rpcHoldTimeout, now.instant) } ?? now.instant
    // The answer must include every committed entry, so all of them have to be applied first.
    return replica.appliedIndex >= region.raft.commitIndex
      && region.raft.readReadiness(at: now.instant, since: asked) == .ready
  }

  /// Whether reads are held until leadership is confirmed, and the confirmation has arrived.
  var canServeHeldReads: Bool {
    guard let first = requests.held.first, region.isEstablished else { return false }
    return isConfirmedLeader(since: first.until)
  }

  /// Whether this server may answer a stale read from its own state. Reads for which a wrongly empty answer is harmful
  /// also need a state that has caught up, since after a start the records may be in entries not yet applied.
  func mayAnswerStale(_ row: ReadRow, _ request: borrowing Request) -> Bool {
    if replica.hasDiverged { return false }
    guard row.traits.contains(.needsCurrentState) || !row.unsupportedTables.isEmpty else {
      return !lacksState || row.traits.contains(.isDiagnostic)
    }
    guard replica.state.unsupportedTables.isDisjoint(with: row.unsupportedTables) else { return false }
    switch route {
    case .here: return true
    case .leader(let address):
      // Forward to a Nomad leader, which may write entries and accept tokens that nomadd does not understand. Pending
      // Raft events may hold entries that are not applied yet.
      return region.directory.server(address: address)?.isNomad != true && region.raft.hasCaughtUp
        && region.raft.events.isEmpty
    case .noLeader, .notReady:
      guard replica.hasCaughtUp || region.raft.hasCaughtUp || now.instant >= replica.awaitsLeaderUntil else {
        return false
      }
      // This server may be cut off from a majority that has moved on. That is good enough for operators who investigate
      // an outage, but not for clients that run tasks, and not for a caller who has seen something newer.
      return !lacksState && !affectsRunningTasks(row, request)
        && request.options.minQueryIndex <= replica.state.lastIndex
    }
  }

  /// Whether a client stops tasks or renders templates based on the answer. Templates ask with their task's identity.
  func affectsRunningTasks(_ row: ReadRow, _ request: borrowing Request) -> Bool {
    row.traits.contains(.affectsRunningTasks)
      && (request.method.permission == .node || JWT(request.options.authToken) != nil)
  }

  /// Fails a request. `invitesRetry` prefixes "No cluster leader", the only error after which a Nomad client retries a
  /// write. Any other error in registering a service makes it kill the allocation.
  mutating func fail(_ caller: CallerID, _ text: String, invitesRetry: Bool, _ effects: inout Effects) {
    fail(caller, invitesRetry ? "No cluster leader: \(text)" : text, &effects)
  }

  /// The server of this region with this ID or name.
  func server(named name: String) -> ServerEntry? {
    region.directory.local.first { $0.gossipName == name || $0.id == name || $0.gossipName == "\(name).\($0.region)" }
  }

  // MARK: Waiting

  /// Keeps a request until some server can serve it.
  mutating func hold(_ request: borrowing Request, _ effects: inout Effects) {
    let latest = now.instant + Self.rpcHoldTimeout
    let until = request.until ?? latest
    let kept = retainRequest(request, until: until)
    if kept.until <= now.instant || !requests.hold(kept) { fail(request.caller, noLeaderText, &effects) }
  }

  /// Copies a request, whose body is only borrowed, so that it can be queued. This does not queue it.
  func retainRequest(_ request: borrowing Request, until: Instant) -> RequestTable.RetainedRequest {
    RequestTable.RetainedRequest(
      caller: request.caller, host: host(of: request.caller), method: request.method, name: request.name,
      body: request.body.copy(), until: until)
  }

  /// Queues retained requests to be routed and served again.
  mutating func resume(_ requests: some Sequence<RequestTable.RetainedRequest>) { resumed += requests }

  /// Calls another server on this server's own behalf.
  @discardableResult
  mutating func call(
    _ method: RPCMethod, to address: SocketAddress, within timeout: Interval, _ body: [UInt8], _ effects: inout Effects,
    then finish: @escaping Continuation<PeerResponse>
  ) -> CallID {
    let id = rpc.call(method, to: address, deadline: now.instant + timeout, at: now.instant, effects: &effects) {
      $0 += body
    }
    calls[id] = .then(finish)
    return id
  }

  // MARK: Forwarding

  /// Forwards a request to another region.
  mutating func forward(_ request: borrowing Request, toRegion name: String, _ effects: inout Effects) {
    let servers = region.directory.current(inRegion: name)
    guard !servers.isEmpty else {
      effects.log.logRateLimited(
        .warn, "nomad.rpc", "no path found to region",
        ["region": String(name.prefix(128)), "known": region.directory.regions.joined(separator: ",")], at: now.instant)
      if request.method == .nodeRegister { recordTurnedAway(request.caller, .otherRegion, &effects) }
      return fail(request.caller, noPathText(to: name), &effects)
    }
    forward(request, to: servers[effects.random.below(servers.count)].address, region: name, &effects)
  }

  /// Begins with Nomad's text, which peers look for (docs/internals/protocol/rpc.md). The rest helps to find a typo, or
  /// a region that is gone.
  func noPathText(to name: String) -> String {
    let known = region.directory.regions
    let more = known.count > Self.namedRegionsMax ? " and \(known.count - Self.namedRegionsMax) more" : ""
    let names = known.prefix(Self.namedRegionsMax).joined(separator: ", ")
    let seen =
      region.directory.hasServer(ofRegion: name)
      ? "none of its servers is alive" : "no server of it was ever seen"
    return "No path to region \"\(name.prefix(128))\": \(seen); known regions: \(names)\(more)"
  }

  /// Forwards a request unchanged, except for `Forwarded`. A write that was sent is never sent twice: its failure is
  /// reported. If the dial failed, so that nothing was sent, another server is asked, or the next leader. A read is
  /// retried when its connection ends. `region` is empty for our own region.
  mutating func forward(
    _ request: borrowing Request, to address: SocketAddress, region: String = "", _ effects: inout Effects
  ) {
    activity.calls.forget(.init(request.caller))
    var relay = Relay(for: request.caller)
    do throws(WireError) {
      try MessagePackPatch.forwarded.apply(to: request.body, into: &relay.body)
    } catch {
      return fail(request.caller, "msgpack decode error: \(error)", &effects)
    }
    var wait = Self.forwardTimeout + request.method.extraTimeout
    relay.isBlocking = request.options.minQueryIndex > 0
    if relay.isBlocking {
      let longest = Self.defaultMaxQueryTime
      let asked = request.options.maxQueryTime > .zero ? min(request.options.maxQueryTime, longest) : longest
      wait = wait + asked + asked / Self.blockingJitterDivisor
    }
    relay.method = request.method
    relay.name = request.name
    relay.region = region
    relay.isDirectRegistration = request.method == .nodeRegister && !request.options.forwarded && region.isEmpty
    relay.host = host(of: request.caller)
    relay.deadline = now.instant + wait
    relay.holdUntil = now.instant + Self.rpcHoldTimeout
    send(relay, to: address, &effects)
    rememberClient(request)
  }

  private mutating func send(_ relay: Relay, to address: SocketAddress, _ effects: inout Effects) {
    let isWrite = relay.method.row.isWrite
    guard isWrite || forwardedReads.hasCapacity(for: relay) else {
      return fail(relay.caller, "too many reads are being forwarded; try again, or allow stale answers", &effects)
    }
    guard requests.reserveBudget(relay) else {
      return fail(relay.caller, "too many large requests are being forwarded; try again", &effects)
    }
    var relay = relay
    relay.tried.append(address)
    let call = rpc.call(
      named: relay.name, to: address, deadline: relay.deadline, at: now.instant, effects: &effects
    ) { $0.append(contentsOf: relay.body) }
    calls[call] = .relay(relay)
    if !isWrite { forwardedReads.add(relay, as: call) }
  }

  /// Retries, holds or fails a forwarded request that got no response. Returns the request if it must be routed again.
  mutating func relayFailed(_ relay: Relay, _ failure: RPCFailure, _ effects: inout Effects) -> RequestTable
    .RetainedRequest?
  {
    if mayRepeat(relay, after: failure), relay.tried.count < Self.triesMax {
      if relay.region.isEmpty, case .leader(let address) = route {
        send(relay, to: address, &effects)
        return nil
      }
      if relay.region.isEmpty, route == .here, case .anyReplica = relay.method.row {
        return relay.retained(until: now.instant + Self.rpcHoldTimeout)
      }
      let others = region.directory.current(inRegion: relay.region)
      if !relay.region.isEmpty, !others.isEmpty {
        send(relay, to: others[effects.random.below(others.count)].address, &effects)
        return nil
      }
    }
    guard case .dial = failure, !relay.body.isEmpty else {
      fail(
        relay.caller, failure.text(address: relay.tried.last), invitesRetry: relay.method == .serviceRegistrationUpsert,
        &effects)
      return nil
    }
    if relay.region.isEmpty {
      // The leader is unreachable, but Raft may not have noticed yet. Wait for the next leader until `holdUntil`.
      if now.instant < relay.holdUntil {
        let kept = relay.retained(until: relay.holdUntil)
        if route.hasReadyLeader, route != relay.tried.last.map({ Route.leader($0) }) { return kept }
        if requests.hold(kept) { return nil }
      }
    } else {
      let others = region.directory.current(inRegion: relay.region).filter { !relay.tried.contains($0.address) }
      if !others.isEmpty, relay.tried.count < Self.triesMax {
        send(relay, to: others[effects.random.below(others.count)].address, &effects)
        return nil
      }
    }
    fail(
      relay.caller, failure.text(address: relay.tried.last), invitesRetry: relay.method == .serviceRegistrationUpsert,
      &effects)
    return nil
  }

  private func mayRepeat(_ relay: Relay, after failure: RPCFailure) -> Bool {
    if relay.body.isEmpty { return false }
    if failure == .noStream { return true }
    // The dial may have begun during a partition that has healed since, and then no change of leader follows.
    if failure == .dial(.timedOut), relay.region.isEmpty, now.instant < relay.holdUntil { return true }
    // A timeout before the call's deadline is a keepalive timeout: the connection has died, as in a partition.
    let isLost = failure == .ended || (failure == .timedOut && now.instant < relay.deadline)
    guard isLost, case .anyReplica = relay.method.row else { return false }
    return true
  }
}
