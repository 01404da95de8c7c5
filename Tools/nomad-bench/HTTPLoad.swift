import Base
import Glibc
import HTTP
import Harness

/// Sends lists of requests over several connections, while one more measures how long the server stalls.
final class HTTPLoad {
  struct Request {
    let method: String
    let path: String
    var body: [UInt8] = []

    init(_ path: String, method: String = "GET") { (self.method, self.path) = (method, path) }
    init(_ path: String, posting body: String) { (method, self.path, self.body) = ("POST", path, Array(body.utf8)) }
  }

  var longestStall = Interval.zero
  private let callers: [HTTPCaller]
  private let probe: HTTPCaller
  private var probedAt = Instant.start
  private let end: Instant
  private let upkeep: (interval: Interval, run: () throws -> Void)
  private var nextUpkeep: Instant

  /// `upkeep` runs at that interval while responses are pending.
  init(
    _ makeCaller: () throws -> HTTPCaller, limit: Interval, every interval: Interval,
    upkeep: @escaping () throws -> Void
  ) throws {
    callers = try (0..<16).map { _ in try makeCaller() }
    probe = try makeCaller()
    end = MonotonicClock.now() + limit
    self.upkeep = (interval, upkeep)
    nextUpkeep = MonotonicClock.now() + interval
  }

  /// Returns the responses in order of arrival. Throws if one is an error. Stalls are measured for at least `time`.
  @discardableResult
  func ask(_ requests: [Request], watchingFor time: Interval = .zero) throws -> [JSON] {
    let earliest = MonotonicClock.now() + time
    var unsent = requests[...]
    var answers: [JSON] = []
    while true {
      for caller in callers {
        if caller.awaitedEvents != 0, let body = try answer(of: caller) { answers.append(try JSON(parsing: body)) }
        while caller.awaitedEvents == 0, let request = unsent.popFirst() {
          caller.send(request.method, request.path, body: request.body)
          if let body = try answer(of: caller) { answers.append(try JSON(parsing: body)) }
        }
      }
      if probe.awaitedEvents != 0, try answer(of: probe) != nil {
        longestStall = max(longestStall, MonotonicClock.now() - probedAt)
      }
      if probe.awaitedEvents == 0 {
        if answers.count == requests.count, MonotonicClock.now() >= earliest { return answers }
        try startWhatIsDue()
      }
      guard MonotonicClock.now() < end else { throw LoadFailure.timedOut("the run") }
      var polled = (callers + [probe]).map { pollfd(fd: $0.descriptor, events: $0.awaitedEvents, revents: 0) }
      unsafe poll(&polled, nfds_t(polled.count), 2)
    }
  }

  private func startWhatIsDue() throws {
    if nextUpkeep <= MonotonicClock.now() {
      try upkeep.run()
      nextUpkeep = MonotonicClock.now() + upkeep.interval
    }
    guard MonotonicClock.now() - probedAt > .milliseconds(2) else { return }
    probedAt = MonotonicClock.now()
    probe.send("GET", "/v1/regions")
  }

  private func answer(of caller: HTTPCaller) throws -> [UInt8]? {
    switch caller.advance() {
    case .waiting: return nil
    case .failed(let error): throw error
    case .answered(let answer):
      guard answer.status == 200 else { throw LoadFailure.refused(answer.text) }
      return answer.body.isEmpty ? Array("null".utf8) : answer.body
    }
  }
}
