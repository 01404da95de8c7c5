import Flags
import HTTP

/// `nomad alloc logs`.
enum AllocationLogsCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "logs"], synopsis: "Streams the logs of a task",
      usage: "[options] <allocation> <task>", help: "Prints a task's logs.",
      options: AllocationLookup.jobOptions + TailOptions.options + [
        Option(.task, .string, "<name>", "Task name."), Option(.stdout, help: "Print stdout (the default)."),
        Option(.stderr, help: "Print stderr."), JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard !call.arguments.isEmpty else {
      return call.failWithUsage(call.flags.bool(.job) ? "A job ID is required" : "An allocation ID is required")
    }
    guard call.arguments.count <= 2 else { return call.failWithUsage("This command takes one or two arguments") }
    guard let client = call.client(), let allocation = target(client, call) else { return 1 }
    let wanted = (output: call.flags.bool(.stdout), errors: call.flags.bool(.stderr))
    if wanted.output, wanted.errors { return call.fail("Unable to support both stdout and stderr") }
    var task = AllocationCommands.taskName(call)
    if task.isEmpty {
      guard let only = AllocationLookup.onlyTask(allocation, prefix: "Failed to validate task: ", call) else {
        return 1
      }
      task = only
    }
    let tail = TailOptions(call.flags)
    if tail.follows { exitQuietlyOnInterrupt() }
    let log = LogRequest(allocation: allocation, task: task, tail: tail, client: client, call: call)
    // When following, show both logs, each on the matching standard stream.
    guard tail.follows, !wanted.output, !wanted.errors else { return log.print(wanted.errors ? .errors : .output) }
    var code: Int32 = 0
    call.system.concurrently({ code = log.print(.output) }, { _ = log.print(.errors, to: .error) })
    return code
  }

  /// The allocation that the first argument names.
  static func target(_ client: APIClient, _ call: Invocation) -> AllocationView? {
    let argument = call.arguments[0]
    return call.flags.bool(.job)
      ? AllocationLookup.find(ofJob: argument, client, call) : AllocationLookup.find(argument, client, call)
  }
}

private struct LogRequest {
  enum Stream: String {
    case output = "stdout"
    case errors = "stderr"
  }

  let allocation: AllocationView
  let task: String
  let tail: TailOptions
  let client: APIClient
  let call: Invocation

  func print(_ stream: Stream, to target: StandardStream = .output) -> Int32 {
    let console = call.console
    var frames = StreamFrames()
    var isFirst = true
    func show(_ part: [UInt8]) {
      let content = frames.content(of: part)
      if content.isEmpty { return }
      console.writeRaw(isFirst ? tail.trimmed(content) : content, to: target)
      isFirst = false
    }
    let query: [Parameter] = [
      ("follow", "\(tail.follows)"), ("offset", "\(tail.isTail ? tail.bytes : 0)"),
      ("origin", tail.isTail || tail.follows ? "end" : "start"), ("task", task), ("type", stream.rawValue),
    ]
    return call.attempt("Failed to read \(stream.rawValue) file: error reading file") {
      let path = "/v1/client/fs/logs/\(allocation.id.percentEncoded())"
      let node = try NodeClient(of: allocation, client)
      let response = try node.send(path, query, sink: tail.follows ? show : nil)
      if !tail.follows { show(response.body) }
      return 0
    }
  }
}

/// `nomad alloc fs`.
enum FilesCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "fs"], synopsis: "Inspect the contents of an allocation directory",
      usage: "[options] <allocation> <path>", help: "Lists a directory of an allocation, or prints a file.",
      options: AllocationLookup.jobOptions + TailOptions.options + [
        Option(.capitalH, help: "Print sizes in bytes."),
        Option(.stat, help: "Show file metadata instead of its contents."),
        JobCommands.verbose,
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard !call.arguments.isEmpty else {
      return call.failWithUsage(call.flags.bool(.job) ? "A job ID is required" : "An allocation ID is required")
    }
    guard call.arguments.count <= 2 else {
      return call.failWithUsage("This command takes one or two arguments: <allocation> [<path>]")
    }
    guard let client = call.client(), let allocation = AllocationLogsCommand.target(client, call) else { return 1 }
    let path = call.arguments.count > 1 ? call.arguments[1] : "/"
    let id = allocation.id.percentEncoded()
    do throws(ClientError) {
      let file = try client.get("/v1/client/fs/stat/\(id)", [("path", path)], as: FileInfoView.self)
      if call.flags.bool(.stat) {
        call.console.print(table([file], withContentType: true, call))
      } else if file.isDir {
        let files = try client.list("/v1/client/fs/ls/\(id)", [("path", path)], of: FileInfoView.self)
        call.console.print(table(files, withContentType: false, call))
      } else {
        try printFile(path, size: file.size, allocation, client, call)
      }
      return 0
    } catch {
      return call.fail(error.text)
    }
  }

  private static func table(_ files: [FileInfoView], withContentType: Bool, _ call: Invocation) -> String {
    let rows = files.map { file in
      let size = UInt64(clamping: file.size)
      return [
        file.fileMode, call.flags.bool(.capitalH) ? "\(size)" : binarySize(size),
        file.modTime?.text ?? "",
      ] + (withContentType ? [file.contentType] : []) + [file.name + (file.isDir ? "/" : "")]
    }
    let header = ["Mode", "Size", "Modified Time"] + (withContentType ? ["Content Type"] : []) + ["Name"]
    return nomad.table([header] + rows)
  }

  private static func printFile(
    _ path: String, size: Int64, _ allocation: AllocationView, _ client: APIClient, _ call: Invocation
  ) throws(ClientError) {
    let id = allocation.id.percentEncoded()
    let tail = TailOptions(call.flags)
    let node = try NodeClient(of: allocation, client)
    let console = call.console
    if tail.follows {
      exitQuietlyOnInterrupt()
      var frames = StreamFrames()
      let (offset, origin) = tail.isTail ? (tail.bytes, "end") : (0, "start")
      let query = [("path", path), ("offset", "\(offset)"), ("origin", origin)]
      _ = try node.send("/v1/client/fs/stream/\(id)", query) { console.writeRaw(frames.content(of: $0)) }
    } else if tail.isTail {
      let offset = max(size, Int64(tail.bytes)) - Int64(tail.bytes)
      let query = [("path", path), ("offset", "\(offset)"), ("limit", "-1")]
      let body = try node.send("/v1/client/fs/readat/\(id)", query).body
      console.writeRaw(tail.trimmed(try content(body, of: path)))
    } else {
      console.writeRaw(try content(node.send("/v1/client/fs/cat/\(id)", [("path", path)]).body, of: path))
    }
  }

  /// Returns `body`, unless it is a client's refusal to open `path`. As in Nomad, `cat` and `readat` send that with the
  /// status 200, so only its text shows it.
  static func content(_ body: [UInt8], of path: String) throws(ClientError) -> [UInt8] {
    let refusals = [
      "Reading secret file prohibited: \(path)", "Reading private file prohibited: \(path)",
      "file \"\(path)\" is not a regular file", "open \(path): Permission denied",
    ]
    guard let refusal = refusals.first(where: { body.elementsEqual($0.utf8) }) else { return body }
    throw ClientError(text: refusal)
  }
}
