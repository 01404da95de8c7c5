import Base
import Membership
import Raft

/// The joins in progress.
struct Joins: Sendable {
  var loop: JoinLoop
  /// The join of the loop.
  var ofLoop: JoinID?
  /// Joins that an operator asked for.
  var commands: [JoinID: LocalCallID] = [:]
  var keyringCommands: [QueryID: LocalCallID] = [:]
  var hasSucceeded = false
}

extension RegionMachine {
  /// A leader is known, and as many servers as expected are alive.
  var isRegionComplete: Bool {
    guard raft.leader != nil || raft.role == .leader else { return false }
    return directory.localAlive.count >= max(1, configuration.bootstrapExpect) && missingPeers.isEmpty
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

  mutating func pollJoining(_ effects: inout Effects) {
    let directive = joins.loop.poll(
      isRegionComplete: isRegionComplete, present: presentAddresses, missing: missingPeers, at: now.instant,
      random: &effects.random)
    carryOut(directive, &effects)
  }

  /// The answer to `.resolveJoinEntries`. Names that did not resolve are left out, and then `isComplete` is false.
  public mutating func joinAddressesResolved(
    _ addresses: [SocketAddress], isComplete: Bool = true, effects: inout Effects
  ) {
    let directive = joins.loop.resolved(
      addresses, isComplete: isComplete, isRegionComplete: isRegionComplete, present: presentAddresses,
      missing: missingPeers,
      at: now.instant, random: &effects.random)
    updateBootstrapView(&effects)
    carryOut(directive, &effects)
  }

  /// `nomad server join`; answered by `.joinCommandFinished`.
  public mutating func join(_ id: LocalCallID, _ addresses: [SocketAddress], effects: inout Effects) {
    joins.commands[membership.join(addresses, at: now.instant, effects: &effects)] = id
  }

  private mutating func carryOut(_ directive: JoinLoop.Directive?, _ effects: inout Effects) {
    switch directive {
    case nil: break
    case .resolve: events.append(.resolveJoinEntries)
    case .join(let addresses):
      if joins.loop.attempts == 0 { effects.log.log(.info, "agent.joiner", "starting retry join") }
      joins.ofLoop = membership.join(addresses, at: now.instant, effects: &effects)
    case .giveUp(let text): events.append(.fatal(text))
    }
  }

  mutating func joinFinished(_ id: JoinID, _ outcomes: [JoinOutcome], _ effects: inout Effects) {
    let joined = outcomes.filter(\.isSuccess)
    if let command = joins.commands.removeValue(forKey: id) {
      let failures = outcomes.filter { !$0.isSuccess }.map {
        "Failed to join \($0.address.host): \(Self.failureText($0.result, of: $0.address))"
      }
      events.append(.joinCommandFinished(command, joined: joined.count, failures: failures))
      for outcome in joined { joins.loop.joined(outcome.address, failure: nil) }
      if !joined.isEmpty { joins.loop.joinedByHand() }
    } else if joins.ofLoop == id {
      joins.ofLoop = nil
      for outcome in outcomes {
        if outcome.result == .ownAddress { joins.loop.foundOurselves(at: outcome.address) }
        let failure = outcome.isSuccess ? nil : Self.failureText(outcome.result, of: outcome.address)
        joins.loop.joined(outcome.address, failure: failure)
      }
      if !joined.isEmpty, !joins.hasSucceeded {
        joins.hasSucceeded = true
        effects.log.log(
          .info, "agent.joiner", "retry join completed",
          ["initial_servers": "\(joined.count)", "agent_mode": "server"])
      } else if joined.isEmpty {
        complainAboutJoin(&effects)
      }
      carryOut(
        joins.loop.roundFinished(isRegionComplete: isRegionComplete, at: now.instant, random: &effects.random), &effects
      )
    }
    updateBootstrapView(&effects)
  }

  private mutating func complainAboutJoin(_ effects: inout Effects) {
    guard let count = complaints.join.count(joins.loop.lastFailure, at: now.instant) else { return }
    effects.log.log(
      .warn, "agent.joiner", "join failed", ["error": joins.loop.lastFailure, "attempts": "\(count)"])
  }

  /// Worded as Go words it, which is what runbooks search for.
  private static func failureText(_ result: JoinOutcome.Result, of address: SocketAddress) -> String {
    switch result {
    case .joined: "joined"
    case .ownAddress: "\(address) is the address of this server"
    case .refused(let text): text
    case .failed(.refused): "dial tcp \(address): connect: connection refused"
    case .failed(.timedOut): "dial tcp \(address): i/o timeout"
    case .failed(.unreachable): "dial tcp \(address): connect: no route to host"
    case .failed(.reset), .failed(.finished): "read tcp \(address): connection closed by the peer"
    case .failed(.local): "dial tcp \(address): connect: resource temporarily unavailable"
    }
  }
}
