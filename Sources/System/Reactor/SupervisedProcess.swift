import Base
import CLibUV
import CSupervisor
import CSystem
import Glibc

/// What to run, and where its output goes.
public struct ProcessRequest: Sendable {
  /// The file that keeps the process's PID and exit code while the agent is down.
  public var record: String
  /// The user to run as; empty for the agent's user.
  public var user = ""
  /// The working directory of the process.
  public var directory = "/"
  /// An absolute path.
  public var program: String
  /// The whole `argv`, beginning with the name of the program.
  public var arguments: [String]
  /// `NAME=value`
  public var environment: [String] = []
  /// The path of a network namespace; empty: the agent's.
  public var network = ""
  /// If set, the program is a runtime that detaches from the task, and writes the task's PID to this file.
  public var pidFile = ""
  /// The cgroup directories that the process joins, unless it is a runtime. When it exits, the remaining processes in
  /// `memory` are killed.
  public var groups = (memory: "", cpu: "")
  /// The descriptor for standard output. `Loop.start` closes it, and also `errors` and `input`.
  public var output: Int32
  /// The file descriptor that becomes the standard error of the process.
  public var errors: Int32
  /// The descriptor for standard input; nil means `/dev/null`.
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
  /// Starts a process that outlives the agent. All processes whose records share a directory have the same supervisor
  /// as their parent, which records their exit codes. If none is running yet, the command `supervisor` starts it, and
  /// must call `runSupervisor`. `started` gets a record line, or `failed ` and the reason, or an empty string if the
  /// supervisor has died.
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
      // Break the retain cycle that has kept the endpoint alive until now.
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

  /// Asks the supervisor of the record `path` to copy a named pipe to a log in `directory`, even while the agent is
  /// down. The caller keeps ownership of all descriptors. The output also goes to the pipe that a container sends to
  /// `mailbox`.
  ///
  /// Returns a connection, on which the caller sends a byte when the task has ended. The supervisor responds with
  /// `done` when the log is complete. If it is killed, the connection closes without a response.
  public func copy(
    pipe: Int32, at path: String, to directory: Int32, _ log: TaskLog.Layout, mailbox: Int32?, supervisor: [String]
  ) throws(LoopError) -> Int32 {
    let arguments = [log.name, "\(log.filesMax)", "\(log.bytesMax)"]
    // An empty program marks a request to copy a log. Its descriptor fields carry the pipe and the directory.
    var request = ProcessRequest(record: path, program: "", arguments: arguments, output: pipe, errors: directory)
    request.input = mailbox
    return try send(request, to: supervisor)
  }

  /// The name contains a hash of what tasks inherit, so that new tasks get a new supervisor after an upgrade or a
  /// change of the systemd unit. It is cached, because the hash takes ninety system calls and each start makes three
  /// requests.
  private static let supervisorName = "supervisor.\(String(supervisor_inheritance(), radix: 16))"

  /// Returns the connection that the response comes on.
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
    let devNull = unsafe open("/dev/null", O_RDONLY | O_CLOEXEC)
    guard devNull >= 0 else { throw LoopError(-errno, "cannot open /dev/null") }
    defer { Glibc.close(devNull) }
    let files = [input, request.input ?? devNull, request.output, request.errors]
    let name = Self.supervisorName
    var listener: Int32 = -1
    let connection = unsafe supervisor_send(directory, name, files, &listener)
    defer { if listener >= 0 { Glibc.close(listener) } }
    guard connection >= 0 else { throw LoopError(connection, "cannot reach the task supervisor") }
    // We get a listening socket only if no supervisor runs yet; a new one takes it as standard input.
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

/// Reports the exit of a process, which need not be a child of this one.
@safe public final class ProcessWatch {
  private let handle: UnsafeMutablePointer<uv_poll_t>
  private let descriptor: Int32
  private let ended: () -> Void
  private var isClosed = false

  /// Nil if the process is gone or cannot be watched. `start` distinguishes it from a later process with the same PID.
  public init?(_ process: Int32, start: UInt64, on loop: Loop, ended: @escaping () -> Void) {
    descriptor = csystem_open_process(process)
    self.ended = ended
    guard descriptor >= 0 else { return nil }
    // Check the start time after opening the pidfd, so that the PID cannot be reused in between.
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
  /// A pipe that no child inherits by accident. Both ends block. Returns nil and sets `errno` on failure.
  public static func makePipe() -> (reader: Int32, writer: Int32)? {
    var ends: [Int32] = [-1, -1]
    guard unsafe uv_pipe(&ends, 0, 0) == 0 else { return nil }
    return (ends[0], ends[1])
  }

  /// Creates the socket, open to all users, on which a container passes the descriptor of its engine's pipe. Returns
  /// nil and sets `errno` on failure.
  public static func makeMailbox(_ name: String, in directory: Int32) -> Int32? {
    let mailbox = unsafe supervisor_mailbox(directory, name)
    return mailbox >= 0 ? mailbox : nil
  }

  /// Sends a signal to a process if its start time is `start`, which guards against PID reuse.
  @discardableResult
  public static func signal(_ process: Int32, start: UInt64, _ number: Int32, wholeGroup: Bool = false) -> Bool {
    guard process > 1, csystem_process_start(process) == start else { return false }
    return kill(wholeGroup ? -process : process, number) == 0
  }

  /// Lets a thread run on these cores only. Returns 0 or an errno.
  public static func setAffinity(of thread: Int32, to cores: [UInt16]) -> Int32 {
    unsafe -csystem_set_affinity(thread, cores, cores.count)
  }

  /// Writes the file system of an open file to the disk. Returns 0, or -1 and sets `errno`.
  public static func syncFileSystem(of descriptor: Int32) -> Int32 { csystem_sync_file_system(descriptor) }

  /// Kills the processes of the control group with this directory.
  public static func killGroup(_ path: String) { unsafe csystem_kill_group(path) }

  /// Mounts a tmpfs, or changes the options of one. Returns 0 or an errno.
  public static func mountMemory(at path: String, options: String, isMounted: Bool) -> Int32 {
    unsafe -csystem_mount_memory(path, options, isMounted ? 1 : 0)
  }

  /// Detaches the mount lazily, without following a symbolic link. Errors are ignored.
  public static func unmount(_ path: String) { unsafe csystem_unmount(path) }

  /// Moves the process into a new mount namespace with slave propagation: it receives the host's mounts, and the host
  /// does not see its own. Sets `errno` on failure.
  public static func enterOwnMounts() -> Bool { csystem_enter_own_mounts() == 0 }

  /// Makes a mount and all mounts in it read-only, in one step. Sets `errno` on failure, to `ENOSYS` before Linux 5.12.
  public static func makeMountsReadOnly(_ path: String) -> Bool { unsafe csystem_make_mounts_read_only(path) == 0 }

  /// Sets whether the kernel follows symbolic links in a mount and in all mounts in it. Sets `errno` on failure, to
  /// `ENOSYS` before Linux 5.14.
  public static func setMounts(at path: String, followLinks: Bool) -> Bool {
    unsafe csystem_set_mounts_follow_links(path, followLinks ? 1 : 0) == 0
  }

  /// Moves this process, which must have one thread, into the mount namespace of another. Sets `errno` on failure.
  public static func enterMounts(of process: Int32) -> Bool { csystem_enter_mounts_of(process) == 0 }

  /// Ties each mount of this process, which must have one thread, to its parent, unless the host has no user
  /// namespaces. Sets `errno` on failure.
  public static func lockMounts() -> Bool { csystem_lock_mounts() == 0 }

  /// Deletes a directory with all that is in it. Does not follow links or leave the file system; blocks.
  public static func removeTree(_ path: String) { unsafe csystem_remove_tree(path) }
}
