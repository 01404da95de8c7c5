import Base
import Flags
import Harness
import Reactor

/// `nomad-bench crowd`: what a server goes through when all its clients come back at once.
struct CrowdCommand {
  static let command = Command(
    "nomad-bench crowd", synopsis: "Measure how a server copes with many handshakes at once",
    help: """
      Opens all connections at once, 100 from each address of 127.64.0.0/10, and waits until
      a ping on each is answered; one that fails is dialed again. Meanwhile it pings over an
      older connection. The longest of those waits is an upper bound for the server's longest
      turn: it includes a turn of this program. Exits 1 if it is longer than -turn-budget.
      """,
    options: [
      Option("connections", .integer(1...100_000), "<n>", default: "2000", "Number of connections."),
      Option("turn-budget", .duration, "<duration>", "Fail if a ping waits longer than this."), .json,
    ] + TargetServer.options)

  /// Times are in milliseconds.
  private struct Report {
    let connections: Int, redials: Int, pings: Int
    let elapsedMillis: Double, p50Millis: Double, p99Millis: Double, maxMillis: Double
  }

  let flags: Flags

  func run() throws {
    let target = try TargetServer(flags, needsCluster: false)
    let crowd = try Crowd(target.address, target.access)
    defer { crowd.end() }
    let elapsed = try crowd.arrive(flags.integer("connections"))
    let waits: [Double] = ([0.5, 0.99].map { crowd.waits.quantile($0) } + [crowd.waits.maximum]).map(\.milliseconds)
    let report = Report(
      connections: flags.integer("connections"), redials: crowd.redials, pings: Int(crowd.waits.count),
      elapsedMillis: elapsed.milliseconds, p50Millis: waits[0], p99Millis: waits[1], maxMillis: waits[2])
    let times: [String] = zip(["p50", "p99", "max"], waits).map { "\($0) \(decimal($1, places: 1)) ms" }
    let text: String =
      "\(report.connections) connections in \(decimal(report.elapsedMillis, places: 0)) ms, \(report.redials) dialed "
      + "again; \(report.pings) pings meanwhile: \(times.joined(separator: ", "))\n"
    try tell(text: text, of: report, flags)
    guard flags.ifGiven("turn-budget", flags.duration).map({ crowd.waits.maximum <= $0 }) ?? true else {
      throw ExitStatus(1)
    }
  }
}

/// Connections that each want one ping answered, and one that keeps pinging.
private final class Crowd: LoopDelegate {
  private static let pause = Interval.milliseconds(2)

  private let target: SocketAddress
  private let access: BenchAccess
  private let loop: Loop
  private let network: NetworkShell
  private var outbox = Outbox()
  /// `firstNumber` says which address a connection comes from.
  private var lines: [ConnectionID: LoadConnection] = [:]
  private var watcher: ConnectionID?
  private var served = 0
  private var failure: LoadFailure?
  private(set) var waits = LatencyHistogram()
  private(set) var redials = 0

  init(_ target: SocketAddress, _ access: BenchAccess) throws(LoopError) {
    self.target = target
    self.access = access
    loop = try Loop()
    network = try NetworkShell(loop: loop)
    network.streamsMax = HostSystem.raiseDescriptorLimit()
    network.tls = access.context
  }

  func end() {
    network.close()
    loop.shutDown()
  }

  /// Returns how long it took until all were served.
  func arrive(_ count: Int) throws(LoadFailure) -> Interval {
    watcher = dial(from: 0)
    try run { waits.count > 0 }
    let start = MonotonicClock.now()
    for number in 0..<count { dial(from: 1 + number / RPCLoad.connectionsPerSource) }
    waits.removeAll()
    try run { served == count }
    return MonotonicClock.now() - start
  }

  private func run(until condition: () -> Bool) throws(LoadFailure) {
    let isDone = loop.run(self, within: RPCLoad.stepTimeout) { failure != nil || condition() }
    if let failure { throw failure }
    if !isDone { throw .timedOut("connecting") }
  }

  @discardableResult
  private func dial(from source: Int) -> ConnectionID {
    let id = outbox.connect(to: target, within: RPCLoad.stepTimeout, securing: access.handshake)
    lines[id] = LoadConnection(id: id, firstNumber: source, streams: 1)
    lines[id]?.streams[0].body.packMapHeader(0)
    network.dialFrom = [RPCLoad.source(source)]
    network.perform(&outbox)
    return id
  }

  private func ping(_ id: ConnectionID) {
    outbox.send(id) { lines[id]?.call("Status.Ping", on: 0, at: MonotonicClock.now(), output: &$0) }
  }

  func connected(_ id: ConnectionID) {
    outbox.send(id) { lines[id]?.open(at: MonotonicClock.now(), output: &$0) }
    ping(id)
  }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    let now = MonotonicClock.now()
    var offset = 0
    outbox.send(id) { output in
      while let answer = lines[id]?.receive(bytes, at: &offset, now: now, output: &output) {
        switch answer {
        case .success(_, let sentAt) where id == watcher:
          waits.add(now - sentAt)
          loop.setDeadline(now + Self.pause)
        case .success: served += 1
        case .failure(_, let text), .ended(let text):
          failure = .refused(text)
          return
        }
      }
    }
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    guard let line = lines.removeValue(forKey: id) else { return }
    let wasServed = line.isOpen && !line.streams[0].isBusy
    guard id != watcher, !wasServed, end != .refused, end != .local else {
      failure = .connection(target, end)
      return
    }
    redials += 1
    dial(from: line.firstNumber)
  }

  func deadlineReached() { if let watcher { ping(watcher) } }
  func turnEnded() { network.perform(&outbox) }
  func makeConnectionID() -> ConnectionID { outbox.makeConnectionID() }
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func signal(_ signal: LoopSignal) {}
}
