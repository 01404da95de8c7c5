import Base
import Membership
import Metrics
import Raft
import Wire

/// A server's identity, in its reply to `Status.RaftStats`. All fields are empty for Nomad servers.
public struct ServerIdentity: Record, Hashable, Sendable {
  var id = ""
  var address = ""
  /// `RaftNode.cluster`
  var cluster = ""
  /// `RaftNode.committedConfigurationIndex`
  var configurationIndex: UInt64 = 0
  /// What the server announces in gossip. The name, the address and the tags are empty without TLS.
  var gossipName = ""
  var gossipAddress = ""
  var tags: NameMap<String> = [:]

  public init() {}
  /// `address` is that of Raft, and empty for a server that is leaving.
  public init(id: String, address: String = "", cluster: String = "", configurationIndex: LogIndex = .none) {
    self.id = id
    self.address = address
    self.cluster = cluster
    self.configurationIndex = configurationIndex.value
  }

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("Cluster", &cluster)
    field("ConfigurationIndex", &configurationIndex)
    field("GossipAddress", &gossipAddress, .omitEmpty)
    field("GossipName", &gossipName, .omitEmpty)
    field("ID", &id)
    field("Tags", &tags, .omitEmpty)
  }

  /// The member that gossip should show for this server; nil if the answer does not describe one.
  var entry: ServerEntry? {
    guard let address = SocketAddress(gossipAddress) else { return nil }
    var announced = SerfTags()
    for (key, value) in tags { announced[key] = value }
    return try? ServerEntry(name: gossipName, gossipAddress: address, tags: announced, status: .alive)
  }
}

/// Something that gossip implies about the server at an address. The leader checks it with an RPC to that address
/// before it changes the Raft configuration, because gossip may be outdated or forged.
public struct IdentityClaim: Hashable, Sendable {
  enum Expectation: Hashable {
    /// The server answers, and names this address as its own, which it does not behind a relay.
    case isThere
    /// The server has left this address: no server answers, another one does, or the server reports `to` as its address
    /// (empty if it is leaving). `isTaken` means that gossip shows another server there, so a response without an ID
    /// comes from that server.
    case isGone(to: String, isTaken: Bool)
    /// The server's log belongs to this cluster.
    case belongs(to: String)
    /// The server has committed no configuration of this cluster beyond the index. A legitimate leader's log contains
    /// every committed configuration.
    case isNotAhead(of: LogIndex, cluster: String)
  }

  var id: String
  var address: String
  var expectation: Expectation

  /// Whether an unanswered query leaves the claim undecided. Raft has connections of its own, so a server that has used
  /// them lately is not gone. `lastContact` is nil for a server that is not a Raft peer.
  func isInconclusiveWithoutReply(lastContact: Interval?) -> Bool {
    guard case .isGone(let newAddress, _) = expectation, newAddress.isEmpty, let lastContact else { return false }
    return lastContact < MembershipVerification.timeout
  }

  /// `answer` is nil when no server answered. An answer with an empty ID is taken to come from a Nomad server, which
  /// does not identify itself.
  func isConfirmed(_ answer: ServerIdentity?) -> Bool {
    switch expectation {
    case .isThere: answer.map { $0.id.isEmpty || ($0.id == id && $0.address == address) } ?? false
    case .belongs(let cluster): answer?.id == id && answer?.cluster == cluster
    case .isNotAhead(let index, let cluster):
      answer.map { $0.cluster != cluster || $0.configurationIndex <= index.value } ?? false
    case .isGone(let new, let isTaken):
      answer.map { $0.id.isEmpty ? isTaken : $0.id != id || $0.address == new } ?? true
    }
  }
}

/// The queries about one change of the Raft configuration.
struct MembershipVerification {
  static let timeout = Interval.seconds(2)
  /// A change that was refuted is not considered again for this long.
  static let refusalTTL = Interval.seconds(30)
  static let refusalsMax = 64

  var step: ConfigurationPlan.Step
  var waiting: Set<IdentityClaim>
  var isRefuted = false
  /// All claims hold.
  var isVerified: Bool { waiting.isEmpty && !isRefuted }
}

/// The Raft configuration follows gossip.
extension RegionMachine {
  /// Brings the Raft configuration one step nearer to what gossip shows. Raft takes one change at a time; the next step
  /// follows when it is committed.
  mutating func reconcile(_ effects: inout Effects) {
    let stopwatch = configuration.stopwatch
    let start = configuration.stopwatch.start()
    defer { activity.reconciliations.record(stopwatch.stop(start)) }
    if !raft.configuration.hasRoomForNonvoter {
      effects.log.logRateLimited(
        .warn, "nomad", "no further server is added until a non-voter is promoted or removed",
        ["limit": "\(ConfigurationPlan.nonvotersMax)"], at: now.instant)
    }
    var plan = configurationPlan
    guard let step = plan.next else {
      // What only silent voters or a refusal hold back may soon be possible.
      plan.silent = []
      plan.refused = []
      if plan.next != nil { leaderState?.reconcileAt = now.instant + MembershipVerification.timeout / 4 }
      return
    }
    guard isVerified(step) else { return }
    defer { activity.memberChanges.record(stopwatch.stop(start)) }
    do throws(RaftError) {
      _ = try raft.changeConfiguration(step.change, at: now.instant, effects: &effects)
      effects.log.log(.info, "nomad", step.reason)
    } catch {
      leaderState?.reconcileAt = now.instant + RegionLeaderState.retryInterval
      switch error {
      case .configurationChangeInProgress, .notLeader, .leadershipTransferInProgress: break
      case .notPristine, .invalidConfiguration, .unknownServer, .tooLarge, .busy, .noTransferTarget, .storageFailed,
        .damaged:
        effects.log.log(.error, "nomad", "failed to reconcile member", ["error": error.text])
        leaderState?.refuse(step, for: MembershipVerification.refusalTTL, at: now.instant)
      }
    }
  }

  private var configurationPlan: ConfigurationPlan {
    // The leader's own address change is not verified, so gossip that shows it at another address is ignored.
    let members = directory.local.filter {
      $0.raftID != configuration.raftID || $0.address == configuration.raftAddress
    }
    var plan = ConfigurationPlan(
      configuration: raft.configuration, own: configuration.raftID,
      members: withoutDeferred(members), departed: departed.sorted { $0.key < $1.key }.map(\.value),
      inOtherCluster: directory.inOtherCluster)
    plan.configurationIndex = raft.configurationIndex
    plan.refused = leaderState?.refusedSteps(at: now.instant) ?? []
    plan.trustsAddresses = configuration.testOverrides.plantedBug == .replacedServerFlaps
    plan.evictsVoters = configuration.testOverrides.plantedBug == .movedVoterEvictsAnother
    // A new leader counts its election as a contact with each peer, so only a stored entry shows that one runs.
    let peers = raft.peers(at: now.instant)
    plan.silent = Set(
      peers.filter { $0.matchIndex == .none || $0.lastContact > MembershipVerification.timeout }.map(\.id))
    return plan
  }

  /// True when the change may be made now. Otherwise the servers concerned are being asked, and their answers trigger
  /// another reconciliation.
  private mutating func isVerified(_ step: ConfigurationPlan.Step) -> Bool {
    if step.claims.isEmpty || configuration.testOverrides.plantedBug == .replacedServerFlaps { return true }
    if let verification = leaderState?.verification, verification.step == step {
      if verification.isVerified { leaderState?.verification = nil }
      return verification.isVerified
    }
    var verification = MembershipVerification(step: step, waiting: [])
    for claim in step.claims {
      guard let address = SocketAddress(claim.address), verification.waiting.insert(claim).inserted else {
        continue
      }
      // The body, 0x80, is an empty MessagePack map.
      queries.append(
        RegionQuery(
          purpose: .identity(claim), method: .statusRaftStats, address: address,
          timeout: MembershipVerification.timeout,
          body: [0x80]))
    }
    leaderState?.verification = verification
    return false
  }

  /// The answer to one of `takeQueries`.
  public mutating func handleAnswer(
    _ answer: PeerResponse, to purpose: RegionQuery.Purpose, effects: inout Effects
  ) {
    switch purpose {
    case .bootstrap(let id): handleBootstrapAnswer(answer, to: id, &effects)
    case .identity(let claim): handleIdentity(answer, of: claim, &effects)
    case .voters(let id): handleVoters(answer, of: id, &effects)
    case .claimant(let name): handleClaimantProbe(answer, of: name)
    case .probe(let address): handleProbe(answer, at: address, &effects)
    case .removal: handleRemovalAnswer(answer, &effects)
    }
  }

  private mutating func handleIdentity(_ answer: PeerResponse, of claim: IdentityClaim, _ effects: inout Effects) {
    guard leaderState?.verification?.waiting.remove(claim) != nil else { return }
    let identity: ServerIdentity? =
      switch answer {
      case .reply(let bytes): (try? ServerIdentity(decoding: bytes.bytes)) ?? ServerIdentity()
      case .refused: ServerIdentity()
      case .none: nil
      }
    let lastContact = raft.peers(at: now.instant).first { $0.id == claim.id }?.lastContact
    // A response from another server at another address was relayed, so it counts as no response.
    let isUnanswered = identity.map { !$0.id.isEmpty && $0.id != claim.id && $0.address != claim.address } ?? true
    if isUnanswered, verifiesServers, claim.isInconclusiveWithoutReply(lastContact: lastContact) {
      // Other steps get their turn meanwhile.
      if let step = leaderState?.verification?.step {
        leaderState?.refuse(step, for: MembershipVerification.timeout / 4, at: now.instant)
      }
      leaderState?.verification = nil
      leaderState?.reconcileAt = now.instant
      return
    }
    // The peer has committed a newer configuration, so this server leads from an outdated disk and must step down.
    if let identity, !claim.isConfirmed(identity),
      claim.expectation == .isNotAhead(of: raft.configurationIndex, cluster: raft.cluster ?? "")
    {
      effects.log.log(.error, "nomad", Self.staleSoleVoterSummary, ["remedy": Self.staleSoleVoterRemedy])
      raft.yieldToGrownCluster(at: now.instant, effects: &effects)
    }
    // An error from a nomadd server carries no ID, and must not be mistaken for Nomad's response, which has none
    // either.
    if case .refused = answer, verifiesServers, SocketAddress(claim.address).flatMap(program(at:)) == .nomadd {
      leaderState?.verification?.isRefuted = true
    }
    if !claim.isConfirmed(identity) { leaderState?.verification?.isRefuted = true }
    guard let verification = leaderState?.verification, verification.waiting.isEmpty else { return }
    if verification.isRefuted {
      leaderState?.verification = nil
      leaderState?.refuse(verification.step, for: MembershipVerification.refusalTTL, at: now.instant)
      warnThrottled(
        "gossip asks for a Raft configuration change that the servers themselves do not confirm: "
          + verification.step.reason, &effects)
    }
    leaderState?.reconcileAt = now.instant
  }
}
