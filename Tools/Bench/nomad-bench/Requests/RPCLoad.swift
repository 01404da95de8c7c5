import Base
import Harness
import RPC
import Reactor
import Wire

/// Why the load generator failed.
enum LoadFailure: Error, CustomStringConvertible {
  case connection(SocketAddress, StreamEnd)
  case timedOut(String)
  case refused(String)
  case lost(SocketAddress, String)

  var description: String {
    switch self {
    case .connection(let address, .tls(let failure, _)): "cannot connect to \(address): \(failure)"
    case .connection(let address, let end): "cannot connect to \(address): \(end)"
    case .lost(let address, let text):
      "\(address) does not answer calls (\(text)); it must be an RPC port, usually 4647, and with TLS it needs "
        + "-ca-cert, -client-cert and -client-key"
    case .timedOut(let what): "\(what) took too long"
    case .refused(let text): "the server refused: \(text)"
    }
  }
}

/// Many connections to one server, each with streams that carry one call at a time. Uses the server's own session
/// machine with as little as possible around it, so that one core of load keeps one core of the server busy.
final class RPCLoad: LoopDelegate {
  /// Parallel dials: fewer than the usual backlog of a listener.
  static let dialsMax = 128
  /// Nomad's limit on connections from one client address.
  static let connectionsPerSource = 100
  static let stepTimeout = Interval.seconds(120)

  private let target: SocketAddress
  private let requests: LoadRequests
  private let handshake: TLSHandshake?
  private let loop: Loop
  private let network: NetworkShell
  private var outbox = Outbox()
  private var lines: [LoadConnection] = []
  private var positions: [ConnectionID: Int] = [:]
  private var method = LoadMethod.ping
  /// Streams that receive an answer send the next call until this time.
  private var callUntil = Instant.start
  private var unanswered = 0
  private var connected = 0
  private var failure: LoadFailure?

  /// Whether each repeated call gets a write of its own. Otherwise those of one turn share a write.
  var writesEachCall = false
  /// The streams whose next call waits for the end of the turn, with `writesEachCall`.
  private var dueCalls: [(position: Int, stream: Int)] = []

  private(set) var times = LatencyHistogram()
  private(set) var errors = 0
  private(set) var firstError: String?

  init(_ target: SocketAddress, requests: LoadRequests, access: BenchAccess = BenchAccess()) throws(LoopError) {
    handshake = access.handshake
    self.target = target
    self.requests = requests
    loop = try Loop()
    network = try NetworkShell(loop: loop)
    network.streamsMax = 200_000
    network.tls = access.context
  }

  /// An address of 127.64.0.0/10.
  static func source(_ number: Int) -> IPAddress { .v4(UInt32(127) << 24 | UInt32(64) << 16 | UInt32(number + 1)) }

  func end() {
    network.close()
    loop.shutDown()
  }

  // MARK: Steps

  /// Dials all connections and opens their streams. With `spreadsSources`, every hundred connections come from a
  /// separate address.
  func open(connections: Int, streams: Int, spreadsSources: Bool = false) throws(LoadFailure) {
    while lines.count < connections {
      let source = lines.count / Self.connectionsPerSource
      if spreadsSources { network.dialFrom = [Self.source(source)] }
      let room = Self.connectionsPerSource - lines.count % Self.connectionsPerSource
      for _ in 0..<min(room, connections - lines.count) { dial(streams: streams) }
      network.perform(&outbox)
      try run("connecting") { [self] in failure != nil || connected + Self.dialsMax > lines.count }
    }
    try run("connecting") { [self] in failure != nil || connected == lines.count }
  }

  private func dial(streams: Int) {
    let id = outbox.connect(to: target, within: .seconds(10), securing: handshake)
    positions[id] = lines.count
    lines.append(LoadConnection(id: id, firstNumber: lines.count * streams, streams: streams))
  }

  /// Makes one call on every stream; throws if one of them fails.
  func callOnce(_ method: LoadMethod) throws(LoadFailure) {
    forgetResults()
    callUntil = .start
    start(method)
    try run(requests.name(of: method)) { [self] in unanswered == 0 }
    if let firstError { throw .refused(firstError) }
  }

  /// Makes one call on each of the first streams, and returns the replies in that order.
  func call(_ method: RPCMethod, with bodies: [[UInt8]]) throws(LoadFailure) -> [[UInt8]] {
    forgetResults()
    callUntil = .start
    let places = lines.indices.flatMap { position in lines[position].streams.indices.map { (position, $0) } }
    for ((position, stream), body) in zip(places, bodies) {
      lines[position].keepsReplies = true
      lines[position].streams[stream].body = body
      unanswered += 1
      outbox.send(lines[position].id) {
        lines[position].call(method.name, on: stream, at: MonotonicClock.now(), output: &$0)
      }
    }
    network.perform(&outbox)
    try run(method.name) { [self] in unanswered == 0 }
    if let firstError { throw .refused(firstError) }
    return places.prefix(bodies.count).map { lines[$0.0].streams[$0.1].reply }
  }

  /// Keeps one call in flight on every stream for this long; returns after the last answer. Throws if all have failed.
  func call(_ method: LoadMethod, for time: Interval) throws(LoadFailure) {
    callUntil = MonotonicClock.now() + time
    start(method)
    if !loop.run(self, within: time + .seconds(10), until: { [self] in unanswered == 0 }) {
      note(error: "\(unanswered) calls without an answer")
      errors += unanswered
      failure = failure ?? .lost(target, "timed out")
      unanswered = 0
    }
    if times.count == 0 { throw failure ?? .refused(firstError ?? "no call was answered") }
  }

  /// Starts a query on every stream that the server answers much later.
  func startWaitingQueries() {
    forgetResults()
    callUntil = .start
    start(.idle)
  }

  func wait(_ time: Interval) { _ = loop.run(self, within: time, until: { false }) }

  /// The errors stay if a connection was lost, because later calls cannot use it either.
  func forgetResults() {
    times.removeAll()
    guard failure == nil else { return }
    errors = 0
    firstError = nil
  }

  private func run(_ step: String, until condition: () -> Bool) throws(LoadFailure) {
    let isDone = loop.run(self, within: Self.stepTimeout, until: condition)
    if let failure { throw failure }
    if !isDone { throw .timedOut(step) }
  }

  private func start(_ method: LoadMethod) {
    self.method = method
    for position in lines.indices where !lines[position].hasEnded {
      for stream in 0..<lines[position].streams.count {
        lines[position].streams[stream].body = requests.body(
          of: method, number: lines[position].firstNumber + stream)
      }
      unanswered += lines[position].streams.count
      outbox.send(lines[position].id) { output in
        for stream in 0..<lines[position].streams.count {
          lines[position].call(requests.name(of: method), on: stream, at: MonotonicClock.now(), output: &output)
        }
      }
    }
    network.perform(&outbox)
  }

  private func note(error: String) {
    if firstError == nil { firstError = error }
  }

  // MARK: Loop events

  func connected(_ id: ConnectionID) {
    guard let position = positions[id] else { return }
    connected += 1
    outbox.send(id) { lines[position].open(at: MonotonicClock.now(), output: &$0) }
  }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    guard let position = positions[id] else { return }
    let now = MonotonicClock.now()
    let name = requests.name(of: method)
    var offset = 0
    outbox.send(id) { output in
      while let answer = lines[position].receive(bytes, at: &offset, now: now, output: &output) {
        switch answer {
        case .success(let stream, let sentAt):
          times.add(now - sentAt)
          finish(position, stream, name, now, &output)
        case .failure(let stream, let text):
          errors += 1
          note(error: text)
          finish(position, stream, name, now, &output)
        case .ended(let text): lost(position, text)
        }
      }
    }
  }

  private func finish(_ position: Int, _ stream: Int, _ name: String, _ now: Instant, _ output: inout [UInt8]) {
    if now >= callUntil {
      unanswered -= 1
    } else if writesEachCall {
      dueCalls.append((position, stream))
    } else {
      lines[position].call(name, on: stream, at: now, output: &output)
    }
  }

  private func lost(_ position: Int, _ text: String) {
    guard !lines[position].hasEnded else { return }
    lines[position].hasEnded = true
    failure = failure ?? .lost(target, text)
    let count = lines[position].streams.count { $0.isBusy }
    errors += max(1, count)
    unanswered -= count
    note(error: text)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    guard let position = positions[id] else { return }
    if !lines[position].isOpen { failure = .connection(target, end) }
    if case .tls = end { failure = .connection(target, end) }
    lost(position, "connection lost: \(end)")
  }

  func turnEnded() {
    network.perform(&outbox)
    for (position, stream) in dueCalls {
      guard !lines[position].hasEnded else {
        unanswered -= 1
        continue
      }
      outbox.send(lines[position].id) { output in
        lines[position].call(requests.name(of: method), on: stream, at: MonotonicClock.now(), output: &output)
      }
      network.perform(&outbox)
    }
    dueCalls.removeAll(keepingCapacity: true)
  }

  func makeConnectionID() -> ConnectionID { outbox.makeConnectionID() }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func deadlineReached() {}
  func signal(_ signal: LoopSignal) {}
}
