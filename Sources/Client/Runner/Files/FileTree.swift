import Base
import Client
import Descriptors
import Glibc

/// File operations by path. They do not guard against symlink swaps, so no task may be able to replace a part of a
/// path.
enum FileTree {
  /// The sorted names in a directory, without `.` and `..`. Reads `maximum` entries at most, for directories that a
  /// task can fill.
  static func names(in path: String, startingWith prefix: String = "", maximum: Int = .max) -> [String] {
    entries(in: BytePath(path), maximum: maximum).map(\.text).filter { $0.utf8.starts(with: prefix.utf8) }.sorted()
  }

  /// The exact names in a directory, in no order and without `.` and `..`.
  private static func entries(in path: BytePath, maximum: Int = .max) -> [BytePath] {
    guard let listing = unsafe opendir(path.cString) else { return [] }
    defer { unsafe closedir(listing) }
    let skipped = [BytePath("."), BytePath("..")]
    var names: [BytePath] = []
    for _ in 0..<maximum {
      guard let entry = unsafe readdir(listing) else { break }
      let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) {
        unsafe $0.withMemoryRebound(to: CChar.self, capacity: 256) {
          unsafe BytePath(bytes: Array(UnsafeBufferPointer(start: $0, count: strlen($0))))
        }
      }
      if !skipped.contains(name) { names.append(name) }
    }
    return names
  }

  /// The most entries to list from a directory that a task can fill.
  static let listedMax = 100_000

  /// The numbers of the entries that are called `<prefix><number>`, sorted.
  static func numbers(in path: String, after prefix: String) -> [Int] {
    names(in: path, startingWith: prefix, maximum: listedMax).compactMap { name in
      UInt32(String(decoding: name.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)).map { Int($0) }
    }.sorted()
  }

  static func status(_ path: String) -> stat? { status(BytePath(path)) }

  private static func status(_ path: BytePath) -> stat? {
    var status = stat()
    return unsafe lstat(path.cString, &status) == 0 ? status : nil
  }

  static func isDirectory(_ path: String) -> Bool { status(path).map { $0.st_mode & S_IFMT } == S_IFDIR }

  /// Does not follow links. The status is nil for paths that are too long.
  static func walk<Failure>(
    _ path: BytePath, depth: Int = 0, _ visit: (BytePath, stat?, _ depth: Int) throws(Failure) -> Void
  ) throws(Failure) {
    let status = status(path)
    try visit(path, status, depth)
    guard status.map({ $0.st_mode & S_IFMT }) == S_IFDIR else { return }
    for name in entries(in: path) { try walk(path.appending(name), depth: depth + 1, visit) }
  }

  static func measure(_ path: String) -> (bytes: Double, files: Int64) {
    var bytes = 0.0
    // The walk also visits `path` itself, which does not count.
    var files = Int64(-1)
    walk(BytePath(path)) { _, status, _ in
      files += 1
      if let status, status.st_mode & S_IFMT == S_IFREG { bytes += Double(status.st_size) }
    }
    return (bytes, files)
  }

  /// The space that a tree takes on its disk. Holes do not count, and hard links share their file's size. A task that
  /// swaps in a link meanwhile only falsifies its own figure.
  static func occupiedBytes(_ root: BytePath, without skipped: [BytePath]) -> Int {
    var bytes = 0
    var directories = [root]
    while let directory = directories.popLast() {
      for name in entries(in: directory, maximum: 10 * listedMax) {
        let path = directory.appending(name)
        guard !skipped.contains(path), let status = status(path) else { continue }
        if status.st_mode & S_IFMT == S_IFDIR { directories.append(path) }
        bytes &+= Int(status.st_blocks) &* 512 / max(1, Int(clamping: status.st_nlink))
      }
    }
    return max(0, bytes)
  }

  /// Rejects anything that could let a task escape its directory, and sets the owner of the rest.
  static func inspect(_ root: String, owner: (user: uid_t, group: gid_t)?) throws(TaskFailure) {
    try walk(BytePath(root)) { path, status, depth throws(TaskFailure) in
      let name = String(path.text.utf8.dropFirst(root.utf8.count + 1))?.quoted ?? ""
      guard let mode = status?.st_mode, [S_IFDIR, S_IFREG, S_IFLNK].contains(mode & S_IFMT) else {
        throw TaskFailure(.setup, "\(name) is not a file, a directory or a link with a usable name")
      }
      if mode & S_IFMT == S_IFLNK, !staysInside(path, depth: depth) {
        throw TaskFailure(.setup, "the link \(name) points outside the artifact")
      }
      if let owner, unsafe lchown(path.cString, owner.user, owner.group) != 0 {
        throw TaskDirectory.failure("change the owner of \(name)")
      }
      if mode & 0o6000 != 0, unsafe chmod(path.cString, mode & 0o777) != 0 {
        throw TaskDirectory.failure("change the mode of \(name)")
      }
    }
  }

  /// Whether a symlink `depth` levels below the root points inside the tree. Its target may have `..` only at the
  /// start, because after another link `..` could lead anywhere.
  private static func staysInside(_ link: BytePath, depth: Int) -> Bool {
    var target = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = unsafe readlink(link.cString, &target, Int(PATH_MAX))
    // 0x2F is `/`, and 0x2E is `.`.
    guard count > 0, target[0] != 0x2F else { return false }
    let parts = target[..<count].split(separator: 0x2F).filter { $0 != [0x2E] }
    let levelsUp = parts.prefix { $0 == [0x2E, 0x2E] }.count
    return levelsUp < depth && !parts[levelsUp...].contains([0x2E, 0x2E])
  }

  /// Moves a file or tree into a directory that tasks may be modifying; existing directories are merged.
  static func move(_ path: BytePath, to name: BytePath, in directory: Int32) throws(TaskFailure) {
    let isDirectory = status(path).map { $0.st_mode & S_IFMT } == S_IFDIR
    let existing =
      unsafe isDirectory ? openat(directory, name.cString, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1
    guard existing >= 0 else {
      guard unsafe renameat(AT_FDCWD, path.cString, directory, name.cString) == 0 else {
        if errno == EXDEV { return try copy(path, to: name, in: directory) }
        throw TaskDirectory.failure("write \(name.text.quoted)")
      }
      return
    }
    defer { close(existing) }
    for inner in entries(in: path) {
      let source = path.appending(inner)
      // A sticky disk may have a file of an earlier release where this release has a directory.
      if status(source).map({ $0.st_mode & S_IFMT }) == S_IFDIR { try removeRegularFile(inner, in: existing) }
      try move(source, to: inner, in: existing)
    }
  }

  /// Does nothing if `name` is missing or is not a regular file.
  private static func removeRegularFile(_ name: BytePath, in directory: Int32) throws(TaskFailure) {
    var found = stat()
    guard unsafe fstatat(directory, name.cString, &found, AT_SYMLINK_NOFOLLOW) == 0, found.st_mode & S_IFMT == S_IFREG
    else { return }
    guard unsafe unlinkat(directory, name.cString, 0) == 0 else {
      throw TaskDirectory.failure("replace \(name.text.quoted)")
    }
  }

  /// Copies what cannot be renamed because the destination is on another file system, as `secrets/` is.
  private static func copy(_ path: BytePath, to name: BytePath, in directory: Int32) throws(TaskFailure) {
    let operation = "write \(name.text.quoted)"
    guard let status = status(path) else { throw TaskDirectory.failure(operation) }
    let kind = status.st_mode & S_IFMT
    unsafe unlinkat(directory, name.cString, 0)
    if kind == S_IFLNK {
      var target = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
      guard unsafe readlink(path.cString, &target, Int(PATH_MAX)) > 0,
        unsafe symlinkat(target, directory, name.cString) == 0
      else {
        throw TaskDirectory.failure(operation)
      }
      return
    }
    if kind == S_IFDIR, unsafe mkdirat(directory, name.cString, 0o700) != 0 { throw TaskDirectory.failure(operation) }
    let flags = kind == S_IFDIR ? O_RDONLY | O_DIRECTORY : O_WRONLY | O_CREAT | O_EXCL
    let file = unsafe openat(directory, name.cString, flags | O_NOFOLLOW | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw TaskDirectory.failure(operation) }
    defer { close(file) }
    if kind == S_IFDIR {
      for inner in entries(in: path) { try copy(path.appending(inner), to: inner, in: file) }
    } else {
      let source = unsafe open(path.cString, O_RDONLY | O_CLOEXEC)
      guard source >= 0 else { throw TaskDirectory.failure(operation) }
      defer { close(source) }
      guard let bytes = FileBytes.readAll("/proc/self/fd/\(source)") else {
        throw TaskFailure(.setup, "\(name.text.quoted) is too large for secrets/")
      }
      guard Descriptor.writeAll(bytes, to: file) else { throw TaskDirectory.failure(operation) }
    }
    guard fchown(file, status.st_uid, status.st_gid) == 0, fchmod(file, status.st_mode & 0o777) == 0 else {
      throw TaskDirectory.failure(operation)
    }
  }
}
