import Base
import Membership
import Raft

extension RegionMachine {
  /// A leader is known, and as many servers as expected are alive.
  var isRegionComplete: Bool { isComplete(with: configuration.bootstrapExpect) }

  private func isComplete(with expected: Int) -> Bool {
    guard raft.leader != nil || raft.role == .leader else { return false }
    return directory.localAlive.count >= max(1, expected) && missingPeers.isEmpty
  }

  private var missingPeers: [SocketAddress] {
    let forgetsOwn = configuration.testOverrides.plantedBug == .formerAddressNotDialled
    let peers = raft.configuration.servers.filter { !forgetsOwn || $0.id != configuration.raftID }
    return directory.gossipAddresses(ofMissing: peers, configuration)
  }

  private var joinSituation: JoinLoop.Situation {
    JoinLoop.Situation(
      isRegionComplete: isRegionComplete,
      hasCompany: !raft.isPristine || configuration.hasFormed || directory.all.count > 1,
      present: directory.presentAddresses)
  }

  /// The join addresses that may belong to a server not reached yet, and the addresses of servers that claim a name in
  /// use.
  var unreachedAddresses: [SocketAddress] {
    let known = Set(directory.all.map(\.gossipAddress))
    return conflictingAddresses.subtracting(known).union(joins.loop.unreached(known: known)).sorted {
      "\($0)" < "\($1)"
    }
  }

  mutating func pollJoining(_ effects: inout Effects) {
    var situation = joinSituation
    // A server that has left returns only through its join entries, or when it is joined.
    if !membership.hadLeft || configuration.join.hasEntries || directory.all.count > 1 {
      situation.missing =
        missingPeers + directory.failedAddresses.shuffled(using: &effects.random).prefix(Joins.dialsMax)
    }
    situation.peers = directory.localAlive.prefix(Joins.dialsMax).map(\.gossipAddress)
    joins.forgetMendedFailures(situation)
    carryOut(joins.loop.poll(situation, at: now.instant, random: &effects.random), &effects)
    // The wait for an address's first response expires without an event, so the view is refreshed here.
    updateBootstrapView(&effects)
  }

  /// The answer to `.resolveJoinEntry`, or a part of it.
  public mutating func joinEntryResolved(_ entry: Int, _ answer: AddressLookup, effects: inout Effects) {
    var answer = answer
    if configuration.testOverrides.plantedBug == .addressesCountAsMachines { answer.names = [] }
    let directives = joins.loop.resolved(entry: entry, answer, joinSituation, at: now.instant)
    status.isStale = true
    joins.warn(about: answer, &effects.log)
    updateBootstrapView(&effects)
    carryOut(directives, &effects)
  }

  /// `nomad server join`; answered by `.joinCommandFinished`.
  public mutating func join(_ id: LocalCallID, _ addresses: [SocketAddress], effects: inout Effects) {
    joins.commands[membership.join(addresses, at: now.instant, effects: &effects)] = id
  }

  /// Whether this server has join entries or a cluster, or forms one by itself.
  public var knowsPeers: Bool {
    configuration.join.hasEntries || !raft.isPristine || configuration.bootstrapExpect == 1
  }

  /// Whether this server knows no leader, so that `join(hints:)` may help.
  public var needsPeers: Bool { raft.leader == nil && raft.role != .leader && !isLeaving }

  /// Dials, once, those of the gossip addresses from Consul that belong to no live member.
  public mutating func join(hints: [SocketAddress], effects: inout Effects) {
    guard !isLeaving else { return }
    for hint in hints { gate.name(hint.host) }
    let present = directory.presentAddresses.union([configuration.gossipAdvertise])
    joins.hints.dial(hints.filter { !present.contains($0) }, with: &membership, at: now.instant, effects: &effects)
    updateBootstrapView(&effects)
  }

  private mutating func carryOut(_ directives: [JoinLoop.Directive], _ effects: inout Effects) {
    for directive in directives {
      switch directive {
      case .resolve(let entry): events.append(.resolveJoinEntry(entry))
      case .join(let address):
        if !joins.hasDialled { effects.log.log(.info, "agent.joiner", "starting retry join") }
        joins.hasDialled = true
        // Each address gets its own join, so that a silent address does not delay the results of the others.
        _ = membership.join([address], at: now.instant, effects: &effects)
      case .giveUp(let text): events.append(.fatal(text))
      }
    }
  }

  mutating func joinFinished(_ id: JoinID, _ outcomes: [JoinOutcome], _ effects: inout Effects) {
    let outcomes = outcomes.map(detectingNameConflict)
    if let command = joins.commands.removeValue(forKey: id) {
      let joined = outcomes.filter(\.isSuccess)
      let failures = outcomes.compactMap { outcome in
        outcome.failure.map { "Failed to join \(outcome.address.host): \($0)" }
      }
      events.append(.joinCommandFinished(command, joined: joined.count, failures: failures))
      for outcome in joined { joins.loop.recordManualJoin(outcome, at: now.instant) }
    } else if joins.hints.finish(id) {
      for outcome in outcomes where outcome.isSuccess { joins.loop.recordManualJoin(outcome, at: now.instant) }
      for failure in outcomes.compactMap(\.failure) {
        effects.log.logRateLimited(
          .warn, "agent.joiner", "cannot join a server that Consul lists", ["error": failure], at: now.instant)
      }
    } else {
      for outcome in outcomes { retryFinished(outcome, &effects) }
    }
    updateBootstrapView(&effects)
  }

  /// Gossip identifies members by name, so it mistakes a lone server with our name for this server. Turns that outcome
  /// into a refusal.
  private func detectingNameConflict(_ outcome: JoinOutcome) -> JoinOutcome {
    guard outcome.result == .ownAddress, conflictingAddresses.contains(outcome.address),
      outcome.address != configuration.gossipAdvertise
    else { return outcome }
    let text = "the server there has the same name as this one; give each its own host name, or set name or --node"
    return JoinOutcome(address: outcome.address, result: .refused(text))
  }

  private mutating func retryFinished(_ outcome: JoinOutcome, _ effects: inout Effects) {
    if outcome.isSuccess, !joins.loop.hasSucceeded {
      effects.log.log(.info, "agent.joiner", "retry join completed", ["initial_servers": "1", "agent_mode": "server"])
    }
    let directives = joins.loop.joined(outcome, joinSituation, at: now.instant)
    // Gossip has already reported a failed member, which is worth a warning only while the region lacks servers.
    let lacksServers = !isComplete(with: reduced(configuration.bootstrapExpect))
    if joins.record(outcome, warnsAboutMembers: lacksServers, &effects.log) { status.isStale = true }
    carryOut(directives, &effects)
  }
}
