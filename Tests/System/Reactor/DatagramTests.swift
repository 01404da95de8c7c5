import Base
import Testing

@testable import Reactor

@Suite struct DatagramTests {
  /// A burst is larger than one system call.
  @Test func `a burst of 64 datagrams arrives in order`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      for number in 0..<64 { station.outbox.datagram(to: address) { $0.append(contentsOf: [UInt8(number), 7]) } }
      station.perform()
      #expect(station.outbox.isEmpty)
      station.wait("64 datagrams") { station.datagrams.count == 64 }
      #expect(station.datagrams.map { $0.bytes } == (0..<64).map { [UInt8($0), 7] })
      #expect(station.datagrams.allSatisfy { $0.from == address })
      #expect(station.network.counters.datagramsSent == 64)
    }
  }

  @Test func `more than one batch is sent in one turn`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      for number in 0..<200 { station.outbox.datagram(to: address) { $0.append(UInt8(number)) } }
      station.perform()
      station.wait("200 datagrams") { station.datagrams.count == 200 }
    }
  }

  /// Port 0 is not a valid destination: the kernel rejects that datagram with EINVAL.
  @Test func `one bad destination does not hold up the others`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      for number in 0..<10 {
        station.outbox.datagram(to: address) { $0.append(UInt8(number)) }
        if number % 3 == 0 { station.outbox.datagram(to: SocketAddress(.loopback, port: 0)) { $0.append(99) } }
      }
      station.perform()
      station.wait("10 datagrams") { station.datagrams.count == 10 }
      #expect(station.datagrams.map { $0.bytes } == (0..<10).map { [UInt8($0)] })
      #expect(station.network.counters.datagramsFailed == 4)
    }
  }

  @Test func `an oversized datagram does not affect others`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      station.outbox.datagram(to: address) { $0 += [UInt8](repeating: 1, count: 65_508) }
      station.outbox.datagram(to: address) { $0 += [UInt8](repeating: 2, count: 65_507) }
      station.perform()
      station.wait("the longest datagram") { station.datagrams.count == 1 }
      #expect(station.datagrams.first?.bytes == [UInt8](repeating: 2, count: 65_507))
      #expect(station.network.counters.datagramsFailed == 1)
    }
  }

  @Test func `an address family without a socket is counted`() throws {
    try Station.with { station in
      _ = try station.listen(.gossip)
      station.outbox.datagram(to: try #require(SocketAddress("[::1]:9"))) { $0.append(1) }
      station.perform()
      #expect(station.network.counters.datagramsUnroutable == 1)
    }
  }

  @Test func `closing the listeners inside the callback ends the batch`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      station.onDatagram = { station.network.closeListeners() }
      for _ in 0..<10 { station.outbox.datagram(to: address) { $0.append(1) } }
      station.perform()
      station.wait("first datagram") { !station.datagrams.isEmpty }
      station.settle()
      #expect(station.datagrams.count == 1)
    }
  }

  @Test func `IPv4 peers reach a dual-stack socket and get an answer`() throws {
    try Station.with { station in
      let port = try #require(
        station.network.listen(.gossip, at: [SocketAddress(.any6, port: 0)]).first?.port)
      station.outbox.datagram(to: SocketAddress(.loopback, port: port)) { $0.append(1) }
      station.wait("IPv4") { station.datagrams.count == 1 }
      #expect(station.datagrams.first?.from == SocketAddress(.loopback, port: port))
    }
  }

  /// The loopback device never fills a socket, so the test fills the queue by hand.
  @Test func `queued datagrams are sent when the socket has room`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      let endpoint = try #require(station.network.datagramEndpoints.first)
      endpoint.enqueue(to: address.system, [1, 2, 3])
      endpoint.enqueue(to: SocketAddress(.loopback, port: 0).system, [9])
      station.outbox.datagram(to: address) { $0 += [4] }
      station.perform()
      station.wait("the queue") { station.datagrams.count == 2 }
      #expect(station.datagrams.map { $0.bytes } == [[1, 2, 3], [4]])
      #expect(endpoint.queuedCount == 0)
    }
  }

  @Test func `the queue is limited`() throws {
    try Station.with { station in
      let address = try station.listen(.gossip)
      let endpoint = try #require(station.network.datagramEndpoints.first)
      for _ in 0..<DatagramEndpoint.queuedDatagramsMax + 5 { endpoint.enqueue(to: address.system, [1]) }
      #expect(endpoint.queuedCount == DatagramEndpoint.queuedDatagramsMax)
      #expect(station.network.counters.datagramsDropped == 5)
    }
  }
}
