import Base
import CLibUV
import CSupervisor
import CSystem
import Glibc

/// What to run, and where its output goes.
public struct ProcessRequest: Sendable {
  /// The file that keeps the process's number and its exit code while the agent is away.
  public var record: String
  /// Empty: the agent's.
  public var user = ""
  /// The working directory of the process.
  public var directory = "/"
  /// An absolute path.
  public var program: String
  /// With the name of the program.
  public var arguments: [String]
  /// `NAME=value`
  public var environment: [String] = []
  /// The path of a network namespace; empty: the agent's.
  public var network = ""
  /// If set, the program is a runtime that leaves the task behind, with its number in this file.
  public var pidFile = ""
  /// Directories of control groups, which the process joins unless it is a runtime. The first is emptied at its end.
  public var groups = (memory: "", cpu: "")
  /// Closed when the process has them.
  public var output: Int32
  /// The file descriptor that becomes the standard error of the process.
  public var errors: Int32
  /// The descriptor of its standard input, which is closed like those; nil: `/dev/null`.
  public var input: Int32?

  public init(record: String, program: String, arguments: [String], output: Int32, errors: Int32) {
    self.record = record
    self.program = program
    self.arguments = arguments
    self.output = output
    self.errors = errors
  }
}

/// What the record file of a process says.
public enum ProcessRecord: Hashable, Sendable {
  case running(process: Int32, start: UInt64, parent: Int32, parentStart: UInt64)
  case exited(code: Int, signal: Int)

  /// Reads `running <pid> <start> <parent pid> <parent start>` or `exited <code> <signal>`. Nil for anything else, and
  /// for process IDs below 2.
  public init?(_ text: String) {
    let words = text.split { $0 == " " || $0 == "\n" }
    switch (words.first, words.count) {
    case ("running", 5):
      guard let process = Int32(words[1]), let start = UInt64(words[2]), let parent = Int32(words[3]),
        let parentStart = UInt64(words[4]), process > 1, parent > 1
      else { return nil }
      self = .running(process: process, start: start, parent: parent, parentStart: parentStart)
    case ("exited", 3):
      guard let code = Int(words[1]), let signal = Int(words[2]) else { return nil }
      self = .exited(code: code, signal: signal)
    default: return nil
    }
  }
}

extension Loop {
  /// Starts a process that outlives this one. All whose records share a directory have one parent, which keeps their
  /// exit codes; `supervisor` is the command of a program that calls `runSupervisor`, for when there is none yet.
  /// `started` gets a record, or `failed ` and the reason; nothing if the supervisor has gone.
  public func start(
    _ request: ProcessRequest, supervisor: [String], started: @escaping (String) -> Void
  ) throws(LoopError) {
    defer {
      Glibc.close(request.output)
      Glibc.close(request.errors)
      if let input = request.input { Glibc.close(input) }
    }
    let connection = try send(request, to: supervisor)
    var answer: [UInt8] = []
    var endpoint: PipeEndpoint?
    endpoint = PipeEndpoint(on: self) {
      answer += $0
    } ended: { _ in
      // The endpoint keeps these closures, and they keep it, until here.
      endpoint?.close()
      endpoint = nil
      started(String(decoding: answer, as: UTF8.self))
    }
    guard endpoint?.adopt(connection) == true else {
      endpoint?.close()
      endpoint = nil
      throw LoopError(UV_EINVAL.rawValue, "cannot read from a pipe")
    }
  }

  /// Has the supervisor of the record `path` copy a named pipe to a log in `directory`, also without this process. All
  /// descriptors stay the caller's. Returns a connection: a byte sent on it says that the task has ended, `done` comes
  /// back when the log is complete, and it closes without that if the supervisor is killed.
  /// The output also goes to the pipe that a container sends to `mailbox`.
  public func copy(
    pipe: Int32, at path: String, to directory: Int32, _ log: TaskLog.Layout, mailbox: Int32?, supervisor: [String]
  ) throws(LoopError) -> Int32 {
    let arguments = [log.name, "\(log.filesMax)", "\(log.bytesMax)"]
    var request = ProcessRequest(record: path, program: "", arguments: arguments, output: pipe, errors: directory)
    request.input = mailbox
    return try send(request, to: supervisor)
  }

  /// After an upgrade or a change of the unit, new tasks must not inherit from the old supervisor. Finding out takes
  /// ninety system calls, and each start makes three requests.
  private static let supervisorName = "supervisor.\(String(supervisor_inheritance(), radix: 16))"

  /// Returns the connection that the answer comes on.
  private func send(_ request: ProcessRequest, to supervisor: [String]) throws(LoopError) -> Int32 {
    var texts = [request.record, request.user, request.directory, request.program, request.network, request.pidFile]
    texts += [request.groups.memory, request.groups.cpu, "\(request.arguments.count)"]
    texts += request.arguments + request.environment
    let bytes = texts.flatMap { Array($0.utf8.filter { $0 != 0 }) + [0] }
    let input = unsafe bytes.withUnsafeBytes { unsafe csystem_memory_file($0.baseAddress, $0.count) }
    guard input >= 0 else { throw LoopError(input, "cannot hand over the task") }
    defer { Glibc.close(input) }
    let nameBytes = request.record.utf8.reversed().prefix { $0 != UInt8(ascii: "/") }.count
    let directory = String(decoding: request.record.utf8.dropLast(nameBytes), as: UTF8.self)
    let nothing = unsafe open("/dev/null", O_RDONLY | O_CLOEXEC)
    guard nothing >= 0 else { throw LoopError(-errno, "cannot open /dev/null") }
    defer { Glibc.close(nothing) }
    let files = [input, request.input ?? nothing, request.output, request.errors]
    let name = Self.supervisorName
    var listener: Int32 = -1
    let connection = unsafe supervisor_send(directory, name, files, &listener)
    defer { if listener >= 0 { Glibc.close(listener) } }
    guard connection >= 0 else { throw LoopError(connection, "cannot reach the task supervisor") }
    guard listener >= 0 else { return connection }
    do throws(LoopError) {
      try Subprocess(supervisor + [directory + name], input: listener, isDetached: true).reap(on: self)
    } catch {
      Glibc.close(connection)
      throw error
    }
    return connection
  }
}

/// The parent of a client's tasks: `nomadd` runs it in a process of its own, which ends after the last of them.
public func runSupervisor() -> Int32 { unsafe supervisor_main(CommandLine.arguments.last ?? "") }

/// Tells when a process has ended that need not be a child of this one.
@safe public final class ProcessWatch {
  private let handle: UnsafeMutablePointer<uv_poll_t>
  private let descriptor: Int32
  private let ended: () -> Void
  private var isClosed = false

  /// Nil: there is no such process any more. `start` tells it from a later one with the same number.
  public init?(_ process: Int32, start: UInt64, on loop: Loop, ended: @escaping () -> Void) {
    descriptor = csystem_open_process(process)
    self.ended = ended
    guard descriptor >= 0 else { return nil }
    // Checked after it was opened, so that the number cannot change hands between.
    guard csystem_process_start(process) == start else {
      Glibc.close(descriptor)
      return nil
    }
    unsafe handle = allocateHandle(uv_poll_t.self)
    guard unsafe uv_poll_init(loop.raw, handle, descriptor) == 0 else {
      unsafe handle.deallocate()
      Glibc.close(descriptor)
      return nil
    }
    unsafe handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
    unsafe uv_poll_start(handle, Int32(UV_READABLE.rawValue)) { handle, _, _ in
      let watch = unsafe Unmanaged<ProcessWatch>.fromOpaque(handle!.pointee.data).takeUnretainedValue()
      guard !watch.isClosed else { return }
      watch.close()
      watch.ended()
    }
  }

  /// Stops watching; the process is not affected. A second call does nothing.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    unsafe uv_poll_stop(handle)
    unsafe closeHandle(handle)
    Glibc.close(descriptor)
  }
}

extension HostSystem {
  /// A pipe that no child inherits by accident. Both ends block. Nil sets `errno`.
  public static func makePipe() -> (reader: Int32, writer: Int32)? {
    var ends: [Int32] = [-1, -1]
    guard unsafe uv_pipe(&ends, 0, 0) == 0 else { return nil }
    return (ends[0], ends[1])
  }

  /// Makes the socket to which a container sends the pipe to its engine, open to all users. Nil sets `errno`.
  public static func makeMailbox(_ name: String, in directory: Int32) -> Int32? {
    let mailbox = unsafe supervisor_mailbox(directory, name)
    return mailbox >= 0 ? mailbox : nil
  }

  /// Sends a signal to a process if it is still the one that was started then.
  @discardableResult
  public static func signal(_ process: Int32, start: UInt64, _ number: Int32, wholeGroup: Bool = false) -> Bool {
    guard process > 1, csystem_process_start(process) == start else { return false }
    return kill(wholeGroup ? -process : process, number) == 0
  }

  /// Lets a thread run on these cores only. Returns 0 or an errno.
  public static func setAffinity(of thread: Int32, to cores: [UInt16]) -> Int32 {
    unsafe -csystem_set_affinity(thread, cores, cores.count)
  }

  /// Kills the processes of the control group with this directory.
  public static func killGroup(_ path: String) { unsafe csystem_kill_group(path) }

  /// Mounts a tmpfs, or changes the options of one. Returns 0 or an errno.
  public static func mountMemory(at path: String, options: String, isMounted: Bool) -> Int32 {
    unsafe -csystem_mount_memory(path, options, isMounted ? 1 : 0)
  }

  /// Detaches the mount lazily, without following a symbolic link. Errors are ignored.
  public static func unmount(_ path: String) { unsafe csystem_unmount(path) }

  /// Gives the process a mount namespace that follows the host's, and that the host does not see. False sets `errno`.
  public static func enterOwnMounts() -> Bool { csystem_enter_own_mounts() == 0 }

  /// Makes a mount and all mounts in it read-only, in one step. False sets `errno`, to `ENOSYS` before Linux 5.12.
  public static func makeMountsReadOnly(_ path: String) -> Bool { unsafe csystem_make_mounts_read_only(path) == 0 }

  /// Sets whether the kernel follows symbolic links in a mount and in all mounts in it. False sets `errno`, to `ENOSYS`
  /// before Linux 5.14.
  public static func setMounts(at path: String, followLinks: Bool) -> Bool {
    unsafe csystem_set_mounts_follow_links(path, followLinks ? 1 : 0) == 0
  }

  /// Moves this process, which must have one thread, into the mount namespace of another. False sets `errno`.
  public static func enterMounts(of process: Int32) -> Bool { csystem_enter_mounts_of(process) == 0 }

  /// Deletes a directory with all that is in it. Does not follow links or leave the file system; blocks.
  public static func removeTree(_ path: String) { unsafe csystem_remove_tree(path) }
}
