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

/// Files, logs, events, programs in tasks and snapshots over HTTP, by streaming RPCs to whoever answers them.
extension AgentMachine {
  mutating func open(_ stream: APIStream, _ id: HTTPRequestID, _ context: APIContext) {
    if let refusal = refusal(of: stream.method, stream.request, for: context.host) {
      return respond(id, context, .failure(APIFailure(refusal, status: 429)))
    }
    guard let source = openSource(stream.method, stream.request, input: stream.input, for: context.host) else { return }
    let response = HTTPStream(source: source, method: stream.method, form: stream.form, context: context)
    exchanges.beginStream(response, for: id)
  }

  /// Why the address may not have one more stream of this agent's client. A server counts its own.
  func refusal(of method: RPCMethod, _ request: [UInt8], for host: IPAddress) -> String? {
    guard server == nil || client?.serves(method, request: request) == true else { return nil }
    let count = exchanges.streamCount(of: host) + dashboardLinks.streamCounts[host, default: 0]
    return settings.streams.refusal(open: 0, ofAddress: count)
  }

  /// Begins a streaming RPC at this agent's client if it is about that, else at its server, else through its client.
  mutating func openSource(_ method: RPCMethod, _ request: [UInt8], input: [UInt8], for host: IPAddress) -> HTTPStream
    .Source?
  {
    guard server != nil, client?.serves(method, request: request) != true else {
      let forward = client?.openStream(method, request: request, input: input, at: now.instant, effects: &effects)
      return forward.map(HTTPStream.Source.client)
    }
    let local = LocalStreamID(number: nextCall, host: host)
    nextCall += 1
    server?.openStream(local, method, request: request, input: input, at: now, effects: &effects)
    return .server(local)
  }

  /// Stops the source of an answer, because its reader has gone or has been given its end.
  mutating func closeStream(of id: HTTPRequestID) {
    if let source = exchanges.endStream(of: id) { close(source) }
  }

  mutating func close(_ source: HTTPStream.Source) {
    switch source {
    case .server(let id): server?.closeStream(id, at: now, effects: &effects)
    case .client(let id): client?.closeStream(id, at: now.instant, effects: &effects)
    }
  }

  /// Only lists are compressed, so that each piece of another stream can be used when it arrives.
  mutating func beginStreaming(_ id: HTTPRequestID, _ headers: [HTTPHeader]) {
    exchanges.updateStream(of: id) { $0.hasBegun = true }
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

  // MARK: Output of the sources

  mutating func received(_ source: HTTPStream.Source, _ bytes: [UInt8]) {
    if let ticket = dashboardLinks.tickets[.stream(source)] { return dashboard.handleStream(ticket, bytes, at: now) }
    guard let id = exchanges.request(fedBy: source) else { return }
    audit.requests.observe(bytes, of: .request(id))
    exchanges.updateStream(of: id) { stream in
      if stream.bytes.isEmpty { stream.bytes = bytes } else { stream.bytes += bytes }
    }
    switch exchanges.stream(of: id)?.form {
    case .body, .webSocket, .list: passOnPieces(id)
    case .snapshot, .acknowledgement: passOnArchive(id)
    case nil: break
    }
  }

  /// A `SnapshotReply` comes first, followed by the archive if a snapshot is being saved.
  private mutating func passOnArchive(_ id: HTTPRequestID) {
    guard let stream = exchanges.stream(of: id) else { return }
    var reader = MessagePackReader(stream.bytes.bytes)
    if !stream.hasBegun {
      let reply: SnapshotReply
      do throws(WireError) { reply = try SnapshotReply(&reader) } catch {
        if error == .truncated, stream.bytes.count <= StreamPiece.byteCountMax { return }
        return end(id, .init(text: "msgpack decode error: \(error)"))
      }
      guard reply.errorText.isEmpty, stream.form == .snapshot else {
        closeStream(of: id)
        let failure = APIFailure(reply.errorText, status: Int(clamping: reply.errorCode))
        return respond(id, stream.context, reply.errorText.isEmpty ? .done : .failure(failure))
      }
      exchanges.updateStream(of: id) { $0.digests = (reply.checksum, RunningSHA256()) }
      var headers = [HTTPHeader("Content-Type", "application/x-gzip"), HTTPHeader("Digest", reply.checksum)]
      if !reply.meta.knownLeader { headers.append(HTTPHeader("X-Nomad-KnownLeader", "false")) }
      beginStreaming(id, headers)
    }
    let piece = Array(stream.bytes[reader.offset...])
    exchanges.updateStream(of: id) { stream in
      stream.bytes = []
      stream.digests?.running.add(piece.bytes)
    }
    fedConnections.insert(id.connection)
    http.stream(id, piece, at: now.instant, effects: &effects)
  }

  /// Passes on what has arrived of large snapshots, as far as their streams take it. False if there was nothing.
  mutating func feedUploads() -> Bool {
    var hasFed = false
    for id in exchanges.uploads.sorted() where !isBehind(id) {
      let piece = http.takeBody(id, at: now.instant, effects: &effects)
      if piece?.isLast != false { exchanges.endUpload(id) }
      guard let piece, piece.isLast || !piece.bytes.isEmpty else { continue }
      var input: [UInt8] = []
      StreamPiece.encode(piece.bytes, isLast: piece.isLast, into: &input)
      send(input, toSourceOf: id)
      hasFed = true
    }
    return hasFed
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

  private mutating func passOnPieces(_ id: HTTPRequestID) {
    guard let stream = exchanges.stream(of: id) else { return }
    var offset = 0
    while offset < stream.bytes.count {
      var reader = MessagePackReader(stream.bytes.bytes, at: offset)
      let piece: StreamPiece
      do throws(WireError) { piece = try StreamPiece(&reader) } catch {
        if error == .truncated, stream.bytes.count - offset <= Self.pieceMax { break }
        return end(id, .init(text: "msgpack decode error: \(error)"))
      }
      if let error = piece.error { return end(id, error) }
      offset = reader.offset
      guard stream.form != .list else {
        received(listPiece: piece.payload, id)
        continue
      }
      if case .body(let headers, _) = stream.form, !stream.hasBegun, exchanges.stream(of: id)?.hasBegun == false {
        beginStreaming(id, headers)
      }
      fedConnections.insert(id.connection)
      http.stream(id, piece.payload, at: now.instant, effects: &effects)
    }
    if offset > 0 { exchanges.updateStream(of: id) { $0.bytes = Array(stream.bytes[offset...]) } }
  }

  /// Gives the reader the end of a stream, in the way that its form allows.
  mutating func end(_ id: HTTPRequestID, _ error: StreamPiece.Failure?) {
    guard let stream = exchanges.stream(of: id) else { return }
    // What has arrived of a list is still to be converted.
    if stream.form == .list, error == nil, stream.list.isConverting {
      exchanges.updateStream(of: id) { $0.list.hasEnded = true }
      return
    }
    closeStream(of: id)
    if let error, !stream.hasBegun { return respond(id, stream.context, Self.answer(error, stream.form)) }
    switch stream.form {
    // The body must not look complete. Subscribers expect an end when their subscription is closed, and come back.
    case .body where error != nil && stream.method != .eventStream: abortStreaming(id)
    case .body(let headers, _):
      // An empty file has no piece.
      if !stream.hasBegun { beginStreaming(id, headers) }
      endStreaming(id)
    case .webSocket: closeWebSocket(id, .normal, reason: "")
    case .list where stream.hasBegun: abortStreaming(id)
    case .snapshot, .acknowledgement, .list:
      guard let digests = stream.digests else {
        return respond(id, stream.context, .failure(APIFailure("rpc error: EOF")))
      }
      if (try? SnapshotArchive.digest(digests.running)) == digests.expected {
        return endStreaming(id)
      }
      // Only a broken connection keeps a caller who checks nothing from taking it for a backup.
      effects.log.log(.warn, "http", "a snapshot arrived incomplete or damaged, closing the connection")
      abortStreaming(id)
    }
  }

  private static func answer(_ error: StreamPiece.Failure, _ form: APIStream.Form) -> APIAnswer {
    var failure = APIFailure(rpcError: error.text)
    // An error without a code is of the transport.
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

  /// Accepts the WebSocket that `request` asks for, unless that has been done. False: it was answered with an error.
  mutating func upgrade(_ id: HTTPRequestID, _ request: HTTPRequest, awaitsHandshake: Bool) -> Bool {
    if exchanges.encoding(of: id) == .webSocket { return true }
    guard let acceptance = request.webSocketKey.flatMap({ WebSocket.acceptance(of: $0, sha1: Digest.sha1.of) }) else {
      respond(id, .plain, .failure(APIFailure("WebSockets need SHA-1, which this machine's OpenSSL refuses")))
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
        return respond(id, .plain, .failure(error))
      }
    }
    let input = ExecMessage.input(message)
    if !input.isEmpty { send(input, toSourceOf: id) }
    guard isBehind(id), !pausedWebSockets.contains(id) else { return }
    pausedWebSockets.append(id)
    effects.outbox.pauseReading(id.connection)
  }

  private func isBehind(_ id: HTTPRequestID) -> Bool {
    switch exchanges.stream(of: id)?.source {
    case .server(let stream): server?.unsentInput(of: stream) ?? 0 > Self.inputMax
    case .client(let stream): client?.unsentInput(of: stream) ?? 0 > Self.inputMax
    case nil: false
    }
  }

  mutating func resumeWebSockets() {
    let held = pausedWebSockets.filter { isBehind($0) }
    for id in pausedWebSockets where !held.contains(id) { effects.outbox.resumeReading(id.connection) }
    pausedWebSockets = held
  }

  mutating func closeWebSocket(_ id: HTTPRequestID, _ status: WebSocket.Status, reason: String) {
    exchanges.end(id)
    backlogs[id.connection] = nil
    audit.requests.end(.request(id)) { _ in }
    // A close frame holds 123 bytes, and programs look for the ending of a denial.
    let reason = reason.utf8.count > 123 && Denial.isDenial(reason) ? Denial.unexplained.text : reason
    http.closeWebSocket(id, status, reason: reason, at: now.instant, effects: &effects)
  }

  // MARK: Back-pressure

  /// With more unsent bytes than this, the sources of a connection are paused. A log cannot wait, and loses lines.
  private static let backlogMax = 1 << 20
  /// With more input than this waiting for its receiver, no more is read from a WebSocket or an upload.
  private static let inputMax = 256 << 10

  /// The largest piece of a stream, which is one line of events or one element of a list.
  private static let pieceMax = 512 << 20

  /// Whether the shell must report backlogs.
  public var hasFollowers: Bool { !followers.isEmpty || exchanges.hasStreams || dashboard.hasViewers }

  /// Connections that streams have written to since the last call, or whose backlog may have shrunk: `recordBacklog` for
  /// each of them. Idle streams cost nothing.
  public mutating func takeFedConnections() -> [ConnectionID] {
    defer { fedConnections = [] }
    return fedConnections.union(backlogs.keys).sorted()
  }

  /// Records the connection's unsent bytes. With too many, its streams pause until `handleDrained`.
  public mutating func recordBacklog(of id: ConnectionID, _ bytes: Int) {
    guard bytes != backlogs[id] ?? 0 else { return }
    backlogs[id] = bytes > 0 ? bytes : nil
    if bytes > Self.backlogMax { pauseStreams(of: id, true) }
  }

  /// The network has sent all that it held for the connection.
  public mutating func handleDrained(_ id: ConnectionID, at now: Moment) {
    self.now = now
    backlogs[id] = nil
    pauseStreams(of: id, false)
  }

  private mutating func pauseStreams(of connection: ConnectionID, _ isCongested: Bool) {
    for id in http.openRequests(of: connection) {
      exchanges.updateStream(of: id) { $0.isCongested = isCongested }
      pace(id)
    }
    dashboard.handleBacklog(of: connection, isFull: isCongested, at: now)
    _ = drainDashboard()
  }

  /// Pauses the source of a stream while its reader, or the conversion of its list, is behind.
  mutating func pace(_ id: HTTPRequestID) {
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
