import Base
import Glibc
import HTTP
import Harness

/// Sends requests over several connections, while one more measures how long the server stalls.
final class HTTPLoad {
  struct Request {
    let method: String
    let path: String
    var headers: [HTTPHeader] = []
    var body: [UInt8] = []

    init(_ path: String, method: String = "GET", body: [UInt8] = []) {
      self.method = method
      self.path = path
      self.body = body
    }

    init(_ path: String, posting body: String) { self.init(path, method: "POST", body: Array(body.utf8)) }
  }

  /// The longest wait for a trivial request: no turn of the server's loop took longer.
  var longestStall = Interval.zero
  /// Runs every few milliseconds while responses are pending.
  var meanwhile: () throws -> Void = {}
  let makeCaller: () throws -> HTTPCaller
  private let callers: [HTTPCaller]
  private let probe: HTTPCaller
  private var probedAt = Instant.start
  private let end: Instant

  init(_ makeCaller: @escaping () throws -> HTTPCaller, limit: Interval) throws {
    self.makeCaller = makeCaller
    callers = try (0..<16).map { _ in try makeCaller() }
    probe = try makeCaller()
    end = MonotonicClock.now() + limit
  }

  /// Returns the responses in order of arrival. Throws if one is an error.
  @discardableResult
  func ask(_ requests: [Request]) throws -> [JSON] {
    var unsent = requests[...]
    var bodies = [[UInt8]]()
    func sendNext(on caller: HTTPCaller) {
      if let next = unsent.popFirst() { caller.send(next.method, next.path, headers: next.headers, body: next.body) }
    }
    callers.forEach(sendNext)
    try wait(for: callers, until: { bodies.count == requests.count }) { caller, body in
      bodies.append(body)
      sendNext(on: caller)
    }
    return try bodies.map { $0.isEmpty ? .null : try JSON(parsing: $0) }
  }

  /// Hands the body of the response to `sink` as it arrives.
  func download(_ request: Request, to sink: @escaping ([UInt8]) -> Void) throws {
    let caller = try makeCaller()
    caller.sink = sink
    caller.send(request.method, request.path, headers: request.headers, body: request.body)
    try wait(for: [caller], until: { caller.awaitedEvents == 0 })
  }

  /// Returns how long one request takes, with no probe beside it. Throws if the response is an error.
  func time(_ request: Request, on caller: HTTPCaller) throws -> Interval {
    let start = MonotonicClock.now()
    caller.send(request.method, request.path, headers: request.headers, body: request.body)
    while try answer(of: caller) == nil {
      guard MonotonicClock.now() < end else { throw LoadFailure.timedOut("the run") }
      var entry = pollfd(fd: caller.descriptor, events: caller.awaitedEvents, revents: 0)
      unsafe poll(&entry, 1, 100)
    }
    return MonotonicClock.now() - start
  }

  /// Only measures stalls, and serves these connections.
  func wait(_ time: Interval, for callers: [HTTPCaller] = []) throws {
    let end = MonotonicClock.now() + time
    try wait(for: callers, until: { MonotonicClock.now() >= end })
  }

  /// Serves the connections until the condition holds. Throws if a response is an error.
  func wait(
    for callers: [HTTPCaller], until isDone: () -> Bool, answered: (HTTPCaller, [UInt8]) -> Void = { _, _ in }
  ) throws {
    while !isDone() {
      guard MonotonicClock.now() < end else { throw LoadFailure.timedOut("the run") }
      let busy = (callers + [probe]).filter { $0.awaitedEvents != 0 }
      var polled = busy.map { pollfd(fd: $0.descriptor, events: $0.awaitedEvents, revents: 0) }
      unsafe poll(&polled, nfds_t(polled.count), 2)
      try advanceProbe()
      var served = 0
      for (caller, entry) in zip(busy, polled) where entry.revents != 0 && caller !== probe {
        if let body = try answer(of: caller) { answered(caller, body) }
        served += 1
        // Our own work on thousands of connections is no stall of the server.
        if served % 16 == 0 { try advanceProbe() }
      }
    }
    // Otherwise the time until the next call would count.
    while probe.awaitedEvents != 0, MonotonicClock.now() < end {
      var entry = pollfd(fd: probe.descriptor, events: probe.awaitedEvents, revents: 0)
      unsafe poll(&entry, 1, 100)
      try advanceProbe(startsNext: false)
    }
  }

  private func advanceProbe(startsNext: Bool = true) throws {
    if probe.awaitedEvents == 0 {
      guard startsNext, MonotonicClock.now() - probedAt > .milliseconds(2) else { return }
      try meanwhile()
      probedAt = MonotonicClock.now()
      probe.send("GET", "/v1/regions")
    }
    if try answer(of: probe) != nil { longestStall = max(longestStall, MonotonicClock.now() - probedAt) }
  }

  private func answer(of caller: HTTPCaller) throws -> [UInt8]? {
    switch caller.advance() {
    case .waiting: return nil
    case .failed(let error): throw error
    case .answered(let answer):
      guard answer.status == 200 else { throw LoadFailure.refused("\(answer.status) \(answer.text.trimmed())") }
      return answer.body
    }
  }
}

/// Counts a text in bytes that arrive in pieces.
final class Occurrences {
  private(set) var count = 0
  private let text: [UInt8]
  /// The end of the last piece, where the text may have begun.
  private var tail: [UInt8] = []

  init(of text: String) { self.text = Array(text.utf8) }

  func add(_ piece: [UInt8]) {
    let bytes = tail + piece
    unsafe bytes.withUnsafeBytes { all in
      var offset = 0
      // The search is for the last byte, so that should be a rare one.
      while let base = all.baseAddress, let last = text.last,
        let found = unsafe memchr(base + offset, Int32(last), all.count - offset)
      {
        offset = unsafe UnsafeRawPointer(found) - base + 1
        if offset >= text.count, unsafe memcmp(base + offset - text.count, text, text.count) == 0 { count += 1 }
      }
    }
    tail = bytes.suffix(text.count - 1)
  }
}
