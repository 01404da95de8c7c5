import API
import Base
import Client
import HTTP
import Wire

/// Programs in tasks: `GET /v1/client/allocation/<id>/exec` over a WebSocket. What a person types arrives as JSON and
/// continues as MessagePack; what the program writes is JSON already.
extension AgentMachine {
  mutating func openSocket(_ id: HTTPRequestID, _ request: HTTPRequest) {
    let parts = request.path.split(separator: "/")
    // `/v1/job/<id>/action` names a command of the job file, which the client looks up.
    let isAction = parts.last == "action"
    let allocation = isAction ? request.query.first("allocID") ?? "" : parts.count > 3 ? String(parts[3]) : ""
    var words: [String] = []
    if let text = request.query.first("command"), let list = try? JSONValue(parsing: Array(text.utf8)) {
      words = (list.array ?? []).compactMap(\.string)
    }
    let given = request.query.first("region") ?? ""
    let options = QueryOptions(region: given.isEmpty ? settings.region : given, allowStale: true)
    var body: [UInt8] = []
    body.packMapHeader((isAction ? 6 : 4) + options.fieldCount)
    if isAction {
      body.pack("Action" as StaticString)
      body.pack(request.query.first("action") ?? "")
      body.pack("JobID" as StaticString)
      body.pack(parts.dropFirst(2).dropLast().joined(separator: "/"))
    }
    body.pack("AllocID" as StaticString)
    body.pack(allocation)
    body.pack("Cmd" as StaticString)
    body.pack(words)
    body.pack("Task" as StaticString)
    body.pack(request.query.first("task") ?? "")
    body.pack("Tty" as StaticString)
    body.pack(request.query.first("tty").flatMap(Bool.init(word:)) ?? false)
    options.encodeFields(into: &body)

    sockets[id.connection] = ExecSocket()
    let key = WebSocketKey.answer(to: request.header("sec-websocket-key") ?? "")
    let head = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    effects.outbox.send(id.connection, bytes: Array("\(head)Sec-WebSocket-Accept: \(key)\r\n\r\n".utf8))
    let context = APIContext(host: request.remote.host)
    open(.allocationsExec, body, [], HTTPStream(request: id, context: context, kind: .exec))
  }

  mutating func receiveFromSocket(_ id: ConnectionID, _ bytes: RawSpan) {
    guard var socket = sockets[id] else { return }
    sockets[id] = nil
    socket.append(bytes)
    var input: [UInt8] = []
    var end: Int?
    while end == nil, let message = socket.next() {
      switch message {
      case .text(let text): ExecSocket.translate(text, into: &input)
      case .ping(let content): effects.outbox.send(id, bytes: ExecSocket.frame(10, content))
      case .closed: end = 1000
      case .malformed: end = 1002
      }
    }
    sockets[id] = socket
    if !input.isEmpty, let source = httpAnswers.first(where: { $0.value.request.connection == id })?.key {
      switch source {
      case .server(let stream): server?.sendStream(stream, input, at: now, effects: &effects)
      case .client(let stream): client?.sendStream(stream, input, at: now.instant, effects: &effects)
      }
    }
    if let end { closeSocket(id, end, "") }
  }

  /// False: it has ended with an error.
  mutating func passOnToSocket(_ stream: inout HTTPStream) -> Bool {
    var offset = 0
    defer { stream.bytes.removeFirst(offset) }
    while offset < stream.bytes.count {
      var reader = MessagePackReader(stream.bytes.bytes, at: offset)
      guard let piece = try? StreamPiece(&reader) else { break }
      offset = reader.offset
      if let error = piece.error {
        let text = Self.failure(error.text).text
        closeSocket(stream.request.connection, (error.code ?? 500) == 500 ? 1011 : 1008, text)
        return false
      }
      if !piece.payload.isEmpty {
        effects.outbox.send(stream.request.connection, bytes: ExecSocket.frame(1, piece.payload))
      }
    }
    return true
  }

  mutating func closeSocket(_ id: ConnectionID, _ code: Int, _ reason: String) {
    guard sockets.removeValue(forKey: id) != nil else { return }
    let text = Array(reason.utf8.prefix(123))
    effects.outbox.send(id, bytes: ExecSocket.frame(8, [UInt8(code >> 8), UInt8(code & 255)] + text))
    effects.outbox.close(id)
    backlogs[id] = nil
    // Its request is abandoned, and with that the program.
    http.handleDisconnected(id, .finished, at: now.instant, effects: &effects)
  }
}
