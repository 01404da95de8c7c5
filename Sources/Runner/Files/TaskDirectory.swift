import Base
import Client
import Glibc
import Reactor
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

  /// Creates missing directories and writes the task's files.
  func build(_ files: [TaskSpecification.File]) throws(TaskFailure) {
    let name = String(decoding: task.utf8.dropFirst(allocation.utf8.count + 1), as: UTF8.self)
    guard !["", ".", "..", "alloc"].contains(name), !name.utf8.contains(0x2F), !name.utf8.contains(0) else {
      throw TaskFailure(.setup, "\(name.quoted) cannot be the name of a task's directory")
    }
    try Self.make(allocation, mode: 0o700, isShared: false)
    for path in ["alloc", "alloc/data", "alloc/logs", "alloc/tmp"] { try Self.make("\(allocation)/\(path)") }
    try Self.make(task, isShared: false)
    for path in ["local", "secrets"] { try Self.make("\(task)/\(path)") }
    try Self.make("\(task)/tmp", mode: 0o1777)
    // These are mounted into containers or written by the agent, so a link would expose its target.
    for path in [task, task + "/local", task + "/secrets", logs] where !FileTree.isDirectory(path) {
      throw TaskFailure(.setup, "\(path) is no longer a directory")
    }
    for file in files { try write(file) }
  }

  /// Grants access to the group of a plain process's user. Containers do not need it: their directories are mounted.
  func admit(_ user: String) throws(TaskFailure) {
    // An unknown user, or one that the agent cannot become, is reported when the process starts.
    guard getuid() == 0, !["", "root"].contains(user), let group = unsafe getpwnam(user)?.pointee.pw_gid else { return }
    let operation = "open \(allocation) to \(user)"
    var status = stat()
    guard unsafe stat(allocation, &status) == 0 else { throw Self.failure(operation) }
    // A directory has only one group, so a second group means opening it to all users.
    let isTaken = status.st_mode & S_IXGRP != 0 && status.st_gid != group
    guard unsafe isTaken || chown(allocation, .max, group) == 0,
      unsafe chmod(allocation, status.st_mode | (isTaken ? 0o005 : 0o050)) == 0
    else { throw Self.failure(operation) }
  }

  /// The task may run as any user; the allocation's directory restricts access.
  private static func make(_ path: String, mode: mode_t = 0o777, isShared: Bool = true) throws(TaskFailure) {
    if unsafe mkdir(path, mode) != 0 {
      guard errno == EEXIST else { throw failure("create \(path)") }
      return
    }
    // A running task may already have replaced it with a link.
    let descriptor = unsafe open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard descriptor >= 0 else { throw failure("create \(path)") }
    defer { close(descriptor) }
    // Restore the bits that the umask cleared.
    guard fchmod(descriptor, mode) == 0 else { throw failure("create \(path)") }
    if isShared, getuid() == 0 { _ = fchown(descriptor, nobody, nobody) }
  }

  private static let nobody: uid_t = 65534

  /// Calls `body` with a path's parent directory and name, always inside the allocation's directory. A task can create
  /// a link at any moment, so each directory is opened from its parent, and no link is followed.
  func withParent(of path: String, _ body: (Int32, String) throws(TaskFailure) -> Void) throws(TaskFailure) {
    let escape = TaskFailure(.setup, "file \"\(path)\" escapes the allocation directory")
    let parts: [String]
    do throws(FileFailure) {
      parts = try AllocationTree.parts("\(task.dropFirst(allocation.count))/\(path)").map(String.init)
    } catch {
      throw escape
    }
    // The kernel truncates a name at a NUL byte, which could turn it into "..".
    guard let name = parts.last, !path.utf8.contains(0), !parts.contains(where: { $0.utf8.contains(0x2F) })
    else { throw escape }
    let flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC
    var directory = unsafe open(allocation, flags)
    guard directory >= 0 else { throw Self.failure("open \(allocation)") }
    defer { close(directory) }
    let operation = "write \(task)/\(path)"
    for part in parts.dropLast() {
      let isNew = unsafe mkdirat(directory, part, 0o755) == 0
      guard isNew || errno == EEXIST else { throw Self.failure(operation) }
      let next = unsafe openat(directory, part, flags)
      guard next >= 0 else { throw errno == ENOTDIR || errno == ELOOP ? escape : Self.failure(operation) }
      close(directory)
      directory = next
      if isNew, fchmod(directory, 0o755) != 0 { throw Self.failure(operation) }
    }
    try body(directory, name)
  }

  /// Replaces a file atomically.
  func write(_ file: TaskSpecification.File) throws(TaskFailure) {
    try withParent(of: file.path) { directory, name throws(TaskFailure) in try write(file, as: name, in: directory) }
  }

  private func write(_ file: TaskSpecification.File, as name: String, in directory: Int32) throws(TaskFailure) {
    let operation = "write \(task)/\(file.path)"
    if !file.overwrites, unsafe faccessat(directory, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0 { return }
    let draft = ".nomad-draft"
    unsafe unlinkat(directory, draft, 0)
    let descriptor = unsafe openat(directory, draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw Self.failure(operation) }
    defer { close(descriptor) }
    var permissions = file.permissions
    if let reader = file.soleReader, let entry = unsafe getpwnam(reader) {
      let user = unsafe entry.pointee.pw_uid
      if fchown(descriptor, user, gid_t.max) == 0 { permissions = 0o600 }
    }
    guard FileBytes.write(file.bytes, to: descriptor), fchmod(descriptor, permissions) == 0,
      (file.user ?? file.group) == nil || fchown(descriptor, file.user ?? .max, file.group ?? .max) == 0,
      unsafe renameat(directory, draft, directory, name) == 0
    else { throw Self.failure(operation) }
  }

  static func failure(_ operation: String) -> TaskFailure {
    TaskFailure(.setup, "cannot \(operation): \(reason)", isFinal: false)
  }

  /// The message for `errno`.
  static var reason: String { unsafe String(cString: strerror(errno)) }

  // MARK: Whole allocations

  /// Blocks.
  static func remove(allocation path: String) {
    unmountSecrets(in: path)
    HostSystem.removeTree(path)
    // Files of rootless containers belong to subordinate users, so only the engines' tools can remove them.
    for tool in [["podman", "unshare"], ["rootlesskit"]] where getuid() != 0 && FileTree.isDirectory(path) {
      HostSystem.run(tool + ["rm", "-rf", "--one-file-system", "--", path])
    }
  }

  /// Moves an allocation's ephemeral disk into its successor's directory.
  static func moveData(in root: String, from: AllocationID, to: AllocationID, tasks: [String]) {
    for task in tasks {
      // Failures here surface when the task starts.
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
  /// Returns false and sets `errno` on failure.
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

  /// Nil if the file cannot be read or exceeds `maximum`.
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

  /// For records that the next run of the agent reads. A failure only costs accuracy.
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
