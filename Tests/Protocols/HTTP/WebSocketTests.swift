import Base
import Testing

@testable import HTTP

@Suite struct WebSocketTests {
  @Test func `messages may be long, split and fragmented`() throws {
    let long = [UInt8](repeating: 0x61, count: 70_000)
    let length = [0x81, 127, 0, 0, 0, 0, 0, 1, 0x11, 0x70] as [UInt8]
    let parts = [0x01, 1, 0x78, 0x89, 0, 0x80, 1, 0x79] as [UInt8]
    let bytes = length + long + parts + [0x88, 5, 3, 0xF0] + Array("bye".utf8)
    var reader = WebSocket(as: .client)
    var messages: [WebSocket.Message] = []
    for start in stride(from: 0, to: bytes.count, by: 997) {
      reader.append(bytes.bytes(start..<min(start + 997, bytes.count)))
      while let message = try reader.next() { messages.append(message) }
    }
    #expect(messages == [.data(long), .ping([]), .data(Array("xy".utf8)), .close(.policyViolation, reason: "bye")])
  }

  @Test(
    arguments: [
      (.client, [0x81, 127, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]), (.client, [0x81, 0x81, 1, 2, 3, 4, 5]),
      (.server, [0x81, 1, 5]), (.server, [0x81, 0xFF, 0, 0, 0, 0, 0, 0x10, 0, 1]), (.client, [0x89, 126, 0, 126]),
    ] as [(WebSocket.Side, [UInt8])])
  func `frames that are too long or wrongly masked are refused`(side: WebSocket.Side, bytes: [UInt8]) {
    var reader = WebSocket(as: side)
    reader.append(bytes.bytes)
    #expect(throws: WebSocket.Malformed.self) { try reader.next() }
  }

  @Test func `client frames are masked`() {
    #expect(WebSocket.frame(.data([1, 2, 3, 4, 5]), mask: [1, 1, 1, 2]) == [0x81, 0x85, 1, 1, 1, 2, 0, 3, 2, 6, 4])
    #expect(
      WebSocket.frame(.data(.init(repeating: 0, count: 300)), mask: [0, 0, 0, 0]).prefix(4) == [0x81, 254, 1, 44])
  }

  @Test func `a long reason is cut between characters`() throws {
    let frame = WebSocket.frame(.close(.normal, reason: String(repeating: "ä", count: 100)))
    var reader = WebSocket(as: .client)
    reader.append(frame.bytes)
    #expect(try reader.next() == .close(.normal, reason: String(repeating: "ä", count: 61)))
  }

  private func upgraded(_ bench: inout HTTPBench, awaitsMessage: Bool) throws -> HTTPRequestID {
    let connection = bench.accept()
    bench.feed(connection, "GET /a HTTP/1.1\r\nHost: h\r\nUpgrade: WebSocket\r\nSec-WebSocket-Key: k\r\n\r\n")
    let (id, request) = try #require(bench.requests().first)
    #expect(request.webSocketKey == "k")
    bench.machine.upgrade(id, acceptance: "a", awaitsMessage: awaitsMessage, at: bench.now, effects: &bench.effects)
    #expect(bench.sent(connection).hasPrefix("HTTP/1.1 101 "))
    return id
  }

  private func send(_ messages: [WebSocket.Message], _ id: HTTPRequestID, _ bench: inout HTTPBench) {
    let bytes = messages.flatMap { WebSocket.frame($0, mask: [1, 2, 3, 4]) }
    bench.machine.handleReceived(id.connection, bytes.bytes, at: bench.now, effects: &bench.effects)
  }

  @Test func `an upgraded connection carries messages until it is closed`() throws {
    var bench = HTTPBench()
    let id = try upgraded(&bench, awaitsMessage: false)
    bench.wait(until: 600)
    send([.data([1]), .ping(Array("p".utf8))], id, &bench)
    bench.machine.stream(id, Array("out".utf8), at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id.connection) == "\u{FFFD}\u{1}p\u{FFFD}\u{3}out")
    send([.close(.normal, reason: ""), .data([2])], id, &bench)
    _ = bench.sent(id.connection)
    #expect(bench.machine.takeEvents() == [.message(id, [1]), .abandoned(id)])
    #expect(bench.closed == [id.connection] && bench.machine.connectionCount == 0)
  }

  @Test(arguments: [false, true])
  func `only the input of a command may have many frames at once`(isCommand: Bool) throws {
    var bench = HTTPBench()
    let id = try upgraded(&bench, awaitsMessage: true)
    if isCommand { bench.machine.expectInput(id) }
    for _ in 0..<2 { send(Array(repeating: .pong([]), count: 128), id, &bench) }
    #expect(bench.machine.isOpen(id.connection))
    send(Array(repeating: .pong([]), count: 129), id, &bench)
    #expect(bench.machine.isOpen(id.connection) == isCommand)
  }

  @Test func `an awaited first message has a deadline`() throws {
    var bench = HTTPBench()
    let (silent, prompt) = (try upgraded(&bench, awaitsMessage: true), try upgraded(&bench, awaitsMessage: true))
    send([.data([1])], prompt, &bench)
    send([.ping([])], silent, &bench)
    bench.wait(until: 70)
    #expect(bench.aborted == [silent.connection])
  }
}
