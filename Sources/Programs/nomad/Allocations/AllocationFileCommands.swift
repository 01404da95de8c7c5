import Flags
import HTTP

/// `nomad alloc logs`.
enum AllocationLogsCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "logs"], synopsis: "Show or follow a task's output",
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
    guard let client = call.client() else { return 1 }
    guard let allocation = AllocationLookup.target(client, call) else {
      pointToKeptLogs(client, call)
      return 1
    }
    let wanted = (output: call.flags.bool(.stdout), errors: call.flags.bool(.stderr))
    if wanted.output, wanted.errors { return call.fail("Unable to support both stdout and stderr") }
    var task = AllocationCommands.taskName(call)
    if task.isEmpty {
      guard let only = AllocationLookup.onlyTask(allocation, prefix: "Failed to validate task: ", call) else {
        return 1
      }
      task = only
    }
    let names = AllocationLookup.tasks(allocation).map { $0.name }
    if !names.isEmpty, !names.contains(task) {
      call.console.printHint("The allocation has these tasks: \(names.joined(separator: ", ")).")
    }
    let tail = TailOptions(call)
    if tail.follows { exitQuietlyOnInterrupt() }
    let log = LogRequest(allocation: allocation, task: task, tail: tail, client: client, call: call)
    // When following, show both logs, each on the matching standard stream.
    guard tail.follows, !wanted.output, !wanted.errors else { return log.print(wanted.errors ? .errors : .output) }
    var code: Int32 = 0
    call.system.concurrently({ code = log.print(.output) }, { _ = log.print(.errors, to: .error) })
    return code
  }

  /// The servers forget an allocation long before its node deletes the logs.
  private static func pointToKeptLogs(_ client: APIClient, _ call: Invocation) {
    let name = call.arguments[0]
    let isID = !call.flags.bool(.job) && name.count >= 4 && name.allSatisfy { $0.isHexDigit || $0 == "-" }
    guard let source = JobLogSearch.lastPage((isID ? "allocation" : "job", name), client)?.sources.first else { return }
    let namespace = source.namespace == "default" ? "" : "-namespace=\(source.namespace) "
    let selection =
      isID ? "-alloc=\(source.allocationID.prefix(8)) \(source.jobID.shellQuoted)" : "-all \(name.shellQuoted)"
    call.console.printHint("The hosts still have output: nomad logs \(namespace)\(selection)".withoutControls())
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
    call.attempt("Failed to read \(stream.rawValue) file: error reading file") {
      let node = try NodeClient(of: allocation, client)
      let lines = try tail.fetchLines { count throws(ClientError) in
        var content: [UInt8] = []
        try read(stream, offset: count, follows: false, node) { content += $0 }
        return content
      }
      if let lines, !tail.follows {
        call.console.writeRaw(lines, to: target)
        return 0
      }
      // The log may have grown since its lines were measured, so start a little earlier and trim again.
      let offset = lines.map { $0.count + 1024 } ?? (tail.isTail ? tail.bytes : 0)
      var isFirst = true
      try read(stream, offset: offset, follows: tail.follows, node) { content in
        call.console.writeRaw(isFirst ? tail.trimmed(content) : content, to: target)
        isFirst = false
      }
      return 0
    }
  }

  private func read(
    _ stream: Stream, offset: Int, follows: Bool, _ node: NodeClient, into sink: @escaping ([UInt8]) -> Void
  ) throws(ClientError) {
    var query: [Parameter] = [
      ("follow", "\(follows)"), ("offset", "\(offset)"), ("origin", tail.isTail || follows ? "end" : "start"),
      ("task", task), ("type", stream.rawValue),
    ]
    if follows { query.append(("until_exit", "true")) }
    try node.readFrames("/v1/client/fs/logs/\(allocation.id.percentEncoded())", query, into: sink)
  }
}

extension NodeClient {
  /// Passes the content of a stream of frames to `sink` as it arrives.
  fileprivate func readFrames(
    _ path: String, _ query: [Parameter], into sink: @escaping ([UInt8]) -> Void
  ) throws(ClientError) {
    var frames = StreamFrames()
    _ = try send(path, query) { part in
      let content = frames.content(of: part)
      if !content.isEmpty { sink(content) }
    }
  }
}

/// `nomad alloc fs`.
enum FilesCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["alloc", "fs"], synopsis: "List and read an allocation's files",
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
    guard let client = call.client(), let allocation = AllocationLookup.target(client, call) else { return 1 }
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
    let tail = TailOptions(call)
    let node = try NodeClient(of: allocation, client)
    let file = RemoteFile(id: allocation.id.percentEncoded(), path: path, size: max(0, size), node: node)
    let console = call.console
    let lines = try tail.fetchLines { count throws(ClientError) in
      var content: [UInt8] = []
      try file.read(last: count) { content += $0 }
      return content
    }
    if tail.follows {
      exitQuietlyOnInterrupt()
      let (offset, origin) = tail.isTail ? (lines?.count ?? tail.bytes, "end") : (0, "start")
      try file.stream([("offset", "\(offset)"), ("origin", origin)]) { console.writeRaw($0) }
    } else if let lines {
      console.writeRaw(lines)
    } else {
      try file.read(last: tail.isTail ? tail.bytes : nil) { console.writeRaw($0) }
    }
  }
}

/// A file in an allocation's directory.
private struct RemoteFile {
  /// The allocation's ID, encoded for a URL.
  let id: String
  let path: String
  let size: Int64
  let node: NodeClient

  /// A longer body is no error message, even one that quotes the longest path.
  private static let errorBytesMax = 16 << 10

  /// Passes the file, or its last `count` bytes, to `sink`.
  ///
  /// As in Nomad, `cat` and `readat` send an error in place of the content, with the status 200. So a short body is
  /// held back, and if it may be an error, the file is read again with `stream`, which is slower but has a true status.
  func read(last count: Int?, into sink: @escaping ([UInt8]) -> Void) throws(ClientError) {
    let offset = count.map { max(0, size - Int64($0)) } ?? 0
    let range: [Parameter] = count == nil ? [] : [("offset", "\(offset)"), ("limit", "-1")]
    var held: [UInt8] = []
    var received: Int64 = 0
    let response = try node.send("/v1/client/fs/\(count == nil ? "cat" : "readat")/\(id)", [("path", path)] + range) {
      held += $0
      received += Int64($0.count)
      guard received > Self.errorBytesMax else { return }
      sink(held)
      held = []
    }
    let expected = size - offset
    if received > Self.errorBytesMax {
      if received < expected { throw ClientError(text: "read \(path): got only \(received) of \(expected) bytes") }
    } else if received == expected, response.headers.first(named: "content-length") == nil {
      // An error may happen to have the file's size, but it is sent whole, with a declared length.
      sink(held)
    } else {
      try stream([("offset", "\(offset)"), ("origin", "start"), ("follow", "false")], into: sink)
    }
  }

  func stream(_ query: [Parameter], into sink: @escaping ([UInt8]) -> Void) throws(ClientError) {
    try node.readFrames("/v1/client/fs/stream/\(id)", [("path", path)] + query, into: sink)
  }
}
