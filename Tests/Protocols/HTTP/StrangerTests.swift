import Base
import Testing

@testable import HTTP

/// Requests are kept whole before their tokens are checked, so those of unknown senders have little room.
@Suite struct StrangerTests {
  private static let head = "PUT /v1/jobs HTTP/1.1\r\nHost: h\r\nX-Nomad-Token: t\r\nContent-Length: 400000\r\n\r\n"
  private static let quarter = String(repeating: " ", count: 100_000)

  private func bench() -> HTTPBench {
    var limits = HTTPLimits()
    limits.unauthenticatedBytes = 250_000
    return HTTPBench(limits: limits)
  }

  @Test func `the unfinished requests of strangers share a small room`() {
    var bench = bench()
    let other = bench.accept(from: SocketAddress(.v4(0x0A00_0009), port: 1))
    bench.feed(other, Self.head + Self.quarter)
    let flood = (0..<5).map { _ in bench.accept() }
    for id in flood { bench.feed(id, Self.head + Self.quarter) }
    #expect(bench.machine.isOpen(other) && flood.count(where: bench.machine.isOpen) == 1)
  }

  private static let upgrade = "GET /a HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nSec-WebSocket-Key: k\r\n"

  @Test func `a request that waits behind another counts`() {
    var bench = bench()
    let requests = "GET /a HTTP/1.1\r\nHost: h\r\n\r\nPUT /b HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n"
    let flood = (0..<5).map { _ in bench.accept() }
    for id in flood { bench.feed(id, requests + Self.quarter) }
    #expect(flood.count(where: bench.machine.isOpen) == 2)
  }

  @Test func `the head and the unfinished message of a WebSocket count`() throws {
    var bench = bench()
    let padding = String(repeating: "x", count: 50_000)
    let frame = Array(WebSocket.frame(.data(Array(padding.utf8)), mask: [1, 2, 3, 4]).dropLast())
    let flood = (0..<3).map { _ in bench.accept() }
    for id in flood {
      bench.feed(id, Self.upgrade + "X: \(padding)\r\n\r\n")
      let (request, _) = try #require(bench.requests().first)
      bench.machine.upgrade(request, acceptance: "a", awaitsMessage: true, at: bench.now, effects: &bench.effects)
      bench.machine.handleReceived(id, frame.bytes, at: bench.now, effects: &bench.effects)
    }
    #expect(flood.count(where: bench.machine.isOpen) == 2)
  }

  @Test func `a WebSocket keeps nothing of a message that was read`() throws {
    var reader = WebSocket(as: .client)
    let frame = WebSocket.frame(.data([1]))
    reader.append(frame.bytes)
    #expect(try reader.next() == .data([1]))
    #expect(try reader.next() == nil)
    #expect(reader.heldBytes == 0)
  }

  @Test func `a connection has one request for a WebSocket at a time`() {
    var bench = bench()
    let id = bench.accept()
    bench.feed(id, String(repeating: Self.upgrade + "\r\n", count: 3))
    #expect(bench.requests().count == 1)
  }

  @Test func `a header counts with its decoded size`() {
    var message = HTTPMessage()
    message.appendHeaderName("X".utf8)
    message.appendHeaderValue([UInt8](repeating: 0xFF, count: 10))
    message.completeHead(contentLength: 0)
    #expect(message.heldBytes == 31 + MemoryLayout<HTTPHeader>.stride)
  }

  @Test func `a snapshot counts until it is answered`() {
    var bench = bench()
    let head = "PUT /v1/operator/snapshot HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n"
    let flood = (0..<5).map { _ in bench.accept() }
    for id in flood { bench.feed(id, head + Self.quarter) }
    #expect(flood.count(where: bench.machine.isOpen) == 2)
  }

  @Test func `nothing is kept of a refused snapshot`() throws {
    var bench = HTTPBench(limits: HTTPLimits())
    let id = bench.accept()
    let size = HTTPConnection.partialBytes
    bench.feed(id, "PUT /v1/operator/snapshot HTTP/1.1\r\nHost: h\r\nContent-Length: \(size + 1)\r\n\r\n")
    bench.feed(id, String(repeating: "x", count: size + 1), every: size)
    let (request, _) = try #require(bench.requests().first)
    bench.respond(request, HTTPResponse(status: 403))
    let rest = bench.machine.takeBody(request, at: bench.now, effects: &bench.effects)
    #expect(rest?.bytes == nil)
  }

  @Test func `a request that is vouched for does not count, but the next one does`() {
    var bench = bench()
    let id = bench.accept()
    bench.feed(id, Self.head + Self.quarter)
    #expect(bench.machine.takeLargeHeads().map { $0.head.header("x-nomad-token") } == ["t"])
    bench.machine.markAuthenticated(for: id)
    for _ in 0..<3 { bench.feed(id, Self.quarter) }
    let requests = bench.requests()
    #expect(requests.map(\.1.body.count) == [400_000] && bench.machine.takeLargeHeads().isEmpty)
    for (request, _) in requests { bench.respond(request, HTTPResponse(status: 200)) }
    bench.feed(id, Self.head + Self.quarter + Self.quarter + Self.quarter)
    #expect(!bench.machine.isOpen(id))
  }
}
