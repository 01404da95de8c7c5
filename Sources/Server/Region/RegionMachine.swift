import Base
import Membership
import Raft
import Wire

/// Membership and leadership: one server's view of its region, from the first gossip packet to an orderly leave.
///
/// Gossip tells where servers may be; Raft decides who votes and leads. This machine makes Raft follow gossip: it joins
/// and rejoins, agrees on the first quorum, keeps the Raft configuration in step with the members, promotes, replaces
/// and removes servers, and leaves gracefully. It has no RPC endpoints, and of the replicated state it knows only
/// `ReplicatedRegionSettings`.
///
/// Calling order: the owner sets `now` and passes what happened to the `handle...` methods and to `observe` (Raft's
/// events). It then calls `processEvents` until that returns false, and executes `takeEvents()` and `takeQueries()`.
/// Other machines may propose entries through `raft`.
public struct RegionMachine {
  /// Announced in the gossip tag `nomadd`. Members without it are Nomad servers and get none of our extensions.
  /// Raise it when the bytes of a snapshot change: only servers of one version compare their states. Also raise
  /// it for a new `ServerFeature`.
  public static let protocolVersion = 10

  public let configuration: RegionConfiguration
  /// The current time. The owner sets it before passing anything to the machine.
  public var now: Moment
  /// The gossip pool, as this server sees it.
  public internal(set) var membership: MembershipMachine
  /// This server's part in the consensus.
  public var raft: RaftNode
  /// The servers that gossip knows, by their tags.
  public internal(set) var directory: ServerDirectory
  /// The cluster ID, the autopilot settings and the other parts of the replicated state that affect membership.
  public internal(set) var replicatedSettings: ReplicatedRegionSettings
  /// Exists while this server leads and everything that earlier leaders committed is applied.
  var leaderState: RegionLeaderState?
  var bootstrap: BootstrapMachine
  var joins: Joins
  var gate: SourceGate
  /// Whether gossip is judged by its source. With a key, its sender proves that it belongs.
  let gatesGossip: Bool
  /// When this server last bound itself to a first configuration.
  var promisedAt: Instant?
  var leaving = LeaveState.no
  /// The value of `reducedSize` if it has changed since the start.
  var changedSize: Int?
  /// Whether an operator's leadership transfer is pending, which postpones automatic transfers.
  public var hasPendingOperatorTransfer = false
  /// Servers that left or were reaped, to be removed from the Raft configuration.
  var departed: [String: ServerEntry] = [:]
  /// Above this size `departed` keeps only Raft peers, because gossip can invent and prune names without end.
  static let departedMax = 256

  /// Gossip shows two clusters, and this server belongs to neither yet.
  public internal(set) var seesMultipleClusters = false
  /// The voters reported by each Nomad server outside our Raft configuration, by server ID.
  var nomadVoters: [String: NomadVoters] = [:]
  /// The identities that servers have reported over TLS, by RPC address.
  var probes: [SocketAddress: ServerProbe] = [:]
  /// When `probeServers` last ran.
  var probedAt = Instant.start
  /// Other servers that claim a name which is taken.
  var conflictingAddresses: Set<SocketAddress> = []
  static let nameConflictsMax = 64
  /// For a member's name, the address of the last server whose claim to it was rejected. At most `nameConflictsMax` are
  /// kept.
  var nameClaimants: [String: SocketAddress] = [:]
  /// The tracked conflicts, by gossip name. One of the names may be this server's own.
  var nameConflicts: [String: NameConflict] = [:]
  /// The pool's latest decision on our own name, which another server claims as well.
  var nameConflictResult: (resolution: NameConflictResult, at: Instant)?
  /// Address of the leader that was known last.
  var lastLeader: String?
  /// Address of the leader before `lastLeader`.
  var previousLeader: String?
  var announcement: Announcement
  /// The gossip tag that lists which of this server's credentials are about to expire.
  var expiries = ""
  var replicationProblem = ReplicationProblem()
  var throttledWarnings = ThrottledWarnings()
  var activity = RegionActivity()

  /// Every alive server of the region as clients are told about it.
  public internal(set) var serversForClients: [ServerInfo] = []
  /// The committed configuration that was reported last.
  private var reportedConfiguration = RaftConfiguration()
  var status = Status()
  var events: [RegionEvent] = []
  var queries: [RegionQuery] = []

  /// The changeable values in this server's gossip tags.
  struct Announcement: Hashable, Sendable {
    var cluster: String?
    var build: String
    var isFounder: Bool
    var expiries = ""
    var replicationProblem = ReplicationProblem()
    var metCluster: String = ""
    var areClientsSilent: Bool = false
  }

  /// `facts` come from the restored state.
  public init(
    configuration: RegionConfiguration, restoring restored: RegionRestoredState, facts: ReplicatedRegionSettings,
    reader: any LogReader, at now: Moment, effects: inout Effects
  ) throws(RaftError) {
    self.configuration = configuration
    self.now = now
    self.replicatedSettings = facts
    directory = ServerDirectory(ownRegion: configuration.name)
    gate = SourceGate(trusting: configuration.trustedNetworks)
    gatesGossip = configuration.keyring == nil
    let mixesClusters = configuration.testOverrides.plantedBug == .clustersMix
    var settings = RaftNodeConfiguration(
      id: configuration.raftID, address: "\(configuration.raftAddress)",
      protocolVersion: Int64(configuration.raftProtocol), multiplier: configuration.raftMultiplier,
      limits: configuration.raftLimits, campaignsLast: configuration.isWitness)
    if mixesClusters { settings.testOverrides.plantedBug = .clustersMix }
    raft = try RaftNode(
      configuration: settings, restoring: restored.raft, reader: reader, at: now.instant, effects: &effects)
    raft.members = []
    raft.stateCluster = facts.cluster
    announcement = Announcement(
      cluster: raft.cluster ?? facts.cluster, build: configuration.build,
      isFounder: configuration.isFounder(of: raft.configuration))
    if raft.isPristine { announcement.metCluster = restored.bootstrap.metCluster }
    membership = MembershipMachine(
      configuration: .of(configuration, announcement),
      cipher: configuration.keyring,
      restoring: restored.gossipSnapshot, at: now.instant, effects: &effects)
    var join = configuration.join
    // Before there is a first configuration, a server that was once seen may be part of another one.
    if raft.isPristine { join.remembered += membership.rememberedAddresses }
    joins = Joins(
      loop: JoinLoop(
        configuration: join, own: [configuration.gossipAdvertise] + configuration.ownGossipAddresses,
        bootstrapsAlone: configuration.bootstrapExpect == 1, plantedBug: configuration.testOverrides.plantedBug,
        at: now.instant))
    bootstrap = BootstrapMachine(
      configuration: .init(
        own: BootstrapServer(id: configuration.raftID, address: "\(configuration.raftAddress)"),
        name: configuration.gossipName, expect: configuration.bootstrapExpect,
        isVoter: configuration.isVoter && !configuration.hasFormed),
      restoring: restored.bootstrap,
      view: BootstrapView(
        peers: [], unreachedJoinAddresses: join.remembered.count, isPristine: raft.isPristine,
        hasSynced: !configuration.join.hasEntries || mixesClusters),
      at: now.instant)
    reportConfiguration()
    if configuration.keyring == nil, !configuration.gossipAdvertise.host.isLoopback {
      effects.log.log(
        .warn, "nomad",
        "gossip is not encrypted: any host of a private network that reaches port "
          + "\(configuration.gossipAdvertise.port) can add and remove servers; give all servers a secret (nomadd "
          + "secret makes one), or set encrypt in the server block")
    }
  }

  // MARK: Connections

  /// Returns true if the datagram caused membership events, so that `processEvents` must be called.
  public mutating func handleDatagram(_ bytes: RawSpan, from: SocketAddress, effects: inout Effects) -> Bool {
    // A datagram's source can be forged, so the status does not name it.
    guard from.host.isNearby || !gatesGossip || admits(from.host) else { return false }
    membership.handleDatagram(bytes, from: from, at: now.instant, effects: &effects)
    return !membership.events.isEmpty
  }

  /// A connection to the gossip port. Raft connections come in through `acceptRaft`.
  public mutating func handleAccepted(_ id: ConnectionID, from: SocketAddress, effects: inout Effects) {
    if gatesGossip, !admits(from.host) {
      let reason: String = turnAway(from.host, at: .gossip, effects: &effects)
      return MembershipMachine.refuse(id, because: reason, effects: &effects)
    }
    membership.handleAccepted(id, from: from, at: now.instant, effects: &effects)
  }

  /// Passes a successful dial to Raft if it owns the connection, and otherwise to gossip.
  public mutating func handleConnected(_ id: ConnectionID, effects: inout Effects) {
    if raft.owns(id) {
      raft.handleConnected(id, at: now.instant, effects: &effects)
    } else {
      membership.handleConnected(id, at: now.instant, effects: &effects)
    }
  }

  /// Passes the bytes to Raft if it owns the connection, and otherwise to gossip.
  public mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, effects: inout Effects) {
    if raft.owns(id) {
      raft.handleReceived(id, bytes, at: now.instant, effects: &effects)
    } else {
      membership.handleReceived(id, bytes, at: now.instant, effects: &effects)
    }
  }

  /// Passes the end of a connection to Raft if it owns it, and otherwise to gossip.
  public mutating func handleDisconnected(_ id: ConnectionID, _ end: StreamEnd, effects: inout Effects) {
    if raft.owns(id) {
      raft.handleDisconnected(id, end, at: now.instant, effects: &effects)
    } else {
      membership.handleDisconnected(id, end, at: now.instant, effects: &effects)
    }
  }

  /// A connection whose first byte asks for Raft.
  public mutating func acceptRaft(
    _ id: ConnectionID, from peer: SocketAddress, _ leftover: RawSpan, _ effects: inout Effects
  ) {
    if seesMultipleClusters { return effects.outbox.abort(id) }
    guard raft.admits(peer.host) else {
      let text = "\(peer.host) is not a server of this region"
      if let count = throttledWarnings.nonPeers.count(text, at: now.instant) {
        effects.log.log(
          .warn, "nomad.raft", "refusing a Raft connection",
          [
            "reason": text, "times": "\(count)",
            "remedy": "a server must connect from the address that it advertises; see 'nomad server members'",
          ])
      }
      return effects.outbox.abort(id)
    }
    raft.handleAccepted(id, from: peer, at: now.instant, effects: &effects)
    if leftover.byteCount > 0 { raft.handleReceived(id, leftover, at: now.instant, effects: &effects) }
  }

  // MARK: Time

  /// Runs what is due at `now`: gossip, Raft, bootstrap, joining, leaving and the leader's duties.
  public mutating func handleTimeout(_ effects: inout Effects) {
    let instant = now.instant
    if membership.deadline.isDue(at: instant) { membership.handleTimeout(at: instant, effects: &effects) }
    if raft.deadline.isDue(at: instant) { raft.handleTimeout(at: instant, effects: &effects) }
    bootstrap.handleTimeout(at: instant, random: &effects.random)
    if joins.loop.deadline.isDue(at: instant) { pollJoining(&effects) }
    continueLeaving(&effects)
    runLeaderTasks(&effects)
    announceProblem(&effects)
    probeNameClaimants()
    if instant - probedAt >= ServerProbe.intervalMin / 4 { probeServers() }
    // Without a leader, peers' reachability over Raft changes without an event, so the status is always recomputed.
    if raft.leader == nil { status.isStale = true }
  }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? {
    earliest(
      earliest(earliest(membership.deadline, raft.deadline), earliest(bootstrap.deadline, joins.loop.deadline)),
      earliest(leaving.deadline, leaderState?.deadline))
  }

  // MARK: Output

  /// Processes the output of the membership and bootstrap machines. Returns false if there was nothing to do.
  public mutating func processEvents(_ effects: inout Effects) -> Bool {
    drainMembership(&effects) || drainBootstrap(&effects)
  }

  /// Returns the events since the last call, oldest first, and forgets them.
  public mutating func takeEvents() -> [RegionEvent] {
    if events.isEmpty { return [] }
    defer { events = [] }
    return events
  }

  /// Returns the requests to send to other servers, oldest first, and forgets them.
  public mutating func takeQueries() -> [RegionQuery] {
    if queries.isEmpty { return [] }
    defer { queries = [] }
    return queries
  }

  /// Reports each committed configuration once. Nothing is reported while a later change is in progress, or while it is
  /// not yet known after a start how far the log is committed: the recovery file must never revert to an older
  /// configuration.
  mutating func reportConfiguration() {
    let latest = raft.configuration
    guard !latest.isEmpty, raft.configurationIndex <= raft.commitIndex, latest != reportedConfiguration else { return }
    trackSize(from: reportedConfiguration, to: latest)
    reportedConfiguration = latest
    events.append(.configurationCommitted(latest))
  }
}

/// State that keeps repeated warnings from flooding the log.
struct ThrottledWarnings: Sendable {
  var names = LogThrottle()
  var nonPeers = LogThrottle()
  /// Conflicts of identity that were logged, and members that were refused.
  var identities: Set<String> = []
  var refusedMembers: Set<String> = []

  static let refusedMembersMax = 256
}

extension MembershipConfiguration {
  fileprivate static func of(
    _ configuration: RegionConfiguration, _ announcement: RegionMachine.Announcement
  ) -> MembershipConfiguration {
    var result = MembershipConfiguration(
      gossip: .wan(name: configuration.gossipName, address: configuration.gossipAdvertise),
      tags: ServerEntry.tags(of: configuration, announcement))
    result.localAddresses = configuration.ownGossipAddresses
    result.gossip.otherAddresses = configuration.otherGossipAddresses
    result.rejoinAfterLeave = configuration.rejoinAfterLeave
    result.federation = configuration.federation
    result.gossip.stopwatch = configuration.stopwatch
    result.awaitsKeyringStorage = true
    if let port = configuration.gossipBindPort { result.gossip.bindPort = port }
    return result
  }
}
