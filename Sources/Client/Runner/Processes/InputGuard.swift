import Client
import Glibc
import Reactor

/// A process that holds the standard input of an `alloc exec` open until the caller has really ended it.
///
/// A pipe also ends when its writer is killed. A program would take that for the end of its input, and might commit
/// half of a restore.
public struct InputGuard {
  /// The process reads the other end. A byte means that the input is complete.
  private let control: Int32

  private static let subcommand = "task-input-guard"

  /// `nomadd task-input-guard [RECORD]`, whose standard output is the guarded pipe. If the session breaks, it kills the
  /// program with that state file, and stays until the pipe has no reader. Returns the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    var byte: UInt8 = 0
    if unsafe read(STDIN_FILENO, &byte, 1) == 1 { return 0 }
    if let record = arguments.first { ProgramRun.killWithChildren(record) }
    // `poll` reports the loss of the last reader even if no event is requested.
    var event = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    while unsafe poll(&event, 1, -1) < 0, errno == EINTR {}
    return 0
  }

  /// Guards the pipe of `writer`, which the program with the state file `record` reads. `failed` is called if the
  /// process does not start.
  init(
    _ writer: Int32, record: String, killsProgram: Bool, _ supervisor: [String], on loop: Loop,
    failed: @escaping (String) -> Void
  ) throws(TaskFailure) {
    guard let (own, other) = ProgramRun.makeSocketPair() else { throw TaskDirectory.failure("create a pipe") }
    control = own
    let program = supervisor.first ?? ""
    var request = ProcessRequest(
      record: record + ".guard", program: program,
      arguments: [program, Self.subcommand] + (killsProgram ? [record] : []),
      output: fcntl(writer, F_DUPFD_CLOEXEC, 3), errors: unsafe open("/dev/null", O_WRONLY | O_CLOEXEC))
    request.input = other
    do throws(LoopError) {
      try loop.start(request, supervisor: supervisor) { [path = request.record] line in
        // The process ends by itself, so nobody needs to find it.
        unsafe unlink(path)
        if ProcessRecord(line) == nil { failed(RecordedProcess.reason(line)) }
      }
    } catch {
      close(own)
      throw TaskFailure(.driver, "\(error)")
    }
  }

  /// Call it once. The program sees the end of its input only with `isComplete`.
  func end(isComplete: Bool) {
    // This fails only if the process is gone, and then it does not hold the pipe either.
    if isComplete { _ = unsafe send(control, [0] as [UInt8], 1, Int32(MSG_NOSIGNAL)) }
    close(control)
  }
}
