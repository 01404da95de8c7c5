import Base
import RPC
import Testing

/// Two sessions at the ends of a link with a delay and a rate. The sender always has more, on each of its streams.
private struct Link {
  private struct Direction {
    var packets: ArraySlice<(due: Instant, bytes: [UInt8])> = []
    var freeAt = Instant.start
  }

  var receiver = YamuxSession(isDialer: true, at: .start)
  private var sender = YamuxSession(isDialer: false, at: .start)
  /// The reader takes at most this many bytes of each stream in a millisecond.
  var readerRate = Int.max
  var spare = Int.max
  private(set) var consumed = 0
  /// The longest time that a packet has waited in front of the link.
  var longestQueue = Interval.zero
  private(set) var streams: [UInt32] = []
  private var unread: [Int] = []
  private var (up, down) = (Direction(), Direction())
  private var now = Instant.start
  private var delay: Interval
  private let nanosecondsPerByte: Int64
  private static let chunk = [UInt8](repeating: 0, count: 64 << 10)

  init(roundTripMilliseconds: Int64, megabits: Int64, streams count: Int = 1) {
    (delay, nanosecondsPerByte) = (Interval(nanoseconds: roundTripMilliseconds * 500_000), 8000 / megabits)
    var output: [UInt8] = []
    receiver.measureRoundTrip(at: now, output: &output)
    streams = (0..<count).compactMap { receiver.open(tag: $0, output: &output) }
    unread = streams.map { _ in 0 }
    up.packets.append((now + delay, output))
  }

  /// Ends the streams, changes the route, and begins a new transfer.
  mutating func reroute(roundTripMilliseconds: Int64) throws {
    var output: [UInt8] = []
    for stream in streams { receiver.reset(stream, output: &output) }
    up.packets.append((now + delay, exchange(&output, with: [])))
    try run(seconds: 1)
    delay = Interval(nanoseconds: roundTripMilliseconds * 500_000)
    receiver.measureRoundTrip(at: now, output: &output)
    streams = streams.indices.compactMap { receiver.open(tag: $0, output: &output) }
    up.packets.append((now + delay, output))
  }

  /// Returns the share of the link's rate that was consumed meanwhile.
  @discardableResult mutating func run(seconds: Int64) throws -> Double {
    let before = consumed
    for _ in 0..<seconds * 1000 {
      now += .milliseconds(1)
      try send()
      try receive()
    }
    return Double(Int64(consumed - before) * nanosecondsPerByte) / Double(seconds * 1_000_000_000)
  }

  private mutating func send() throws {
    var output: [UInt8] = []
    while let (due, bytes) = up.packets.first, due <= now {
      up.packets.removeFirst()
      var offset = 0
      while try sender.receive(bytes.bytes, at: &offset, now: now, output: &output) != nil {}
    }
    transmit(exchange(&output, with: []))
    for stream in streams {
      while sender.contains(stream), sender.pendingCount(of: stream) == 0 {
        let start = sender.beginData(&output)
        output += Self.chunk
        sender.endData(start, of: stream, output: &output)
        transmit(exchange(&output, with: []))
      }
    }
  }

  private mutating func transmit(_ bytes: [UInt8]) {
    guard !bytes.isEmpty else { return }
    down.freeAt = max(down.freeAt, now) + Interval(nanoseconds: Int64(bytes.count) * nanosecondsPerByte)
    longestQueue = max(longestQueue, down.freeAt - now)
    down.packets.append((down.freeAt + delay, bytes))
  }

  /// A sender that overruns a window makes it throw.
  private mutating func receive() throws {
    var output: [UInt8] = []
    while let (due, bytes) = down.packets.first, due <= now {
      down.packets.removeFirst()
      var offset = 0
      while let event = try receiver.receive(bytes.bytes, at: &offset, now: now, output: &output) {
        if case .data(let tag, let range) = event { unread[Int(tag)] += range.count }
      }
    }
    for (index, stream) in streams.enumerated() where unread[index] > 0 {
      let count = min(unread[index], readerRate)
      (unread[index], consumed) = (unread[index] - count, consumed + count)
      receiver.consume(count, of: stream, spare: spare - receiver.windowGrowth, output: &output)
    }
    if !output.isEmpty { up.packets.append((now + delay, output)) }
  }
}

@Suite struct WindowTests {
  @Test(arguments: [(30, 100), (100, 100), (250, 100), (100, 500)] as [(Int64, Int64)])
  func `one stream fills the link, and little waits in front of a heartbeat`(roundTrip: Int64, megabits: Int64) throws {
    var link = Link(roundTripMilliseconds: roundTrip, megabits: megabits)
    try link.run(seconds: 3)
    #expect(try link.run(seconds: 3) > 0.95)
    #expect(link.longestQueue < .milliseconds(roundTrip * 3 / 2 + 30))
  }

  @Test(arguments: [(1, 100), (250, 1)] as [(Int64, Int64)])
  func `a near or a slow link keeps the first window`(roundTrip: Int64, megabits: Int64) throws {
    var link = Link(roundTripMilliseconds: roundTrip, megabits: megabits)
    #expect(try link.run(seconds: megabits == 1 ? 30 : 1) > 0.9 && link.receiver.windowGrowth == 0)
  }

  @Test func `a link that was near is filled after it has become far`() throws {
    var link = Link(roundTripMilliseconds: 1, megabits: 100)
    try link.run(seconds: 1)
    try link.reroute(roundTripMilliseconds: 100)
    try link.run(seconds: 3)
    #expect(try link.run(seconds: 3) > 0.95)
  }

  @Test func `a window shrinks again when its reader slows down, and goes with its stream`() throws {
    var link = Link(roundTripMilliseconds: 100, megabits: 100)
    try link.run(seconds: 2)
    let grown = link.receiver.windowGrowth
    link.readerRate = 500
    try link.run(seconds: 10)
    #expect(grown > 2_000_000 && link.receiver.windowGrowth == 0)
    link.readerRate = .max
    try link.run(seconds: 2)
    var output: [UInt8] = []
    link.receiver.reset(link.streams[0], output: &output)
    #expect(link.receiver.windowGrowth == 0)
  }

  @Test(arguments: [Int.max, 1 << 20]) func `all windows together stay within their bound`(spare: Int) throws {
    var link = Link(roundTripMilliseconds: 500, megabits: 1000, streams: 8)
    link.spare = spare
    try link.run(seconds: 5)
    #expect(link.receiver.windowGrowth == min(spare, YamuxSession.windowGrowthMax))
  }

  @Test(arguments: [(20_000, true), (100, false)])
  func `a message may take long, unless it stands still`(piece: Int, isDelivered: Bool) {
    var driver = Driver()
    let header = "82ad536572766963654d6574686f64ab5374617475732e50696e67a353657101"
    driver.receive("01" + header + "c6" + hex([24, 16, 8, 0].map { UInt8(truncatingIfNeeded: (piece * 10) >> $0) }))
    for _ in 0..<10 {
      driver.advance(by: .seconds(20))
      driver.receive([UInt8](repeating: 0, count: piece))
    }
    #expect(driver.takeRequests().count == (isDelivered ? 1 : 0))
  }
}
