// Blocking TCP for the command: the only file that touches sockets.
import Base
import Glibc
import HTTP

/// Why a request got no response, worded like Go's `net` package: `dial tcp 127.0.0.1:4646: connect: connection
/// refused`.
struct TransportError: Error {
  var text: String
}

/// One request to send.
struct OutgoingRequest {
  var method: String
  var address: Address
  /// Path and query.
  var target: String
  var headers: [HTTPHeader] = []
  var body: [UInt8]?
  var timeouts = RequestTimeouts()
}

/// How long a request may wait, in seconds.
struct RequestTimeouts {
  /// By default as long as Go's client does.
  var connect: Int32 = 30
  /// For each part of the response; `nil` waits as long as it takes.
  var read: Int32?
}

/// Sends a request. The parts of a streamed body go to the sink, if there is one, as they arrive.
typealias Transport = (OutgoingRequest, (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse

/// Sends one request over a new connection and by default waits without a timeout: blocking queries take minutes.
func exchangeOverTCP(
  _ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?
) throws(TransportError) -> HTTPResponse {
  guard request.address.scheme == "http" else {
    throw TransportError(
      text: request.address.scheme == "https"
        ? "https: this build of the command does not support TLS"
        : "unsupported protocol scheme \"\(request.address.scheme)\"")
  }
  let descriptor = try connect(request.address, within: request.timeouts.connect * 1000)
  defer { close(descriptor) }
  if let seconds = request.timeouts.read {
    var limit = timeval(tv_sec: Int(seconds), tv_usec: 0)
    unsafe setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
  }
  try send(encoded(request), descriptor)
  var parser = HTTPClient()
  var chunk = [UInt8](repeating: 0, count: 64 << 10)
  while true {
    let count = unsafe chunk.withUnsafeMutableBytes { unsafe recv(descriptor, $0.baseAddress, $0.count, 0) }
    if count < 0 {
      if errno == EINTR { continue }
      throw TransportError(text: "read tcp: read: \(systemMessage(errno))")
    }
    do throws(HTTPClient.Failure) {
      if count == 0 { return try parser.finish() }
      var offset = 0
      let received = Array(chunk[..<count])
      if let response = try parser.parse(received.bytes, from: &offset) {
        if let sink { sink(response.body) }
        return response
      }
      if let sink, let part = parser.takePartialBody() { sink(part) }
    } catch {
      switch error {
      case .truncated: throw TransportError(text: "EOF")
      case .malformed: throw TransportError(text: "malformed HTTP response")
      case .tooLarge: throw TransportError(text: "the response is too large")
      }
    }
  }
}

/// Runs a WebSocket session until either side closes it.
func runWebSocketOverTCP(
  _ request: OutgoingRequest, _ input: WebSocketInput, _ handle: (WebSocketEvent) -> [String]?
) throws(TransportError) {
  guard request.address.scheme == "http" else {
    throw TransportError(text: "\(request.address.scheme): this build of the command does not support TLS")
  }
  let descriptor = try connect(request.address, within: request.timeouts.connect * 1000)
  defer { close(descriptor) }
  var upgrade = request
  upgrade.headers += [
    HTTPHeader("Upgrade", "websocket"), HTTPHeader("Sec-WebSocket-Version", "13"),
    HTTPHeader("Sec-WebSocket-Key", Base64.encode(randomBytes(16).bytes)),
  ]
  try nomad.send(encoded(upgrade, connection: "Upgrade"), descriptor)
  var reader = WebSocket(as: .client)
  let early = try upgraded(descriptor)
  reader.append(early.bytes)
  func send(_ texts: [String]) throws(TransportError) {
    for text in texts { try nomad.send(WebSocket.frame(.data(Array(text.utf8)), mask: randomBytes(4)), descriptor) }
  }
  /// Returns false when the session has ended.
  func handleMessages() throws(TransportError) -> Bool {
    do throws(WebSocket.Malformed) {
      while let message = try reader.next() {
        let answer: [String]?
        switch message {
        case .data(let bytes): answer = handle(.message(bytes))
        case .close(_, let reason): answer = handle(.closed(reason: reason))
        case .ping(let content):
          try? nomad.send(WebSocket.frame(.pong(content), mask: randomBytes(4)), descriptor)
          answer = []
        case .pong: answer = []
        }
        guard let answer else { return false }
        try? send(answer)
      }
      return true
    } catch {
      throw TransportError(text: "malformed WebSocket frame")
    }
  }
  try withRawTerminal(input == .keys) { () throws(TransportError) in
    try send(handle(.connected) ?? [])
    var isReading = input != .none
    while try handleMessages() {
      var events = [pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)]
      if isReading { events.append(pollfd(fd: 0, events: Int16(POLLIN), revents: 0)) }
      guard unsafe poll(&events, nfds_t(events.count), 1000) > 0 else {
        try send(handle(.tick) ?? [])
        continue
      }
      if isReading, events[1].revents != 0 {
        let bytes = receive(0) ?? []
        isReading = !bytes.isEmpty
        guard let answer = handle(bytes.isEmpty ? .inputEnded : .input(bytes)) else { return }
        try send(answer)
      }
      if events[0].revents != 0 {
        let bytes = receive(descriptor) ?? []
        if bytes.isEmpty { return _ = handle(.closed(reason: "")) }
        reader.append(bytes.bytes)
      }
    }
  }
}

/// Reads the upgrade response and returns any bytes after it.
private func upgraded(_ descriptor: Int32) throws(TransportError) -> [UInt8] {
  var head: [UInt8] = []
  while head.count < 64 << 10 {
    guard let bytes = receive(descriptor), !bytes.isEmpty else { throw TransportError(text: "EOF") }
    head += bytes
    guard let end = head.firstRange(of: Array("\r\n\r\n".utf8)) else { continue }
    let status = String(decoding: head.prefix { $0 != 0x0D }, as: UTF8.self)
    if status.contains(" 101") { return Array(head[end.upperBound...]) }
    let text = String(decoding: head[end.upperBound...], as: UTF8.self).trimmed
    throw TransportError(
      text: "Unexpected response code: \(status.split(separator: " ").dropFirst().first ?? "") (\(text))")
  }
  throw TransportError(text: "the response is too large")
}

/// Reads the available bytes; empty at end of stream, `nil` after an error.
private func receive(_ descriptor: Int32) -> [UInt8]? {
  var chunk = [UInt8](repeating: 0, count: 64 << 10)
  let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(descriptor, $0.baseAddress, $0.count) }
  return count < 0 ? nil : Array(chunk[..<count])
}

private func encoded(_ request: OutgoingRequest, connection: String = "close") -> [UInt8] {
  let headers = [
    HTTPHeader("User-Agent", "nomad"), HTTPHeader("Accept-Encoding", "identity"), HTTPHeader("Connection", connection),
  ]
  return HTTPClient.request(
    request.method, request.target, host: request.address.authority, headers: headers + request.headers,
    body: request.body ?? [])
}

private func connect(_ address: Address, within milliseconds: Int32) throws(TransportError) -> Int32 {
  var hints = unsafe addrinfo()
  unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
  var list: UnsafeMutablePointer<addrinfo>?
  let code = unsafe getaddrinfo(address.host, String(address.port), &hints, &list)
  guard code == 0, let first = unsafe list else {
    let reason =
      code == EAI_NONAME || code == nameWithoutAddress ? "no such host" : unsafe String(cString: gai_strerror(code))
    throw TransportError(text: "dial tcp: lookup \(address.host): \(reason)")
  }
  defer { unsafe freeaddrinfo(first) }
  var candidate: UnsafeMutablePointer<addrinfo>? = unsafe first
  var failure = TransportError(text: "dial tcp: lookup \(address.host): no such host")
  while let current = unsafe candidate {
    do throws(TransportError) { return try unsafe connect(current.pointee, within: milliseconds) } catch {
      failure = error
    }
    unsafe candidate = current.pointee.ai_next
  }
  throw failure
}

/// `EAI_NODATA`, which Glibc does not export.
private let nameWithoutAddress: Int32 = -5

private func connect(_ info: addrinfo, within milliseconds: Int32) throws(TransportError) -> Int32 {
  let name = unsafe numericName(info)
  let descriptor = unsafe socket(info.ai_family, info.ai_socktype | Int32(SOCK_CLOEXEC.rawValue), info.ai_protocol)
  guard descriptor >= 0 else { throw TransportError(text: "dial tcp \(name): socket: \(systemMessage(errno))") }
  // Non-blocking only while connecting, so that a timeout is possible.
  let flags = fcntl(descriptor, F_GETFL)
  _ = fcntl(descriptor, F_SETFL, flags | O_NONBLOCK)
  var code: Int32 = 0
  if unsafe connect(descriptor, info.ai_addr, info.ai_addrlen) != 0 {
    code = errno
    if code == EINPROGRESS { code = waitForConnection(descriptor, milliseconds) }
  }
  _ = fcntl(descriptor, F_SETFL, flags)
  guard code == 0 else {
    close(descriptor)
    throw TransportError(
      text: "dial tcp \(name): " + (code == ETIMEDOUT ? "i/o timeout" : "connect: \(systemMessage(code))"))
  }
  return descriptor
}

/// Waits for the connection attempt and returns its error number, 0 for success.
private func waitForConnection(_ descriptor: Int32, _ milliseconds: Int32) -> Int32 {
  var event = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
  while true {
    let count = unsafe poll(&event, 1, milliseconds)
    if count == 0 { return ETIMEDOUT }
    if count > 0 { break }
    if errno != EINTR { return errno }
  }
  var code: Int32 = 0
  var size = socklen_t(MemoryLayout<Int32>.size)
  guard unsafe getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size) == 0 else { return errno }
  return code
}

private func numericName(_ info: addrinfo) -> String {
  var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
  var port = [CChar](repeating: 0, count: Int(NI_MAXSERV))
  guard
    unsafe getnameinfo(
      info.ai_addr, info.ai_addrlen, &host, socklen_t(host.count), &port, socklen_t(port.count),
      NI_NUMERICHOST | NI_NUMERICSERV) == 0
  else { return "?" }
  func text(_ buffer: [CChar]) -> String {
    String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
  let name = text(host)
  return (name.contains(":") ? "[\(name)]" : name) + ":" + text(port)
}

private func send(_ bytes: [UInt8], _ descriptor: Int32) throws(TransportError) {
  var offset = 0
  while offset < bytes.count {
    let count = unsafe bytes.withUnsafeBytes {
      unsafe send(descriptor, $0.baseAddress?.advanced(by: offset), $0.count - offset, Int32(MSG_NOSIGNAL))
    }
    if count < 0 {
      if errno == EINTR { continue }
      // A server that answers early and closes the connection has still sent a response to read.
      if errno == EPIPE || errno == ECONNRESET { return }
      throw TransportError(text: "write tcp: write: \(systemMessage(errno))")
    }
    offset += count
  }
}
