import Base
import MessagePack

/// Adapts the timeouts to the network and disk this server runs on. The configured timeouts suit fast ones. If messages
/// from the leader arrive late, or votes take long to store, elections would follow one another forever. So each
/// timeout follows the slowest times seen recently, from its configured value up to ten times that.
///
/// Timeouts are only ever longer than configured, and the lease that reads rely on does not change, so no promise to a
/// peer depends on this.
struct AdaptiveTiming: Sendable {
  /// A follower starts an election after hearing nothing for a random time between this value and twice this value.
  private(set) var heartbeatTimeout: Interval
  /// An election round lasts a random time between this value and twice this value.
  private(set) var electionTimeout: Interval
  /// A leader steps down if no majority has answered for this long.
  private(set) var quorumTimeout: Interval

  private let configured: RaftTimings
  private var leaderContactGaps = RecentSlowest()
  private var voteLatencies = RecentSlowest()
  private var roundTrips = RecentSlowest()
  private var contact: (term: Term, at: Instant)?
  /// Election rounds of this server, oldest first. Answers may arrive when the next one has already started.
  private var rounds: [Round] = []
  /// The timeouts that were last logged.
  private var lastLogged: [Interval]

  private struct Round {
    let term: Term
    let isPreVote: Bool
    let startedAt: Instant
  }

  static let factorMax = 10
  private static let roundsMax = 8

  init(_ timings: RaftTimings) {
    configured = timings
    heartbeatTimeout = timings.heartbeatTimeout
    electionTimeout = timings.electionTimeout
    quorumTimeout = timings.leaderLeaseTimeout
    lastLogged = [heartbeatTimeout, electionTimeout]
  }

  // MARK: Observations

  /// The leader of this term sent something. Gaps between two leaders are ignored.
  mutating func heardFromLeader(_ term: Term, at now: Instant) {
    defer { contact = (term, now) }
    guard configured.isAdaptive, let contact, contact.term == term else { return }
    leaderContactGaps.addSample(min(now - contact.at, heartbeatTimeout * 2), at: now)
    heartbeatTimeout = Self.timeout(configured.heartbeatTimeout, leaderContactGaps.level * 3 / 2)
  }

  mutating func startedRound(_ term: Term, isPreVote: Bool, at now: Instant) {
    // The same requests may still be open from the previous round.
    guard !rounds.contains(where: { $0.term == term && $0.isPreVote == isPreVote }) else { return }
    if rounds.count >= Self.roundsMax { rounds.removeFirst() }
    rounds.append(Round(term: term, isPreVote: isPreVote, startedAt: now))
  }

  /// A peer answered in this round, however late, or our own vote became durable.
  mutating func answered(_ term: Term, isPreVote: Bool, at now: Instant) {
    guard configured.isAdaptive,
      let round = rounds.first(where: { $0.term == term && $0.isPreVote == isPreVote })
    else { return }
    let length = now - round.startedAt
    voteLatencies.addSample(min(length, electionTimeout * 2), at: now)
    electionTimeout = Self.timeout(configured.electionTimeout, voteLatencies.level * 3 / 2)
    // Pre-votes do not involve the disk.
    if isPreVote { recordRoundTrip(length, at: now) }
  }

  /// A peer answered a heartbeat.
  mutating func recordRoundTrip(_ roundTrip: Interval, at now: Instant) {
    guard configured.isAdaptive else { return }
    roundTrips.addSample(min(roundTrip, quorumTimeout * 4), at: now)
    quorumTimeout = Self.timeout(configured.leaderLeaseTimeout, roundTrips.level * 2)
  }

  private static func timeout(_ configured: Interval, _ wanted: Interval) -> Interval {
    min(max(configured, wanted), configured * factorMax)
  }

  // MARK: Logging

  /// The fields for the log if the timeouts have changed noticeably since the last call, otherwise nil.
  mutating func takeChangesToLog() -> KeyValuePairs<String, String>? {
    let current = [heartbeatTimeout, electionTimeout]
    // A change is noticeable if a timeout has grown or shrunk by a factor of more than 1.5.
    func differ(_ one: Interval, _ other: Interval) -> Bool { max(one, other) * 2 > min(one, other) * 3 }
    guard zip(current, lastLogged).contains(where: differ) else { return nil }
    defer { lastLogged = current }
    func text(_ interval: Interval) -> String { "\(interval.nanoseconds / 1_000_000)ms" }
    func change(_ index: Int) -> String { "\(text(lastLogged[index])) -> \(text(current[index]))" }
    return [
      "heartbeat_timeout": change(0), "election_timeout": change(1),
      "slow_contact": text(leaderContactGaps.level), "slow_vote": text(voteLatencies.level),
    ]
  }
}

/// The second-highest value of the last one to two minutes, so that a single outlier does not count.
struct RecentSlowest: Sendable {
  private var first = Interval.zero
  private var second = Interval.zero
  /// The second-highest value of the previous minute.
  private var previous = Interval.zero
  private var end = Instant.start

  static let window = Interval.minutes(1)

  /// Zero until there are two values.
  var level: Interval { max(second, previous) }

  mutating func addSample(_ interval: Interval, at now: Instant) {
    if now >= end {
      previous = now < end + Self.window ? second : .zero
      first = .zero
      second = .zero
      end = now + Self.window
    }
    if interval > first {
      (first, second) = (interval, first)
    } else if interval > second {
      second = interval
    }
  }
}
