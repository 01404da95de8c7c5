import Base
import Flags
import HTTP

/// `nomad alloc exec`.
enum AllocationExecCommand {
  static let terminalOptions: [Option] = [
    Option(.i, .switch, "", default: "true", "Forward standard input."),
    Option(.t, help: "Allocate a pseudo-terminal. Default: on when run from a terminal."),
    Option(
      .e, .string, "<character>", default: "~",
      "Escape character, or none. Type it and a dot at the start of a line to disconnect."),
  ]

  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "exec"], synopsis: "Run a command inside a running task",
      usage: "[options] <allocation> <command>",
      help: "Runs a command inside a task, and exits with its exit code.",
      options: AllocationLookup.jobOptions + [
        Option(.task, .string, "<name>", "Task name.")
      ] + terminalOptions, forwardsArguments: true, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    let isJob = call.flags.bool(.job)
    guard !call.arguments.isEmpty else {
      return call.failWithUsage(isJob ? "A job ID is required" : "An allocation ID is required")
    }
    var command = call.arguments.dropFirst()
    if command.first == "--" { command.removeFirst() }
    guard !command.isEmpty else { return call.failWithUsage("A command is required") }
    guard let client = call.client() else { return 1 }
    guard let allocation = AllocationLookup.target(isExact: true, client, call) else { return 1 }
    let path = "/v1/client/allocation/\(allocation.id.percentEncoded())/exec"
    return execute(Array(command), in: allocation, path, [], client, call)
  }

  /// Runs a program in a task of an allocation, and returns its exit code. With `task`, a list's stub is enough.
  static func execute(
    _ command: [String], in allocation: AllocationView, task known: String? = nil, _ path: String,
    _ parameters: [Parameter], _ client: APIClient, _ call: Invocation
  ) -> Int32 {
    var task = known ?? call.flags.string(.task)
    guard known != nil || AllocationLookup.checkTaskExists(task, allocation, call) else { return 1 }
    if task.isEmpty {
      guard let only = AllocationLookup.onlyTask(allocation, call) else { return 1 }
      task = only
    }
    let hasTerminal = call.system.terminalSize() != nil
    let wantsTerminal = call.flags.ifGiven(.t, call.flags.bool) ?? hasTerminal
    if wantsTerminal, !hasTerminal { return call.fail("failed to exec into task: not a terminal") }
    let words = JSONValue.array(command.map { .string($0) }).text()
    let query = parameters + [("task", task), ("tty", "\(wantsTerminal)"), ("command", htmlEscaped(words))]
    var session = ExecTerminal(
      console: call.console, system: call.system, hasTerminal: wantsTerminal, readsInput: call.flags.bool(.i),
      escape: call.flags.string(.e))
    // The node is not dialed directly, because it may not trust this host, and says so only after input was sent.
    do throws(TransportError) {
      try call.system.runWebSocket(client.request("GET", path, query), session.input) { session.handle($0) }
    } catch {
      return call.fail("failed to exec into task: \(error.text)")
    }
    if let failure = session.failure { return call.fail("failed to exec into task: \(failure)") }
    return session.exitCode
  }

  /// Escapes HTML characters, as Go's JSON encoder does.
  private static func htmlEscaped(_ json: String) -> String {
    json.replacing("<", with: "\\u003c").replacing(">", with: "\\u003e").replacing("&", with: "\\u0026")
  }
}

/// `nomad job action`.
enum JobActionCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "action"], synopsis: "Run one of the actions that a job defines", usage: "[options] <action>",
      help: "Runs an action defined in the job, and exits with its exit code.",
      options: [
        Option(.job, .string, "<job>", "Job ID."), Option(.group, .string, "<name>", "Task group name."),
        Option(.task, .string, "<name>", "Task name."),
        Option(.alloc, .string, "<allocation>", "Allocation ID. Default: any in the group."),
      ] + AllocationExecCommand.terminalOptions, run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    let job = call.flags.string(.job)
    let name = call.flags.string(.alloc)
    guard let action = call.arguments.first else { return call.failWithUsage("An action name is required") }
    guard !job.isEmpty else { return call.failWithUsage("A job ID is required") }
    if name.isEmpty, call.flags.string(.group).isEmpty {
      return call.failWithUsage("Choose where to run it, with -group or -alloc")
    }
    guard let client = call.client() else { return 1 }
    let found =
      name.isEmpty
      ? AllocationLookup.find(ofJob: job, isExact: true, client, call) : AllocationLookup.find(name, client, call)
    guard let allocation = found else { return 1 }
    let parameters = [
      ("action", action), ("allocID", allocation.id), ("group", allocation.taskGroup),
    ]
    let path = "/v1/job/\(job.percentEncoded())/action"
    return AllocationExecCommand.execute([], in: allocation, path, parameters, client, call)
  }
}

/// Connects the local standard streams to a program that runs in a task, over a WebSocket.
private struct ExecTerminal {
  let console: Console
  let system: LocalSystem
  let hasTerminal: Bool
  let readsInput: Bool
  let escape: String

  private(set) var exitCode: Int32 = 1
  /// The error to report when the session ends. It is set from the start, and cleared when the program exits or the
  /// user types the escape sequence.
  private(set) var failure: String? = "the connection was closed"
  private var size: TerminalSize?
  /// Recent input, used to detect the escape sequence at the start of a line.
  private var recentInput: [UInt8] = [UInt8(ascii: "\r")]

  init(console: Console, system: LocalSystem, hasTerminal: Bool, readsInput: Bool, escape: String) {
    self.console = console
    self.system = system
    self.hasTerminal = hasTerminal
    self.readsInput = readsInput
    self.escape = escape
  }

  var input: WebSocketInput { readsInput ? (hasTerminal ? .keys : .stream) : .none }

  /// Returns the messages to send to the agent, or `nil` to end the session.
  mutating func handle(_ event: WebSocketEvent) -> [String]? {
    switch event {
    case .connected: return resizeMessages() + (readsInput ? [] : [Self.message(["stdin": ["close": true]])])
    case .tick: return resizeMessages()
    case .input(let bytes):
      if hasTerminal, isEscape(bytes) {
        failure = nil
        exitCode = 0
        return nil
      }
      return resizeMessages() + [Self.message(["stdin": ["data": .string(Base64.encode(bytes.bytes))]])]
    case .inputEnded: return [Self.message(["stdin": ["close": true]])]
    case .closed(let reason):
      if !reason.isEmpty { failure = reason }
      return nil
    case .message(let bytes):
      guard let message = try? JSONValue(parsing: bytes).as(ExecMessageView.self) else { return [] }
      for (output, stream) in [(message.stdout, console.textStream), (message.stderr, .error)] {
        if let text = output.data, let data = try? Base64.decode(text) {
          console.writeRaw(data, to: stream)
        }
      }
      guard message.exited else { return [] }
      failure = nil
      exitCode = Int32(clamping: message.result.exitCode)
      return nil
    }
  }

  private static func message(_ value: JSONValue) -> String { value.text() + "\n" }

  /// Returns a message with the terminal's size if that has changed since the last call.
  private mutating func resizeMessages() -> [String] {
    guard hasTerminal, let now = system.terminalSize(), now != size else { return [] }
    size = now
    return [Self.message(["tty_size": ["height": .integer(Int64(now.rows)), "width": .integer(Int64(now.columns))]])]
  }

  private mutating func isEscape(_ bytes: [UInt8]) -> Bool {
    guard let character = escape.utf8.first, escape.utf8.count == 1 else { return false }
    recentInput = Array((recentInput + bytes).suffix(64))
    let ends = [UInt8(ascii: "\r"), UInt8(ascii: "\n")]
    return recentInput.count >= 3 && recentInput.suffix(2) == [character, UInt8(ascii: ".")]
      && ends.contains(recentInput[recentInput.count - 3])
  }
}
