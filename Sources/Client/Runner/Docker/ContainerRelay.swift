import Base
import Descriptors
import Glibc
import HTTP

/// A process that stands in for a program in a container, with the same streams and exit code. This makes running a
/// command in a container the same as running it in any other task.
///
/// No engine ends such a program when its connection closes. So the relay kills it, with its children, as soon as
/// nobody reads the relay's standard error any more. That also happens when the agent is killed.
///
/// Without a command, the program is the container's own: the relay starts the container, and removes it at the end.
public struct ContainerRelay {
  private let engine: BlockingEngine
  private let hasTerminal: Bool

  /// The agent runs itself with this subcommand, the socket, the container, `true` for a terminal, and the command.
  public static let subcommand = "container-exec"
  private static let cannotRunExitCode: Int32 = 126
  private static let chunkBytes = 32 << 10
  private static let resizeMilliseconds: Int32 = 200
  private static let inspectionMilliseconds: Int32 = 100
  /// How many times to ask the engine for the PID of an abandoned program that is still starting.
  private static let killAttemptsMax = 100

  /// Runs a command in a container and returns its exit code, or 126 after printing why it could not. `arguments` are
  /// the engine's socket, the container, `true` for a terminal, and then the command.
  public static func run(_ arguments: [String]) -> Int32 {
    signal(SIGPIPE, SIG_IGN)
    // Closing the terminal sends SIGHUP.
    signal(SIGHUP, SIG_IGN)
    do throws(HTTPRequestFailure) {
      guard arguments.count >= 3 else {
        throw HTTPRequestFailure(status: 0, text: "\(subcommand) is for internal use only")
      }
      return try ContainerRelay(engine: BlockingEngine(socket: arguments[0]), hasTerminal: arguments[2] == "true")
        .execute(Array(arguments[3...]), in: arguments[1])
    } catch {
      _ = Descriptor.writeAll(Array("\(error.text)\n".utf8), to: STDERR_FILENO)
      return Self.cannotRunExitCode
    }
  }

  private func execute(_ words: [String], in container: String) throws(HTTPRequestFailure) -> Int32 {
    let body: JSONValue = [
      "AttachStdin": true, "AttachStdout": true, "AttachStderr": true, "Tty": .bool(hasTerminal),
      "Cmd": .array(words.map(JSONValue.string)),
    ]
    let ownsContainer = words.isEmpty
    var path = "/containers/\(container)"
    if !ownsContainer { path = "/exec/" + (try engine.sendRequest("POST", path + "/exec", body)?["Id"]?.string ?? "") }
    // If this fails, the agent removes the container.
    defer { if ownsContainer { _ = try? engine.sendRequest("DELETE", path + "?force=1&v=1") } }
    func end() throws(HTTPRequestFailure) {
      if ownsContainer { _ = try engine.sendRequest("POST", path + "/kill") } else { try kill(path, in: container) }
    }
    guard !Self.isAbandoned(within: 0) else { return Self.cannotRunExitCode }
    let filters = #"{"container":["\#(container)"],"event":["create"]}"#
    let events = try engine.send("GET", "/events?filters=\(filters.percentEncoded())", .none, headers: [])
    let upgrade = [HTTPHeader("Connection", "Upgrade"), HTTPHeader("Upgrade", "tcp")]
    let stream =
      ownsContainer
      ? try engine.send("POST", path + "/attach?stream=1&stdin=1&stdout=1&stderr=1", .none, headers: upgrade)
      : try engine.send("POST", path + "/start", ["Detach": false, "Tty": .bool(hasTerminal)], headers: upgrade)
    var head: [UInt8] = []
    while !head.suffix(4).elementsEqual("\r\n\r\n".utf8), head.count < Self.chunkBytes,
      let byte = Self.read(stream, 1).first
    {
      head.append(byte)
    }
    let status = String(decoding: head.prefix { $0 != 0x0D }, as: UTF8.self)
    guard status.contains(" 101") || status.contains(" 200") else {
      throw HTTPRequestFailure(status: 0, text: "the engine failed to start the command: \(status)")
    }
    if ownsContainer { _ = try engine.sendRequest("POST", path + "/start") }
    var isInputOpen = true
    let isOutputWhole = relay(stream, path, isInputOpen: &isInputOpen)
    // The engine turns a closed connection into the end of the input, which a program that could not be killed must
    // not see.
    defer { if isInputOpen, !hasTerminal { Self.discardUntilEnd(stream) } }
    var eventParser: HTTPClient? = HTTPClient()
    var pause: Int32 = 0
    while !Self.isAbandoned(within: pause) {
      let description = try engine.sendRequest("GET", path + "/json")
      let state = ownsContainer ? description?["State"] : description
      guard isOutputWhole, !Self.isCut(events, &eventParser) else {
        if state?["Running"]?.bool == true { try end() }
        throw HTTPRequestFailure(status: 0, text: "the connection to the engine broke, so the output may be incomplete")
      }
      if state?["Running"]?.bool != true {
        return Int32(clamping: state?["ExitCode"]?.integer ?? Int64(Self.cannotRunExitCode))
      }
      pause = Self.inspectionMilliseconds
    }
    try end()
    return 128 + SIGKILL
  }

  /// Whether a subscription to events was cut off, which means that the engine has exited since it began.
  ///
  /// A program's output has no end mark, and a restarted Podman still reports the exit code. So nothing else tells a
  /// broken stream from a complete one. `parser` becomes nil if the engine refuses or ends the subscription in order.
  private static func isCut(_ events: Int32, _ parser: inout HTTPClient?) -> Bool {
    var event = pollfd(fd: events, events: Int16(POLLIN), revents: 0)
    while parser != nil, unsafe poll(&event, 1, 0) > 0 {
      let chunk = read(events)
      if chunk.isEmpty { return true }
      var offset = 0
      if (try? parser?.parse(chunk.bytes, from: &offset)) != nil { parser = nil }
    }
    return false
  }

  private static func discardUntilEnd(_ stream: Int32) {
    var event = pollfd(fd: stream, events: Int16(POLLIN), revents: 0)
    repeat { unsafe poll(&event, 1, -1) } while !read(stream).isEmpty
  }

  /// Detects that the reader of standard error has gone. `poll` reports a hangup even if no event is requested.
  private static var callerHangupEvent: pollfd { pollfd(fd: STDERR_FILENO, events: 0, revents: 0) }

  private static func isAbandoned(within milliseconds: Int32) -> Bool {
    var event = callerHangupEvent
    return unsafe poll(&event, 1, milliseconds) > 0
  }

  /// The engine's PIDs may be from another PID namespace, so only processes in the container's cgroup are killed.
  private func kill(_ path: String, in container: String) throws(HTTPRequestFailure) {
    for _ in 0..<Self.killAttemptsMax {
      let state = try engine.sendRequest("GET", path + "/json")
      let id = state?["Pid"]?.integer.flatMap { Int32(exactly: $0) } ?? 0
      if id > 1 {
        if state?["Running"]?.bool == true { TaskUsage.kill(below: id, in: container) }
        return
      }
      usleep(UInt32(Self.inspectionMilliseconds) * 1000)
    }
  }

  /// Runs until the output ends or the caller is gone. Input never blocks, because the program may be waiting for its
  /// output to be read. Returns whether the output has ended, and not within a frame.
  private func relay(_ stream: Int32, _ path: String, isInputOpen: inout Bool) -> Bool {
    var mode = termios()
    if hasTerminal, unsafe tcgetattr(STDIN_FILENO, &mode) == 0 {
      // The terminal in the container does the line editing.
      unsafe cfmakeraw(&mode)
      unsafe tcsetattr(STDIN_FILENO, TCSANOW, &mode)
    }
    var input = [UInt8]()
    var output = [UInt8]()
    var size = ""
    while true {
      if hasTerminal { resize(path, &size) }
      var events = [
        pollfd(fd: stream, events: Int16(input.isEmpty ? POLLIN : POLLIN | POLLOUT), revents: 0),
        pollfd(fd: isInputOpen && input.isEmpty ? STDIN_FILENO : -1, events: Int16(POLLIN), revents: 0),
        Self.callerHangupEvent,
      ]
      unsafe poll(&events, 3, hasTerminal ? Self.resizeMilliseconds : -1)
      guard events[2].revents == 0 else { return false }
      if events[1].revents != 0 {
        input = Self.read(STDIN_FILENO)
        // A raw terminal ends only by hanging up.
        if input.isEmpty, hasTerminal { return false }
        isInputOpen = !input.isEmpty
        if !isInputOpen { shutdown(stream, Int32(SHUT_WR)) }
      }
      if !input.isEmpty {
        let count = unsafe Glibc.send(stream, input, input.count, Int32(MSG_DONTWAIT))
        // After EAGAIN the input is kept for a retry. After any other error it is dropped.
        input.removeFirst(count >= 0 ? count : errno == EAGAIN ? 0 : input.count)
      }
      guard events[0].revents & ~Int16(POLLOUT) != 0 else { continue }
      let chunk = Self.read(stream)
      output += chunk
      if chunk.isEmpty { return output.isEmpty }
      guard writeOutput(&output) else { return false }
    }
  }

  /// Writes and removes the complete frames; terminal output is unframed. False when the reader is gone.
  private func writeOutput(_ output: inout [UInt8]) -> Bool {
    if hasTerminal {
      defer { output = [] }
      return Descriptor.writeAll(output, to: STDOUT_FILENO)
    }
    // The 8-byte header of a frame has the stream (2 is stderr), three unused bytes, and the big-endian length.
    while output.count >= 8 {
      let end = 8 + output[4..<8].reduce(0) { $0 << 8 | Int($1) }
      guard end <= output.count else { break }
      guard Descriptor.writeAll(Array(output[8..<end]), to: output[0] == 2 ? STDERR_FILENO : STDOUT_FILENO) else {
        return false
      }
      output.removeFirst(end)
    }
    return true
  }

  private func resize(_ path: String, _ lastQuery: inout String) {
    var size = winsize()
    guard unsafe ioctl(STDIN_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_row > 0 else { return }
    let query = "h=\(size.ws_row)&w=\(size.ws_col)"
    guard query != lastQuery else { return }
    lastQuery = query
    // This fails if the program has already exited.
    _ = try? engine.sendRequest("POST", "\(path)/resize?\(query)")
  }

  /// Empty at EOF.
  static func read(_ descriptor: Int32, _ maximum: Int = chunkBytes) -> [UInt8] {
    var buffer = [UInt8](repeating: 0, count: maximum)
    let count = unsafe Glibc.read(descriptor, &buffer, maximum)
    return Array(buffer.prefix(max(0, count)))
  }
}
