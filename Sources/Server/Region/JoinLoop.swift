import Base
import Membership
import Raft

/// Finds the other servers, for as long as this one runs: it dials every address at which a server may be that gossip
/// does not show (docs/internals/decisions/0002-fast-joining.md).
///
/// Rounds begin at 100 ms and stay under half a second for the first minute, so that it hardly matters which server
/// starts first; then they back off to `retryInterval`. Nothing waits for anything else: a round leaves out the entries
/// that are still being looked up and the addresses that are still being dialled.
///
/// Calling order: the owner calls `poll` when `deadline` is reached, and carries out the directives that any method
/// returns. `.resolve` is answered by `resolved`, and `.join` by `joined`.
public struct JoinLoop: Sendable {
  /// The settings for joining, and the addresses that are known from before the start.
  public struct Configuration: Hashable, Sendable {
    /// The number of `retry_join` or `start_join` entries. The I/O layer keeps them, and knows each by its position.
    public var entryCount = 0
    /// `start_join`: the agent exits if the first attempt at each entry finds no server.
    public var firstRoundIsFatal = false
    /// `retry_interval`: the pause that attempts back off to.
    public var retryInterval = Interval.seconds(30)
    /// The setting `retry_max`: the agent exits after this many intervals without a server. 0 means no limit.
    public var retryMax = 0
    /// Servers that this one has known before it had a cluster.
    public var remembered: [SocketAddress] = []

    public init() {}

    /// Whether `retry_join` or `start_join` is set.
    public var hasEntries: Bool { entryCount > 0 }
  }

  /// What the owner knows of the pool at the moment of a call.
  struct Situation {
    /// A leader is known, and no expected server is missing.
    var isRegionComplete = false
    /// This server has a cluster, or knows another server.
    var hasCompany = false
    /// The gossip addresses of the alive members.
    var present: Set<SocketAddress> = []
    /// Where to look for failed members and for Raft peers that gossip does not show.
    var missing: [SocketAddress] = []
    /// The gossip addresses of the region's alive servers.
    var peers: [SocketAddress] = []
  }

  /// What the owner must do next; see the calling order of `JoinLoop`.
  enum Directive: Hashable, Sendable {
    case resolve(entry: Int)
    case join(SocketAddress)
    /// No server was found within the configured limit; the agent exits with this message.
    case giveUp(String)
  }

  private struct Entry {
    var answer = AddressLookup()
    var isPending = false
    /// Whether any lookup has come to its end.
    var hasEnded = false
  }

  /// Fast attempts last this long after the start or after the cluster stopped being healthy.
  static let fastRetryPeriod = Interval.minutes(1)
  static let firstDelay = Interval.milliseconds(100)
  static let fastRetryDelayMax = Interval.milliseconds(400)

  private let configuration: Configuration
  /// True if `bootstrap_expect` is 1. Overlooking a single server could then create a second cluster.
  private let bootstrapsAlone: Bool
  private let plantedBug: PlantedBug?
  private let startedAt: Instant
  private var entries: [Entry]
  private var addresses: JoinAddresses
  private var dialing: Set<SocketAddress> = []
  /// Dials that began before a new member appeared. If one fails, it is repeated at once.
  private var outdatedDials: Set<SocketAddress> = []
  /// We have read the view of the servers at a join entry.
  private var hasJoinedTarget = false
  /// `retry_max` and `start_join` end only a server that has never had company, and is not in its own list.
  private var mayGiveUp = true
  /// The next round looks the entries up, even if nothing is missing.
  private var isLookupWanted: Bool = false
  private var fastRetrySince: Instant
  private var delay = Self.firstDelay
  private var lastFailure = "no address has answered"
  /// When to call `poll` next; nil after `.giveUp`.
  private(set) var deadline: Instant?
  /// Whether another server has ever answered a join.
  private(set) var hasSucceeded = false

  /// The first round is due at once.
  init(
    configuration: Configuration, own: [SocketAddress], bootstrapsAlone: Bool = false, plantedBug: PlantedBug? = nil,
    at now: Instant
  ) {
    self.configuration = configuration
    self.bootstrapsAlone = bootstrapsAlone
    self.plantedBug = plantedBug
    startedAt = now
    fastRetrySince = now
    deadline = now
    entries = Array(repeating: Entry(), count: configuration.entryCount)
    addresses = JoinAddresses(own: own)
    addresses.replace(with: configuration.remembered, names: [], at: now)
  }

  // MARK: State

  /// The addresses that the entries have last resolved to.
  var listed: [SocketAddress] { entries.flatMap(\.answer.addresses) }
  /// Those, and the remembered addresses.
  var candidates: [SocketAddress] { addresses.all }
  /// Why entries have not resolved, each with the entry's name.
  var lookupFailures: [String] { entries.flatMap(\.answer.failures) }

  private var areAllResolved: Bool { entries.allSatisfy { $0.hasEnded && $0.answer.failures.isEmpty } }

  /// Whether we have yet to read the view of a join entry other than ourselves.
  private var needsInitialJoin: Bool {
    configuration.hasEntries && !hasJoinedTarget && !(areAllResolved && listed.allSatisfy(addresses.own.contains))
  }

  /// Whether this server has looked around: it has read a join target's state, or is the only target that runs a
  /// server. Being joined is not enough: the joiner may never get our reply, and knows only itself (decision 0001,
  /// theorem 2). `known` are the gossip addresses of all members.
  func hasSynced(known: Set<SocketAddress>, at now: Instant) -> Bool {
    guard configuration.hasEntries else { return true }
    // A name gets as long for its first answer as an address does.
    if now - startedAt < JoinAddresses.firstDialTimeout, !entries.allSatisfy(\.hasEnded) { return false }
    let open = unreached(known: known)
    if open.contains(where: { addresses.isAwaited($0, at: now) }) { return false }
    if hasJoinedTarget { return areAllResolved || !bootstrapsAlone }
    let listed = listed
    let others = listed.filter { !addresses.isOurs($0) }
    if others.contains(where: { known.contains($0) || addresses.isAwaited($0, at: now) }) { return false }
    let isCertain = areAllResolved && open.isEmpty
    if bootstrapsAlone { return isCertain && !listed.isEmpty }
    let isListed = others.count < listed.count
    if isListed, isCertain { return true }
    // The remaining entries may be wrong. Those who have joined this server do not wait for them, so neither does it.
    return hasWaitedForEntries(at: now) && (isListed || hasSucceeded)
  }

  private func hasWaitedForEntries(at now: Instant) -> Bool { now - startedAt >= JoinAddresses.refusalGracePeriod }

  /// One address for each host that never answered and may run a server.
  func unreached(known: Set<SocketAddress>) -> [SocketAddress] {
    addresses.unreached(known: known, isStrict: bootstrapsAlone)
  }

  // MARK: Events

  /// Begins a round if one is due. Entries are looked up again only while something is missing.
  mutating func poll(_ situation: Situation, at now: Instant, random: inout RandomSource) -> [Directive] {
    guard deadline.isDue(at: now) else { return [] }
    scheduleRound(isRegionComplete: situation.isRegionComplete, at: now, random: &random)
    if let end = giveUpIfExhausted(situation, at: now) { return [end] }
    var targets = addresses.all.filter { needsInitialJoin || !situation.present.contains($0) } + situation.missing
    // If no entry answers, the view of a server that has found this one is the next best.
    if needsInitialJoin, !hasSucceeded, hasWaitedForEntries(at: now) { targets += situation.peers }
    // While no leader is known, a join to a present member can still recover updates that gossip has dropped.
    if targets.isEmpty, !situation.isRegionComplete { targets = addresses.all }
    let isSettled =
      situation.isRegionComplete && hasSucceeded && areAllResolved && targets.allSatisfy(addresses.hasAnswered)
      && situation.missing.isEmpty && !isLookupWanted
    isLookupWanted = false
    var lookups: [Directive] = []
    for position in entries.indices where !isSettled && !entries[position].isPending {
      entries[position].isPending = true
      lookups.append(.resolve(entry: position))
    }
    return dial(targets) + lookups
  }

  /// Takes the answer to `.resolve`, or a part of it, and dials the addresses that are new.
  mutating func resolved(entry: Int, _ answer: AddressLookup, _ situation: Situation, at now: Instant) -> [Directive] {
    guard deadline != nil, entries.indices.contains(entry) else { return [] }
    entries[entry].answer.update(with: answer)
    if !answer.isPartial {
      entries[entry].isPending = false
      entries[entry].hasEnded = true
    }
    lastFailure = answer.failures.first ?? lastFailure
    let before = Set(addresses.all)
    addresses.replace(with: listed + configuration.remembered, names: entries.flatMap(\.answer.names), at: now)
    if let end = giveUpIfExhausted(situation, at: now) { return [end] }
    return dial(addresses.all.filter { !before.contains($0) && (needsInitialJoin || !situation.present.contains($0)) })
  }

  /// Takes the outcome of a `.join`.
  mutating func joined(_ outcome: JoinOutcome, _ situation: Situation, at now: Instant) -> [Directive] {
    let address = outcome.address
    dialing.remove(address)
    let isOutdated = outdatedDials.remove(address) != nil
    addresses.recordOutcome(outcome, isDirect: situation.present.contains(address), at: now)
    if outcome.result == .ownAddress, plantedBug == .ownAddressIsFinal { addresses.recordAsOwn(address) }
    if outcome.isSuccess {
      hasSucceeded = true
      if addresses.isRead(address), listed.contains(address) { hasJoinedTarget = true }
    } else {
      lastFailure = outcome.failure ?? lastFailure
    }
    if outcome.result == .ownAddress, plantedBug != .joinLimitEndsMembers { mayGiveUp = false }
    if let end = giveUpIfExhausted(situation, at: now) { return [end] }
    return addresses.needsFurtherAnswers(address) || (isOutdated && needsInitialJoin) ? dial([address]) : []
  }

  /// A successful join that an operator or a hint has caused counts as that of a join entry.
  mutating func recordManualJoin(_ outcome: JoinOutcome, at now: Instant) {
    addresses.recordOutcome(outcome, isDirect: true, at: now)
    hasSucceeded = true
    hasJoinedTarget = true
  }

  /// A new member appeared. Until we have read a peer's view, it may be a join target that refused us earlier.
  mutating func recordNewMember(at now: Instant) {
    guard needsInitialJoin, deadline != nil else { return }
    deadline = now
    outdatedDials = dialing
  }

  /// Has the next round look the entries up. It comes no sooner for that, because strangers can cause this.
  mutating func lookUpAgain() { isLookupWanted = true }

  /// Resets the backoff, so that the next round starts soon. Called when a member fails or the leader is lost.
  mutating func retrySoon(at now: Instant) {
    fastRetrySince = now
    delay = Self.firstDelay
    deadline = deadline.map { min($0, now + Self.firstDelay) }
  }

  // MARK: Rounds

  private mutating func dial(_ targets: [SocketAddress]) -> [Directive] {
    var directives: [Directive] = []
    for address in targets where !addresses.own.contains(address) && dialing.insert(address).inserted {
      directives.append(.join(address))
    }
    return directives
  }

  private mutating func scheduleRound(isRegionComplete: Bool, at now: Instant, random: inout RandomSource) {
    let pause: Interval
    if isRegionComplete {
      pause = configuration.retryInterval
      fastRetrySince = now
      delay = Self.firstDelay
    } else {
      pause = delay
      let limit = now - fastRetrySince < Self.fastRetryPeriod ? Self.fastRetryDelayMax : configuration.retryInterval
      delay = min(delay * 1.5, limit)
    }
    deadline = now + random.interval(pause * 0.75, pause * 1.25)
  }

  /// Ends the agent if the configuration allows no further attempt. Every entry and address gets its first one.
  private mutating func giveUpIfExhausted(_ situation: Situation, at now: Instant) -> Directive? {
    guard mayGiveUp, deadline != nil, configuration.hasEntries else { return nil }
    let belongs = situation.hasCompany || listed.contains(where: addresses.own.contains)
    if hasSucceeded || (belongs && plantedBug != .joinLimitEndsMembers) { mayGiveUp = false }
    guard mayGiveUp, entries.allSatisfy(\.hasEnded), addresses.haveAllBeenTried else { return nil }
    let limit = configuration.retryMax
    let text: String
    if configuration.firstRoundIsFatal {
      text = "start_join: no server could be joined (\(lastFailure)); start one of them first, or use retry_join"
    } else if limit > 0, now - startedAt >= configuration.retryInterval * limit {
      text =
        "max join retry exhausted, exiting: retry_join found no server in \(limit) intervals (\(lastFailure)); check "
        + "the addresses or raise retry_max"
    } else {
      return nil
    }
    deadline = nil
    return .giveUp(text)
  }
}
