import Foundation
import HTTP

@testable import nomad

/// Runs our command against answers that a test has written down.
final class ScriptedAgent {
  /// By the path and its decoded query. Other reads find nothing, and a prefix that is no ID is refused.
  var answers: [String: JSONValue]
  /// Takes precedence over `answers`, for responses that are not JSON.
  var respond: (OutgoingRequest) -> HTTPResponse? = { _ in nil }
  /// Paths that the token may not read.
  var refused: Set<String> = []
  /// Whether every filter is a syntax error, as some are to an older Nomad.
  var refusesFilters = false
  /// What a WebSocket sends before it is closed.
  var messages: [String] = []
  /// What the command finds in its environment, and passes on to the programs that it starts.
  var variables = ["NOMAD_CLI_SHOW_HINTS": "0"]
  /// The folder in which the command runs.
  var directory = LocalSystem.real.currentDirectory
  /// The path and query of each request of the last command, decoded.
  private(set) var requests: [String] = []
  /// The path and query of the last WebSocket.
  private(set) var upgraded = ""
  /// The requests that change something, with their bodies.
  private(set) var writes: [(target: String, body: JSONValue)] = []
  private(set) var output = ""
  private(set) var errors = ""

  init(_ answers: [String: JSONValue]) { self.answers = answers }

  /// With `typed`, the command runs in a terminal, and that is the answer to its question; its output is
  /// piped if `isOutputPiped`. Otherwise the answer is `piped`.
  @discardableResult
  func run(_ line: String, input: String = "", typed: String? = nil, piped: String? = nil, isOutputPiped: Bool = false)
    -> Int32
  {
    let console = Console(isLive: false, input: { typed ?? piped })
    console.isInputTerminal = typed != nil
    console.hasNoWaiting = { piped == "n" }
    var system = LocalSystem.real
    system.currentDirectory = directory
    system.standardInput = { Array(input.utf8) }
    system.terminalSize = { typed == nil || isOutputPiped ? nil : TerminalSize(rows: 40, columns: 200) }
    system.runWebSocket = { [self] request, _, handle in
      upgraded = request.target
      for message in messages where handle(.message(Array(message.utf8))) == nil { return }
      _ = handle(.closed(reason: ""))
    }
    let variables = variables
    system.environment = { variables }
    system.start = { words throws(SystemError) in try ChildProgram(words, environment: variables) }
    (writes, requests, upgraded) = ([], [], "")
    let code = Dispatcher(
      commands: Dispatcher.allCommands, console: console, environment: { variables[$0] },
      transport: { [self] request, sink in
        var response = respond(request) ?? answer(request)
        guard response.status == 200, let sink else { return response }
        sink(response.body)
        response.body = []
        return response
      }, system: system
    ).run(line.split(separator: " ").map(String.init))
    output = console.output
    errors = console.errors
    return code
  }

  private func answer(_ request: OutgoingRequest) -> HTTPResponse {
    func response(_ status: Int, _ text: String) -> HTTPResponse {
      HTTPResponse(status: status, headers: [], body: Array(text.utf8))
    }
    let target = (request.target.replacing("+", with: " ").removingPercentEncoding ?? "")
      .replacing(#/[?&]namespace=default/#, with: "")
    requests.append(target)
    if refused.contains(String(target.prefix { $0 != "?" })) { return response(403, "Permission denied") }
    if refusesFilters, target.contains("filter=") { return response(400, "failed to read filter expression") }
    if request.method != "GET", !target.hasSuffix("/plan") {
      writes.append((target, (try? JSONValue(parsing: request.body ?? [])) ?? .null))
    }
    if let known = answers[target] { return response(200, known.text()) }
    if target.contains(#/^/v1/(nodes|allocations)\?prefix=.*[g-z]/#) { return response(500, "Invalid UUID") }
    return response(200, request.method == "GET" ? "[]" : "{}")
  }
}
