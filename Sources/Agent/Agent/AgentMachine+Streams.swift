import ACL
import API
import Archive
import Audit
import Base
import Client
import Crypto
import HTTP
import RPC
import Server
import Wire

/// Serves files, logs, events, `alloc exec` and snapshots over HTTP, through streaming RPCs.
extension AgentMachine {
  mutating func open(_ stream: APIStream, _ id: HTTPRequestID, _ context: APIContext) {
    if let refusal = refusal(of: stream.method, stream.request, for: context.host) {
      return respond(id, context, .failure(APIFailure(refusal, status: 429)))
    }
    // A command for this agent's own client does not pass through its server, which would make this check.
    if stream.method == .allocationsExec, client?.serves(stream.method, request: stream.request) == true {
      do {
        try server?.requireLeaderOrLocalCaller(for: stream.method.name, from: context.host, at: now)
      } catch {
        return respond(id, context, .failure(APIFailure(error.text, status: 500)))
      }
    }
    guard let source = openSource(stream.method, stream.request, input: stream.input, for: context.host) else { return }
    let response = HTTPStream(source: source, method: stream.method, form: stream.form, context: context)
    exchanges.beginStream(response, for: id)
  }

  /// Returns an error if `host` has reached its stream limit on this agent's client. A server enforces its own limit.
  func refusal(of method: RPCMethod, _ request: [UInt8], for host: IPAddress) -> String? {
    guard !hasServer || client?.serves(method, request: request) == true else { return nil }
    let count = exchanges.streamCount(of: host) + dashboardLinks.streamCounts[host, default: 0]
    // With `open: 0`, only the limit per address is checked here, not the total.
    return settings.streams.refusal(open: 0, ofAddress: count)
  }

  /// Opens a streaming RPC. The local client serves requests about itself. Other requests go to the local server or, if
  /// there is none, are forwarded by the client.
  mutating func openSource(_ method: RPCMethod, _ request: [UInt8], input: [UInt8], for host: IPAddress) -> HTTPStream
    .Source?
  {
    guard hasServer, client?.serves(method, request: request) != true else {
      let forward = client?.openStream(method, request: request, input: input, at: now.instant, effects: &effects)
      return forward.map(HTTPStream.Source.client)
    }
    let local = LocalStreamID(number: nextCall, host: host)
    nextCall += 1
    server?.openStream(local, method, request: request, input: input, at: now, effects: &effects)
    return .server(local)
  }

  /// Closes the RPC stream behind a response, because the reader has disconnected or the response is complete.
  mutating func closeStream(of id: HTTPRequestID) {
    if let source = exchanges.endStream(of: id) { close(source) }
  }

  mutating func close(_ source: HTTPStream.Source) {
    switch source {
    case .server(let id): server?.closeStream(id, at: now, effects: &effects)
    case .client(let id): client?.closeStream(id, at: now.instant, effects: &effects)
    }
  }

  /// Sends the response headers. Only lists are compressed, so that chunks of other streams are usable on arrival.
  mutating func beginStreaming(_ id: HTTPRequestID, _ headers: [HTTPHeader]) {
    exchanges.updateStream(of: id) { $0.hasSentHeaders = true }
    http.beginStreaming(id, status: 200, headers: headers + api.commonHeaders, at: now.instant, effects: &effects)
  }

  /// Completes a streamed response whose source is closed.
  mutating func endStreaming(_ id: HTTPRequestID) {
    exchanges.end(id)
    http.endStreaming(id, at: now.instant, effects: &effects)
  }

  /// Resets the connection of a streamed response whose source is closed, so that the body does not look complete.
  private mutating func abortStreaming(_ id: HTTPRequestID) {
    exchanges.end(id)
    http.end(id.connection, effects: &effects)
  }

  // MARK: Output of the streaming RPCs

  mutating func received(_ source: HTTPStream.Source, _ bytes: [UInt8]) {
    if let ticket = dashboardLinks.tickets[.stream(source)] { return dashboard.handleStream(ticket, bytes, at: now) }
    guard let id = exchanges.request(fedBy: source) else { return }
    audit.requests.observe(bytes, of: .request(id))
    exchanges.updateStream(of: id) { stream in
      if stream.bytes.isEmpty { stream.bytes = bytes } else { stream.bytes += bytes }
    }
    switch exchanges.stream(of: id)?.form {
    case .body, .webSocket, .list: forwardChunks(id)
    case .snapshot, .acknowledgement: forwardSnapshot(id)
    case nil: break
    }
  }

  /// A `SnapshotReply` comes first, followed by the archive if a snapshot is being saved.
  private mutating func forwardSnapshot(_ id: HTTPRequestID) {
    guard let stream = exchanges.stream(of: id) else { return }
    var reader = MessagePackReader(stream.bytes.bytes)
    if !stream.hasSentHeaders {
      let reply: SnapshotReply
      do throws(WireError) { reply = try SnapshotReply(&reader) } catch {
        if error == .truncated, stream.bytes.count <= StreamChunk.byteCountMax { return }
        return end(id, .init(text: "msgpack decode error: \(error)"))
      }
      guard reply.errorText.isEmpty, stream.form == .snapshot else {
        closeStream(of: id)
        let failure = APIFailure(reply.errorText, status: Int(clamping: reply.errorCode))
        return respond(id, stream.context, reply.errorText.isEmpty ? .done : .failure(failure))
      }
      exchanges.updateStream(of: id) { $0.digests = (reply.checksum, IncrementalSHA256()) }
      var headers = [HTTPHeader("Content-Type", "application/x-gzip"), HTTPHeader("Digest", reply.checksum)]
      if !reply.meta.knownLeader { headers.append(HTTPHeader("X-Nomad-KnownLeader", "false")) }
      beginStreaming(id, headers)
    }
    let piece = Array(stream.bytes[reader.offset...])
    exchanges.updateStream(of: id) { stream in
      stream.bytes = []
      stream.digests?.running.add(piece.bytes)
    }
    writtenConnections.insert(id.connection)
    http.stream(id, piece, at: now.instant, effects: &effects)
  }

  /// Forwards the received chunks of snapshot uploads, subject to back-pressure. Returns false if nothing was sent.
  mutating func feedUploads() -> Bool {
    var hasSent = false
    for id in exchanges.uploads.sorted() where !hasInputBacklog(id) {
      let piece = http.takeBody(id, at: now.instant, effects: &effects)
      if piece?.isLast != false { exchanges.endUpload(id) }
      guard let piece, piece.isLast || !piece.bytes.isEmpty else { continue }
      var input: [UInt8] = []
      StreamChunk.encode(piece.bytes, isLast: piece.isLast, into: &input)
      send(input, toSourceOf: id)
      hasSent = true
    }
    return hasSent
  }

  private mutating func send(_ input: [UInt8], toSourceOf id: HTTPRequestID) {
    switch exchanges.stream(of: id)?.source {
    case .server(let stream): server?.sendStream(stream, input, at: now, effects: &effects)
    case .client(let stream): client?.sendStream(stream, input, at: now.instant, effects: &effects)
    case nil: break
    }
  }

  mutating func ended(_ source: HTTPStream.Source, _ text: String?) {
    if let ticket = dashboardLinks.remove(.stream(source)) { return dashboard.handleStreamEnd(ticket, text, at: now) }
    if let id = exchanges.request(fedBy: source) { end(id, text.map { .init(text: $0) }) }
  }

  private mutating func forwardChunks(_ id: HTTPRequestID) {
    guard let stream = exchanges.stream(of: id) else { return }
    var chunks = stream.chunks
    var offset = 0
    while let piece = chunks.next(in: stream.bytes, at: &offset, of: stream.form) {
      switch piece {
      case .failure(let failure): return end(id, failure)
      case .part(let range): forward(stream.bytes.bytes(range), id)
      case .payload(let bytes) where stream.form == .list: received(listPiece: bytes, id)
      case .payload(let bytes): forward(bytes.bytes, id)
      }
    }
    guard offset > 0 else { return }
    exchanges.updateStream(of: id) {
      $0.bytes = Array(stream.bytes[offset...])
      $0.chunks = chunks
    }
  }

  private mutating func forward(_ payload: RawSpan, _ id: HTTPRequestID) {
    if let stream = exchanges.stream(of: id), !stream.hasSentHeaders, case .body(let headers, _) = stream.form {
      beginStreaming(id, headers)
    }
    writtenConnections.insert(id.connection)
    http.stream(id, borrowing: payload, at: now.instant, effects: &effects)
  }

  /// Ends a streamed response in the way that its `APIStream.Form` requires.
  mutating func end(_ id: HTTPRequestID, _ error: StreamChunk.Failure?) {
    guard let stream = exchanges.stream(of: id) else { return }
    // Received list elements are still being converted, so the response ends later.
    if stream.form == .list, error == nil, stream.list.isConverting {
      exchanges.updateStream(of: id) { $0.list.hasEnded = true }
      return
    }
    closeStream(of: id)
    if let error, !stream.hasSentHeaders { return respond(id, stream.context, Self.answer(error, stream.form)) }
    switch stream.form {
    // After an error the body must not look complete. Event subscribers, however, expect a clean end and reconnect.
    case .body where (error != nil && stream.method != .eventStream) || stream.chunks.isInPayload: abortStreaming(id)
    case .body(let headers, _):
      // An empty file has no chunks, so the headers may not have been sent yet.
      if !stream.hasSentHeaders { beginStreaming(id, headers) }
      endStreaming(id)
    case .webSocket: closeWebSocket(id, .normal, reason: "")
    case .list where stream.hasSentHeaders: abortStreaming(id)
    case .snapshot, .acknowledgement, .list:
      guard let digests = stream.digests else {
        return respond(id, stream.context, .failure(APIFailure("rpc error: EOF")))
      }
      if (try? SnapshotArchive.digest(digests.running)) == digests.expected {
        return endStreaming(id)
      }
      // Abort the connection, or a caller that ignores the digest would keep a corrupt backup.
      effects.log.log(.warn, "http", "a snapshot arrived incomplete or damaged, closing the connection")
      abortStreaming(id)
    }
  }

  private static func answer(_ error: StreamChunk.Failure, _ form: APIStream.Form) -> APIAnswer {
    var failure = APIFailure(rpcError: error.text)
    // An error without a code is a transport error.
    guard failure.httpStatus != 403, let code = error.code else { return .failure(failure) }
    switch form {
    case .body(_, .asContent): return .text(Array(failure.text.utf8), contentType: "text/plain; charset=utf-8")
    case .body(_, .verbatim): failure = APIFailure(error.text, status: code == 400 ? 400 : 500)
    case .list: break
    default: if (400...599).contains(code) { failure.status = Int(code) }
    }
    return .failure(failure)
  }

  // MARK: WebSockets

  /// Upgrades `request` to a WebSocket, unless it already is one. Returns false after sending an error response.
  mutating func upgrade(_ id: HTTPRequestID, _ request: HTTPRequest, awaitsHandshake: Bool) -> Bool {
    if exchanges.encoding(of: id) == .webSocket { return true }
    guard let acceptance = request.webSocketKey.flatMap({ WebSocket.acceptance(of: $0, sha1: Digest.sha1.of) }) else {
      respond(id, .plain, .failure(APIFailure("WebSockets need SHA-1, which this host's OpenSSL refuses")))
      return false
    }
    // The body is dropped, because an unauthenticated peer decides how long the request is kept.
    var head = request
    head.body = []
    exchanges.upgrade(id, awaitingHandshakeFor: awaitsHandshake ? head : nil)
    http.upgrade(id, acceptance: acceptance, awaitsMessage: awaitsHandshake, at: now.instant, effects: &effects)
    return true
  }

  mutating func received(message: [UInt8], _ id: HTTPRequestID) {
    if let request = exchanges.endHandshake(of: id) {
      do throws(APIFailure) {
        return route(id, request, sender(of: request, handshake: try ExecMessage.token(inHandshake: message)))
      } catch {
        beginAudit(id, request, sender(of: request))
        return respond(id, .plain, .failure(error))
      }
    }
    // Only a command takes input, so what arrives on the web UI's other sockets is not parsed.
    guard exchanges.stream(of: id) != nil else { return }
    let input = ExecMessage.input(message)
    if !input.isEmpty { send(input, toSourceOf: id) }
    guard hasInputBacklog(id), !pausedWebSockets.contains(id) else { return }
    pausedWebSockets.append(id)
    effects.outbox.pauseReading(id.connection)
  }

  private func hasInputBacklog(_ id: HTTPRequestID) -> Bool {
    switch exchanges.stream(of: id)?.source {
    case .server(let stream): server?.unsentInput(of: stream) ?? 0 > Self.inputMax
    case .client(let stream): client?.unsentInput(of: stream) ?? 0 > Self.inputMax
    case nil: false
    }
  }

  mutating func resumeWebSockets() {
    let stillPaused = pausedWebSockets.filter { hasInputBacklog($0) }
    for id in pausedWebSockets where !stillPaused.contains(id) { effects.outbox.resumeReading(id.connection) }
    pausedWebSockets = stillPaused
  }

  mutating func closeWebSocket(_ id: HTTPRequestID, _ status: WebSocket.Status, reason: String) {
    exchanges.end(id)
    backlogs[id.connection] = nil
    audit.requests.end(.request(id)) { _ in }
    // A close reason is limited to 123 bytes. API clients match the end of an ACL denial, so it must not be cut off.
    let reason = reason.utf8.count > 123 && Denial.isDenial(reason) ? Denial.unexplained.text : reason
    http.closeWebSocket(id, status, reason: reason, at: now.instant, effects: &effects)
  }

  // MARK: Back-pressure

  /// With more unsent bytes than this, the sources of a connection are paused. A log monitor drops lines instead.
  private static let backlogMax = 1 << 20
  /// With more input than this waiting for its receiver, no more is read from a WebSocket or an upload.
  private static let inputMax = 256 << 10

  /// Whether the I/O layer must report backlogs.
  public var needsBacklogReports: Bool {
    // As with `deadline`, only a mutating getter reads the machine in place.
    mutating get { !logSubscribers.isEmpty || exchanges.hasStreams || dashboard.hasViewers }
  }

  /// Returns the connections that streams have written to since the last call, and those with unsent bytes. The I/O
  /// layer must call `recordBacklog` for each.
  public mutating func takeWrittenConnections() -> [ConnectionID] {
    defer { writtenConnections = [] }
    return writtenConnections.union(backlogs.keys).sorted()
  }

  /// Records the connection's unsent bytes. With too many, its streams pause until `handleDrained`.
  public mutating func recordBacklog(of id: ConnectionID, _ bytes: Int) {
    guard bytes != backlogs[id] ?? 0 else { return }
    backlogs[id] = bytes > 0 ? bytes : nil
    if bytes > Self.backlogMax { pauseStreams(of: id, true) }
  }

  /// Reports that the connection's send buffer has drained, and resumes its streams.
  public mutating func handleDrained(_ id: ConnectionID, at now: Moment) {
    self.now = now
    backlogs[id] = nil
    pauseStreams(of: id, false)
  }

  private mutating func pauseStreams(of connection: ConnectionID, _ isCongested: Bool) {
    for id in http.openRequests(of: connection) {
      exchanges.updateStream(of: id) { $0.isCongested = isCongested }
      applyBackPressure(id)
    }
    dashboard.handleBacklog(of: connection, isFull: isCongested, at: now)
    _ = drainDashboard()
  }

  /// Pauses the source of a stream while its reader, or the conversion of its list, is behind.
  mutating func applyBackPressure(_ id: HTTPRequestID) {
    guard let stream = exchanges.stream(of: id), case let isPaused = stream.isCongested || stream.list.isBehind,
      isPaused != stream.isPaused
    else { return }
    exchanges.updateStream(of: id) { $0.isPaused = isPaused }
    pause(stream.source, isPaused)
  }

  mutating func pause(_ source: HTTPStream.Source, _ isPaused: Bool) {
    switch source {
    case .server(let id): server?.pauseStream(id, isPaused, at: now, effects: &effects)
    case .client(let id): client?.pauseStream(id, isPaused, at: now.instant, effects: &effects)
    }
  }
}
