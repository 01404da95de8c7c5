import Base
import Client
import Glibc
import HTTP
import Reactor

/// A program that a user runs in a task. Output becomes the JSON objects of Nomad's `alloc exec`.
///
/// Its streams are polled every few milliseconds instead of being watched, so an unread stream simply waits. Without a
/// terminal, each is a pipe, because a socket cannot be opened as `/dev/stdout`.
final class ExecSession {
  /// Called with the number of input bytes that have been passed on or dropped.
  var consumed: (Int) -> Void = { _ in }
  /// The task of an `alloc exec`.
  var task: TaskID?
  /// Whether the end of standard output is still to be sent as soon as it comes, for a half-closed connection.
  private var announcesOutputEnd: Bool
  private var hasOutputEnded = false
  private let loop: Loop
  private let record: String
  private let send: ([UInt8]) -> Bool
  private let ended: (FileFailure?) -> Void
  /// The agent's ends of stdout (or the terminal's master side) and of stderr; -1 once closed.
  private var main: Int32 = -1
  private var errors: Int32 = -1
  /// A terminal takes its input through `main` instead.
  private var inputWriter: Int32 = -1
  private var inputGuard: InputGuard?
  private let hasTerminal: Bool
  private let isRelay: Bool
  private var input: [UInt8] = []
  private var isInputEnded = false
  private var isPaused = false
  private var isClosed = false
  private var process: RecordedProcess?
  private var hasExited = false
  private var hasTaskEnded = false
  private var exitCode: Int?
  private var timer: DelayedCall?
  private var delay = ExecSession.pollDelayMin

  private static let pollDelayMin = Interval.milliseconds(2)
  private static let pollDelayMax = Interval.milliseconds(50)
  /// The character that a terminal turns into EOF.
  private static let controlD: UInt8 = 4
  private static let chunkBytes = 32 << 10
  /// The limit on reads per turn of the loop, since a program can write faster than it is read.
  private static let chunksPerTurnMax = 16

  /// Without `takesInput`, standard input ends at once.
  init(
    _ command: ProcessCommand, hasTerminal: Bool, takesInput: Bool = true, record: String, _ supervisor: [String],
    on loop: Loop,
    send: @escaping ([UInt8]) -> Bool, ended: @escaping (FileFailure?) -> Void
  ) throws(TaskFailure) {
    self.loop = loop
    self.record = record
    self.send = send
    self.ended = ended
    self.hasTerminal = hasTerminal
    isRelay = command.isRelay
    announcesOutputEnd = command.halfCloses
    isInputEnded = !takesInput
    let streams = hasTerminal ? try Self.openTerminal(for: command.user) : try Self.openPipes(for: command)
    main = streams.main
    errors = streams.errors
    inputWriter = streams.input?.writer ?? -1
    for descriptor in [main, errors, inputWriter] where descriptor >= 0 {
      _ = fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | O_NONBLOCK)
    }
    // The shell searches `PATH` for the program. A new session that opens the terminal becomes its owner.
    let script = hasTerminal ? "exec \"$@\" <>\(streams.name) >&0 2>&0" : "exec \"$@\""
    var request = ProcessRequest(
      record: record, program: "/bin/sh",
      arguments: ["sh", "-c", script, "sh", command.program] + command.arguments, output: streams.output,
      errors: streams.errorOutput)
    request.input = streams.input?.reader
    request.network = command.network
    request.user = command.user
    request.directory = command.directory
    request.environment = command.environment.map { "\($0.name)=\($0.value)" }
    if hasTerminal { request.environment.append("TERM=xterm") }
    unsafe unlink(record)
    do throws(TaskFailure) {
      // A terminal needs no guard, because it hangs up.
      if takesInput, !hasTerminal {
        inputGuard = try InputGuard(inputWriter, record: record, killsProgram: !isRelay, supervisor, on: loop) {
          [weak self] in self?.fail("failed to start command: \($0)")
        }
      }
    } catch {
      for case let descriptor? in [request.input, request.output, request.errors] { Glibc.close(descriptor) }
      closeStreams()
      throw error
    }
    do throws(LoopError) {
      try loop.start(request, supervisor: supervisor) { self.started($0) }
    } catch {
      closeStreams()
      throw TaskFailure(.driver, "\(error)")
    }
  }

  /// `main` and `errors` are the agent's ends, `output` and `errorOutput` the program's. `name` is the terminal's path.
  private struct Streams {
    var main: Int32
    var errors: Int32 = -1
    var output: Int32
    var errorOutput: Int32
    var name = ""
    var input: (reader: Int32, writer: Int32)?
  }

  private static func openPipes(for command: ProcessCommand) throws(TaskFailure) -> Streams {
    let pipes = (0..<3).compactMap {
      $0 == 1 && command.halfCloses ? ProgramRun.makeSocketPair() : HostSystem.makePipe()
    }
    guard pipes.count == 3 else {
      let failure = TaskDirectory.failure("create a pipe")
      for descriptor in pipes.flatMap({ [$0.reader, $0.writer] }) { Glibc.close(descriptor) }
      throw failure
    }
    if let owner = HostUser(named: command.user) { for pipe in pipes { owner.takeOwnership(ofPipe: pipe.reader) } }
    return Streams(
      main: pipes[1].reader, errors: pipes[2].reader, output: pipes[1].writer, errorOutput: pipes[2].writer,
      input: pipes[0])
  }

  /// `TIOCSPTLCK` and `TIOCGPTN`
  private static let unlockTerminal: UInt = 0x4004_5431
  private static let terminalNumber: UInt = 0x8004_5430

  private static func openTerminal(for user: String) throws(TaskFailure) -> Streams {
    let main = unsafe open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC)
    guard main >= 0 else { throw TaskDirectory.failure("open a terminal") }
    var isLocked: Int32 = 0
    var number: Int32 = 0
    guard unsafe ioctl(main, unlockTerminal, &isLocked) == 0, unsafe ioctl(main, terminalNumber, &number) == 0 else {
      let failure = TaskDirectory.failure("open a terminal")
      Glibc.close(main)
      throw failure
    }
    let path = "/dev/pts/\(number)"
    if !user.isEmpty, let entry = unsafe getpwnam(user) { _ = unsafe chown(path, entry.pointee.pw_uid, gid_t.max) }
    let output = unsafe open(path, O_RDWR | O_NOCTTY | O_CLOEXEC)
    let errors = fcntl(output, F_DUPFD_CLOEXEC, 3)
    guard output >= 0, errors >= 0 else {
      let failure = TaskDirectory.failure("open \(path)")
      for descriptor in [main, output, errors] where descriptor >= 0 { Glibc.close(descriptor) }
      throw failure
    }
    return Streams(main: main, output: output, errorOutput: errors, name: path)
  }

  // MARK: Lifecycle

  private func started(_ line: String) {
    process = RecordedProcess(line, record: record, on: loop)
    guard let process else {
      ProgramRun.kill(record)
      return finish(FileFailure(500, "failed to start command: \(RecordedProcess.reason(line))"))
    }
    guard !isClosed else {
      if isRelay { return kill() }
      loop.submitWork(in: .disk) { [id = process.id] in
        TaskUsage.kill(below: id)
      } completion: { [self] in
        kill()
      }
      return
    }
    process.watchExit { [weak self] in
      guard let self else { return }
      hasExited = true
      exitCode = $0?.code
      pollSoon()
    }
    if hasTaskEnded { endWithTask() }
    poll()
  }

  /// Kills the program, as the end of a container would. The reader still gets its output and its exit code.
  func endWithTask() {
    hasTaskEnded = true
    guard !isClosed, !hasExited, let id = process?.id else { return }
    loop.submitWork(in: .disk) {
      TaskUsage.kill(below: id)
    } completion: { [self] in
      if !isClosed, !hasExited { process?.signal(SIGKILL, wholeGroup: true) }
    }
  }

  func take(_ input: ExecInput) {
    self.input += input.data
    if input.isEnd { isInputEnded = true }
    if hasTerminal, input.rows > 0, input.columns > 0 {
      var size = winsize(ws_row: input.rows, ws_col: input.columns, ws_xpixel: 0, ws_ypixel: 0)
      _ = unsafe ioctl(main, UInt(TIOCSWINSZ), &size)
    }
    pollSoon()
  }

  /// Resumes sending output once the reader has caught up.
  func resume() {
    isPaused = false
    pollSoon()
  }

  /// Ends the session and kills the program, because the reader has disconnected.
  func close() {
    isClosed = true
    timer?.cancel()
    closeStreams()
    kill()
  }

  /// Like `close`, but also kills the program's descendants, to which runc forwards no signals.
  func closeWithChildren() {
    guard !isClosed, !hasExited, !isRelay, let id = process?.id else { return close() }
    // Nothing more is sent, and the streams stay open so that the program does not exit before its children are found.
    isClosed = true
    loop.submitWork(in: .disk) {
      TaskUsage.kill(below: id)
    } completion: { [self] in
      close()
    }
  }

  /// Like `closeWithChildren`, but blocks, because an agent that shuts down runs no more work or timers.
  func closeAtShutdown() {
    if !hasExited, !isRelay, let id = process?.id { TaskUsage.kill(below: id) }
    close()
  }

  private func pollSoon() {
    delay = Self.pollDelayMin
    if process != nil, !isClosed { schedule() }
  }

  private func schedule() {
    timer?.cancel()
    timer = DelayedCall(on: loop, after: delay) { [weak self] in self?.poll() }
  }

  /// Transfers pending data, and checks whether the program has exited.
  private func poll() {
    guard !isClosed else { return }
    var madeProgress = writeInput()
    var chunks = 0
    while !isPaused, !isClosed, chunks < Self.chunksPerTurnMax, readChunk() {
      madeProgress = true
      chunks += 1
    }
    guard !isClosed else { return }
    if isPaused { return }
    if chunks == Self.chunksPerTurnMax { return pollSoon() }
    if let exitCode { return exit(exitCode) }
    if hasExited { return finish(FileFailure(500, "exit code unknown")) }
    if announcesOutputEnd, hasOutputEnded {
      announcesOutputEnd = false
      isPaused = !send(Array(#"{"stdout":{"close":true}}"#.utf8))
    }
    delay = madeProgress ? Self.pollDelayMin : min(delay + delay, Self.pollDelayMax)
    schedule()
  }

  private func exit(_ code: Int) {
    var names = ["stdout"]
    if !hasTerminal { names.append("stderr") }
    for name in names { _ = send(Array("{\"\(name)\":{\"close\":true}}".utf8)) }
    let result = code == 0 ? "{}" : "{\"exit_code\":\(code)}"
    _ = send(Array("{\"exited\":true,\"result\":\(result)}".utf8))
    finish(nil)
  }

  private func finish(_ failure: FileFailure?) {
    guard !isClosed else { return }
    close()
    ended(failure)
  }

  private func fail(_ reason: String) {
    guard !isClosed else { return }
    closeWithChildren()
    ended(FileFailure(500, reason))
  }

  private func kill() {
    unsafe unlink(record)
    guard let process else { return }
    process.close()
    guard !isRelay else { return }
    // A runtime forwards this to its child; the supervisor then kills whatever is left of the session.
    process.signal(SIGTERM, wholeGroup: true)
    var killTimer: DelayedCall?
    killTimer = DelayedCall(on: loop, after: .seconds(1)) { [record] in
      process.signal(SIGKILL, wholeGroup: true)
      unsafe unlink(record)
      // Capturing the timer in its own callback keeps it alive until it fires. This breaks that cycle.
      if killTimer != nil { killTimer = nil }
    }
  }

  // MARK: Streams

  private func writeInput() -> Bool {
    guard main >= 0 else { return false }
    var offset = 0
    while offset < input.count {
      let count = unsafe input.withUnsafeBytes {
        let start = unsafe $0.baseAddress.map { unsafe $0 + offset }
        let count = min(Self.chunkBytes, $0.count - offset)
        return unsafe write(hasTerminal ? main : inputWriter, start, count)
      }
      if count > 0 {
        offset += count
      } else {
        // The program will read no more input.
        if errno != EAGAIN, errno != EINTR { offset = input.count }
        break
      }
    }
    if offset > 0 {
      input.removeFirst(offset)
      consumed(offset)
    }
    if isInputEnded, input.isEmpty {
      isInputEnded = false
      if hasTerminal { input = [Self.controlD] } else { closeInput(isComplete: true) }
      return true
    }
    return offset > 0
  }

  /// Returns false if there is nothing to read.
  private func readChunk() -> Bool {
    let hasOutput = forward(main, "stdout")
    let hasErrors = !isPaused && forward(errors, "stderr")
    return hasOutput || hasErrors
  }

  private func forward(_ descriptor: Int32, _ name: String) -> Bool {
    guard descriptor >= 0 else { return false }
    var buffer = [UInt8](repeating: 0, count: Self.chunkBytes)
    let count = unsafe buffer.withUnsafeMutableBytes { unsafe read(descriptor, $0.baseAddress, $0.count) }
    if count == 0, descriptor == main { hasOutputEnded = true }
    guard count > 0 else { return false }
    let data = Base64.encode(Array(buffer[..<count]).bytes)
    isPaused = !send(Array("{\"\(name)\":{\"data\":\"\(data)\"}}".utf8)) || isPaused
    return true
  }

  private func closeInput(isComplete: Bool) {
    inputGuard.take()?.end(isComplete: isComplete)
    if inputWriter >= 0 { Glibc.close(inputWriter) }
    inputWriter = -1
  }

  private func closeStreams() {
    for descriptor in [main, errors] where descriptor >= 0 { Glibc.close(descriptor) }
    main = -1
    errors = -1
    closeInput(isComplete: false)
  }
}
