import Base
import RPC
import State

/// Lookups that change something outside, so that each belongs to one request and no answer is shared. Addresses take
/// turns, and these lookups do not compete with the cached `Lookups`.
struct LookupQueue {
  /// How many may wait before each address is limited to its share.
  static let waitingMax = 64
  /// An answer is removed by its request, unless that has gone to a new leader meanwhile.
  private static let answerLife = Interval.minutes(1)

  private let runningMax: Int
  private let refusal: String
  private var waiting = FairQueue<IPAddress, (Lookup, RequestTable.RetainedRequest)>(capacity: waitingMax)
  private var running: [(lookup: Lookup, request: RequestTable.RetainedRequest)] = []
  private var answers: [Lookup: (answer: Lookup.Answer, at: Instant)] = [:]

  /// `refusal` is the error for a request that finds the queue full.
  init(runningMax: Int, refusal: String) {
    self.runningMax = runningMax
    self.refusal = refusal
  }

  /// Removes and returns the answer. If there is none yet, returns nil, and serves the request again when there is.
  mutating func takeAnswer(
    to lookup: Lookup, for request: borrowing AuthorizedRequest, _ core: inout ServerCore
  ) throws(RequestError) -> Lookup.Answer? {
    if let known = answers.removeValue(forKey: lookup) { return known.answer }
    let kept = core.retainRequest(request.received, until: core.now.instant)
    guard waiting.append((lookup, kept), bytes: 1, to: kept.host) else { throw .coded(429, refusal) }
    startNext(&core)
    return nil
  }

  /// Keeps an answer until its request is served again.
  mutating func keep(_ answer: Lookup.Answer, to lookup: Lookup, at now: Instant) {
    answers = answers.filter { now <= $0.value.at + Self.answerLife }
    answers[lookup] = (answer, now)
  }

  mutating func finish(_ lookup: Lookup, _ answer: Lookup.Answer, _ core: inout ServerCore) {
    guard let position = running.firstIndex(where: { $0.lookup == lookup }) else { return }
    keep(answer, to: lookup, at: core.now.instant)
    core.resume([running.remove(at: position).request])
    startNext(&core)
  }

  private mutating func startNext(_ core: inout ServerCore) {
    guard running.count < runningMax, let (lookup, request) = waiting.popFirst() else { return }
    running.append((lookup, request))
    core.events.append(.lookUp(lookup))
  }
}
