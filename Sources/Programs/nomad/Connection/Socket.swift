import Base
import Glibc
import HTTP

/// Why a request got no response, worded like Go's `net` package: `dial tcp 127.0.0.1:4646: connect: connection
/// refused`.
struct TransportError: Error {
  var text: String
  var code = ClientError.Code.other
  /// The details of a TLS failure.
  var tls: TLSFailure?
}

extension TransportError {
  init(_ failure: TLSFailure) { self.init(text: "tls: \(failure)", code: ClientError.Code(failure), tls: failure) }
}

/// One request to send.
struct OutgoingRequest {
  var method: String
  var address: Address
  /// Path and query.
  var target: String
  var headers: [HTTPHeader] = []
  var body: [UInt8]?
  /// A file of any size that is streamed in place of `body`.
  var upload: Spool?
  var timeouts = RequestTimeouts()
  var tls = CommandTLS()
}

/// How long a request may wait, in seconds.
struct RequestTimeouts {
  /// The default is that of Go's HTTP client.
  var connect: Int32 = 30
  /// The timeout for each read of the response; `nil` for no timeout.
  var read: Int32?
}

/// Sends a request. The parts of a body with status 200 go to the sink, if there is one, as they arrive.
typealias Transport = (OutgoingRequest, (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse

/// Sends one request over a new connection and by default waits without a timeout: blocking queries take minutes.
func exchangeOverTCP(
  _ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?
) throws(TransportError) -> HTTPResponse {
  let connection = try AgentConnection(for: request)
  try connection.send(encoded(request))
  do {
    try request.upload?.forEachChunk { try connection.send($0.copy()) }
  } catch is TransportError {
    // An agent may reject the request before the upload ends. Its response explains more than the write error.
  } catch {
    throw TransportError(text: "\(error)")
  }
  var parser = HTTPClient()
  while true {
    let received = try connection.receive()
    do throws(HTTPClient.Failure) {
      guard let received else { return try parser.finish() }
      if received.isEmpty { continue }
      var offset = 0
      if let response = try parser.parse(received.bytes, from: &offset) {
        if let sink, response.status == 200 { sink(response.body) }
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
  let connection = try AgentConnection(for: request)
  var upgrade = request
  upgrade.headers += [
    HTTPHeader("Upgrade", "websocket"), HTTPHeader("Sec-WebSocket-Version", "13"),
    HTTPHeader("Sec-WebSocket-Key", Base64.encode(randomBytes(16).bytes)),
  ]
  try connection.send(encoded(upgrade, connection: "Upgrade"))
  var reader = WebSocket(as: .client)
  let firstFrameBytes = try readUpgradeResponse(connection)
  reader.append(firstFrameBytes.bytes)
  func send(_ texts: [String]) throws(TransportError) {
    for text in texts { try connection.send(WebSocket.frame(.data(Array(text.utf8)), mask: randomBytes(4))) }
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
          try? connection.send(WebSocket.frame(.pong(content), mask: randomBytes(4)))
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
      // Send only if the socket is writable. Blocking here could deadlock with a program whose output is not being
      // read.
      var writeEvent = pollfd(fd: connection.descriptor, events: Int16(POLLOUT), revents: 0)
      let isWritable = unsafe poll(&writeEvent, 1, 0) > 0
      let socketEvents = Int16(isWritable ? POLLIN : POLLIN | POLLOUT)
      var events = [pollfd(fd: connection.descriptor, events: socketEvents, revents: 0)]
      if isReading, isWritable { events.append(pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)) }
      guard unsafe poll(&events, nfds_t(events.count), 1000) > 0 else {
        if isWritable { try send(handle(.tick) ?? []) }
        continue
      }
      if events.count > 1, events[1].revents != 0 {
        guard let bytes = try readAvailableInput() else { continue }
        guard let answer = handle(bytes.isEmpty ? .inputEnded : .input(bytes)) else { return }
        // A failed send only stops the input: the program may have exited, and its exit code must still be read.
        isReading = (try? send(answer)) != nil && !bytes.isEmpty
      }
      // Any event on the socket other than writability means data, a hang-up or an error.
      if events[0].revents & ~Int16(POLLOUT) != 0 {
        guard let bytes = try? connection.receive() else {
          _ = handle(.closed(reason: ""))
          return
        }
        reader.append(bytes.bytes)
      }
    }
  }
}

/// Reads the upgrade response and returns any bytes after it.
private func readUpgradeResponse(_ connection: AgentConnection) throws(TransportError) -> [UInt8] {
  var head: [UInt8] = []
  while head.count < 64 << 10 {
    guard let bytes = try connection.receive() else { throw TransportError(text: "EOF") }
    head += bytes
    guard let end = head.firstRange(of: Array("\r\n\r\n".utf8)) else { continue }
    let status = String(decoding: head.prefix { $0 != UInt8(ascii: "\r") }, as: UTF8.self)
    if status.contains(" 101") { return Array(head[end.upperBound...]) }
    let text = String(decoding: head[end.upperBound...], as: UTF8.self).trimmed()
    let number = status.split(separator: " ").dropFirst().first ?? ""
    throw TransportError(
      text: "Unexpected response code: \(number) (\(text))",
      code: ClientError.Code(status: Int(number) ?? 0, message: text))
  }
  throw TransportError(text: "the response is too large")
}

/// Reads a chunk of standard input that a writable socket accepts without blocking; empty at EOF, and nil if there is
/// nothing yet. An error is thrown, because the remote program must not take half of its input for the whole.
private func readAvailableInput() throws(TransportError) -> [UInt8]? {
  var chunk = [UInt8](repeating: 0, count: 8 << 10)
  let count = unsafe chunk.withUnsafeMutableBytes { unsafe read(0, $0.baseAddress, $0.count) }
  if count >= 0 { return Array(chunk[..<count]) }
  switch errno {
  case EINTR, EAGAIN: return nil
  // `nohup` makes standard input unreadable to say that there is none.
  case EBADF: return []
  case let code: throw TransportError(text: "cannot read standard input: \(systemMessage(code))")
  }
}

private func encoded(_ request: OutgoingRequest, connection: String = "close") -> [UInt8] {
  let headers = [
    HTTPHeader("User-Agent", "nomad"), HTTPHeader("Accept-Encoding", "identity"), HTTPHeader("Connection", connection),
  ]
  return HTTPClient.request(
    request.method, request.target, host: request.address.authority, headers: headers + request.headers,
    body: request.body ?? [], following: request.upload?.count ?? 0)
}
