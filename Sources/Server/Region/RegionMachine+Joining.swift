import Base
import Membership
import Raft

/// The joins in progress.
struct Joins: Sendable {
  var loop: JoinLoop
  var hints = JoinHints()
  /// Why the last attempt at an address failed, for the quorum report.
  var failures: [SocketAddress: JoinOutcome] = [:]
  /// The failures that were logged. Each is logged once, until the region is complete and nothing fails.
  var warnings: Set<String> = []
  var hasDialled = false
  /// See `BootstrapView.isForced`.
  var isForced = false
  /// Joins that an operator asked for.
  var commands: [JoinID: LocalCallID] = [:]
  var keyringCommands: [QueryID: LocalCallID] = [:]

  /// The most failed members, and the most alive ones, that a round dials. Gossip can invent any number of them.
  static let memberDialsMax = 16
}

extension RegionMachine {
  /// A leader is known, and as many servers as expected are alive.
  var isRegionComplete: Bool { isComplete(with: configuration.bootstrapExpect) }

  private func isComplete(with expected: Int) -> Bool {
    guard raft.leader != nil || raft.role == .leader else { return false }
    return directory.localAlive.count >= max(1, expected) && missingPeers.isEmpty
  }

  /// The addresses in Raft's configuration at which gossip shows no alive server, with our gossip port if theirs is not
  /// known. Our own former address is among them, because another server may have been given it.
  private var missingPeers: [SocketAddress] {
    let alive = Set(directory.localAlive.map(\.address) + [configuration.raftAddress])
    return raft.configuration.servers.compactMap { server in
      guard let address = SocketAddress(server.address), !alive.contains(address) else { return nil }
      if server.id == configuration.raftID, configuration.testOverrides.plantedBug == .formerAddressNotDialled {
        return nil
      }
      if let known = directory.server(address: address) { return known.gossipAddress }
      return SocketAddress(address.host, port: configuration.gossipAdvertise.port)
    }
  }

  private var joinSituation: JoinLoop.Situation {
    JoinLoop.Situation(
      isRegionComplete: isRegionComplete,
      hasCompany: !raft.isPristine || configuration.hasFormed || directory.all.count > 1, present: presentAddresses)
  }

  /// Where a round looks, besides the join entries.
  private func missingAddresses(_ random: inout RandomSource) -> [SocketAddress] {
    // A server that has left returns only through its join entries, or when it is joined.
    if membership.hadLeft, !configuration.join.hasEntries, directory.all.count <= 1 { return [] }
    let present = presentAddresses
    let failed = directory.all.filter { $0.status == .failed && !present.contains($0.gossipAddress) }
    return missingPeers + failed.map(\.gossipAddress).shuffled(using: &random).prefix(Joins.memberDialsMax)
  }

  private var presentAddresses: Set<SocketAddress> {
    Set(directory.all.filter { $0.status == .alive }.map(\.gossipAddress))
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
    situation.missing = missingAddresses(&effects.random)
    situation.peers = directory.localAlive.prefix(Joins.memberDialsMax).map(\.gossipAddress)
    let wanted = Set(joins.loop.listed + configuration.join.remembered + situation.missing)
    joins.failures = joins.failures.filter { wanted.contains($0.key) }
    if situation.isRegionComplete, joins.loop.lookupFailures.isEmpty,
      joins.failures.keys.allSatisfy(situation.present.contains)
    {
      joins.warnings = []
    }
    carryOut(joins.loop.poll(situation, at: now.instant, random: &effects.random), &effects)
    // The wait for an address's first response expires without an event, so the view is refreshed here.
    updateBootstrapView(&effects)
  }

  /// The answer to `.resolveJoinEntry`, or a part of it.
  public mutating func joinEntryResolved(_ entry: Int, _ answer: AddressLookup, effects: inout Effects) {
    let before = joins.loop.lookupFailures
    let directives = joins.loop.resolved(entry: entry, answer, joinSituation, at: now.instant)
    if joins.loop.lookupFailures != before { status.isStale = true }
    for failure in answer.failures {
      warnAboutJoin("failed to resolve a join entry", failure + Self.lookupRemedy, &effects)
    }
    updateBootstrapView(&effects)
    carryOut(directives, &effects)
  }

  private static let lookupRemedy = "; correct the entry, or the name service"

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
    let present = presentAddresses.union([configuration.gossipAdvertise])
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
    let failed = outcome.isSuccess || outcome.result == .ownAddress ? nil : outcome
    if joins.failures[outcome.address] != failed { status.isStale = true }
    joins.failures[outcome.address] = failed
    // Gossip has already reported a failed member, which is worth a warning only while the region lacks servers.
    let lacksServers = !isComplete(with: reduced(configuration.bootstrapExpect))
    if let failure = failed?.failure, lacksServers || joins.loop.listed.contains(outcome.address) {
      warnAboutJoin("join failed", failure, &effects)
    }
    carryOut(directives, &effects)
  }

  private mutating func warnAboutJoin(_ message: String, _ failure: String, _ effects: inout Effects) {
    guard joins.warnings.count < 2 * JoinAddresses.countMax, joins.warnings.insert(failure).inserted else { return }
    effects.log.log(.warn, "agent.joiner", message, ["error": failure])
  }

  /// A failure of the join loop that the operator should know about: a configuration mistake or, with
  /// `includingUnreachable`, any failure.
  func joinFailure(includingUnreachable: Bool) -> String? {
    var failed = unreachedAddresses.compactMap { joins.failures[$0] }
    // An address that is no longer in `unreachedAddresses` may still be why peer discovery has not finished.
    if includingUnreachable, failed.isEmpty {
      failed = joins.failures.values.sorted { "\($0.address)" < "\($1.address)" }
    }
    let lookups = joins.loop.lookupFailures.sorted()
    let lookupFailure = lookups.isEmpty ? nil : lookups.joined(separator: ", ") + Self.lookupRemedy
    return failed.first(where: \.isMisconfiguration)?.failure ?? lookupFailure
      ?? (includingUnreachable ? failed.first?.failure : nil)
  }
}
