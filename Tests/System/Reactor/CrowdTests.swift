import Base
import Glibc
import Testing

@testable import Reactor

/// More peers than there is room for.
@Suite struct CrowdTests {
  private static func address(_ last: UInt8) -> IPAddress { .v4(0x7F00_0000 | UInt32(last)) }

  /// Goal: an address that uses all streams makes room for others, and outsiders never get the streams reserved for
  /// dials.
  @Test func `the address with the most streams makes room`() throws {
    try Station.with { station in
      let address = try station.listen()
      station.network.streamsMax = 40
      let greedy = (0..<60).map { _ in RawSocket() }
      for peer in greedy { #expect(peer.connect(to: address.port, from: Self.address(2))) }
      station.wait("a full table") { station.network.counters.streamsShed == 30 }
      #expect(station.network.streamCount == 30)
      let honest = (0..<5).map { _ in RawSocket() }
      for peer in honest { #expect(peer.connect(to: address.port, from: Self.address(3))) }
      station.wait("room") { station.accepted.count == 35 }
      #expect(station.ends.values.allSatisfy { $0 == .local })
      let dial = station.outbox.connect(to: address, within: .seconds(5))
      station.wait("a dial") { station.connected == [dial] }
    }
  }

  @Test func `expensive bytes on many streams delay neither another address nor the end of the turn`() throws {
    try Station.with { station in
      let address = try station.listen()
      station.network.dialFrom = [Self.address(2)]
      let greedy = (0..<20).compactMap { _ in station.makeStream(to: address) }
      station.network.dialFrom = [Self.address(3)]
      let honest = try #require(station.makeStream(to: address))
      var reads: [(stream: ConnectionID, turn: Int)] = []
      station.onReceived = { id in
        reads.append((id, station.turns))
        let end = Loop.monotonicNow() + ReadQueue.budget
        while Loop.monotonicNow() < end {}
      }
      for stream in greedy + [honest] {
        station.outbox.send(stream.client, bytes: [1])
        station.outbox.close(stream.client)
      }
      station.wait("all bytes and ends") { station.endCount == 21 }
      #expect(reads.count == 21 && station.ends.values.allSatisfy { $0 == .finished })
      #expect(reads.prefix(10).contains { $0.stream == honest.server })
      #expect(Set(reads.map(\.turn)).count >= 10)
    }
  }

  @Test func `preferred hosts are never locked out`() throws {
    try Station.with { station in
      let address = try station.listen()
      station.network.streamsMax = 8
      station.network.preferredHosts = [Self.address(9)]
      // Every outsider has one stream, so none has more than its share.
      let strangers = (0..<8).map { _ in RawSocket() }
      for (number, peer) in strangers.enumerated() {
        #expect(peer.connect(to: address.port, from: Self.address(UInt8(20 + number))))
      }
      station.wait("a full table") { station.network.counters.streamsShed == 2 }
      let server = RawSocket()
      #expect(server.connect(to: address.port, from: Self.address(9)))
      station.wait("the server") { station.accepted.count == 7 }
    }
  }

  /// Goal: the queues for peers that do not read are limited in total.
  @Test func `the largest queue loses its stream`() throws {
    try Station.with { station in
      let address = try station.listen()
      let slow = try #require(station.makeStream(to: address))
      let slower = try #require(station.makeStream(to: address))
      for stream in [slow, slower] { station.outbox.pauseReading(stream.client) }
      station.perform()
      station.network.totalQueuedBytesMax = 24 << 20
      let piece = [UInt8](repeating: 1, count: 1 << 20)
      for _ in 0..<12 { station.outbox.send(slow.server, bytes: piece) }
      station.perform()
      for _ in 0..<30 where station.ends[slower.server] == nil {
        station.outbox.send(slower.server, bytes: piece)
        station.settle(.milliseconds(1))
      }
      station.wait("the end") { station.ends[slower.server] != nil }
      #expect(station.ends[slow.server] == nil)
      #expect(station.network.totalQueuedBytes <= 24 << 20)
    }
  }

  @Test func `an address that lingers on closed streams makes room`() throws {
    try Station.with { station in
      let address = try station.listen()
      station.network.streamsMax = 8
      station.network.closeWithin = .minutes(10)
      let greedy = (0..<6).map { _ in RawSocket() }
      for peer in greedy { #expect(peer.connect(to: address.port, from: Self.address(2))) }
      station.wait("a full table") { station.accepted.count == 6 }
      for id in station.accepted { station.outbox.close(id) }
      station.perform()
      let honest = RawSocket()
      #expect(honest.connect(to: address.port, from: Self.address(3)))
      station.wait("room") { station.accepted.count == 7 }
      #expect(station.network.closingCount == 3 && station.ends.isEmpty)
      withExtendedLifetime((greedy, honest)) {}
    }
  }

  @Test func `the unread queue of a closed stream costs no other stream its place`() throws {
    try Station.with { station in
      let address = try station.listen()
      let greedy = try #require(station.makeStream(to: address))
      let honest = try #require(station.makeStream(to: address))
      station.outbox.pauseReading(greedy.client)
      station.outbox.send(greedy.server, bytes: [UInt8](repeating: 1, count: 12 << 20))
      station.outbox.close(greedy.server)
      station.perform()
      #expect(station.network.closingCount == 1)
      station.network.totalQueuedBytesMax = 1 << 20
      station.outbox.send(honest.server, bytes: [1])
      station.perform()
      #expect(station.network.closingCount == 0 && station.network.totalQueuedBytes == 0)
      #expect(station.network.isOpen(honest.server))
    }
  }

  @Test func `streams leave descriptors for files`() {
    #expect(HostSystem.streams(withDescriptors: 1024) == 768)
    #expect(HostSystem.streams(withDescriptors: 65_536) == 65_280)
    #expect(HostSystem.streams(withDescriptors: 256) == 64)
    #expect(HostSystem.streams(withDescriptors: .max) == 100_000)
  }
}
