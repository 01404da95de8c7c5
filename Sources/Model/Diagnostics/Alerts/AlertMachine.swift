import Base

/// Decides when the beginning and the end of a problem are announced. It does no input or output.
///
/// Calling order: pass all current problems to `handleProblems` every `Policy.checkInterval`. Deliver the returned
/// alerts as one notification, and then call `handleDelivery`. After a success, keep `announced` where the next leader
/// finds it.
public struct AlertMachine: Sendable {
  /// Which problems are announced, and when.
  public struct Policy: Hashable, Sendable {
    /// Milder problems are not announced.
    public var severity = Diagnostic.Severity.warning
    /// The total time for which a problem must be observed before it is announced. Also the minimum time between two
    /// notifications.
    public var delay = Interval.seconds(30)
    /// How long a problem must be absent to count as resolved. The wait doubles each time that the problem returns soon
    /// after it was resolved, which is called a relapse.
    public var resolveDelay = Interval.minutes(1)

    public init() {}

    /// How often `handleProblems` must be called.
    public var checkInterval: Interval { min(.seconds(5), min(delay, resolveDelay) / 2) }
  }

  private struct Problem {
    /// The most recently observed form of the problem.
    var alert: Alert
    /// The alert as it was last delivered; nil before the first delivery.
    var announced: Alert?
    var seenAt: Instant
    var presentFor = Interval.zero
  }

  private let policy: Policy
  private var problems: [String: Problem] = [:]
  /// The problems whose end was announced within `flapWindow`.
  private var resolved: [String: (relapses: Int, at: Instant)] = [:]
  private var checkedAt: Instant
  /// The notification that is being delivered.
  private var inFlight: [Alert] = []
  private var quietUntil = Instant.start
  /// How many deliveries in a row have failed.
  public private(set) var failures = 0

  /// How many problems are tracked one by one. All further ones share a single alert.
  public static let problemsMax = 100
  private static let overflowKey = "more-problems"
  /// A problem that returns within this time is flapping. Relapses prolong the wait for its end up to this time.
  private static let flapWindow = Interval.hours(1)
  private static let retryDelayMax = Interval.minutes(5)

  /// `announced` holds the alerts that the previous leader announced. These problems count as present until `now`.
  public init(_ policy: Policy, announced: [Alert] = [], at now: Instant) {
    self.policy = policy
    checkedAt = now
    for alert in announced.prefix(Self.problemsMax + 1) {
      problems[alert.key] = Problem(alert: alert, announced: alert, seenAt: now)
    }
  }

  /// The alerts that were announced as firing and not yet as resolved, sorted by key.
  public var announced: [Alert] { problems.keys.sorted().compactMap { problems[$0]?.announced } }

  /// Returns the notification that is due, or nothing. `current` has the worst first.
  public mutating func handleProblems(_ current: [Alert], at now: Instant) -> [Alert] {
    // Time during which this process was suspended does not count, because nothing was observed.
    let elapsed = min(now - checkedAt, policy.checkInterval * 2)
    checkedAt = now
    resolved = resolved.filter { now - $0.value.at < Self.flapWindow }
    problems = problems.filter {
      $0.value.announced != nil || needsAnnouncing($0.value) || !hasEnded($0.value, at: now)
    }
    var excess: [Alert] = []
    for alert in current {
      // A lower rank is more severe. An announced problem stays tracked even if it drops below the policy's severity.
      guard alert.severity.rank <= policy.severity.rank || problems[alert.key]?.announced != nil else { continue }
      if problems[alert.key] == nil, problems.count >= Self.problemsMax {
        excess.append(alert)
      } else {
        observe(alert, for: elapsed, at: now)
      }
    }
    if let worst = excess.first {
      var alert = Alert(key: Self.overflowKey, worst.severity, "Cluster", "There are too many problems to name each.")
      alert.cause = "There are \(excess.count) more problems that were not reported."
      alert.remedy = "'nomad status' shows the worst."
      observe(alert, for: elapsed, at: now)
    }
    guard inFlight.isEmpty, now >= quietUntil else { return [] }
    inFlight = dueAlerts(at: now)
    return inFlight
  }

  /// The outcome of the last notification. After a failure nothing counts as announced, so the next notification
  /// repeats these alerts along with any new ones.
  public mutating func handleDelivery(succeeded: Bool, at now: Instant) {
    defer { inFlight = [] }
    guard succeeded else {
      quietUntil = now + min(policy.checkInterval * (1 << min(failures, 10)), Self.retryDelayMax)
      failures += 1
      return
    }
    failures = 0
    quietUntil = now + policy.delay
    for alert in inFlight {
      if alert.status == .resolved {
        problems[alert.key] = nil
        resolved[alert.key] = (alert.relapses, now)
      } else {
        problems[alert.key]?.announced = alert
      }
    }
  }

  private mutating func observe(_ seen: Alert, for elapsed: Interval, at now: Instant) {
    var alert = seen
    guard var problem = problems[alert.key] else {
      alert.relapses = resolved[alert.key].map { min($0.relapses, 30) + 1 } ?? 0
      problems[alert.key] = Problem(alert: alert, seenAt: now)
      return
    }
    // Skip a second alert with the same key in this check. The first was at least as severe.
    guard problem.seenAt < now else { return }
    alert.relapses = problem.alert.relapses
    problem.alert = alert
    problem.seenAt = now
    problem.presentFor = problem.presentFor + elapsed
    problems[alert.key] = problem
  }

  /// Whether the problem has lasted long enough to announce, or has become more severe than was announced.
  private func needsAnnouncing(_ problem: Problem) -> Bool {
    problem.announced.map { problem.alert.severity.rank < $0.severity.rank } ?? (problem.presentFor >= policy.delay)
  }

  private func hasEnded(_ problem: Problem, at now: Instant) -> Bool {
    let doubled = policy.resolveDelay * (1 << min(problem.alert.relapses, 12))
    return now - problem.seenAt >= max(policy.resolveDelay, min(doubled, Self.flapWindow))
  }

  /// The alerts that are due: the most severe first, and resolved ones last.
  private func dueAlerts(at now: Instant) -> [Alert] {
    // One list each for errors, warnings, notices and resolved alerts.
    var byRank: [[Alert]] = [[], [], [], []]
    for key in problems.keys.sorted() {
      guard let problem = problems[key] else { continue }
      if var alert = problem.announced, hasEnded(problem, at: now) {
        alert.status = .resolved
        alert.cause = ""
        alert.remedy = ""
        byRank[3].append(alert)
      } else if needsAnnouncing(problem), hasEnded(problem, at: now) {
        // The problem came and went before it could be delivered. It keeps its cause, which nobody has been told.
        var alert = problem.alert
        alert.status = .resolved
        alert.remedy = ""
        byRank[3].append(alert)
      } else if needsAnnouncing(problem), problem.seenAt == now {
        byRank[problem.alert.severity.rank].append(problem.alert)
      }
    }
    return byRank.flatMap { $0 }
  }
}
