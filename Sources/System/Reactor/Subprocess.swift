import Base
import CSystem
import Glibc

/// A child of this process: the one way in which the agent starts a program. A process that must outlive the agent is
/// started by the supervisor (`Loop.start`), which is such a child.
public struct Subprocess: Sendable {
  private let id: Int32

  /// Starts `command[0]`, which is searched in `PATH`. `environment` is added to the agent's, as `NAME=value`. The
  /// caller keeps ownership of the descriptors; -1 is `/dev/null`. A detached child has a session of its own. It finds
  /// `files` at `MemoryFile.path(at:)`.
  ///
  /// The caller must collect the child with `wait`, `kill` or `reap`.
  public init(
    _ command: [String], environment: [String] = [], input: Int32 = -1, output: Int32 = -1, errors: Int32 = -1,
    files: [MemoryFile] = [], isDetached: Bool = false
  ) throws(LoopError) {
    guard let program = command.first else { throw LoopError(-EINVAL, "no program was given") }
    // A C string ends at a NUL, so the program would get another text than the caller has checked.
    guard !(command + environment).contains(where: { $0.utf8.contains(0) }) else {
      throw LoopError(-EINVAL, "cannot start \(program) with a NUL byte in an argument or a variable")
    }
    var words: [UnsafeMutablePointer<CChar>?] = unsafe command.map { unsafe strdup($0) }
    var variables: [UnsafeMutablePointer<CChar>?] = unsafe environment.map { unsafe strdup($0) }
    var next = unsafe environ
    while let entry = unsafe next.pointee {
      unsafe variables.append(strdup(entry))
      unsafe next += 1
    }
    unsafe words.append(nil)
    unsafe variables.append(nil)
    // swift-format-ignore
    defer { for unsafe word in unsafe words + variables { unsafe free(word) } }
    // These copies lie above all numbers that the child gets, so that putting one in place closes no other.
    let count: Int32 = Int32(3 + files.count)
    let copies: [Int32] = files.map { fcntl($0.descriptor, F_DUPFD_CLOEXEC, count) }
    defer { for copy in copies { close(copy) } }
    guard !copies.contains(-1) else { throw LoopError(-EMFILE, "cannot start \(program)") }
    id = unsafe csystem_spawn(words, variables, [input, output, errors] + copies, count, isDetached ? 1 : 0)
    guard id > 0 else { throw LoopError(id, "cannot start \(program)") }
  }

  /// Blocks until the child exits, and returns its exit code, or 128 plus the signal. Nil if it still runs after
  /// `limit`.
  public func wait(within limit: Interval) -> Int32? {
    // Without a pidfd, which old kernels lack, this merely sleeps.
    var end = pollfd(fd: csystem_open_process(id), events: Int16(POLLIN), revents: 0)
    unsafe poll(&end, 1, Int32(clamping: limit.nanoseconds / 1_000_000))
    if end.fd >= 0 { close(end.fd) }
    var status: Int32 = 0
    let ended = unsafe waitpid(id, &status, WNOHANG)
    if ended == 0 { return nil }
    // The low seven bits of the status are the fatal signal, or 0 after a normal exit.
    return ended < 0 ? -1 : status & 0x7f == 0 ? status >> 8 : 128 + status & 0x7f
  }

  /// Blocks until the child exits, and returns its exit code. Calls `check` twenty times a second; if that throws,
  /// `end` must collect the child.
  func wait(checking check: () throws -> Void, orElse end: (Subprocess) -> Void) throws -> Int32 {
    while true {
      if let code = wait(within: .milliseconds(50)) { return code }
      do { try check() } catch {
        end(self)
        throw error
      }
    }
  }

  /// Kills the child, and blocks until it is gone. Precondition: `wait` has not returned its exit code.
  public func kill() {
    Glibc.kill(id, SIGKILL)
    while waitpid(id, nil, 0) < 0, errno == EINTR {}
  }

  /// Like `kill` for a detached child, together with the processes that it has started.
  func killGroup() {
    Glibc.kill(-id, SIGKILL)
    kill()
  }

  /// Sends SIGINT to a detached child, so that it can clean up, and then kills what is left of its process group.
  func interrupt(within limit: Interval) {
    Glibc.kill(id, SIGINT)
    if wait(within: limit) == nil { killGroup() } else { Glibc.kill(-id, SIGKILL) }
  }

  /// Reaps the child in the background when it exits, and discards its exit code.
  public func reap(on loop: Loop) {
    var watch: ProcessWatch?
    let collect = { [weak loop] in
      waitpid(id, nil, WNOHANG)
      if let watch = watch.take() { loop?.removeShutDownHooks(of: ObjectIdentifier(watch)) }
    }
    watch = ProcessWatch(id, start: csystem_process_start(id), on: loop, ended: collect)
    guard let owner = watch else { return collect() }
    loop.atShutDown(for: owner) { watch.take()?.close() }
  }
}
