import Base
import Membership
import Raft

/// The joins in progress.
struct Joins: Sendable {
  var loop: JoinLoop
  var hints = JoinHints()
  /// Why the last attempt at an address failed, for the quorum report.
  var failures: [SocketAddress: JoinOutcome] = [:]
  /// Why a join entry did not resolve.
  var nameFailure: String?
  /// See `BootstrapView.isForced`.
  var isForced = false
  /// Joins that an operator asked for.
  var commands: [JoinID: LocalCallID] = [:]
  var keyringCommands: [QueryID: LocalCallID] = [:]
}

extension RegionMachine {
  /// A leader is known, and as many servers as expected are alive.
  var isRegionComplete: Bool { isComplete(with: configuration.bootstrapExpect) }

  private func isComplete(with expected: Int) -> Bool {
    guard raft.leader != nil || raft.role == .leader else { return false }
    return directory.localAlive.count >= max(1, expected) && missingPeers.isEmpty
  }

  /// Raft peers that gossip does not show alive. They are looked for at their own address and our gossip port.
  private var missingPeers: [SocketAddress] {
    let alive = Set(directory.localAlive.map(\.address))
    return raft.configuration.servers.compactMap { server in
      guard let address = SocketAddress(server.address), !alive.contains(address), server.id != configuration.raftID
      else { return nil }
      if let known = directory.server(address: address) { return known.gossipAddress }
      return SocketAddress(address.host, port: configuration.gossipAdvertise.port)
    }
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
    let directive = joins.loop.poll(
      isRegionComplete: isRegionComplete, present: presentAddresses, missing: missingPeers, at: now.instant,
      random: &effects.random)
    carryOut(directive, &effects)
    // The wait for an address's first response expires without an event, so the view is refreshed here.
    updateBootstrapView(&effects)
  }

  /// The answer to `.resolveJoinEntries`. `names` groups the addresses that share a name; `failures` says which entries
  /// did not resolve, and why.
  public mutating func joinAddressesResolved(
    _ addresses: [SocketAddress], names: [[SocketAddress]], failures: [String], effects: inout Effects
  ) {
    let failure =
      failures.isEmpty ? nil : failures.sorted().joined(separator: ", ") + "; correct the entry, or the name service"
    if failure != joins.nameFailure { status.isStale = true }
    joins.nameFailure = failure
    if let failure { warnAboutJoin("failed to resolve a join entry", failure, at: nil, &effects) }
    let directive = joins.loop.resolved(
      addresses, names: configuration.testOverrides.plantedBug == .addressesCountAsMachines ? [] : names,
      failure: failure,
      isRegionComplete: isRegionComplete, present: presentAddresses, missing: missingPeers, at: now.instant,
      random: &effects.random)
    updateBootstrapView(&effects)
    carryOut(directive, &effects)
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
    let present = presentAddresses.union([configuration.gossipAdvertise])
    joins.hints.dial(hints.filter { !present.contains($0) }, with: &membership, at: now.instant, effects: &effects)
    updateBootstrapView(&effects)
  }

  private mutating func carryOut(_ directive: JoinLoop.Directive?, _ effects: inout Effects) {
    switch directive {
    case nil: break
    case .resolve: events.append(.resolveJoinEntries)
    case .join(let addresses):
      if joins.loop.attempts == 0 { effects.log.log(.info, "agent.joiner", "starting retry join") }
      // Each address gets its own join, so that a silent address does not delay the results of the others.
      for address in addresses { _ = membership.join([address], at: now.instant, effects: &effects) }
    case .giveUp(let text): events.append(.fatal(text))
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
    let directive = joins.loop.joined(
      outcome, isRegionComplete: isRegionComplete, at: now.instant, random: &effects.random)
    let failed = outcome.isSuccess || outcome.result == .ownAddress ? nil : outcome
    if joins.failures.count > JoinAddresses.countMax {
      joins.failures = [:]
      throttledWarnings.joins = [:]
    }
    if joins.failures[outcome.address] != failed { status.isStale = true }
    joins.failures[outcome.address] = failed
    // Join lists often name hosts that run no server, which is worth a warning only while servers are missing.
    let lacksServers = !isComplete(with: reduced(configuration.bootstrapExpect))
    if let failure = failed?.failure, outcome.isMisconfiguration || lacksServers {
      warnAboutJoin("join failed", failure, at: outcome.address, &effects)
    }
    carryOut(directive, &effects)
  }

  private mutating func warnAboutJoin(
    _ message: String, _ failure: String, at address: SocketAddress?, _ effects: inout Effects
  ) {
    guard let count = throttledWarnings.joins[address, default: LogThrottle()].count(failure, at: now.instant) else {
      return
    }
    effects.log.log(.warn, "agent.joiner", message, ["error": failure, "attempts": "\(count)"])
  }

  /// A failure of the join loop that the operator should know about: a configuration mistake or, with
  /// `includingUnreachable`, any failure.
  func joinFailure(includingUnreachable: Bool) -> String? {
    var failed = unreachedAddresses.compactMap { joins.failures[$0] }
    // An address that is no longer in `unreachedAddresses` may still be why peer discovery has not finished.
    if includingUnreachable, failed.isEmpty {
      failed = joins.failures.values.sorted { "\($0.address)" < "\($1.address)" }
    }
    return failed.first(where: \.isMisconfiguration)?.failure ?? joins.nameFailure
      ?? (includingUnreachable ? failed.first?.failure : nil)
  }
}
