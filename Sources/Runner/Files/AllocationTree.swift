import Client
import Glibc
import Workload

/// The user-visible view of an allocation directory: nothing outside it, and no secrets.
struct AllocationTree: Sendable {
  let root: String

  init(_ allocations: String, _ id: AllocationID) { root = "\(allocations)/\(id)" }

  /// The components of a path below the root, without `.` and `..`.
  static func parts(_ path: String) throws(FileFailure) -> [Substring] {
    var parts: [Substring] = []
    for part in path.split(separator: "/") where part != "." {
      if part != ".." {
        parts.append(part)
      } else if parts.popLast() == nil {
        throw escape
      }
    }
    return parts
  }

  private static let escape = FileFailure(500, "Path escapes the alloc directory")

  /// Opens a file or directory for its metadata. Tasks can create symlinks anywhere, so the resolved path is checked.
  func find(_ path: String, for purpose: String) throws(FileFailure) -> FoundFile {
    let full = ([root[...]] + (try Self.parts(path))).joined(separator: "/")
    let descriptor = unsafe Glibc.open(full, FoundFile.pathOnly | O_CLOEXEC)
    guard descriptor >= 0 else {
      let reason = unsafe String(cString: strerror(errno)).lowercased()
      throw FileFailure(errno == ENOENT ? 404 : 500, "\(purpose) \(full): \(reason)")
    }
    let file = FoundFile(descriptor: descriptor)
    guard let base = Self.realPath(root), let place = file.place, place == base || place.hasPrefix(base + "/") else {
      throw Self.escape
    }
    return file
  }

  /// Opens a file for reading.
  func open(_ path: String) throws(FileFailure) -> FoundFile {
    let found = try find(path, for: "stat")
    guard let status = found.status else { throw FileFailure(500, "stat \(path): \(TaskDirectory.reason)") }
    let kind = status.st_mode & S_IFMT
    if kind == S_IFDIR { throw FileFailure(400, "file \"\(path)\" is a directory") }
    guard kind == S_IFREG else { throw FileFailure(400, "file \"\(path)\" is not a regular file") }
    let parts = (found.place ?? "").dropFirst((Self.realPath(root) ?? "").count).split(separator: "/")
    if parts.count > 1, parts[1] == "secrets" || parts[1] == "private" {
      throw FileFailure(500, "Reading \(parts[1] == "secrets" ? "secret" : "private") file prohibited: \(path)")
    }
    let descriptor = unsafe Glibc.open(found.link, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw FileFailure(500, "open \(path): \(TaskDirectory.reason)") }
    return FoundFile(descriptor: descriptor)
  }

  /// Whether the existing part of a path resolves to outside the root. A dangling link counts as outside.
  static func isOutside(_ path: String, of root: String) -> Bool {
    guard path.utf8.count < Int(PATH_MAX) else { return true }
    guard let base = realPath(root) else { return false }
    var path = path
    while FileTree.status(path) == nil, let slash = path.utf8.lastIndex(of: 0x2F) {
      path = String(decoding: path.utf8[..<slash], as: UTF8.self)
    }
    return realPath(path).map { !($0 + "/").utf8.starts(with: (base + "/").utf8) } ?? true
  }

  private static func realPath(_ path: String) -> String? {
    let descriptor = unsafe Glibc.open(path, FoundFile.pathOnly | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    return FoundFile(descriptor: descriptor).place
  }
}

/// An open file, closed when this value is destroyed.
struct FoundFile: ~Copyable {
  let descriptor: Int32

  /// `O_PATH`: opens even unreadable files, without side effects.
  static let pathOnly: Int32 = 0o10_000_000

  deinit { close(descriptor) }

  var link: String { "/proc/self/fd/\(descriptor)" }

  /// The resolved path.
  var place: String? {
    var buffer = [UInt8](repeating: 0, count: Int(PATH_MAX))
    let count = unsafe buffer.withUnsafeMutableBytes { bytes in
      guard let start = bytes.baseAddress else { return 0 }
      return unsafe readlink(link, start.assumingMemoryBound(to: CChar.self), bytes.count)
    }
    return count > 0 ? String(decoding: buffer[..<count], as: UTF8.self) : nil
  }

  var status: stat? {
    var status = stat()
    return unsafe fstat(descriptor, &status) == 0 ? status : nil
  }

  var size: Int64 { status.map { Int64($0.st_size) } ?? 0 }

  /// Empty at EOF.
  func read(at offset: Int64, _ count: Int) -> [UInt8] {
    var buffer = [UInt8](repeating: 0, count: count)
    let read = unsafe buffer.withUnsafeMutableBytes {
      unsafe pread(descriptor, $0.baseAddress, $0.count, off_t(offset))
    }
    return read > 0 ? Array(buffer[..<read]) : []
  }
}
