import Base
import Client
import Glibc
import Reactor

/// A program that runs to completion in the background. Its children are killed when it exits.
final class ProgramRun {
  /// The path of the process's state file.
  private let record: String
  /// Copied from `ProcessCommand`. If set, a timeout or cancellation does not kill the process.
  private let isRelay: Bool
  private var ended: ((Result<Int, TaskFailure>, _ errors: String) -> Void)?
  private var errors: [UInt8] = []
  private var pipe: PipeEndpoint?
  private var process: RecordedProcess?
  private var timer: DelayedCall?

  private static let errorBytesMax = 1024

  /// `output` is closed here; nil discards the output. `ended` receives -1 on timeout.
  init(
    _ command: ProcessCommand, output: Int32? = nil, within limit: Interval, record: String, _ supervisor: [String],
    on loop: Loop, ended: @escaping (Result<Int, TaskFailure>, _ errors: String) -> Void
  ) throws(TaskFailure) {
    self.record = record
    self.ended = ended
    isRelay = command.isRelay
    let output = unsafe output ?? open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard output >= 0, let (reader, writer) = HostSystem.makePipe() else {
      defer { close(output) }
      throw TaskDirectory.failure("create a pipe")
    }
    pipe = PipeEndpoint(on: loop) { [weak self] in
      guard let self else { return }
      errors += $0.prefix(Self.errorBytesMax - errors.count)
    } ended: { _ in
    }
    _ = pipe?.adopt(reader)
    HostUser(named: command.user)?.takeOwnership(ofPipe: writer)
    // The shell searches `PATH` for the program.
    var request = ProcessRequest(
      record: record, program: "/bin/sh",
      arguments: ["sh", "-c", "exec \"$@\"", "sh", command.program] + command.arguments,
      output: output, errors: writer)
    if command.program.isAbsolutePath {
      request.program = command.program
      request.arguments = [command.program] + command.arguments
    }
    request.user = command.user
    request.directory = command.directory
    request.network = command.network
    request.environment = command.environment.map { "\($0.name)=\($0.value)" }
    do throws(LoopError) {
      try loop.start(request, supervisor: supervisor) { self.started($0, on: loop) }
    } catch {
      pipe?.close()
      throw TaskFailure(.driver, "\(error)")
    }
    timer = DelayedCall(on: loop, after: limit) { [weak self] in self?.timeOut(on: loop) }
  }

  /// A socket pair whose reading end does not block.
  static func makeSocketPair() -> (reader: Int32, writer: Int32)? {
    var ends: [Int32] = [-1, -1]
    let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
    guard unsafe socketpair(AF_UNIX, kind, 0, &ends) == 0 else { return nil }
    _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
    return (ends[0], ends[1])
  }

  private func started(_ line: String, on loop: Loop) {
    guard ended != nil else { return abandon() }
    process = RecordedProcess(line, record: record, on: loop)
    guard let process else { return finish(.failure(TaskFailure(.driver, RecordedProcess.reason(line)))) }
    process.watchExit { [weak self] exit in
      self?.finish(exit.map { .success($0.code) } ?? .failure(TaskFailure(.driver, "its exit code was not recorded")))
    }
  }

  /// Kills the whole process tree. The child of `runc exec` is in another process group, and would outlive `runc`.
  private func timeOut(on loop: Loop) {
    guard !isRelay, let id = process?.id else { return finish(.success(-1)) }
    process?.close()
    loop.submitWork(in: .disk) {
      TaskUsage.kill(below: id)
    } completion: { [self] in
      finish(.success(-1))
    }
  }

  private func finish(_ result: Result<Int, TaskFailure>) {
    let ended = ended
    pipe?.readRest()
    cancel()
    ended?(result, String(decoding: errors, as: UTF8.self).split(whereSeparator: \.isNewline).joined(separator: " "))
  }

  func cancel() {
    ended = nil
    timer?.cancel()
    process?.close()
    pipe?.close()
    timer = nil
    process = nil
    pipe = nil
    abandon()
  }

  /// Like `cancel`, but also kills the program's descendants in other process groups. Blocks.
  func cancelAtShutdown() {
    if !isRelay { Self.killWithChildren(record) }
    cancel()
  }

  private func abandon() {
    if isRelay { unsafe unlink(record) } else { Self.kill(record) }
  }

  /// Also kills the child of `runc exec`, which is in another process group. Blocks.
  static func killWithChildren(_ record: String) {
    if case .running(let process, let start, _, _) = ProcessRecord(FileBytes.read(record) ?? ""),
      ProcessStatus(of: process)?.start == start
    {
      TaskUsage.kill(below: process)
    }
    kill(record)
  }

  static func kill(_ record: String) {
    if case .running(let process, let start, _, _) = ProcessRecord(FileBytes.read(record) ?? "") {
      HostSystem.signal(process, start: start, SIGKILL, wholeGroup: true)
    }
    unsafe unlink(record)
  }
}
