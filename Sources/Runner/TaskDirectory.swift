import Base
import Client
import Glibc
import Workload

/// The directories of one allocation below `<data_dir>/alloc`:
///
///     <allocation>/alloc/{data,logs,tmp}      shared by its tasks
///     <allocation>/<task>/{local,secrets,tmp} of each task
struct TaskDirectory {
  let allocation: String
  let task: String

  init(_ root: String, _ id: TaskID) {
    allocation = "\(root)/\(id.allocation)"
    task = "\(allocation)/\(id.task)"
  }

  var logs: String { "\(allocation)/alloc/logs" }

  /// Makes what is missing, and writes the task's files.
  func build(_ files: [TaskSpecification.File]) throws(TaskFailure) {
    try Self.make(allocation, mode: 0o755, isShared: false)
    for path in ["alloc", "alloc/data", "alloc/logs", "alloc/tmp"] { try Self.make("\(allocation)/\(path)") }
    try Self.make(task)
    for path in ["local", "secrets"] { try Self.make("\(task)/\(path)") }
    try Self.make("\(task)/tmp", mode: 0o1777)
    for file in files { try write(file) }
  }

  /// The task may run as any user; the parent directory restricts access.
  private static func make(_ path: String, mode: mode_t = 0o777, isShared: Bool = true) throws(TaskFailure) {
    if unsafe mkdir(path, mode) != 0 {
      guard errno == EEXIST else { throw failure("make \(path)") }
      return
    }
    // Restore the bits that the umask cleared.
    guard unsafe chmod(path, mode) == 0 else { throw failure("make \(path)") }
    if isShared, getuid() == 0 { _ = unsafe chown(path, nobody, nobody) }
  }

  private static let nobody: uid_t = 65534

  /// Below the task's directory, whatever the job says.
  private func write(_ file: TaskSpecification.File) throws(TaskFailure) {
    let parts = file.path.split(separator: "/").filter { $0 != "." }
    guard let name = parts.last, !parts.contains("..") else {
      throw TaskFailure(.setup, "file \"\(file.path)\" escapes the task directory")
    }
    var directory = task
    for part in parts.dropLast() {
      directory += "/\(part)"
      if unsafe mkdir(directory, 0o755) != 0, errno != EEXIST { throw Self.failure("make \(directory)") }
      // A task that ran before could have put a link here.
      guard !Self.isLink(directory) else {
        throw TaskFailure(.setup, "file \"\(file.path)\" escapes the task directory")
      }
    }
    let path = "\(directory)/\(name)"
    unsafe unlink(path)
    let descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, file.permissions)
    guard descriptor >= 0 else { throw Self.failure("write \(path)") }
    defer { close(descriptor) }
    guard fchmod(descriptor, file.permissions) == 0, FileBytes.write(file.bytes, to: descriptor) else {
      throw Self.failure("write \(path)")
    }
  }

  private static func isLink(_ path: String) -> Bool {
    var status = stat()
    return unsafe lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFLNK
  }

  static func failure(_ operation: String) -> TaskFailure {
    TaskFailure(.setup, "cannot \(operation): \(reason)", isFinal: false)
  }

  /// What `errno` says.
  static var reason: String { unsafe String(cString: strerror(errno)) }

  // MARK: Whole allocations

  /// Moves what outlives an allocation into the next one's directory.
  static func moveData(in root: String, from: AllocationID, to: AllocationID, tasks: [String]) {
    for task in tasks {
      // What fails here shows when the task starts.
      do throws(TaskFailure) { try TaskDirectory(root, TaskID(allocation: to, task: task)).build([]) } catch { return }
    }
    for path in ["alloc/data"] + tasks.map({ "\($0)/local" }) {
      let old = "\(root)/\(from)/\(path)"
      let new = "\(root)/\(to)/\(path)"
      // Only an empty directory can be replaced, so nothing is lost.
      if unsafe access(old, F_OK) == 0 { unsafe rename(old, new) }
    }
  }
}

enum FileBytes {
  /// False: see `errno`.
  static func write(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
    var offset = 0
    while offset < bytes.count {
      let count = unsafe bytes.withUnsafeBytes {
        unsafe Glibc.write(descriptor, $0.baseAddress.map { unsafe $0 + offset }, bytes.count - offset)
      }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { return false }
      offset += count
    }
    return true
  }

  /// Nil if it cannot be read, or is larger.
  static func readAll(_ path: String, maximum: Int = 64 << 20) -> [UInt8]? {
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 64 << 10)
    while bytes.count <= maximum {
      let count = unsafe buffer.withUnsafeMutableBytes { unsafe Glibc.read(descriptor, $0.baseAddress, $0.count) }
      if count < 0, errno == EINTR { continue }
      guard count >= 0 else { return nil }
      if count == 0 { return bytes }
      bytes += buffer[..<count]
    }
    return nil
  }

  /// For records that the next run of the agent reads. What fails only costs accuracy.
  static func replace(_ path: String, with bytes: [UInt8]) {
    let descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { return }
    _ = write(bytes, to: descriptor)
    close(descriptor)
  }

  static func read(_ path: String, maximum: Int = 64 << 10) -> String? {
    readAll(path, maximum: maximum).map { String(decoding: $0, as: UTF8.self) }
  }
}
