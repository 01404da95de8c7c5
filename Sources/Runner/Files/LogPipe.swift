import Base
import Client
import Glibc
import Reactor

/// Carries one output stream of a process to its log files.
///
/// It is a named pipe that the process also holds open for reading, so it stays open while the agent is down and the
/// next agent can resume. The kernel buffers 64 KiB; then the writer blocks.
final class LogPipe {
  private let path: String
  private let loop: Loop
  private let makeFile: () -> LogFile
  private var endpoint: PipeEndpoint?

  private final class Sink {
    var file: LogFile
    init(_ file: consuming LogFile) { self.file = file }
  }

  init(path: String, on loop: Loop, _ makeFile: @escaping () -> LogFile) {
    self.path = path
    self.loop = loop
    self.makeFile = makeFile
  }

  /// Starts reading, and returns the write end for the process.
  func open() throws(TaskFailure) -> Int32 {
    if unsafe mkfifo(path, 0o600) != 0, errno != EEXIST { throw TaskDirectory.failure("create \(path)") }
    let writer = unsafe Glibc.open(path, O_RDWR | O_NOFOLLOW | O_CLOEXEC)
    guard writer >= 0 else { throw TaskDirectory.failure("open \(path)") }
    resume()
    return writer
  }

  /// Resumes reading; without a writer there is nothing to read.
  func resume() {
    let sink = Sink(makeFile())
    let reader = unsafe Glibc.open(path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC)
    guard reader >= 0 else { return }
    let endpoint = PipeEndpoint(on: loop) {
      sink.file.append($0)
    } ended: { _ in
    }
    if endpoint.adopt(reader) { self.endpoint = endpoint } else { endpoint.close() }
  }

  /// The process has exited: drains the pipe.
  func finish() {
    endpoint?.readRest()
    close()
    unsafe unlink(path)
  }

  /// The process continues without a reader.
  func close() {
    endpoint?.close()
    endpoint = nil
  }
}
