import Base

/// The acceptor's side: a server promises at most one proposal at a time, durably, and remembers it until it is decided
/// or aborted.
extension BootstrapMachine {
  /// Handles a bootstrap request. `isFromSender` is true if the request came from the host of the sender's claimed
  /// address.
  public mutating func handle(
    request: BootstrapRequest, token: BootstrapRequestToken, isFromSender: Bool = true, at now: Instant
  ) {
    let isForAnother = !request.recipient.id.isEmpty && request.recipient != configuration.own
    switch request.kind {
    case .prepare where isForAnother, .accept where isForAnother:
      // A member that only relays to this server would otherwise get a vote in the first configuration.
      reply(token, BootstrapReply(.no, reason: "\(configuration.name) answers at its address"))
    case .accept where !isFromSender:
      // The source may be NATed or forged: verify the ballot at the sender's address.
      guard isPresent(request.sender), unverifiedAccepts.count < Self.serversMax else {
        return reply(token, BootstrapReply(.no, reason: "\(configuration.name) does not know the sender"))
      }
      unverifiedAccepts[nextCall] = (request, token)
      call(request.sender, self.request(.query, ballot: request.ballot, servers: request.servers))
    case .decide where !isFromSender, .abort where !isFromSender:
      reply(token, BootstrapReply(.yes))
      if phase == .promised { queryOutcome(at: now) }
    case .prepare where phase != .done && !view.hasSynced && !request.isForced && postponed.count < Self.serversMax:
      // The reply waits for our first gossip state exchange, which usually takes milliseconds. At worst the proposer
      // times out, as for a silent server.
      postponed.append((request, token))
    case .prepare: reply(token, answer(toPrepare: request))
    case .accept: accept(request, token, at: now)
    case .decide: decide(request, token)
    case .abort: release(request, token)
    case .query: reply(token, outcome(of: request.ballot))
    }
  }

  private func isPresent(_ server: BootstrapServer) -> Bool {
    view.peers.contains { $0.server == server && $0.isAlive }
  }

  /// Finishes an `accept` that came from another host than its sender's, now that the sender was asked about the
  /// ballot. `answer` is nil if the sender did not respond. Returns false if the call was not such a query.
  mutating func finishSenderVerification(_ call: BootstrapCallID, _ answer: BootstrapReply?, at now: Instant) -> Bool {
    guard let (request, token) = unverifiedAccepts.removeValue(forKey: call.number) else { return false }
    if answer?.answer == .undecided || answer?.answer == .decided {
      accept(request, token, at: now)
    } else {
      reply(token, BootstrapReply(.no, reason: "the sender does not know this proposal"))
    }
    return true
  }

  mutating func answerPostponed() {
    guard !postponed.isEmpty, view.hasSynced || phase == .done else { return }
    for (request, token) in postponed { reply(token, answer(toPrepare: request)) }
    postponed.removeAll()
  }

  private func answer(toPrepare request: BootstrapRequest) -> BootstrapReply {
    if phase == .done { return BootstrapReply(.established) }
    if let refusal = refusal(of: request) { return BootstrapReply(.no, reason: refusal) }
    return BootstrapReply(.yes)
  }

  private mutating func accept(_ request: BootstrapRequest, _ token: BootstrapRequestToken, at now: Instant) {
    // This check comes first, because a stored promise is void once another cluster has added this server.
    if phase == .done {
      return reply(token, BootstrapReply(.no, reason: "\(configuration.name) has a Raft configuration already"))
    }
    if let promise = record.promise, promise.ballot == request.ballot, promise.servers == request.servers {
      if case .persisting = phase, case .replyToAccept(let tokens)? = afterPersist {
        afterPersist = .replyToAccept(tokens + [token])
      } else {
        reply(token, BootstrapReply(.yes))
      }
      return
    }
    if let refusal = refusal(of: request) ?? refusal(ofServersIn: request) {
      return reply(token, BootstrapReply(.no, reason: refusal))
    }
    record.promise = BootstrapRecord.Promise(
      ballot: request.ballot, servers: request.servers, isDecided: false, cluster: request.cluster)
    persist(.replyToAccept([token]))
  }

  private mutating func decide(_ request: BootstrapRequest, _ token: BootstrapRequestToken) {
    guard phase != .done, record.promise?.ballot == request.ballot, request.ballot.proposer != configuration.own.id
    else { return reply(token, BootstrapReply(.yes)) }
    afterPersist = nil
    record.promise?.isDecided = true
    writeDecision(campaign: false)
    reply(token, BootstrapReply(.yes))
  }

  /// Handles an `abort`: forgets the promise if the request comes from its proposer.
  private mutating func release(_ request: BootstrapRequest, _ token: BootstrapRequestToken) {
    guard phase != .done, record.promise?.ballot == request.ballot, request.ballot.proposer == request.sender.id,
      request.sender != configuration.own
    else { return reply(token, BootstrapReply(.yes)) }
    record.promise = nil
    var tokens = [token]
    if case .replyToAccept(let late)? = afterPersist { tokens += late }
    persist(.release(tokens))
  }

  /// The outcome of a ballot. Any member can report that it was decided, but only its proposer that it was aborted.
  private func outcome(of ballot: Ballot) -> BootstrapReply {
    if let promise = record.promise, promise.ballot == ballot {
      if promise.isDecided, phase != .persisting { return BootstrapReply(.decided) }
      return BootstrapReply(.undecided)
    }
    // The record is durable and our own counter never goes back, so a ballot of ours that is not in it was aborted.
    return BootstrapReply(ballot.proposer == configuration.own.id && phase != .persisting ? .aborted : .undecided)
  }

  /// A promise is outstanding and nothing more was heard: ask the proposer and the other members.
  mutating func queryOutcome(at now: Instant) {
    guard let promise = record.promise else { return }
    nextQuery = now + Self.queryInterval * timeoutMultiplier
    for server in promise.servers where server != configuration.own {
      call(server, request(.query, ballot: promise.ballot, servers: promise.servers))
    }
  }

  mutating func handleOutcome(_ reply: BootstrapReply, ballot: Ballot, at now: Instant) {
    guard phase == .promised, record.promise?.ballot == ballot else { return }
    switch reply.answer {
    case .decided:
      record.promise?.isDecided = true
      writeDecision(campaign: false)
    case .aborted:
      record.promise = nil
      persist(.release([]))
    case .yes, .no, .established, .undecided: break
    }
  }

  /// A reason to reject the request that does not depend on the proposed servers, or nil.
  private func refusal(of request: BootstrapRequest) -> String? {
    if let promise = record.promise {
      return "\(configuration.name) has promised another first configuration (of \(promise.ballot.proposer))"
    }
    if case .persisting = phase { return "\(configuration.name) is busy" }
    if let member = view.peers.first(where: { $0.isAlive && $0.isEstablished }) {
      return "\(configuration.name) waits to be added to the cluster of \(member.name)"
    }
    if !record.metCluster.isEmpty, !view.isForced, !request.isForced {
      return "\(configuration.name) has met the cluster \(record.metCluster), and forms no empty one in its place"
    }
    if configuration.expect == 0 ? request.expect < 2 : configuration.expect != request.expect {
      return "\(configuration.name) has bootstrap_expect \(configuration.expect), not \(request.expect)"
    }
    if !configuration.isVoter { return "\(configuration.name) is not a voter" }
    if !view.hasSynced, !view.isForced, !request.isForced {
      return "\(configuration.name) has not reached any server in its retry_join"
    }
    return nil
  }

  private func refusal(ofServersIn request: BootstrapRequest) -> String? {
    let servers = request.servers
    guard servers.contains(configuration.own) else { return "\(configuration.name) is not in the proposed set" }
    guard servers.count >= request.expect, servers.count <= Self.serversMax,
      Set(servers.map(\.id)).count == servers.count
    else { return "the proposed set is not valid" }
    // An unknown sender could list any servers, and a promise to those could never be released.
    if let unknown = servers.first(where: { $0 != configuration.own && !isPresent($0) }) {
      return "\(configuration.name) does not see server \(unknown.id) at \(unknown.address)"
    }
    let outside = countVotersOutside(of: servers, isForced: request.isForced || view.isForced)
    if outside >= request.expect {
      return "\(configuration.name) knows \(outside) servers outside of the proposed set, enough for another quorum"
    }
    return nil
  }

  private mutating func reply(_ token: BootstrapRequestToken, _ reply: BootstrapReply) {
    directives.append(.reply(token, reply))
  }
}
