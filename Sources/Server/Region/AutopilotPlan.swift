import Base
import Raft
import Wire

/// One server of the Raft configuration as the leader sees it.
public struct ServerHealth: Hashable, Sendable {
  /// The server's entry in the configuration: ID, address and suffrage.
  public var server: RaftServer
  /// The server's own description, obtained over TLS, or else its gossip entry; nil if neither is known.
  public var entry: ServerEntry?
  /// Whether this server leads the region.
  public var isLeader: Bool
  /// Time since the server last answered the leader: zero for the leader itself, an hour if unknown.
  public var lastContact: Interval
  /// The index of the server's last log entry, as far as the leader knows.
  public var lastIndex: LogIndex
  /// Whether the server meets autopilot's conditions for a healthy server.
  public var isHealthy: Bool
  /// When the server became healthy.
  public var stableSince: Instant?
  /// Whether the server answers, but stores nothing.
  var isStalled: Bool = false

  /// Whether gossip does not show the server as alive, or Raft has not heard from it for `lostAfter`.
  var isLost: Bool { entry?.status != .alive || lastContact > Self.lostAfter }
  static let lostAfter = Interval.seconds(10)
}

/// What the autopilot changes next: it promotes servers that have been stable, lets each redundancy zone have one
/// voter, and removes dead servers where that is safe.
struct AutopilotPlan {
  enum Step: Hashable {
    case promote(String)
    case demote(String)
    case remove(String)
  }

  /// In the order of the Raft configuration.
  var health: [ServerHealth]
  var settings: AutopilotConfiguration
  /// The configured minimum number of servers.
  var expected: Int
  var now: Instant
  /// How long this server has been the leader.
  var leadingFor = Interval.zero

  /// After this time gossip has shown a leader every server that runs. A server that is still missing was lost, or was
  /// pruned, while the leader itself was down, and gossip will never report it as failed.
  static let discoveryTime = Interval.minutes(1)
  /// A voter that has not answered for this long may just have been switched off.
  private static let silentAfter: Interval = .seconds(1)

  var next: Step? {
    let zones = settings.enableRedundancyZones ? self.zones : nil
    // The cluster never shrinks below the size that the operator asked for: a dead server stays until its successor is
    // ready.
    let floor = max(Int(clamping: settings.minQuorum), min(expected, zones?.size ?? .max), 2)
    let voters = health.count { $0.server.isVoter }
    var ready = health.first { isReady($0) && (zones == nil || $0.entry?.zone.isEmpty ?? true) }
    switch zones?.step {
    case .promote(let id): ready = health.first { $0.server.id == id }
    case .demote(let id): return .demote(id)
    case nil: break
    }
    guard settings.cleanupDeadServers else { return ready.map { .promote($0.server.id) } }
    if let ready, let step = voters < floor ? .promote(ready.server.id) : step(makingRoomFor: ready) { return step }
    return health.first { isDead($0) && (!$0.server.isVoter || voters > floor) }.map { .remove($0.server.id) }
  }

  /// A voter that has dropped out loses its vote just before its successor gets one. So a new server's vote proves that
  /// the replacement is complete, and the quorum never grows to include a server that is gone. Nil while it is unclear
  /// whether a voter has dropped out.
  private func step(makingRoomFor successor: ServerHealth) -> Step? {
    let others = health.filter { peer in
      peer.server.isVoter && !peer.isLeader
        && (!settings.enableRedundancyZones || peer.entry?.zone ?? "" == successor.entry?.zone ?? "")
    }
    if let dead = others.first(where: isDead) { return .remove(dead.server.id) }
    // Gossip would add such a server again, so it stays as a non-voter until gossip gives it up or it recovers.
    if let out = others.first(where: { $0.lastContact > ServerHealth.lostAfter || $0.isStalled }) {
      return .demote(out.server.id)
    }
    return others.contains { !$0.isHealthy && $0.lastContact > Self.silentAfter } ? nil : .promote(successor.server.id)
  }

  /// Whether neither Raft nor gossip hears from the server.
  private func isDead(_ peer: ServerHealth) -> Bool {
    let isGone = peer.entry.map { $0.status == .failed } ?? (leadingFor >= Self.discoveryTime)
    return isGone && peer.lastContact > ServerHealth.lostAfter
  }

  /// A non-voter that may vote and has been stable for long enough.
  private func isReady(_ peer: ServerHealth) -> Bool {
    !peer.server.isVoter && (peer.entry?.isVoter ?? false)
      && peer.stableSince.map { now - $0 >= settings.serverStabilizationTime } ?? false
  }

  private var zones: RedundancyZones {
    RedundancyZones(
      servers: health.map { peer in
        RedundancyZones.Server(
          id: peer.server.id, zone: peer.entry?.zone ?? "", isVoter: peer.server.isVoter, isLeader: peer.isLeader,
          isLost: peer.isLost, isHealthy: peer.isHealthy, isReady: isReady(peer), stableSince: peer.stableSince)
      })
  }
}

extension RegionMachine {
  var autopilotSettings: AutopilotConfiguration { replicatedSettings.autopilot ?? configuration.autopilot }

  /// How many servers the region is meant to have: this server's `bootstrap_expect` or, if that is 0 or 1, the largest
  /// that another server announces. It is 0 or 1 if no server has a higher value, and at most `reducedSize`.
  public var expectedServers: Int {
    if configuration.bootstrapExpect > 1 { return reduced(configuration.bootstrapExpect) }
    return reduced(directory.local.filter { $0.status != .left }.map(\.expect).max() ?? configuration.bootstrapExpect)
  }

  /// Health of every server of the Raft configuration, in its order. Meaningful on the leader.
  public var serverHealth: [ServerHealth] {
    let settings = autopilotSettings
    let progress = raft.peers(at: now.instant)
    // Lag is measured against the last index at the previous check, because newer entries may still be in flight.
    let healthIndex = leaderState?.healthIndex ?? .none
    return raft.configuration.servers.map { server in
      let verified = verifiedEntry(of: server)
      let entry = verified ?? gossipedEntry(of: server)
      var health = ServerHealth(
        server: server, entry: entry, isLeader: true, lastContact: .zero, lastIndex: raft.lastLogIndex,
        isHealthy: raft.diskStall(at: now.instant) == nil, stableSince: leaderState?.healthySince[server.id])
      if server.id == configuration.raftID { return health }
      let peer = progress.first { $0.id == server.id }
      health.isLeader = false
      health.lastContact = peer?.lastContact ?? .hours(1)
      health.lastIndex = peer?.matchIndex ?? .none
      health.isStalled = peer?.isStalled == true
      let behind = healthIndex.value - min(health.lastIndex.value, healthIndex.value)
      // Heartbeats are up to 200 ms apart, so a healthy server's last answer may be that old.
      health.isHealthy =
        verified?.status == .alive && behind <= settings.maxTrailingLogs && !health.isStalled
        && health.lastContact <= settings.lastContactThreshold + .milliseconds(200)
      // A new leader has no history of its peers, and in a short log even a server that stores nothing is not far
      // behind. So a server is healthy only once it has stored an entry for this leader.
      if health.lastIndex == .none || entry?.isDiskHanging == true { health.isHealthy = false }
      return health
    }
  }

  /// Whether all servers are healthy, and how many voters may fail. Meaningful on the leader.
  public var autopilotSummary: (isHealthy: Bool, failureTolerance: Int) {
    let health = serverHealth
    let voters = health.filter(\.server.isVoter)
    let tolerance = voters.count { $0.isHealthy } - (voters.count / 2 + 1)
    return (health.allSatisfy(\.isHealthy), max(0, tolerance))
  }

  mutating func checkHealth(_ effects: inout Effects) {
    var health = serverHealth
    var since: [String: Instant] = [:]
    for position in health.indices {
      let id = health[position].server.id
      health[position].stableSince = health[position].isHealthy ? leaderState?.healthySince[id] ?? now.instant : nil
      // A server that cannot sign workload identities is not promoted while allocations have unsigned ones. As a voter
      // it could become leader, and then no server would store the identities that it lacks.
      let lacksIdentities =
        replicatedSettings.hasUnsignedAllocations && health[position].entry?.supports(.signedIdentities) != true
      if lacksIdentities, !health[position].server.isVoter { health[position].stableSince = nil }
      since[id] = health[position].stableSince
    }
    leaderState?.healthySince = since
    leaderState?.healthIndex = raft.lastLogIndex
    // If no cluster size is configured, three voters are kept: two would tolerate no failure, and could not get the
    // third one back while one of them is down.
    let expected = expectedServers > 1 ? expectedServers : 3
    let plan = AutopilotPlan(
      health: health, settings: autopilotSettings, expected: expected, now: now.instant,
      leadingFor: now.instant - (leaderState?.since ?? now.instant))
    switch plan.next {
    case .promote(let id): change(id, in: health, "Promoting server to voter", &effects) { .addVoter($0) }
    case .demote(let id):
      change(id, in: health, "Demoting server, another one votes in its place", &effects) { .demote(id: $0.id) }
    case .remove(let id):
      change(id, in: health, "Attempting removal of failed server node", &effects) { .remove(id: $0.id) }
    case nil: break
    }
  }

  private mutating func change(
    _ id: String, in health: [ServerHealth], _ reason: String, _ effects: inout Effects,
    _ change: (RaftServer) -> RaftConfigurationChange
  ) {
    guard let peer = health.first(where: { $0.server.id == id }) else { return }
    // The steps of a replacement follow each other as fast as they are committed.
    leaderState?.healthAt = now.instant + RegionLeaderState.retryInterval
    do throws(RaftError) {
      let server = RaftServer(id: id, address: peer.server.address)
      _ = try raft.changeConfiguration(change(server), at: now.instant, effects: &effects)
      effects.log.log(
        .info, "nomad.autopilot", reason, ["id": id, "name": peer.entry?.gossipName ?? "(unknown)"])
    } catch {
      // The next health check retries the change.
      effects.log.log(.debug, "nomad.autopilot", "configuration change not possible now", ["error": error.text])
    }
  }
}
