import Base
import Testing
import Workload

@testable import Server

/// A copy whose chunks all pass one link, which delivers them one after the other.
private struct Copy {
  var exchange: VolumeExchange
  var now = Instant.start
  /// The polls of the sender that are unanswered, and the writes to the receiver.
  var open: [VolumeExchange.Call] = []

  init() {
    var (send, receive) = (VolumeOrder(), VolumeOrder())
    (send.verb, receive.verb) = (.send, .receive)
    exchange = VolumeExchange([send, receive])
    for call in exchange.takeCalls(at: now) { exchange.handle(VolumeProgress(), to: call.ticket, at: now) }
  }

  mutating func takeCalls() { open += exchange.takeCalls(at: now).filter { $0.ticket.side == 0 } }

  /// Answers the oldest calls, and returns the largest number that were open.
  mutating func run(calls: Int, timeOfChunk: Interval, bytes: Int = ChunkWindow.chunkBytes) -> Int {
    var reply = VolumeProgress()
    reply.data = [UInt8](repeating: 0, count: bytes)
    var most = 0
    for _ in 0..<calls {
      takeCalls()
      most = max(most, open.count)
      let call = open.removeFirst()
      if call.order.verb == .write { now = now + timeOfChunk }
      exchange.handle(call.order.verb == .poll ? reply : VolumeProgress(), to: call.ticket, at: now)
    }
    return most
  }
}

@Suite struct VolumeExchangeTests {
  @Test func `the chunks under way grow to their limit on a fast link, and shrink on a slow one`() {
    var copy = Copy()
    #expect(copy.run(calls: 200, timeOfChunk: .milliseconds(1)) == VolumeExchange.windowMax)
    _ = copy.run(calls: 200, timeOfChunk: .seconds(2))
    #expect(copy.run(calls: 20, timeOfChunk: .seconds(2)) == 1)
  }

  @Test func `small chunks say nothing about the link`() {
    var copy = Copy()
    #expect(copy.run(calls: 200, timeOfChunk: .milliseconds(1), bytes: 100) == 4)
  }

  @Test func `a slow receiver holds the sender back, and a copy succeeds only on both nodes`() throws {
    var copy = Copy()
    let polls = copy.exchange.takeCalls(at: .start)
    var reply = VolumeProgress()
    reply.data = [1]
    for poll in polls.filter({ $0.ticket.side == 0 }).dropFirst() {
      reply.chunkNumber += 1
      copy.exchange.handle(reply, to: poll.ticket, at: .start)
    }
    let writes = copy.exchange.takeCalls(at: .start).map(\.order)
    #expect(writes.map(\.chunkNumber) == [1, 2, 3] && writes.allSatisfy { $0.verb == .write })
    reply.result = VolumeSnapshot()
    copy.exchange.handle(reply, to: try #require(polls.first).ticket, at: .start)
    #expect(copy.exchange.outcome == nil)
    #expect(copy.exchange.takeCalls(at: .start).map(\.order.isLast) == [true])
    copy.exchange.handle(reply, to: try #require(polls.last).ticket, at: .start)
    #expect(copy.exchange.outcome != nil)
  }

  @Test func `an order that is answered with its result is not polled`() throws {
    var order = VolumeOrder()
    order.verb = .adopt
    var exchange = VolumeExchange([order])
    let calls = exchange.takeCalls(at: .start)
    exchange.handle(VolumeProgress(result: VolumeSnapshot()), to: try #require(calls.first).ticket, at: .start)
    let further = exchange.takeCalls(at: .start)
    #expect(exchange.outcome != nil && further.isEmpty)
  }

  @Test(arguments: UInt64(1)...20) func `chunks come out in order, however they overtake each other`(seed: UInt64) {
    var random = RandomSource(seed: seed)
    var sequence = ChunkSequence<Int>()
    let taken = (1...50).shuffled(using: &random).flatMap { sequence.add($0, number: $0) }
    #expect(taken == Array(1...50) && sequence.early.isEmpty)
    #expect(sequence.add(7, number: 0) == [7])
  }
}
