import Base
import Region
import Server

/// The requests to `/v1/metrics`. They need no token, and a leader reads its whole state for them. So one measurement
/// runs at a time, answers all requests that have waited for it, and is followed by a pause. Nothing is cached: an
/// answer was always measured after its request.
struct ScrapeQueue {
  enum Format: CaseIterable {
    case prometheus, json, prettyJSON
  }

  private enum State {
    case resting(until: Instant)
    case measuring(since: Instant)
  }

  private var state = State.resting(until: .start)
  private var scrapes: [(call: LocalCallID, format: Format)] = []

  /// A pause is this many times as long as its measurement, which leaves scrapes a tenth of one thread.
  private static let pauseFactor = 9
  /// Prometheus gives up after ten seconds.
  private static let maximumPause = Interval.seconds(5)
  /// Callers that hang up make room for more connections, so the limit on those does not bound the queue.
  private static let pruningStep = 1024

  /// When the next measurement may begin; nil if nobody waits for one, or one is running.
  var deadline: Instant? {
    guard case .resting(let until) = state, !scrapes.isEmpty else { return nil }
    return until
  }

  mutating func add(_ call: LocalCallID, _ format: Format, isWaiting: (LocalCallID) -> Bool) {
    if scrapes.count.isMultiple(of: Self.pruningStep) { scrapes.removeAll { !isWaiting($0.call) } }
    scrapes.append((call, format))
  }

  /// The requests that a measurement which begins now will answer; nil if none is due.
  mutating func beginMeasurement(at now: Instant) -> [(call: LocalCallID, format: Format)]? {
    guard let deadline, deadline <= now else { return nil }
    state = .measuring(since: now)
    defer { scrapes = [] }
    return scrapes
  }

  mutating func endMeasurement(at now: Instant) {
    guard case .measuring(let since) = state else { return }
    state = .resting(until: now + min((now - since) * Self.pauseFactor, Self.maximumPause))
  }
}
