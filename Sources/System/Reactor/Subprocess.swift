import Base
import CSystem
import Glibc

/// A child of this process: the one way in which the agent starts a program. A process that must outlive the agent is
/// started by the supervisor (`Loop.start`), which is such a child.
public struct Subprocess: Sendable {
  private let id: Int32

  /// Starts `command[0]`, which is searched in `PATH`. `environment` is added to the agent's, as `NAME=value`. The
  /// caller keeps ownership of the descriptors; -1 is `/dev/null`. A detached child has a session of its own.
  ///
  /// The caller must collect the child with `wait`, `kill` or `reap`.
  public init(
    _ command: [String], environment: [String] = [], input: Int32 = -1, output: Int32 = -1, errors: Int32 = -1,
    isDetached: Bool = false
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
    id = unsafe csystem_spawn(words, variables, [input, output, errors], isDetached ? 1 : 0)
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

  /// Kills the child, and blocks until it is gone. Precondition: `wait` has not returned its exit code.
  public func kill() {
    Glibc.kill(id, SIGKILL)
    while waitpid(id, nil, 0) < 0, errno == EINTR {}
  }

  /// Like `kill` for a detached child, together with the processes that it has started.
  fileprivate func killGroup() {
    Glibc.kill(-id, SIGKILL)
    kill()
  }

  /// Sends SIGINT to a detached child, so that it can clean up, and then kills what is left of its process group.
  public func interrupt(within limit: Interval) {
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

/// A short run of a program that may read a request and print a response. Blocks, so use it on the thread pool.
public struct ProgramCall: Sendable {
  /// Whether the exit code was 0.
  public private(set) var isSuccess = false
  /// The exit code, or 128 plus the signal; nil unless the program ended by itself.
  public private(set) var exitCode: Int32?
  /// The program's standard output; 64 KiB at most, unless the caller allows more.
  public private(set) var output: [UInt8] = []
  /// The program's standard error, or the reason why it did not run to completion.
  public private(set) var errors = ""

  private static let byteCountMax = 64 << 10
  private static let pause = Interval.milliseconds(50)

  /// The program is killed after `limit`, or when it prints too much. The other arguments are `Subprocess`'s.
  @discardableResult
  public init(
    _ command: [String], input: [UInt8] = [], environment: [String] = [], within limit: Interval = .minutes(1),
    outputBytesMax: Int = 64 << 10
  ) {
    // Standard input, output and error, as files in memory.
    let files = [input, [], []].map { (bytes: [UInt8]) in unsafe csystem_memory_file(bytes, bytes.count) }
    defer { for file in files where file >= 0 { close(file) } }
    do throws(LoopError) {
      if let code = files.first(where: { $0 < 0 }) { throw LoopError(code, "cannot create a file in memory") }
      let child = try Subprocess(
        command, environment: environment, input: files[0], output: files[1], errors: files[2])
      var code = Int32?.none
      var left = limit
      var isOverLimit: Bool { lseek(files[1], 0, SEEK_CUR) > outputBytesMax || lseek(files[2], 0, SEEK_CUR) > 1 << 20 }
      while code == nil, left > .zero, !isOverLimit {
        code = child.wait(within: Self.pause)
        left = left - Self.pause
      }
      if code == nil { child.kill() }
      if isOverLimit { throw LoopError(-EFBIG, "it has printed too much") }
      if code == nil { throw LoopError(-ETIMEDOUT, "it has not ended within \(Int(limit.seconds)) seconds") }
      exitCode = code
      isSuccess = code == 0
      output = Self.content(files[1], count: max(0, min(lseek(files[1], 0, SEEK_END), outputBytesMax)))
      errors = String(decoding: Self.content(files[2]), as: UTF8.self)
    } catch {
      errors = "\(error)"
    }
  }

  /// A longer run of a program that may print any amount. `output` stays empty, and `errors` has the end of both its
  /// streams. Its process group is killed after `limit`, or as soon as `isCancelled` returns true.
  public init(
    unattended command: [String], input: [UInt8] = [], environment: [String] = [], within limit: Interval,
    isCancelled: () -> Bool
  ) {
    let source = unsafe csystem_memory_file(input, input.count)
    let file = unsafe csystem_memory_file([UInt8](), 0)
    defer { for each in [source, file] where each >= 0 { close(each) } }
    do throws(LoopError) {
      if min(source, file) < 0 { throw LoopError(min(source, file), "cannot create a file in memory") }
      let child = try Subprocess(
        command, environment: environment, input: source, output: file, errors: file, isDetached: true)
      let end = Loop.monotonicNow() + limit
      while exitCode == nil, Loop.monotonicNow() < end, !isCancelled() {
        // The child shares the file's position.
        if lseek(file, 0, SEEK_CUR) > 1 << 20, ftruncate(file, 0) == 0 { lseek(file, 0, SEEK_SET) }
        exitCode = child.wait(within: Self.pause)
      }
      guard exitCode != nil else {
        child.killGroup()
        errors = isCancelled() ? "it was cancelled" : "it has not ended within \(Int(limit.seconds)) seconds"
        return
      }
      isSuccess = exitCode == 0
      let start = max(0, lseek(file, 0, SEEK_END) - Self.byteCountMax)
      errors = String(decoding: Self.content(file, from: start), as: UTF8.self)
    } catch {
      errors = "\(error)"
    }
  }

  private static func content(_ file: Int32, from offset: Int = 0, count: Int = byteCountMax) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    let read = unsafe pread(file, &bytes, count, offset)
    return Array(bytes.prefix(max(0, read)))
  }
}
