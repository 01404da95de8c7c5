import Base

/// One server-side connection: its parser, bytes waiting to be parsed, and the responses in order.
struct HTTPConnection {
  let id: ConnectionID
  let remote: SocketAddress

  private var parser: HTTPMessageParser
  /// Unparsed bytes that follow a request that must wait for earlier responses.
  private var unparsedBytes: [UInt8] = []
  /// How many bytes of `unparsedBytes` were already consumed; they are removed in one step.
  private var unparsedOffset = 0
  /// A complete request that must wait for earlier responses.
  private var deferredRequest: HTTPRequest?
  /// The requests whose responses have not been sent completely, oldest first.
  private var exchanges: [Exchange] = []
  private var nextSequence: UInt64 = 0
  private var isPaused = false
  /// Whether the peer has presented a TLS client certificate.
  private var hasClientCertificate = false
  private var isEncrypted = false
  private var hasSentContinue = false
  private var input = Input.open
  private var upgraded: WebSocketState?
  /// The size of the head of the last request for a WebSocket, which the owner keeps until the first message.
  private var upgradeHeadBytes = 0
  /// The sequence number of the partial request being read: an upload that was dispatched before its body was complete.
  private var partialSequence: UInt64?
  /// The last chunk of a partial request's body, kept until `takeBody` returns it.
  private var lastBodyChunk: (sequence: UInt64, bytes: [UInt8])?
  private(set) var isClosed = false
  /// What we are waiting for the peer to send.
  private(set) var awaited = ExpectedInput.head
  private var awaitedSince: Instant
  /// Bytes sent since the connection last had no response in progress; the peer may still be reading them.
  private var sentBytes = 0
  /// This connection's share of `HTTPMachine.heldBytes`.
  var accountedBytes = 0
  /// This connection's share of `HTTPMachine.unauthenticatedBytes`, the total for unauthenticated callers.
  var countedUnauthenticatedBytes = 0
  var trust = Trust.unknown

  /// Whether the sender of the incoming request has been authenticated.
  enum Trust {
    /// The sender has not been checked. Next: `offered`.
    case unknown
    /// The user of `HTTPMachine` has been given the request's head to authenticate. Next: `authenticated` or `unknown`.
    case offered
    /// The sender has been authenticated. Next: `unknown`, when the request is complete.
    case authenticated
  }

  /// Once a body reaches this size, the user of `HTTPMachine` is asked to authenticate the sender.
  private static let largeBodyBytes = 64 << 10

  enum ExpectedInput: Hashable {
    /// The first byte of the TLS handshake.
    case hello(TLSHandshake)
    /// The rest of the handshake, whose timeout the I/O layer enforces.
    case handshake
    /// The rest of a request's head; for the first request also its first byte.
    case head
    case body
    /// The next request on a connection that has had one.
    case request
    /// Nothing, because the peer is waiting for our response.
    case nothing
  }

  /// Maximum number of requests dispatched at the same time.
  static let pipelinedMax = 16
  /// Bytes kept after a waiting request before reading is paused. While it is paused we do not notice the end of the
  /// stream, so this is more than well-behaved clients pipeline.
  static let unparsedBytesMax = 256 << 10

  /// A snapshot upload of this size is dispatched as a partial request. Reading pauses while this many bytes of the
  /// body are buffered.
  static let partialBytes = 1 << 20

  private enum Input {
    /// Reading requests.
    case open
    /// The last request of the connection was read; further bytes are dropped.
    case ended
  }

  /// The state of a connection that is a WebSocket, on which no more requests are read.
  private struct WebSocketState {
    let sequence: UInt64
    var frames = WebSocket(as: .server)
    var awaitsMessage: Bool
    var isForCommand = false
  }

  private struct Exchange {
    let sequence: UInt64
    let isConcurrent: Bool
    let isHead: Bool
    let minorVersion: Int
    var keepAlive: Bool
    /// The part of a snapshot that the owner keeps until a server has checked the sender's token.
    var uploadBytes = 0
    var reply = Reply.awaited
  }

  private enum Reply {
    /// The response has not begun. Next: `complete` or `streaming`.
    case awaited
    /// The whole response. The exchange is removed once it is sent.
    case complete(head: [UInt8], body: [UInt8])
    /// Bytes not sent yet; `ended` is true if no more will follow.
    case streaming([UInt8], ended: Bool)
  }

  init(
    id: ConnectionID, remote: SocketAddress, limits: HTTPBodyLimits, securing handshake: TLSHandshake?, at now: Instant
  ) {
    if let handshake { awaited = .hello(handshake) }
    awaitedSince = now
    self.id = id
    self.remote = remote
    parser = HTTPMessageParser(response: false, limits: limits)
  }

  /// Requests that were dispatched and not completely answered.
  var openRequests: [UInt64] {
    exchanges.compactMap {
      switch $0.reply {
      case .awaited, .streaming(_, ended: false): $0.sequence
      case .complete, .streaming(_, ended: true): nil
      }
    }
  }

  /// Memory used by all input but an authenticated upload and the input of a command.
  var unauthenticatedBytes: Int {
    if let upgraded { return upgraded.isForCommand ? 0 : inputBytes }
    return trust == .authenticated ? 0 : inputBytes + (exchanges.first?.uploadBytes ?? 0)
  }

  private var inputBytes: Int {
    var bytes = parser.message.heldBytes + unparsedBytes.count
    if let deferredRequest { bytes += deferredRequest.decodedHeadBytes + deferredRequest.body.count }
    if let upgraded { bytes += upgraded.frames.heldBytes + (upgraded.awaitsMessage ? upgradeHeadBytes : 0) }
    return bytes
  }

  /// Returns the head of the incoming request when its body has become large, at most once per request.
  mutating func takeLargeRequestHead() -> HTTPRequest? {
    guard trust == .unknown, parser.message.body.count >= Self.largeBodyBytes else { return nil }
    trust = .offered
    // A request with a malformed target stays unauthenticated, and is rejected when it is complete.
    return incomingHead
  }

  /// The request that is arriving, without its body; nil if its target is malformed.
  private var incomingHead: HTTPRequest? {
    try? HTTPRequest(
      method: HTTPMethod(name: parser.message.methodName),
      target: String(decoding: parser.message.url, as: UTF8.self).streamSafe,
      headers: parser.message.headers, body: [], remote: remote)
  }

  /// Memory used by the peer's input and by queued responses.
  var heldBytes: Int {
    exchanges.reduce(inputBytes) { sum, exchange in
      switch exchange.reply {
      case .awaited: sum
      case .complete(let head, let body): sum + head.count + body.count
      case .streaming(let bytes, _): sum + bytes.count
      }
    }
  }

  // MARK: TLS

  /// Whether received bytes can be parsed as HTTP, because no TLS handshake is pending.
  var isReadable: Bool {
    switch awaited {
    case .hello, .handshake: false
    case .head, .body, .request, .nothing: true
    }
  }

  /// Passes the first bytes back to the I/O layer for the TLS handshake. Plain HTTP gets the same 400 response as from
  /// Go's server.
  mutating func beginHandshake(_ bytes: RawSpan, within limit: Interval, at now: Instant, effects: inout Effects) {
    guard bytes.byteCount > 0 else { return }
    guard case .hello(let handshake) = awaited else {
      isClosed = true
      return effects.outbox.abort(id)
    }
    guard bytes.byte(at: 0) == TLSHandshake.recordByte else {
      effects.log.logRateLimited(
        .warn, "http", "plain HTTP on the HTTPS port", ["from": "\(remote)", "remedy": "use https://"], at: now)
      effects.outbox.send(id) {
        $0.append("HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n")
      }
      isClosed = true
      return effects.outbox.close(id)
    }
    awaited = .handshake
    effects.outbox.secure(id, handshake, received: bytes, within: limit)
  }

  mutating func handleSecured(_ peer: TLSPeer, at now: Instant) {
    guard awaited == .handshake else { return }
    hasClientCertificate = !peer.certificate.isEmpty
    isEncrypted = true
    awaited = .head
    awaitedSince = now
  }

  // MARK: Deadlines

  /// Updates what we are waiting for, after the peer has sent something or was answered.
  mutating func updateAwaited(at now: Instant) {
    guard isReadable else { return }
    let awaited: ExpectedInput
    if upgraded?.awaitsMessage == true {
      // The first WebSocket message has the same timeout as a request's head.
      awaited = .head
    } else if input == .ended || !exchanges.isEmpty || deferredRequest != nil {
      awaited = .nothing
    } else if parser.message.isHeadComplete {
      awaited = .body
    } else {
      awaited = parser.message.hasBegun || nextSequence == 0 ? .head : .request
    }
    guard awaited != self.awaited else { return }
    self.awaited = awaited
    awaitedSince = now
  }

  func isOverdue(at now: Instant, _ limits: HTTPLimits) -> Bool {
    switch awaited {
    case .hello: now >= awaitedSince + limits.handshakeLimit
    case .head: now >= awaitedSince + limits.headerTimeout
    case .request: now >= awaitedSince + limits.idleTimeout + .seconds(Int64(sentBytes / limits.answerBytesPerSecond))
    case .body:
      now >= awaitedSince + limits.bodyGrace + .seconds(Int64(parser.message.body.count / limits.bodyBytesPerSecond))
    case .handshake, .nothing: false
    }
  }

  // MARK: Input

  mutating func receive(_ bytes: RawSpan, events: inout [HTTPEvent], effects: inout Effects) {
    if upgraded != nil {
      receiveFrames(bytes, events: &events)
      return flush(effects: &effects)
    }
    guard !isClosed, input == .open else { return }
    if deferredRequest != nil || !unparsedBytes.isEmpty {
      unparsedBytes.removeFirst(unparsedOffset)
      unparsedOffset = 0
      unparsedBytes.append(contentsOf: bytes)
      if unparsedBytes.count > Self.unparsedBytesMax, !isPaused {
        isPaused = true
        effects.outbox.pauseReading(id)
      }
      return
    }
    let used = read(bytes, events: &events)
    if used < bytes.byteCount, input == .open { unparsedBytes = bytes.copy(used..<bytes.byteCount) }
    advance(events: &events, effects: &effects)
  }

  /// Sends everything that is ready, and continues reading as far as the order of the responses allows.
  mutating func advance(events: inout [HTTPEvent], effects: inout Effects) {
    while true {
      flush(effects: &effects)
      if upgraded != nil { break }
      guard !isClosed, input == .open else { return }
      if let request = deferredRequest {
        guard mayDispatch(request) else { return }
        deferredRequest = nil
        dispatch(request, minorVersion: deferredMinorVersion, keepAlive: deferredKeepAlive, events: &events)
        if !deferredKeepAlive { return endInput() }
      }
      if unparsedBytes.isEmpty { break }
      let bytes = unparsedBytes
      let rest = bytes.bytes.extracting(unparsedOffset..<bytes.count)
      unparsedOffset += read(rest, events: &events)
      if unparsedOffset >= unparsedBytes.count || input == .ended {
        unparsedBytes = []
        unparsedOffset = 0
      }
    }
    let isFull = dispatchPartialBody(events: &events)
    if isPaused != isFull {
      isPaused = isFull
      if isFull { effects.outbox.pauseReading(id) } else { effects.outbox.resumeReading(id) }
    }
    flush(effects: &effects)
    sendContinue(effects: &effects)
  }

  /// Dispatches a large snapshot upload before its body is complete, or discards the rest of the body once the request
  /// is answered. Returns true if so much of the body is buffered that reading must pause.
  private mutating func dispatchPartialBody(events: inout [HTTPEvent]) -> Bool {
    guard parser.message.isSnapshot, input == .open else { return false }
    if let partialSequence {
      if exchanges.first?.sequence != partialSequence { parser.message.body = [] }
    } else if exchanges.isEmpty, parser.message.body.count >= Self.partialBytes {
      partialSequence = nextSequence
      take(parser.message, events: &events)
      parser.message.body = []
      hasSentContinue = true
    }
    return parser.message.body.count >= Self.partialBytes
  }

  mutating func takeBody(_ sequence: UInt64) -> (bytes: [UInt8], isLast: Bool)? {
    if let last = lastBodyChunk, last.sequence == sequence {
      lastBodyChunk = nil
      return (last.bytes, true)
    }
    guard partialSequence == sequence, exchanges.first?.sequence == sequence else { return nil }
    defer { parser.message.body = [] }
    return (parser.message.body, false)
  }

  private mutating func complete(_ message: HTTPMessage, events: inout [HTTPEvent]) {
    hasSentContinue = false
    defer { trust = .unknown }
    guard let sequence = partialSequence else { return take(message, events: &events) }
    partialSequence = nil
    if exchanges.first?.sequence == sequence {
      lastBodyChunk = (sequence, message.body)
      if trust != .authenticated { exchanges[0].uploadBytes += message.body.count }
    }
    if !message.keepAlive { endInput() }
  }

  private var deferredMinorVersion = 1
  private var deferredKeepAlive = true

  /// Returns the number of bytes used; stops at a request that must wait.
  private mutating func read(_ bytes: RawSpan, events: inout [HTTPEvent]) -> Int {
    var offset = 0
    while offset < bytes.byteCount, input == .open, deferredRequest == nil {
      switch parser.parse(bytes, from: &offset) {
      case .needMore: return offset
      case .complete: complete(parser.takeMessage(), events: &events)
      // The partial request is abandoned: its response would wait for the rest of the body and block the error.
      case .failed where partialSequence != nil && !exchanges.isEmpty:
        events += openRequests.map { .abandoned(HTTPRequestID(connection: id, sequence: $0)) }
        exchanges = []
        refuse(status: 400, "400 Bad Request")
      case .failed(.malformed): refuse(status: 400, "400 Bad Request")
      case .failed(.headTooLarge): refuse(status: 431, "431 Request Header Fields Too Large")
      case .failed(.bodyTooLarge):
        if partialSequence == nil, let head = incomingHead {
          events.append(.tooLarge(HTTPRequestID(connection: id, sequence: nextSequence), head))
        }
        refuse(status: 413, "http: request body too large: " + parser.message.bodyLimitText)
      }
    }
    return offset
  }

  /// Validates a parsed request, and dispatches it or keeps it until the earlier responses have been sent.
  private mutating func take(_ message: HTTPMessage, events: inout [HTTPEvent]) {
    guard message.majorVersion == 1 else {
      return refuse(
        status: 505, "505 HTTP Version Not Supported: unsupported protocol version", isReason: true)
    }
    if message.minorVersion > 0, message.headers.first(named: "host") == nil {
      return refuse(status: 400, "400 Bad Request: missing required Host header", isReason: true)
    }
    var request: HTTPRequest
    do throws(HTTPTargetError) {
      request = try HTTPRequest(
        method: HTTPMethod(name: message.methodName), target: String(decoding: message.url, as: UTF8.self).streamSafe,
        headers: message.headers, body: message.body, remote: remote)
    } catch {
      return refuse(status: 400, "400 Bad Request")
    }
    request.hasClientCertificate = hasClientCertificate
    request.isEncrypted = isEncrypted
    request.isPartial = !message.isComplete
    let keepAlive = message.keepAlive && request.method != .connect
    guard mayDispatch(request) else {
      deferredRequest = request
      deferredMinorVersion = message.minorVersion
      deferredKeepAlive = keepAlive
      return
    }
    dispatch(request, minorVersion: message.minorVersion, keepAlive: keepAlive, events: &events)
    if !keepAlive, message.isComplete { endInput() }
  }

  private func mayDispatch(_ request: HTTPRequest) -> Bool {
    if exchanges.isEmpty { return true }
    return request.isConcurrent && exchanges.count < Self.pipelinedMax && exchanges.allSatisfy(\.isConcurrent)
  }

  private mutating func dispatch(
    _ request: HTTPRequest, minorVersion: Int, keepAlive: Bool, events: inout [HTTPEvent]
  ) {
    if exchanges.isEmpty { sentBytes = 0 }
    if request.webSocketKey != nil { upgradeHeadBytes = request.decodedHeadBytes }
    let isUncheckedUpload = trust != .authenticated && request.path.utf8.elementsEqual(HTTPMessage.snapshotPath)
    exchanges.append(
      Exchange(
        sequence: nextSequence, isConcurrent: request.isConcurrent, isHead: request.method == .head,
        minorVersion: minorVersion, keepAlive: keepAlive, uploadBytes: isUncheckedUpload ? request.body.count : 0))
    events.append(.request(HTTPRequestID(connection: id, sequence: nextSequence), request))
    nextSequence += 1
  }

  /// Queues an error response that the state machine generates itself, after the pending responses, and ends the input.
  /// As in Go, the body repeats the status line; `isReason` puts the long text into the status line too.
  private mutating func refuse(status: Int, _ text: String, isReason: Bool = false) {
    var bytes: [UInt8] = []
    // `text` begins with three digits and a space if it is also the reason phrase.
    bytes.appendHead(
      status: status, reason: isReason ? String(text.dropFirst(4)) : nil,
      headers: [HTTPHeader("Content-Type", "text/plain; charset=utf-8")], minorVersion: 1,
      length: .exactly(text.utf8.count), keepAlive: false)
    bytes.append(contentsOf: text.utf8)
    exchanges.append(
      Exchange(
        sequence: nextSequence, isConcurrent: false, isHead: false, minorVersion: 1, keepAlive: false,
        reply: .complete(head: bytes, body: [])))
    nextSequence += 1
    endInput()
  }

  private mutating func endInput() {
    input = .ended
    unparsedBytes = []
    deferredRequest = nil
  }

  private mutating func sendContinue(effects: inout Effects) {
    guard exchanges.isEmpty, !hasSentContinue, !isClosed, parser.message.expectsContinue else { return }
    hasSentContinue = true
    effects.outbox.send(id) { $0.append("HTTP/1.1 100 Continue\r\n\r\n") }
  }

  // MARK: Answers

  mutating func respond(_ sequence: UInt64, _ response: HTTPResponse) {
    edit(sequence) { exchange in
      guard case .awaited = exchange.reply else { return }
      var bytes: [UInt8] = []
      bytes.appendHead(
        status: response.status, headers: response.headers, minorVersion: exchange.minorVersion,
        length: .exactly(response.body.count), keepAlive: exchange.keepAlive)
      exchange.reply = .complete(head: bytes, body: exchange.isHead ? [] : response.body)
    }
  }

  mutating func beginStreaming(_ sequence: UInt64, status: Int, headers: [HTTPHeader]) {
    edit(sequence) { exchange in
      guard case .awaited = exchange.reply else { return }
      // Only the end of the connection can end a stream to an HTTP/1.0 client.
      // The sender of a `HEAD` cannot see the end of a stream, so its next request could wait for ever.
      if exchange.minorVersion == 0 || exchange.isHead { exchange.keepAlive = false }
      var bytes: [UInt8] = []
      bytes.appendHead(
        status: status, headers: headers, minorVersion: exchange.minorVersion,
        length: exchange.minorVersion == 0 ? .untilClose : .chunked, keepAlive: exchange.keepAlive)
      exchange.reply = .streaming(bytes, ended: false)
    }
  }

  mutating func stream(_ sequence: UInt64, _ chunk: [UInt8]) {
    if upgraded?.sequence == sequence { return send(.data(chunk)) }
    edit(sequence) { exchange in
      guard !exchange.isHead, case .streaming(var bytes, ended: false) = exchange.reply else { return }
      // Releases the enum's reference to `bytes`, so that appending does not copy them.
      exchange.reply = .awaited
      bytes.reserveCapacity(chunk.count + 16)
      if exchange.minorVersion == 0 { bytes.append(contentsOf: chunk) } else { bytes.appendChunk(chunk.bytes) }
      exchange.reply = .streaming(bytes, ended: false)
    }
  }

  /// Returns false if the chunk has to wait, or needs another form.
  mutating func sendAtOnce(_ sequence: UInt64, _ chunk: RawSpan, effects: inout Effects) -> Bool {
    guard upgraded == nil, let first = exchanges.first, first.sequence == sequence, !first.isHead,
      first.minorVersion > 0, case .streaming([], ended: false) = first.reply, chunk.byteCount <= 1 << 20
    else { return false }
    sentBytes += chunk.byteCount
    effects.outbox.send(id) { $0.appendChunk(chunk) }
    return true
  }

  mutating func endStreaming(_ sequence: UInt64) {
    edit(sequence) { exchange in
      guard case .streaming(var bytes, ended: false) = exchange.reply else { return }
      if exchange.minorVersion > 0, !exchange.isHead { bytes.append("0\r\n\r\n") }
      exchange.reply = .streaming(bytes, ended: true)
    }
  }

  // MARK: WebSockets

  mutating func upgrade(_ sequence: UInt64, acceptance: String, awaitsMessage: Bool) {
    guard upgraded == nil else { return respond(sequence, HTTPResponse(status: 400, text: "already a WebSocket")) }
    let head = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    edit(sequence) { exchange in
      exchange.keepAlive = false
      exchange.reply = .streaming(Array("\(head)Sec-WebSocket-Accept: \(acceptance)\r\n\r\n".utf8), ended: false)
    }
    endInput()
    upgraded = WebSocketState(sequence: sequence, awaitsMessage: awaitsMessage)
    // Anybody can open a WebSocket, and one read could hold ten thousand frames.
    upgraded?.frames.framesPerReadMax = 128
  }

  mutating func expectInput() {
    upgraded?.frames.framesPerReadMax = .max
    upgraded?.isForCommand = true
  }

  mutating func closeWebSocket(_ status: WebSocket.Status, reason: String) {
    send(.close(status, reason: reason), isLast: true)
    upgraded = nil
  }

  private mutating func receiveFrames(_ bytes: RawSpan, events: inout [HTTPEvent]) {
    guard let sequence = upgraded?.sequence else { return }
    let request = HTTPRequestID(connection: id, sequence: sequence)
    upgraded?.frames.append(bytes)
    var end: WebSocket.Status?
    var ping: [UInt8]?
    do throws(WebSocket.Malformed) {
      while end == nil, let message = try upgraded?.frames.next() {
        switch message {
        case .data(let content):
          upgraded?.awaitsMessage = false
          events.append(.message(request, content))
        case .ping(let content): ping = content
        case .pong: break
        case .close: end = .normal
        }
      }
    } catch {
      end = .protocolError
    }
    // RFC 6455, section 5.5.3, allows answering only the latest ping.
    if let ping { send(.pong(ping)) }
    guard let end else { return }
    closeWebSocket(end, reason: "")
    events.append(.abandoned(request))
  }

  private mutating func send(_ message: WebSocket.Message, isLast: Bool = false) {
    guard let sequence = upgraded?.sequence else { return }
    edit(sequence) { exchange in
      guard case .streaming(let bytes, ended: false) = exchange.reply else { return }
      exchange.reply = .streaming(bytes + WebSocket.frame(message), ended: isLast)
    }
  }

  // MARK: Sending

  private mutating func edit(_ sequence: UInt64, _ body: (inout Exchange) -> Void) {
    guard let index = exchanges.firstIndex(where: { $0.sequence == sequence }) else { return }
    body(&exchanges[index])
  }

  /// Sends all complete responses at the front of the queue.
  private mutating func flush(effects: inout Effects) {
    while let first = exchanges.first {
      switch first.reply {
      case .awaited: return
      case .streaming(let bytes, let ended):
        sentBytes += bytes.count
        effects.outbox.send(id, bytes: bytes)
        guard ended else {
          exchanges[0].reply = .streaming([], ended: false)
          return
        }
        if !first.keepAlive { return close(effects: &effects) }
      case .complete(let head, let body):
        sentBytes += head.count + body.count
        effects.outbox.send(id, bytes: head)
        effects.outbox.send(id, bytes: body)
        if !first.keepAlive { return close(effects: &effects) }
      }
      if lastBodyChunk?.sequence == first.sequence { lastBodyChunk = nil }
      exchanges.removeFirst()
    }
  }

  private mutating func close(effects: inout Effects) {
    exchanges.removeFirst()
    isClosed = true
    effects.outbox.close(id)
  }
}
