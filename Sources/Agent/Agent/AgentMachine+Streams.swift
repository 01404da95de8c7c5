import API
import Archive
import Base
import Client
import HTTP
import RPC
import Raft
import Server
import State
import Wire

/// An answer over HTTP that comes out of a streaming RPC.
struct HTTPStream {
  enum Kind {
    case save
    case restore
    case monitor(APIMonitor, hasBegun: Bool)
    case file(APIFileStream, hasBegun: Bool)
    case exec
  }

  /// Which machine carries it.
  enum Source: Hashable {
    case server(LocalStreamID)
    case client(ForwardID)
  }

  let request: HTTPRequestID
  let context: APIContext
  var kind: Kind
  /// The reader is slower than the file.
  var isPaused = false
  /// Arrived and not used. A snapshot is held whole, so that nothing unchecked is forwarded.
  var bytes: [UInt8] = []
}

/// Snapshots and logs over HTTP, by streaming RPCs to whoever answers them.
extension AgentMachine {
  /// Log lines are dropped once a reader's backlog reaches this size.
  static let maximumMonitorBacklog = 1 << 20

  mutating func saveSnapshot(
    region: String, allowStale: Bool, token: String, _ id: HTTPRequestID, _ context: APIContext
  ) {
    var options = QueryOptions(region: region, allowStale: allowStale)
    options.authToken = token
    var request: [UInt8] = []
    options.encode(into: &request)
    open(.operatorSnapshotSave, request, [], HTTPStream(request: id, context: context, kind: .save))
  }

  mutating func restoreSnapshot(
    _ archive: [UInt8], region: String, token: String, _ id: HTTPRequestID, _ context: APIContext
  ) {
    var options = WriteRequest(region: region)
    options.authToken = token
    var request: [UInt8] = []
    options.encode(into: &request)
    var input: [UInt8] = []
    StreamPiece.encode(whole: archive, into: &input)
    open(.operatorSnapshotRestore, request, input, HTTPStream(request: id, context: context, kind: .restore))
  }

  mutating func monitor(_ monitor: APIMonitor, _ id: HTTPRequestID, _ context: APIContext) {
    let isOwnNode = !monitor.nodeID.isEmpty && monitor.nodeID == client?.persisted.nodeID
    if isOwnNode || (monitor.nodeID.isEmpty && monitor.serverID.isEmpty) {
      let ofAddress = followers.count { $0.host == context.host }
      if let refusal = settings.streams.refusal(open: followers.count, ofAddress: ofAddress) {
        return respond(id, context, .failure(APIFailure(refusal, status: 429)))
      }
      beginStreaming(id, api.headers(for: monitor))
      return follow(.http(id), monitor, from: context.host)
    }
    var request = MonitorRequest()
    request.logLevel = monitor.level.name
    request.isJSON = monitor.isJSON
    request.isPlain = monitor.isPlain
    request.nodeID = monitor.nodeID
    request.serverID = monitor.serverID
    request.options.region = settings.region
    var bytes: [UInt8] = []
    request.encode(into: &bytes)
    open(
      .agentMonitor, bytes, [],
      HTTPStream(request: id, context: context, kind: .monitor(monitor, hasBegun: false)))
  }

  mutating func readFile(_ file: APIFileStream, _ id: HTTPRequestID, _ context: APIContext) {
    guard let method = RPCMethod(rawValue: file.rpc.method) else { return }
    open(method, file.rpc.body, [], HTTPStream(request: id, context: context, kind: .file(file, hasBegun: false)))
  }

  mutating func open(_ method: RPCMethod, _ request: [UInt8], _ input: [UInt8], _ stream: HTTPStream) {
    if server != nil {
      let id = LocalStreamID(number: nextCall, host: stream.context.host)
      nextCall += 1
      httpAnswers[.server(id)] = stream
      server?.openStream(id, method, request: request, input: input, at: now, effects: &effects)
    } else if let id = client?.openStream(
      method, request: request, input: input, at: now.instant, effects: &effects)
    {
      httpAnswers[.client(id)] = stream
    }
  }

  /// Streams are not compressed, so that each piece can be used when it arrives.
  private mutating func beginStreaming(_ id: HTTPRequestID, _ headers: [HTTPHeader]) {
    acceptingGzip.remove(id)
    http.beginStreaming(id, status: 200, headers: headers, at: now.instant, effects: &effects)
  }

  /// The HTTP client has gone.
  mutating func abandonStreams(of request: HTTPRequestID) {
    if followers.contains(where: { $0.target == .http(request) }) {
      followers.removeAll { $0.target == .http(request) }
      updateLogLevel()
    }
    for (source, stream) in httpAnswers where stream.request == request { close(source) }
  }

  private mutating func close(_ source: HTTPStream.Source) {
    httpAnswers[source] = nil
    switch source {
    case .server(let id): server?.closeStream(id, at: now, effects: &effects)
    case .client(let id): client?.closeStream(id, at: now.instant, effects: &effects)
    }
  }

  mutating func pauseFiles(of connection: ConnectionID, _ isPaused: Bool) {
    for (source, stream) in httpAnswers where stream.request.connection == connection && stream.isPaused != isPaused {
      switch stream.kind {
      case .file, .exec: break
      case .monitor, .save, .restore: continue
      }
      httpAnswers[source]?.isPaused = isPaused
      switch source {
      case .server(let id): server?.pauseStream(id, isPaused, at: now, effects: &effects)
      case .client(let id): client?.pauseStream(id, isPaused, at: now.instant, effects: &effects)
      }
    }
  }

  // MARK: What comes back

  mutating func received(_ source: HTTPStream.Source, _ bytes: [UInt8]) {
    guard var stream = httpAnswers.removeValue(forKey: source) else { return }
    stream.bytes.append(contentsOf: bytes)
    switch stream.kind {
    case .monitor(let monitor, _): passOn(&stream, monitor)
    case .file(let file, _): guard passOn(&stream, file) else { return close(source) }
    case .exec: guard passOnToSocket(&stream) else { return close(source) }
    case .save, .restore: break
    }
    fedConnections.insert(stream.request.connection)
    // Only a snapshot piles up. The margin is for the reply before it, and for one piece of any other stream.
    guard stream.bytes.count - StreamPiece.maximumBytes <= settings.streams.snapshotBytes else {
      close(source)
      return respond(stream.request, stream.context, .failure(APIFailure(settings.streams.snapshotRefusal)))
    }
    httpAnswers[source] = stream
  }

  mutating func ended(_ source: HTTPStream.Source, _ text: String?) {
    guard let stream = httpAnswers.removeValue(forKey: source) else { return }
    switch stream.kind {
    case .exec: closeSocket(stream.request.connection, text == nil ? 1000 : 1011, text ?? "")
    case .monitor(_, hasBegun: true), .file(_, hasBegun: true):
      http.endStreaming(stream.request, at: now.instant, effects: &effects)
    case .file(let file, hasBegun: false):
      if let text { return respond(stream.request, stream.context, .failure(Self.failure(text))) }
      // An empty file.
      beginStreaming(stream.request, api.headers(for: file))
      http.endStreaming(stream.request, at: now.instant, effects: &effects)
    case .monitor(_, hasBegun: false), .save, .restore:
      if let text { return respond(stream.request, stream.context, .failure(Self.failure(text))) }
      respond(stream.request, stream.context, Self.answer(stream))
    }
  }

  private static func answer(_ stream: HTTPStream) -> APIAnswer {
    var reader = MessagePackReader(stream.bytes.bytes)
    do throws(WireError) {
      let reply = try SnapshotReply(&reader)
      guard reply.errorText.isEmpty else {
        let code = (400...599).contains(reply.errorCode) ? Int(reply.errorCode) : 500
        return .failure(APIFailure(reply.errorText, status: code))
      }
      guard case .save = stream.kind else { return .done }
      let archive = Array(stream.bytes[reader.offset...])
      do throws(SnapshotArchive.Failure) {
        guard try SnapshotArchive.digest(of: archive) == reply.checksum else {
          return .failure(APIFailure("the snapshot arrived incomplete or damaged; try again"))
        }
      } catch {
        return .failure(APIFailure(error.text))
      }
      return .snapshot(archive, digest: String(reply.checksum.dropFirst("sha-256=".count)))
    } catch {
      return .failure(APIFailure("rpc error: EOF"))
    }
  }

  /// Forwards file chunks. False if the stream failed.
  private mutating func passOn(_ stream: inout HTTPStream, _ file: APIFileStream) -> Bool {
    var offset = 0
    while offset < stream.bytes.count {
      var reader = MessagePackReader(stream.bytes.bytes, at: offset)
      guard let piece = try? StreamPiece(&reader) else { break }
      offset = reader.offset
      let hasBegun = if case .file(_, hasBegun: true) = stream.kind { true } else { false }
      if let error = piece.error {
        if hasBegun {
          http.endStreaming(stream.request, at: now.instant, effects: &effects)
        } else {
          var failure = Self.failure(error.text)
          if let code = error.code, (400...599).contains(code) { failure.status = Int(code) }
          let text = APIAnswer.text(Array(failure.text.utf8), contentType: "text/plain; charset=utf-8")
          respond(stream.request, stream.context, file.hidesFailures ? text : .failure(failure))
        }
        return false
      }
      if !hasBegun {
        beginStreaming(stream.request, api.headers(for: file))
        stream.kind = .file(file, hasBegun: true)
      }
      http.stream(stream.request, piece.payload, at: now.instant, effects: &effects)
    }
    stream.bytes.removeFirst(offset)
    return true
  }

  /// Forwards log chunks unchanged from the monitored agent.
  private mutating func passOn(_ stream: inout HTTPStream, _ monitor: APIMonitor) {
    var offset = 0
    while offset < stream.bytes.count {
      var reader = MessagePackReader(stream.bytes.bytes, at: offset)
      guard let piece = try? StreamPiece(&reader) else { break }
      offset = reader.offset
      if case .monitor(_, hasBegun: false) = stream.kind {
        if let error = piece.error {
          stream.kind = .restore
          stream.bytes = []
          let status = error.code == 400 ? 400 : 500
          respond(stream.request, stream.context, .failure(APIFailure(error.text, status: status)))
          return
        }
        beginStreaming(stream.request, api.headers(for: monitor))
        stream.kind = .monitor(monitor, hasBegun: true)
      }
      if backlogs[stream.request.connection] ?? 0 < Self.maximumMonitorBacklog {
        http.stream(stream.request, piece.payload, at: now.instant, effects: &effects)
      }
    }
    stream.bytes.removeFirst(offset)
  }
}
