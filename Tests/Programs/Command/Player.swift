import Foundation
import HTTP

@testable import nomad

/// Runs our command and plays the recorded answers back to it.
final class Player {
  let recording: Recording
  private(set) var output = ""
  private(set) var errors = ""
  private(set) var exitCode: Int32 = 0
  /// Requests that Nomad's command did not make, or made in a different order.
  private(set) var strayRequests: [String] = []

  private var unused: [JSONValue]
  private let console: Console
  /// What had been printed when the recorded command was interrupted.
  private var interrupted: (output: String, errors: String)?

  static let server = "127.41.0.1"

  init(_ recording: Recording) {
    self.recording = recording
    unused = Self.throughTheAgent(recording.exchanges)
    var lines = (recording.value["stdin"]?.string ?? "").split(separator: "\n").map(String.init)
    console = Console(
      isLive: false, isTerminal: recording.hasTerminal, input: { lines.isEmpty ? nil : lines.removeFirst() })
    console.isInputTerminal = recording.hasTerminal
  }

  /// For a WebSocket, Nomad's command looks the node up and dials it. Ours asks the agent that it was given.
  private static func throughTheAgent(_ exchanges: [JSONValue]) -> [JSONValue] {
    guard case .object(var exec)? = exchanges.last, let path = exec["path"]?.string,
      path.contains("/exec?") || path.contains("/action?")
    else { return exchanges }
    exec["path"] = .string(path.replacing("&region=global", with: ""))
    exec["host"] = nil
    let before = exchanges.dropLast()
    return (before.last?["path"]?.string?.hasPrefix("/v1/node/") == true ? before.dropLast() : before) + [.object(exec)]
  }

  func run(in directory: URL) {
    var variables = ["NOMAD_ADDR": "http://\(Self.server):4646", "NOMAD_CLI_SHOW_HINTS": "0"]
    for member in recording.value["env"]?.object?.members ?? [] { variables[member.name] = member.value.string }
    let now = (recording.value["now"]?.integer ?? 0) * 1_000_000
    let input = Array((recording.value["stdin"]?.string ?? "").utf8)
    let folder = directory.path
    let system = LocalSystem(
      now: { now }, pause: { _ in },
      concurrently: { first, second in
        first()
        second()
      }, terminalSize: { [recording] in recording.hasTerminal ? TerminalSize(rows: 40, columns: 200) : nil },
      runWebSocket: { [self] request, kind, handle throws(TransportError) in
        try runWebSocket(
          request, input: kind == .none ? [] : input, readsInput: kind != .none && !recording.hasTerminal, handle)
      }, standardInput: { input }, environment: { variables }, currentDirectory: folder,
      start: { [self] words throws(SystemError) in try start(words) },
      startWatched: { [self] words throws(SystemError) in try start(words) })
    let dispatcher = Dispatcher(
      commands: Dispatcher.allCommands, console: console, environment: { variables[$0] },
      transport: { [self] request, sink throws(TransportError) in try answer(request, sink) }, system: system)
    let code = dispatcher.run(recording.arguments)
    exitCode = interrupted == nil ? code : 130
    output = (interrupted?.output ?? console.output).replacingOccurrences(of: folder, with: "/jobs")
    errors = (interrupted?.errors ?? console.errors).replacingOccurrences(of: folder, with: "/jobs")
    strayRequests += unused.map { "not asked: \($0["method"]?.string ?? "") \($0["path"]?.string ?? "")" }
  }

  /// Simulates the programs that print or open something. The silent ones really run.
  private func start(_ words: [String]) throws(SystemError) -> any StoppableProgram {
    struct Ended: StoppableProgram {
      let code: Int32
      func setDeadline(seconds: Int64) {}
      func terminate() {}
      func wait(milliseconds: Int) -> Int32? { code }
    }
    switch words {
    case ["/bin/sh", "-c", "echo held"]:
      console.print("held")
      return Ended(code: 0)
    case ["/bin/sh", "-c", "sh -c"]:
      console.error("sh: 0: -c requires an argument")
      return Ended(code: 2)
    case _ where words[0] == "/bin/sh":
      return Ended(code: try ChildProgram(words, environment: [:]).wait(milliseconds: 60_000) ?? -1)
    default: throw SystemError(text: "exec: \"\(words[0])\": executable file not found in $PATH")
    }
  }

  /// Acts as the server side of a WebSocket and compares what the command sends.
  private func runWebSocket(
    _ request: OutgoingRequest, input: [UInt8], readsInput: Bool, _ handle: (WebSocketEvent) -> [String]?
  ) throws(TransportError) {
    let frames = try take(request)["frames"]?.array ?? []
    let texts = frames.compactMap(\.array).filter { $0.count > 2 }
    var sent = handle(.connected) ?? []
    if !input.isEmpty { sent += handle(.input(input)) ?? [] }
    if readsInput { sent += handle(.inputEnded) ?? [] }
    let wanted = texts.filter { $0[0].string == ">" && $0[1].integer == 1 }.compactMap { $0[2].string }
    if sent != wanted { strayRequests.append("sent \(sent) instead of \(wanted)") }
    for frame in texts where frame[0].string == "<" {
      let isClosing = frame[1].integer == 8
      let event: WebSocketEvent =
        isClosing
        ? .closed(reason: frame.last?.string ?? "") : .message(Array((frame[2].string ?? "").utf8))
      if handle(event) == nil { return }
    }
  }

  private func answer(_ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse {
    // The recordings are of Nomad's agents, which do not know these paths.
    if ["/v1/overview", "/v1/history/"].contains(where: request.target.hasPrefix) { return HTTPResponse(status: 404) }
    if isOurOwn(request) { return HTTPResponse(status: 200, headers: [], body: Array("[]".utf8)) }
    let exchange = try take(request)
    guard let status = exchange["status"]?.integer else { throw interrupt() }
    if let send = exchange["send"] { compare(send, request) }
    var headers: [HTTPHeader] = []
    for (name, key) in [("X-Nomad-Index", "index"), ("X-Nomad-NextToken", "next")] {
      if let value = exchange[key] { headers.append(HTTPHeader(name, value.string ?? value.text())) }
    }
    let text = exchange["body"]?.text() ?? exchange["text"]?.string ?? "null"
    let response = HTTPResponse(status: Int(status), headers: headers, body: Array(text.utf8))
    if status == 200, let sink { sink(response.body) }
    return response
  }

  /// Whether this is a read that Nomad's command never makes. No recording names anything by its name, and none
  /// has the answers from which our warnings are made.
  private func isOurOwn(_ request: OutgoingRequest) -> Bool {
    if request.method == "GET", request.timeouts.read == ImpactWarnings.timeouts.read { return true }
    guard request.method == "GET", !unused.contains(where: { $0["path"]?.string == request.target }) else {
      return false
    }
    // A verb asks whether its first word is an application.
    if ["status", "ui"].contains(recording.arguments[0]), request.target.hasPrefix("/v1/jobs?per_page=") {
      return true
    }
    let takesAllocation = ["alloc", "logs", "fs", "exec", "alloc-status", "status"].contains(recording.arguments[0])
    return request.target.contains("filter=Name+")
      || (takesAllocation && request.target.contains(#/^/v1/job/[^/]+/allocations/#))
  }

  /// Finds the recorded answer to a request.
  private func take(_ request: OutgoingRequest) throws(TransportError) -> JSONValue {
    let host = request.address.host == Self.server ? nil : request.address.host
    if interrupted != nil { throw TransportError(text: "interrupted") }
    if !["http", "https"].contains(request.address.scheme) {
      throw TransportError(text: "unsupported protocol scheme \"\(request.address.scheme)\"")
    }
    // Nomad's agents ignore this parameter.
    let target = request.target.replacing("&until_exit=true", with: "")
    let position = unused.firstIndex {
      $0["method"]?.string == request.method && $0["path"]?.string == target && $0["host"]?.string == host
    }
    guard let position else {
      if recording.isInterrupted { throw interrupt() }
      if host == nil { strayRequests.append("asked: \(request.method) \(request.target)") }
      throw TransportError(
        text: "dial tcp \(request.address.authority): connect: connection refused", code: .connectionFailed)
    }
    if position > 0, recording.isOrdered { strayRequests.append("too early: \(request.method) \(request.target)") }
    return unused.remove(at: position)
  }

  private func interrupt() -> TransportError {
    interrupted = (console.output, console.errors)
    return TransportError(text: "interrupted")
  }

  /// The job is not compared: the job file tests do that.
  private func compare(_ wanted: JSONValue, _ request: OutgoingRequest) {
    guard case .object(var sent)? = try? JSONValue(parsing: request.body ?? []) else {
      return strayRequests.append("no body: \(request.target)")
    }
    sent["Job"] = nil
    sent.members.removeAll { $0.name == "Job" }
    if case .object(var submission)? = sent["Submission"] {
      submission.members.removeAll { $0.name == "Source" }
      sent["Submission"] = .object(submission)
    }
    let real = wanted.significant
    let ours = JSONValue.object(sent).significant
    if real != ours { strayRequests.append("sent to \(request.target): \(ours.text()) instead of \(real.text())") }
  }
}

extension JSONValue {
  /// Drops members with their type's zero value, which Go programs may or may not omit.
  var significant: JSONValue {
    switch self {
    case .object(let object):
      let members = object.members.map { JSONObject.Member(name: $0.name, value: $0.value.significant) }
      return .object(JSONObject(members: members.filter { !$0.value.isZero }))
    case .array(let elements): return .array(elements.map(\.significant))
    default: return number.map { .number($0) } ?? self
    }
  }

  private var isZero: Bool {
    switch self {
    case .null, .bool(false), .string(""): true
    case .array(let elements): elements.isEmpty
    case .object(let object): object.members.isEmpty
    default: number == 0
    }
  }
}
