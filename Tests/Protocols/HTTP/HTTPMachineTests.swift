import Base
import Testing

@testable import HTTP

/// Feeds text to one machine and collects what it sends.
struct HTTPBench {
  var machine: HTTPMachine
  var effects = Effects(seed: 1)
  var now = Instant.start
  let peer = SocketAddress(.loopback, port: 40000)
  private(set) var closed: Set<ConnectionID> = []
  private(set) var aborted: Set<ConnectionID> = []
  private(set) var paused: Set<ConnectionID> = []

  init(limits: HTTPLimits = HTTPLimits()) { machine = HTTPMachine(limits: limits) }

  mutating func accept(from address: SocketAddress? = nil) -> ConnectionID {
    let id = effects.outbox.makeConnectionID()
    machine.handleAccepted(id, from: address ?? peer, at: now, effects: &effects)
    return id
  }

  mutating func feed(_ id: ConnectionID, _ text: String, every count: Int = .max) {
    let bytes = Array(text.utf8)
    var start = 0
    while start < bytes.count {
      let end = min(bytes.count, count == .max ? bytes.count : start + count)
      machine.handleReceived(id, Array(bytes[start..<end]).bytes, at: now, effects: &effects)
      start = end
    }
  }

  mutating func requests() -> [(HTTPRequestID, HTTPRequest)] {
    machine.takeEvents().compactMap { if case .request(let id, let request) = $0 { (id, request) } else { nil } }
  }

  mutating func respond(_ id: HTTPRequestID, _ response: HTTPResponse) {
    machine.respond(id, response, at: now, effects: &effects)
  }

  /// Advances to this many seconds after the start.
  mutating func wait(until seconds: Int64) {
    let end = Instant.start + .seconds(seconds)
    while let due = machine.deadline, due <= end {
      now = due
      machine.handleTimeout(at: due, effects: &effects)
    }
    now = end
    _ = sent(ConnectionID(number: 0))
  }

  mutating func sent(_ id: ConnectionID) -> String {
    var bytes: [UInt8] = []
    for directive in effects.outbox.directives {
      switch directive {
      case .send(id, let range): bytes += effects.outbox.arena[range]
      case .close(let other): closed.insert(other)
      case .abort(let other): aborted.insert(other)
      case .pauseReading(let other): paused.insert(other)
      case .resumeReading(let other): paused.remove(other)
      default: break
      }
    }
    effects.outbox.removeAll()
    return String(decoding: bytes, as: UTF8.self)
  }
}

@Suite struct HTTPMachineTests {
  static let get = "GET /v1/nodes?prefix=ab%20c&stale&x=1+2 HTTP/1.1\r\nHost: h\r\nX-Nomad-Token: t \r\n\r\n"

  @Test func `reads a request in chunks of any size`() throws {
    let put = "PUT /v1/system/gc HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello"
    let chunked =
      "PUT /v1/x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;e=1\r\nde\r\n0\r\nT: v\r\n\r\n"
    for size in [1, 2, 3, 7, 50, Int.max] {
      var bench = HTTPBench()
      let id = bench.accept()
      bench.feed(id, Self.get, every: size)
      let first = try #require(bench.requests().first)
      #expect(first.1.path == "/v1/nodes")
      #expect(first.1.query.first("prefix") == "ab c")
      #expect(first.1.query.first("stale") == "")
      #expect(first.1.query.first("x") == "1 2")
      #expect(first.1.query.first("missing") == nil)
      #expect(first.1.header("x-nomad-token") == "t")
      #expect(first.1.remote == bench.peer)
      bench.respond(first.0, HTTPResponse(status: 200))
      bench.feed(id, put, every: size)
      let second = try #require(bench.requests().first)
      #expect(second.1.method == .put && second.1.body == Array("hello".utf8))
      bench.respond(second.0, HTTPResponse(status: 200))
      bench.feed(id, chunked, every: size)
      let third = try #require(bench.requests().first)
      #expect(third.1.body == Array("abcde".utf8))
      #expect(bench.sent(id) == String(repeating: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", count: 2))
      #expect(bench.closed.isEmpty)
    }
  }

  @Test func `responds to pipelined reads in order`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(
      id, "GET /a HTTP/1.1\r\nHost: h\r\n\r\nGET /b HTTP/1.1\r\nHost: h\r\n\r\nGET /c HTTP/1.1\r\nHost: h\r\n\r\n")
    let open = bench.requests()
    #expect(open.map(\.1.path) == ["/a", "/b", "/c"])
    bench.respond(open[2].0, HTTPResponse(status: 200, body: Array("3".utf8)))
    bench.respond(open[1].0, HTTPResponse(status: 404))
    #expect(bench.sent(id) == "")
    bench.respond(open[0].0, HTTPResponse(status: 200, text: "1"))
    #expect(
      bench.sent(id) == "HTTP/1.1 200 OK\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 1\r\n\r\n1"
        + "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n3")
  }

  @Test func `a write waits for earlier reads and delays later requests`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(
      id,
      "GET /a HTTP/1.1\r\nHost: h\r\n\r\nPUT /b HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\nx"
        + "GET /c HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\ngarbage")
    let first = bench.requests()
    #expect(first.map(\.1.path) == ["/a"])
    bench.respond(first[0].0, HTTPResponse(status: 200))
    let second = bench.requests()
    #expect(second.map(\.1.path) == ["/b"])
    bench.respond(second[0].0, HTTPResponse(status: 200))
    let third = bench.requests()
    #expect(third.map(\.1.path) == ["/c"])
    bench.respond(third[0].0, HTTPResponse(status: 200))
    #expect(bench.sent(id).hasSuffix("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"))
    #expect(bench.closed == [id])
    #expect(bench.machine.connectionCount == 0)
  }

  @Test func `answers older clients in their version`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    bench.respond(bench.requests()[0].0, HTTPResponse(status: 200))
    #expect(bench.sent(id) == "HTTP/1.0 200 OK\r\nContent-Length: 0\r\nConnection: keep-alive\r\n\r\n")
    bench.feed(id, "GET / HTTP/1.0\r\n\r\n")
    bench.respond(bench.requests()[0].0, HTTPResponse(status: 200))
    #expect(bench.sent(id) == "HTTP/1.0 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    #expect(bench.closed == [id])
  }

  @Test func `asks for the body once`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, "PUT /a HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
    #expect(bench.sent(id) == "HTTP/1.1 100 Continue\r\n\r\n")
    bench.feed(id, "x")
    bench.feed(id, "y")
    #expect(bench.sent(id) == "")
    #expect(bench.requests().first?.1.body == Array("xy".utf8))
  }

  @Test func `HEAD responses have no body`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, "HEAD /a HTTP/1.1\r\nHost: h\r\n\r\n")
    bench.respond(bench.requests()[0].0, HTTPResponse(status: 405, text: "Invalid method"))
    #expect(bench.sent(id).hasSuffix("Content-Length: 14\r\n\r\n"))
  }

  @Test(arguments: [
    ("\u{16}\u{3}\u{1}\u{2}", "400 Bad Request", "400 Bad Request"),
    ("GET\r\n\r\n", "400 Bad Request", "400 Bad Request"),
    ("GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n", "400 Bad Request", "400 Bad Request"),
    (
      "GET / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", "400 Bad Request",
      "400 Bad Request"
    ),
    ("GET / HTTP/1.1\r\nHost: h\r\nContent-Length: -5\r\n\r\n", "400 Bad Request", "400 Bad Request"),
    (
      "GET / HTTP/1.1\r\n\r\n", "400 Bad Request: missing required Host header",
      "400 Bad Request: missing required Host header"
    ),
    (
      "GET / HTTP/2.0\r\nHost: h\r\n\r\n", "505 HTTP Version Not Supported: unsupported protocol version",
      "505 HTTP Version Not Supported: unsupported protocol version"
    ),
    (
      "PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 99999999999\r\n\r\n", "413 Request Entity Too Large",
      "http: request body too large: limits.http_max_body_size is 16777216 bytes"
    ),
    (
      "GET / HTTP/1.1\r\nHost: h\r\nX: " + String(repeating: "a", count: 128 << 10),
      "431 Request Header Fields Too Large", "431 Request Header Fields Too Large"
    ),
    (
      "GET / HTTP/1.1\r\nHost: h\r\n" + String(repeating: "a: b\r\n", count: 2000) + "\r\n",
      "431 Request Header Fields Too Large", "431 Request Header Fields Too Large"
    ),
  ])
  func `rejects with Go's messages and closes`(input: String, line: String, body: String) {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, input)
    #expect(
      bench.sent(id) == "HTTP/1.1 \(line)\r\nContent-Type: text/plain; charset=utf-8\r\n"
        + "Content-Length: \(body.utf8.count)\r\nConnection: close\r\n\r\n\(body)")
    #expect(bench.closed == [id])
    #expect(bench.requests().isEmpty)
    #expect(bench.machine.connectionCount == 0)
  }

  @Test func `answers valid requests before rejecting the rest`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, Self.get + "nonsense\r\n\r\n")
    let open = bench.requests()
    #expect(bench.sent(id) == "")
    bench.respond(open[0].0, HTTPResponse(status: 200))
    #expect(bench.sent(id).hasPrefix("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\nHTTP/1.1 400 Bad Request\r\n"))
    #expect(bench.closed == [id])
  }

  @Test func `a chunked body is limited too`() {
    var limits = HTTPLimits()
    limits.bodies.ordinaryBytes = 10
    var bench = HTTPBench(limits: limits)
    let id = bench.accept()
    bench.feed(id, "PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n8\r\n12345678\r\n8\r\n12345678\r\n")
    #expect(bench.sent(id).hasPrefix("HTTP/1.1 413 "))
  }

  @Test func `forgets a peer that disconnected`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, Self.get)
    let request = bench.requests()[0].0
    bench.machine.handleDisconnected(id, .finished, at: bench.now, effects: &bench.effects)
    #expect(bench.machine.takeEvents() == [.abandoned(request)])
    bench.respond(request, HTTPResponse(status: 200))
    bench.feed(id, Self.get)
    #expect(bench.sent(id) == "")
    #expect(bench.machine.takeEvents().isEmpty)
  }

  @Test func `limits the connections of one address`() {
    var limits = HTTPLimits()
    limits.connectionsPerAddress = 2
    var bench = HTTPBench(limits: limits)
    let first = bench.accept()
    _ = bench.accept()
    let third = bench.accept()
    #expect(
      bench.sent(third) == "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nContent-Length: 120\r\n"
        + "Connection: close\r\n\r\n"
        + "Your IP is issuing too many concurrent connections, please rate limit your calls: "
        + "limits.http_max_conns_per_client is 2\n")
    #expect(bench.closed == [third])
    let other = bench.accept(from: SocketAddress(.v4(0x7F00_0009), port: 1))
    #expect(bench.sent(other) == "")
    bench.machine.handleDisconnected(first, .reset, at: bench.now, effects: &bench.effects)
    let fourth = bench.accept()
    bench.feed(fourth, Self.get)
    #expect(bench.requests().count == 1)
  }

  @Test func `limits pipelined requests`() {
    var bench = HTTPBench()
    let id = bench.accept()
    for _ in 0..<8000 { bench.feed(id, Self.get) }
    var open = bench.requests()
    #expect(open.count == HTTPConnection.pipelinedMax)
    _ = bench.sent(id)
    #expect(bench.paused == [id])
    var answered = 0
    while !open.isEmpty {
      for (request, _) in open { bench.respond(request, HTTPResponse(status: 200)) }
      answered += open.count
      open = bench.requests()
    }
    #expect(answered == 8000)
    _ = bench.sent(id)
    #expect(bench.paused.isEmpty)
  }

  @Test func `disconnects a peer that stops sending`() {
    var bench = HTTPBench()
    let silent = bench.accept()
    let slow = bench.accept()
    let fast = bench.accept()
    let trickling = bench.accept()
    let waiting = bench.accept()
    bench.feed(slow, "GET / HTTP/1.1\r\nHo")
    bench.feed(fast, Self.get)
    bench.respond(bench.requests()[0].0, HTTPResponse(status: 200))
    bench.feed(waiting, Self.get)
    bench.feed(trickling, "PUT /v1/x HTTP/1.1\r\nHost: h\r\nContent-Length: 9000\r\n\r\n")
    bench.wait(until: 9)
    #expect(bench.aborted.isEmpty)
    bench.feed(trickling, String(repeating: "x", count: 4096))
    bench.wait(until: 12)
    #expect(bench.aborted.isEmpty)
    bench.wait(until: 20)
    #expect(bench.aborted == [trickling])
    bench.wait(until: 59)
    #expect(bench.aborted == [trickling])
    bench.wait(until: 65)
    #expect(bench.aborted == [trickling, slow, silent])
    bench.wait(until: 115)
    #expect(bench.aborted == [trickling, slow, silent] && bench.closed.isEmpty)
    // A reset would discard what a reader that has paused has yet to take.
    bench.wait(until: 125)
    #expect(bench.closed == [fast])
    // The next answer is up to us, so this is not the peer's fault.
    bench.wait(until: 1000)
    #expect(bench.aborted.count == 3 && bench.closed.count == 1)
    #expect(bench.machine.connectionCount == 1)
  }

  @Test func `only snapshots may be large`() {
    for (head, isTaken) in [
      ("PUT /v1/operator/snapshot?region=a", true), ("POST /v1/operator/snapshot", true),
      ("GET /v1/operator/snapshot", false), ("PUT /v1/operator/snapshot/x", false),
      ("PUT /v1/operator/snapshots", false), ("PUT /v1/nodes", false),
    ] {
      var bench = HTTPBench()
      let id = bench.accept()
      bench.feed(id, head + " HTTP/1.1\r\nHost: h\r\nContent-Length: 200000000\r\n\r\n")
      #expect(bench.sent(id).contains("413") == !isTaken, "\(head)")
    }
  }

  /// With and without an answer before the end of the body. The connection stays usable.
  @Test(arguments: [false, true]) func `a large snapshot is handed on in pieces`(isRefused: Bool) throws {
    var bench = HTTPBench()
    let (id, size) = (bench.accept(), HTTPConnection.partialBytes)
    let piece = String(repeating: "a", count: size)
    func take(_ request: HTTPRequestID, _ bench: inout HTTPBench) -> String? {
      bench.machine.takeBody(request, at: .start, effects: &bench.effects).map { "\($0.bytes.count) \($0.isLast)" }
    }
    bench.feed(id, "PUT /v1/operator/snapshot HTTP/1.1\r\nHost: h\r\nContent-Length: \(2 * size + 1)\r\n\r\n" + piece)
    let (request, head) = try #require(bench.requests().first)
    #expect(head.isPartial && head.body.count == size)
    if isRefused { bench.machine.respond(request, HTTPResponse(status: 403), at: .start, effects: &bench.effects) }
    bench.feed(id, piece)
    #expect(bench.effects.outbox.directives.contains(.pauseReading(id)) == !isRefused)
    let middle = take(request, &bench)
    #expect(middle == (isRefused ? nil : "\(size) false"))
    #expect(bench.effects.outbox.directives.contains(.resumeReading(id)) == !isRefused)
    bench.feed(id, "aGET /next HTTP/1.1\r\nHost: h\r\n\r\n")
    let last = take(request, &bench)
    #expect(last == (isRefused ? nil : "1 true"))
    bench.machine.respond(request, HTTPResponse(status: 200), at: .start, effects: &bench.effects)
    #expect(bench.requests().map(\.1.path) == ["/next"])
  }

  /// One address sends many large bodies: it is disconnected, while the operator's snapshot still arrives.
  @Test func `the address that holds the most memory is disconnected`() {
    var limits = HTTPLimits()
    limits.heldBytes = 100_000
    var bench = HTTPBench(limits: limits)
    let honest = bench.accept(from: SocketAddress(.v4(0x0A00_0001), port: 1))
    let put = "PUT /v1/operator/snapshot HTTP/1.1\r\nHost: h\r\nContent-Length: 60000\r\n\r\n"
    bench.feed(honest, put + String(repeating: "a", count: 45_000))
    for _ in 0..<20 {
      let id = bench.accept()
      bench.feed(id, put + String(repeating: "b", count: 10_000))
    }
    bench.feed(honest, String(repeating: "a", count: 15_000))
    #expect(bench.requests().map(\.1.body.count) == [60_000])
    _ = bench.sent(honest)
    #expect(bench.aborted.count >= 14 && !bench.aborted.contains(honest))
  }

  @Test func `the address with the most connections makes room`() {
    var limits = HTTPLimits()
    limits.connections = 10
    var bench = HTTPBench(limits: limits)
    let greedy = (0..<10).map { _ in bench.accept() }
    let honest = bench.accept(from: SocketAddress(.v4(0x0A00_0001), port: 1))
    _ = bench.accept()
    _ = bench.sent(honest)
    #expect(bench.aborted.count == 2 && bench.aborted.contains(greedy[9]) && !bench.aborted.contains(honest))
    #expect(bench.machine.connectionCount == 10)
  }

  @Test func `streams in chunks`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, Self.get)
    let request = bench.requests()[0].0
    bench.machine.beginStreaming(
      request, status: 200, headers: [HTTPHeader("A", "b\r\nc")], at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id) == "HTTP/1.1 200 OK\r\nA: b  c\r\nTransfer-Encoding: chunked\r\n\r\n")
    bench.machine.stream(request, Array("{}\n".utf8), at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id) == "3\r\n{}\n\r\n")
    bench.machine.endStreaming(request, at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id) == "0\r\n\r\n")
    bench.feed(id, Self.get)
    #expect(bench.requests().count == 1)
  }

  @Test func `a stream has no body in answer to HEAD`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n")
    let request = bench.requests()[0].0
    bench.machine.beginStreaming(request, status: 200, headers: [], at: bench.now, effects: &bench.effects)
    bench.machine.stream(request, [0x61], at: bench.now, effects: &bench.effects)
    bench.machine.endStreaming(request, at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id) == "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n")
  }

  @Test func `a stream to an old client does not promise to keep the connection`() {
    var bench = HTTPBench()
    let id = bench.accept()
    bench.feed(id, "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    bench.machine.beginStreaming(
      bench.requests()[0].0, status: 200, headers: [], at: bench.now, effects: &bench.effects)
    #expect(bench.sent(id) == "HTTP/1.0 200 OK\r\nConnection: close\r\n\r\n")
  }

  @Test func `survives random bytes`() {
    var random = RandomSource(seed: 7)
    for _ in 0..<2000 {
      var bench = HTTPBench()
      let id = bench.accept()
      var bytes = Array(Self.get.utf8)
      for _ in 0..<4 { bytes[Int(random.next() % UInt64(bytes.count))] = UInt8(truncatingIfNeeded: random.next()) }
      bench.machine.handleReceived(id, bytes.bytes, at: bench.now, effects: &bench.effects)
      for (request, _) in bench.requests() { bench.respond(request, HTTPResponse(status: 200)) }
    }
  }
}
