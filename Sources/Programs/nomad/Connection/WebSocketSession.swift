import Base
import Glibc
import HTTP

/// An event in a WebSocket session with a program running in a task.
enum WebSocketEvent {
  case connected
  case input([UInt8])
  case inputEnded
  case message([UInt8])
  case closed(reason: String)
  /// A second has passed without another event.
  case tick
}

/// Runs a WebSocket session. The handler receives each event and returns messages to send, or `nil` to stop.
typealias WebSocketSession = (
  OutgoingRequest, WebSocketInput, (WebSocketEvent) -> [String]?
) throws(TransportError) -> Void

enum WebSocketInput {
  /// Standard input is not read.
  case none
  /// Standard input is forwarded without changing the terminal's mode.
  case stream
  /// Raw mode: each key is forwarded as it is typed, including Ctrl-C.
  case keys
  /// Standard input is not read. A `tick` comes whenever there is room to send, until one gets no message.
  case generated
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
  try connection.send(upgrade.encoded(connection: "Upgrade"))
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
    var isReading = input == .stream || input == .keys
    var isGenerating = input == .generated
    while try handleMessages() {
      // Send only if the socket is writable. Blocking here could deadlock with a program whose output is not being
      // read.
      var writeEvent = pollfd(fd: connection.descriptor, events: Int16(POLLOUT), revents: 0)
      let isWritable = unsafe poll(&writeEvent, 1, 0) > 0
      let socketEvents = Int16(isWritable ? POLLIN : POLLIN | POLLOUT)
      var events = [pollfd(fd: connection.descriptor, events: socketEvents, revents: 0)]
      if isReading, isWritable { events.append(pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)) }
      guard unsafe poll(&events, nfds_t(events.count), isGenerating && isWritable ? 0 : 1000) > 0 else {
        guard isWritable else { continue }
        guard let answer = handle(.tick) else { return }
        if answer.isEmpty { isGenerating = false }
        try send(answer)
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
