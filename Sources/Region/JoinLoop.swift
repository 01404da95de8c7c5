import Base

/// Finds the other servers and never gives up: joins the configured addresses until the cluster is healthy, then keeps
/// retrying any missing servers.
///
/// Joining our own address is not a success. Attempts begin at 100 ms and stay under half a second for the first
/// minute, so that it hardly matters which server starts first; then they back off to `retryInterval`.
///
/// Calling order: the owner calls `poll` when `deadline` is reached and after each answer, and executes the directive
/// it returns: `.resolve` is answered by `resolved`, `.join` by `joined` for every address and then `roundFinished`.
public struct JoinLoop: Sendable {
  public struct Configuration: Hashable, Sendable {
    /// Whether there is anything to resolve: `retry_join` or `start_join` entries, kept by the shell.
    public var hasEntries = false
    /// `start_join`: the first round decides, and failing it ends the agent.
    public var firstRoundIsFatal = false
    public var retryInterval = Interval.seconds(30)
    /// 0: forever. K: the agent exits after K intervals without a success.
    public var retryMax = 0
    /// Members of the previous run, from the gossip snapshot.
    public var remembered: [SocketAddress] = []

    public init() {}
  }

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
    case joining
    case stopped
  }

  /// Fast attempts last this long after the start or after the cluster stopped being healthy.
  static let eagerPeriod = Interval.minutes(1)
  static let firstDelay = Interval.milliseconds(100)
  static let eagerDelayMax = Interval.milliseconds(400)
  /// Addresses kept from one round of names.
  public static let maximumAddresses = 256

  let configuration: Configuration
  private(set) var own: Set<SocketAddress>
  private(set) var state: State
  private var addresses: [SocketAddress] = []
  /// What the configured entries stand for now; `remembered` is not in it.
  private var entries: [SocketAddress] = []
  private var areAllResolved = false
  /// An exchange we initiated with a join entry has completed.
  private var hasMetEntry = false
  /// A member appeared while a round was in progress: the next one begins at once.
  private var isCalled = false
  private var eagerSince: Instant
  private var startedAt: Instant
  private var delay = Self.firstDelay
  public private(set) var attempts = 0
  public private(set) var hasSucceeded = false
  /// Addresses that answered a join at least once.
  private var reached: Set<SocketAddress> = []
  public private(set) var lastFailure = ""

  public init(configuration: Configuration, own: [SocketAddress], at now: Instant) {
    self.configuration = configuration
    self.own = Set(own)
    eagerSince = now
    startedAt = now
    state = configuration.hasEntries || !configuration.remembered.isEmpty ? .waiting(until: now) : .stopped
    addresses = configuration.remembered.filter { !self.own.contains($0) }
  }

  public var deadline: Instant? {
    if case .waiting(let until) = state { return until }
    return nil
  }

  /// Whether we have read a join target's state, or are that target. Being joined is not enough: the joiner may never
  /// get our reply, and knows only itself (decision 0001, theorem 2).
  public var hasSynced: Bool {
    if !configuration.hasEntries || hasMetEntry { return true }
    return areAllResolved && !entries.isEmpty && entries.allSatisfy(own.contains)
  }

  /// Addresses that never answered: there may be servers behind them. `known` are the gossip addresses of members.
  public func unreached(known: Set<SocketAddress>) -> [SocketAddress] {
    addresses.filter { !reached.contains($0) && !known.contains($0) }
  }

  /// What to do now, if anything. `missing` lists members to look for beside the configured addresses (Raft peers that
  /// gossip does not show); `present` the addresses of alive members; `isRegionComplete` says that a leader is known
  /// and that no expected server is missing.
  public mutating func poll(
    isRegionComplete: Bool, present: Set<SocketAddress>, missing: [SocketAddress], at now: Instant,
    random: inout RandomSource
  ) -> Directive? {
    guard case .waiting(let until) = state, now >= until else { return nil }
    if configuration.hasEntries, !(isRegionComplete && hasSucceeded) {
      state = .resolving
      return .resolve
    }
    return startRound(isRegionComplete: isRegionComplete, present: present, missing: missing, at: now, random: &random)
  }

  /// The configured entries as addresses; names that did not resolve are missing, and `isComplete` is false.
  public mutating func resolved(
    _ answer: [SocketAddress], isComplete: Bool = true, isRegionComplete: Bool, present: Set<SocketAddress>,
    missing: [SocketAddress], at now: Instant, random: inout RandomSource
  ) -> Directive? {
    guard state == .resolving else { return nil }
    entries = answer
    areAllResolved = isComplete
    var all: [SocketAddress] = []
    for address in answer + configuration.remembered where !own.contains(address) && !all.contains(address) {
      if all.count < Self.maximumAddresses { all.append(address) }
    }
    addresses = all
    return startRound(isRegionComplete: isRegionComplete, present: present, missing: missing, at: now, random: &random)
  }

  public mutating func joined(_ address: SocketAddress, failure: String?) {
    if let failure {
      lastFailure = failure
    } else if !own.contains(address) {
      hasSucceeded = true
      reached.insert(address)
      if entries.contains(address) { hasMetEntry = true }
    }
  }

  /// The address is our own, by name or through NAT.
  public mutating func foundOurselves(at address: SocketAddress) {
    own.insert(address)
    addresses.removeAll { $0 == address }
  }

  /// A successful manual join counts as a join entry.
  public mutating func joinedByHand() { hasMetEntry = true }

  /// A new member appeared. Until we have read a peer's view, it may be a join target that refused us earlier.
  public mutating func noteNewcomer(at now: Instant) {
    guard !hasSynced else { return }
    if case .waiting = state { state = .waiting(until: now) } else { isCalled = true }
  }

  public mutating func roundFinished(isRegionComplete: Bool, at now: Instant, random: inout RandomSource) -> Directive?
  {
    guard state == .joining else { return nil }
    attempts += 1
    if !hasSucceeded, configuration.firstRoundIsFatal {
      state = .stopped
      return .giveUp(
        "start_join: no server could be joined (\(lastFailure)); start one of them first, or use retry_join")
    }
    if !hasSucceeded, configuration.retryMax > 0,
      now - startedAt >= configuration.retryInterval * configuration.retryMax
    {
      state = .stopped
      return .giveUp(
        "max join retry exhausted, exiting: retry_join found no server in \(configuration.retryMax) intervals "
          + "(\(lastFailure)); check the addresses or raise retry_max")
    }
    wait(isRegionComplete: isRegionComplete, at: now, random: &random)
    return nil
  }

  /// Something changed for the worse (a member failed, the leader is gone): look again soon.
  public mutating func retrySoon(at now: Instant) {
    guard case .waiting(let until) = state else { return }
    eagerSince = now
    delay = Self.firstDelay
    state = .waiting(until: min(until, now + delay))
  }

  private mutating func startRound(
    isRegionComplete: Bool, present: Set<SocketAddress>, missing: [SocketAddress], at now: Instant,
    random: inout RandomSource
  ) -> Directive? {
    var targets = hasSynced ? addresses.filter { !present.contains($0) } : addresses
    for address in missing where !own.contains(address) && !targets.contains(address) { targets.append(address) }
    // While no leader is known a join to a present member can still bring news that gossip lost.
    if targets.isEmpty, !isRegionComplete { targets = addresses }
    guard !targets.isEmpty else {
      wait(isRegionComplete: isRegionComplete, at: now, random: &random)
      return nil
    }
    state = .joining
    return .join(targets)
  }

  private mutating func wait(isRegionComplete: Bool, at now: Instant, random: inout RandomSource) {
    let pause: Interval
    if isRegionComplete {
      pause = configuration.retryInterval
      eagerSince = now
      delay = Self.firstDelay
    } else {
      pause = delay
      let limit = now - eagerSince < Self.eagerPeriod ? Self.eagerDelayMax : configuration.retryInterval
      delay = min(delay * 1.5, limit)
    }
    let isUrgent = isCalled && !hasSynced
    isCalled = false
    state = .waiting(until: isUrgent ? now : now + random.interval(pause * 0.75, pause * 1.25))
  }
}
