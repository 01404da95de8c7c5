import Base
import Membership

/// Finds the other servers by retrying: joins the configured addresses until the cluster is healthy, then keeps
/// retrying any missing servers.
///
/// Joining our own address is not a success. Attempts begin at 100 ms and stay under half a second for the first
/// minute, so that it hardly matters which server starts first; then they back off to `retryInterval`.
///
/// Calling order: the owner calls `poll` when `deadline` is reached and after each answer, and executes the directive
/// it returns: `.resolve` is answered by `resolved`, and `.join` by `joined` for every address. A round does not wait
/// long for a silent address: that dial goes on, and later rounds leave the address out until it has ended.
public struct JoinLoop: Sendable {
  /// The settings for joining, and the members that the previous run knew.
  public struct Configuration: Hashable, Sendable {
    /// Whether there is anything to resolve: `retry_join` or `start_join` entries, kept by the I/O layer.
    public var hasEntries = false
    /// `start_join`: the first round decides, and failing it ends the agent.
    public var firstRoundIsFatal = false
    /// `retry_interval`: the pause that attempts back off to.
    public var retryInterval = Interval.seconds(30)
    /// The setting `retry_max`: the agent exits after this many intervals without a success. 0 means no limit.
    public var retryMax = 0
    /// Members of the previous run, from the gossip snapshot.
    public var remembered: [SocketAddress] = []

    public init() {}
  }

  /// What the owner must do next; see the calling order of `JoinLoop`.
  public enum Directive: Hashable, Sendable {
    case resolve
    case join([SocketAddress])
    /// No success within the configured limit; the agent exits with this message.
    case giveUp(String)
  }

  enum State: Hashable, Sendable {
    /// Next: `resolving` or `joining` at the instant.
    case waiting(until: Instant)
    case resolving
    /// Next: `waiting`, when the addresses have answered or at the instant.
    case joining(Set<SocketAddress>, until: Instant)
    case stopped
  }

  /// Fast attempts last this long after the start or after the cluster stopped being healthy.
  static let fastRetryPeriod = Interval.minutes(1)
  static let firstDelay = Interval.milliseconds(100)
  static let fastRetryDelayMax = Interval.milliseconds(400)
  static let roundLength = Interval.milliseconds(500)

  let configuration: Configuration
  /// True if `bootstrap_expect` is 1. Overlooking a single server could then create a second cluster.
  private let bootstrapsAlone: Bool
  private(set) var state: State
  private var addresses: JoinAddresses
  /// The addresses that the configured entries currently resolve to, without the `remembered` members.
  private var entries: [SocketAddress] = []
  private var areAllResolved = false
  private var dialing: Set<SocketAddress> = []
  /// An exchange we initiated with a join entry has completed.
  private var hasJoinedTarget = false
  /// A member appeared while a round was in progress: the next one begins at once.
  private var hasNewMember = false
  private var fastRetrySince: Instant
  private var startedAt: Instant
  private var delay = Self.firstDelay
  /// How many rounds of joining were started.
  public private(set) var attempts = 0
  /// Whether a join has ever worked.
  public private(set) var hasSucceeded = false
  private var lastFailure = "no address has answered"

  /// The first round is due at once. With no entries and no remembered members, the loop starts out stopped.
  public init(configuration: Configuration, own: [SocketAddress], bootstrapsAlone: Bool = false, at now: Instant) {
    self.configuration = configuration
    self.bootstrapsAlone = bootstrapsAlone
    fastRetrySince = now
    startedAt = now
    state = configuration.hasEntries || !configuration.remembered.isEmpty ? .waiting(until: now) : .stopped
    addresses = JoinAddresses(own: own)
    addresses.replace(with: configuration.remembered, names: [], at: now)
  }

  /// When to call `poll` next; nil while names are being resolved or the loop is stopped.
  public var deadline: Instant? {
    switch state {
    case .waiting(let until), .joining(_, let until): until
    case .resolving, .stopped: nil
    }
  }

  /// Whether this server has finished discovering its peers: it has read a join target's state, or is the only target
  /// that runs a server. Being joined is not enough: the joiner may never get our reply, and knows only itself
  /// (decision 0001, theorem 2). `known` are the gossip addresses of all members.
  public func hasSynced(known: Set<SocketAddress>, at now: Instant) -> Bool {
    guard configuration.hasEntries else { return true }
    let open = unreached(known: known)
    if open.contains(where: { addresses.isAwaited($0, at: now) }) { return false }
    if hasJoinedTarget { return areAllResolved || !bootstrapsAlone }
    // No join has succeeded. That is enough only if no other entry can be a server, and if this server either is in the
    // list itself or has `bootstrap_expect = 1`.
    let others = entries.filter { !addresses.isOurs($0) }
    return areAllResolved && open.isEmpty && (bootstrapsAlone ? !entries.isEmpty : others.count < entries.count)
      && !others.contains { known.contains($0) || addresses.isAwaited($0, at: now) }
  }

  /// One address for each host that never answered and may run a server.
  public func unreached(known: Set<SocketAddress>) -> [SocketAddress] {
    addresses.unreached(known: known, isStrict: bootstrapsAlone)
  }

  /// What to do now, if anything. `missing` lists members to look for beside the configured addresses (Raft peers that
  /// gossip does not show); `present` the addresses of alive members; `isRegionComplete` says that a leader is known
  /// and that no expected server is missing.
  public mutating func poll(
    isRegionComplete: Bool, present: Set<SocketAddress>, missing: [SocketAddress], at now: Instant,
    random: inout RandomSource
  ) -> Directive? {
    guard deadline.isDue(at: now) else { return nil }
    if case .joining(let waiting, _) = state {
      guard configuration.firstRoundIsFatal, !hasSucceeded else {
        return roundFinished(isRegionComplete: isRegionComplete, at: now, random: &random)
      }
      // `start_join` gets only one round, so the round is extended until all dials have ended.
      state = .joining(waiting, until: now + Self.roundLength)
      return nil
    }
    if configuration.hasEntries, !(isRegionComplete && hasSucceeded) {
      state = .resolving
      return .resolve
    }
    return startRound(isRegionComplete: isRegionComplete, present: present, missing: missing, at: now, random: &random)
  }

  /// The configured entries as addresses. `names` groups those that share a name; `failure` says why an entry did not
  /// resolve.
  public mutating func resolved(
    _ answer: [SocketAddress], names: [[SocketAddress]] = [], failure: String? = nil, isRegionComplete: Bool,
    present: Set<SocketAddress>, missing: [SocketAddress], at now: Instant, random: inout RandomSource
  ) -> Directive? {
    guard state == .resolving else { return nil }
    entries = answer
    areAllResolved = failure == nil
    addresses.replace(with: answer + configuration.remembered, names: names, at: now)
    lastFailure = failure ?? lastFailure
    let next = startRound(
      isRegionComplete: isRegionComplete, present: present, missing: missing, at: now, random: &random)
    // A round in which no name resolves has failed like one in which no address answers.
    return next ?? (failure != nil && answer.isEmpty ? giveUpIfExhausted(at: now) : nil)
  }

  /// The end of one dial of a `.join`.
  public mutating func joined(
    _ outcome: JoinOutcome, isRegionComplete: Bool, at now: Instant, random: inout RandomSource
  ) -> Directive? {
    dialing.remove(outcome.address)
    addresses.recordOutcome(outcome, at: now)
    if let failure = outcome.failure {
      lastFailure = failure
    } else if !addresses.own.contains(outcome.address) {
      hasSucceeded = true
      if entries.contains(outcome.address) { hasJoinedTarget = true }
    }
    guard case .joining(var waiting, let until) = state, waiting.remove(outcome.address) != nil else { return nil }
    state = .joining(waiting, until: until)
    return waiting.isEmpty ? roundFinished(isRegionComplete: isRegionComplete, at: now, random: &random) : nil
  }

  /// A successful join that an operator or a hint has caused counts as that of a join entry.
  public mutating func recordManualJoin(_ outcome: JoinOutcome, at now: Instant) {
    addresses.recordOutcome(outcome, at: now)
    hasSucceeded = true
    hasJoinedTarget = true
  }

  /// A new member appeared. Until we have read a peer's view, it may be a join target that refused us earlier.
  public mutating func recordNewMember(at now: Instant) {
    guard needsInitialJoin else { return }
    if case .waiting = state { state = .waiting(until: now) } else { hasNewMember = true }
  }

  /// Whether we have yet to complete a state exchange with a join entry other than ourselves.
  private var needsInitialJoin: Bool {
    configuration.hasEntries && !hasJoinedTarget && !(areAllResolved && entries.allSatisfy(addresses.own.contains))
  }

  private mutating func roundFinished(
    isRegionComplete: Bool, at now: Instant, random: inout RandomSource
  ) -> Directive? {
    attempts += 1
    wait(isRegionComplete: isRegionComplete, at: now, random: &random)
    return giveUpIfExhausted(at: now)
  }

  /// Ends the agent if the configuration allows no further attempt.
  private mutating func giveUpIfExhausted(at now: Instant) -> Directive? {
    guard !hasSucceeded else { return nil }
    if configuration.firstRoundIsFatal {
      state = .stopped
      return .giveUp(
        "start_join: no server could be joined (\(lastFailure)); start one of them first, or use retry_join")
    }
    guard configuration.retryMax > 0, now - startedAt >= configuration.retryInterval * configuration.retryMax else {
      return nil
    }
    state = .stopped
    return .giveUp(
      "max join retry exhausted, exiting: retry_join found no server in \(configuration.retryMax) intervals "
        + "(\(lastFailure)); check the addresses or raise retry_max")
  }

  /// Resets the backoff, so that the next round starts soon. Called when a member fails or the leader is lost.
  public mutating func retrySoon(at now: Instant) {
    guard case .waiting(let until) = state else { return }
    fastRetrySince = now
    delay = Self.firstDelay
    state = .waiting(until: min(until, now + delay))
  }

  private mutating func startRound(
    isRegionComplete: Bool, present: Set<SocketAddress>, missing: [SocketAddress], at now: Instant,
    random: inout RandomSource
  ) -> Directive? {
    var targets = needsInitialJoin ? addresses.all : addresses.all.filter { !present.contains($0) }
    for address in missing where !addresses.own.contains(address) && !targets.contains(address) {
      targets.append(address)
    }
    // While no leader is known a join to a present member can still recover updates that gossip has dropped.
    if targets.isEmpty, !isRegionComplete { targets = addresses.all }
    guard !targets.isEmpty else {
      wait(isRegionComplete: isRegionComplete, at: now, random: &random)
      return nil
    }
    targets.removeAll(where: dialing.contains)
    if targets.isEmpty { return roundFinished(isRegionComplete: isRegionComplete, at: now, random: &random) }
    dialing.formUnion(targets)
    state = .joining(Set(targets), until: now + Self.roundLength)
    return .join(targets)
  }

  private mutating func wait(isRegionComplete: Bool, at now: Instant, random: inout RandomSource) {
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
    let isUrgent = hasNewMember && needsInitialJoin
    hasNewMember = false
    state = .waiting(until: isUrgent ? now : now + random.interval(pause * 0.75, pause * 1.25))
  }
}
