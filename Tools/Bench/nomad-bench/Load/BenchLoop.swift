import Base
import Crypto
import Reactor

/// Why a request, or a whole command, has failed.
struct BenchFailure: Error, CustomStringConvertible {
  let description: String
  /// Whether another attempt would be useless.
  var isFinal = false

  init(_ description: String, isFinal: Bool = false) {
    self.description = description
    self.isFinal = isFinal
  }

  init(_ end: StreamEnd, of address: SocketAddress) {
    switch end {
    case .tls(let failure, _): self.init("\(address): \(failure)")
    case .refused: self.init("\(address) refused the connection")
    case .finished, .reset: self.init("\(address) closed the connection")
    case .timedOut, .unreachable: self.init("\(address) cannot be reached")
    case .local: self.init("this host has no socket left for \(address)")
    }
  }

  static let stopped = BenchFailure("the run has ended", isFinal: true)
}

/// Gets the body of a reply. It is called exactly once.
typealias ReplyHandler = (Result<[UInt8], BenchFailure>) -> Void

/// Gets the events of a connection that `BenchLoop` has dialed.
protocol BenchConnection: AnyObject {
  func connected()
  func received(_ bytes: RawSpan)
  func end(_ failure: BenchFailure)
}

/// The event loop of `load` and `clean`, with their timers, connections and signals.
final class BenchLoop: LoopDelegate {
  private struct Timer: Comparable {
    let due: Instant
    let action: () -> Void

    static func < (a: Timer, b: Timer) -> Bool { a.due < b.due }
    static func == (a: Timer, b: Timer) -> Bool { a.due == b.due }
  }

  /// How long one attempt may take, as for a real client.
  static let attemptTimeout = Interval.seconds(15)
  /// How long a request is repeated before it counts as failed.
  static let patience = Interval.seconds(30)

  /// How many connections the limit of open files allows.
  let connectionsMax = HostSystem.raiseDescriptorLimit()
  var random: RandomSource
  /// Set by SIGINT and SIGTERM. No wait goes on until it is cleared.
  var isInterrupted = false
  private let loop: Loop
  private let network: NetworkShell
  private var outbox = Outbox()
  private var timers = Heap<Timer>()
  private var connections: [ConnectionID: (owner: any BenchConnection, peer: SocketAddress)] = [:]

  init(tls: TLSContext?) throws {
    random = RandomSource(seed: try Loop.randomSeed())
    loop = try Loop()
    network = try NetworkShell(loop: loop)
    network.streamsMax = connectionsMax
    network.tls = tls
    try loop.watchSignals([.interrupt, .terminate])
  }

  var now: Instant { Loop.monotonicNow() }

  func end() {
    network.close()
    loop.shutDown()
  }

  /// Runs the loop until the condition holds, the time is over, or a signal arrives.
  func wait(atMost limit: Interval = .hours(24), until condition: () -> Bool) {
    turnEnded()
    _ = loop.run(self, within: limit) { isInterrupted || condition() }
  }

  /// Performs numbered tasks, `width` at a time. Throws the first failure, or `.stopped` after a signal.
  func perform(_ numbers: Range<Int>, width: Int, _ task: (Int, @escaping ReplyHandler) -> Void) throws(BenchFailure) {
    var rest = numbers[...]
    var running = 0
    var failure: BenchFailure?
    while running > 0 || !rest.isEmpty {
      while running < width, let number = rest.popFirst() {
        running += 1
        task(number) { result in
          running -= 1
          if case .failure(let error) = result { failure = failure ?? error }
        }
      }
      wait { failure != nil || running < (rest.isEmpty ? 1 : width) }
      if isInterrupted { throw .stopped }
      if let failure { throw failure }
    }
  }

  // MARK: Timers

  func at(_ due: Instant, _ action: @escaping () -> Void) { timers.insert(Timer(due: due, action: action)) }

  func after(_ delay: Interval, _ action: @escaping () -> Void) { at(now + delay, action) }

  /// Calls `action` with each due time for as long as it returns true. Being late does not shift the schedule.
  func every(_ period: Interval, from due: Instant, _ action: @escaping (Instant) -> Bool) {
    at(due) { [self] in if action(due) { every(period, from: due + period, action) } }
  }

  /// As `after`, but starts over if this process has stalled, because the answer may then be waiting unread.
  func timeout(_ limit: Interval, _ action: @escaping () -> Void) {
    let due = now + limit
    at(due) { [self] in now - due > .milliseconds(500) ? timeout(limit, action) : action() }
  }

  /// Repeats an attempt with growing pauses until it succeeds, fails for good, or the deadline has passed.
  func retry(
    until deadline: Instant, pause: Interval = .milliseconds(50), _ attempt: @escaping (@escaping ReplyHandler) -> Void,
    then done: @escaping ReplyHandler
  ) {
    attempt { [self] result in
      guard case .failure(let failure) = result, !failure.isFinal, now < deadline else { return done(result) }
      after(pause) { [self] in retry(until: deadline, pause: min(pause * 2, .seconds(1)), attempt, then: done) }
    }
  }

  // MARK: Connections

  /// Servers limit the connections of each address, so on loopback every connection gets an address of its own.
  func dial(_ peer: SocketAddress, securing handshake: TLSHandshake?, for owner: any BenchConnection) -> ConnectionID {
    let id = outbox.connect(to: peer, within: .seconds(10), securing: handshake)
    connections[id] = (owner, peer)
    network.dialFrom = [RPCLoad.source(random.below(1 << 21))]
    network.perform(&outbox)
    return id
  }

  func send(_ bytes: [UInt8], over id: ConnectionID) { outbox.send(id, bytes: bytes) }

  func close(_ id: ConnectionID) { if connections.removeValue(forKey: id) != nil { outbox.abort(id) } }

  // MARK: Loop events

  func connected(_ id: ConnectionID) { connections[id]?.owner.connected() }
  func received(_ id: ConnectionID, _ bytes: RawSpan) { connections[id]?.owner.received(bytes) }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    guard let connection = connections.removeValue(forKey: id) else { return }
    connection.owner.end(BenchFailure(end, of: connection.peer))
  }

  func deadlineReached() {
    let start = now
    // A schedule that this process cannot keep must not shut out replies and signals.
    while let timer = timers.first, timer.due <= start, now - start < .milliseconds(20) {
      timers.popFirst()
      timer.action()
    }
  }

  func turnEnded() {
    network.perform(&outbox)
    loop.setDeadline(timers.first?.due)
  }

  func signal(_ signal: LoopSignal) { isInterrupted = true }
  func makeConnectionID() -> ConnectionID { outbox.makeConnectionID() }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
}
