import Base
import Client
import Descriptors
import Glibc
import Reactor
import Workload

/// The directories of one allocation below `<data_dir>/alloc`:
///
///     <allocation>/alloc/{data,logs,tmp}      shared by its tasks
///     <allocation>/<task>/{local,secrets,tmp} of each task
struct TaskDirectory: Sendable {
  let tree: AllocationTree
  let id: TaskID
  private var name: String { id.task }

  /// Relative to a task's directory, like all paths that a job names.
  static let logs = "../alloc/logs"

  init(_ root: String, _ id: TaskID) {
    tree = AllocationTree(root, id.allocation)
    self.id = id
  }

  /// Host paths, for programs and messages. The agent itself uses `open`.
  var allocation: String { tree.root }
  var task: String { "\(allocation)/\(name)" }

  /// Converts a path relative to the task's directory into a path in the allocation.
  func path(_ relative: String) throws(TaskFailure) -> AllocationPath {
    guard let own = AllocationPath(task: name) else {
      throw TaskFailure(.setup, "\(name.quoted) cannot be the name of a task's directory")
    }
    guard let path = own.appending(relative) else { throw Self.escape(relative) }
    return path
  }

  /// Opens a path relative to the task's directory, without following symlinks.
  func open(_ relative: String) throws(TaskFailure) -> OpenedFile {
    let path = try path(relative)
    do throws(AllocationTree.Failure) { return try tree.resolve(path, links: .refused) } catch {
      throw TaskFailure(.setup, "cannot open \(allocation)/\(path): \(error.reason)", isFinal: error == .escapes)
    }
  }

  /// Whether `place` is mounted into containers by default, and so must never be a symlink.
  func isStandard(_ place: AllocationPath) -> Bool {
    ["../alloc", Self.logs, "", "local", "secrets"].contains {
      (try? path($0))?.description == place.description
    }
  }

  /// Creates missing directories and writes the task's files.
  func build(_ files: [TaskSpecification.File]) throws(TaskFailure) {
    // Throws if the task's name is not a valid directory name.
    _ = try path("")
    guard unsafe mkdir(allocation, 0o700) == 0 || errno == EEXIST else { throw Self.failure("create \(allocation)") }
    let top = try open("..")
    let shared = try make("alloc", in: top)
    _ = try make("logs", in: shared)
    let own = try make(name, in: top, isShared: false)
    for name in ["local", "secrets"] { _ = try make(name, in: own) }
    // The agent never writes to these, so a task may replace them.
    for (name, parent, mode) in [("data", shared, 0o777 as mode_t), ("tmp", shared, 0o777), ("tmp", own, 0o1777)]
    where OpenedFile(name, in: parent.descriptor) == nil {
      _ = try make(name, in: parent, mode: mode)
    }
    for file in files { try write(file) }
  }

  /// Lets the primary group of `user` enter the allocation's directory. Only tasks that run directly on the host need
  /// this, since containers get their directories as mounts.
  func grantAccess(_ user: String) throws(TaskFailure) {
    // An unknown user, or one that the agent cannot become, is reported when the process starts.
    guard getuid() == 0, !["", "root"].contains(user), let group = unsafe getpwnam(user)?.pointee.pw_gid else { return }
    let operation = "open \(allocation) to \(user)"
    var status = stat()
    guard unsafe stat(allocation, &status) == 0 else { throw Self.failure(operation) }
    // A directory has only one group, so a second group means opening it to all users.
    let hasOtherGroup = status.st_mode & S_IXGRP != 0 && status.st_gid != group
    guard unsafe hasOtherGroup || chown(allocation, .max, group) == 0,
      unsafe chmod(allocation, status.st_mode | (hasOtherGroup ? 0o005 : 0o050)) == 0
    else { throw Self.failure(operation) }
  }

  /// Creates a directory that is world-writable, because the task may run as any user. The allocation's directory keeps
  /// others out. With `isShared`, an agent that runs as root gives it to `nobody`.
  private func make(_ name: String, in parent: OpenedFile, mode: mode_t = 0o777, isShared: Bool = true)
    throws(TaskFailure) -> OpenedFile
  {
    let place = parent.path.child(name) ?? parent.path
    let operation = "create \(allocation)/\(place)"
    let isNew = unsafe mkdirat(parent.descriptor, name, mode) == 0
    guard isNew || errno == EEXIST, let made = OpenedFile(name, in: parent.descriptor, path: place) else {
      throw Self.failure(operation)
    }
    guard made.kind == S_IFDIR else { throw TaskFailure(.setup, "\(allocation)/\(place) is no longer a directory") }
    guard isNew else { return made }
    // Restore the bits that the umask cleared.
    guard unsafe chmod(made.descriptorPath, mode) == 0 else { throw Self.failure(operation) }
    if isShared, getuid() == 0 { unsafe chown(made.descriptorPath, Self.nobody, Self.nobody) }
    return made
  }

  private static let nobody: uid_t = 65534

  private static func escape(_ path: String) -> TaskFailure {
    TaskFailure(.setup, "file \"\(path)\" escapes the allocation directory")
  }

  /// Calls `body` with a path's parent directory, which is created if necessary, and its name. Follows no link.
  func withParent(
    of relative: String, owner: AllocationTree.Owner? = nil, _ body: (Int32, String) throws(TaskFailure) -> Void
  ) throws(TaskFailure) {
    let path = try path(relative)
    guard let parent = path.parent, let name = path.parts.last else { throw Self.escape(relative) }
    let directory: OpenedFile
    do throws(AllocationTree.Failure) {
      directory = try tree.resolve(parent, links: .refused, creates: true, owner: owner)
    } catch {
      if error == .escapes {
        throw TaskFailure(
          .setup, "file \"\(relative)\" is below a symbolic link, which is not followed; name the link's target")
      }
      throw TaskFailure(.setup, "cannot write \(task)/\(relative): \(error.reason)", isFinal: false)
    }
    defer { withExtendedLifetime(directory) {} }
    try body(directory.descriptor, name)
  }

  /// Makes a file executable, so that a job can run an artifact or a template without `chmod`. Follows no symlink.
  func makeExecutable(_ relative: String) {
    guard let file = try? open(relative), let mode = file.status?.st_mode, file.kind == S_IFREG, mode & 0o111 == 0
    else { return }
    _ = file.withDescriptorPath { unsafe chmod($0, mode & 0o777 | 0o555) }
  }

  /// Replaces a file atomically, unless a container has mounted the file itself and would keep seeing the old inode.
  func write(_ file: TaskSpecification.File) throws(TaskFailure) {
    // A user that the host lacks is reported when the task starts.
    let owner = file.owner.isEmpty ? nil : HostUser(named: file.owner).map { (user: $0.id, group: $0.group) }
    try withParent(of: file.path, owner: owner) { directory, name throws(TaskFailure) in
      try write(file, as: name, in: directory, owner: owner)
    }
  }

  private func write(_ file: TaskSpecification.File, as name: String, in directory: Int32, owner: AllocationTree.Owner?)
    throws(TaskFailure)
  {
    let operation = "write \(task)/\(file.path)"
    if !file.overwrites, unsafe faccessat(directory, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0 { return }
    let temporaryName = ".nomad-draft"
    unsafe unlinkat(directory, temporaryName, 0)
    let mounted = isMounted(try path(file.path)) ? OpenedFile(name, in: directory)?.openForWriting() : nil
    let descriptor = unsafe mounted ?? openat(directory, temporaryName, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw Self.failure(operation) }
    defer { close(descriptor) }
    if let owner, fchown(descriptor, owner.user, owner.group) != 0 { throw Self.failure(operation) }
    var permissions = file.permissions
    if let reader = file.soleReader, let entry = unsafe getpwnam(reader) {
      let user = unsafe entry.pointee.pw_uid
      if fchown(descriptor, user, gid_t.max) == 0 { permissions = 0o600 }
    }
    guard Descriptor.writeAll(file.bytes, to: descriptor), fchmod(descriptor, permissions) == 0 else {
      throw Self.failure(operation)
    }
    if (file.user ?? file.group) != nil, fchown(descriptor, file.user ?? .max, file.group ?? .max) != 0 {
      throw Self.failure("set the uid and gid of \(task)/\(file.path)")
    }
    guard
      unsafe mounted == nil
        ? renameat(directory, temporaryName, directory, name) == 0 : ftruncate(descriptor, off_t(file.bytes.count)) == 0
    else { throw Self.failure(operation) }
  }

  /// A retryable error for `operation`, with the current `errno` as its reason.
  static func failure(_ operation: String) -> TaskFailure {
    TaskFailure(.setup, "cannot \(operation): \(reason)", isFinal: false)
  }

  /// The message for `errno`.
  static var reason: String { unsafe String(cString: strerror(errno)) }

  // MARK: Whole allocations

  /// Unmounts and deletes an allocation's directory. Blocks the calling thread.
  static func remove(allocation path: String) {
    unmountSecrets(in: path)
    HostSystem.removeTree(path)
    for tool in RootlessNamespace.tools where FileTree.isDirectory(path) {
      ProgramCall(tool + ["rm", "-rf", "--one-file-system", "--", path], within: .seconds(10))
    }
  }
}
