import Base
import Client
import Glibc

/// An open file, closed when this value is destroyed.
///
/// The file is first opened with `O_PATH`, because opening a named pipe can block and opening a device can do harm.
final class OpenedFile: Sendable {
  let descriptor: Int32
  /// The file's path in its allocation, with links resolved; `.root` for a host file.
  let path: AllocationPath

  /// `O_PATH`: opens even unreadable files, without side effects.
  static let pathOnly: Int32 = 0o10_000_000

  private init?(descriptor: Int32, path: AllocationPath) {
    guard descriptor >= 0 else { return nil }
    self.descriptor = descriptor
    self.path = path
  }

  /// Opens a symlink itself, without following it. Returns nil and sets `errno` on failure.
  convenience init?(_ name: String, in directory: Int32, path: AllocationPath = .root) {
    self.init(descriptor: unsafe openat(directory, name, Self.pathOnly | O_NOFOLLOW | O_CLOEXEC), path: path)
  }

  /// Like `init(_:in:path:)`, for a name that need not be UTF-8.
  convenience init?(bytes name: [UInt8], in directory: OpenedFile) {
    let text = name.map { CChar(truncatingIfNeeded: $0) } + [0]
    let descriptor = withExtendedLifetime(directory) {
      unsafe openat(directory.descriptor, text, Self.pathOnly | O_NOFOLLOW | O_CLOEXEC)
    }
    self.init(descriptor: descriptor, path: .root)
  }

  /// Follows links. Returns nil and sets `errno` on failure.
  convenience init?(onHost name: String) {
    self.init(descriptor: unsafe open(name, Self.pathOnly | O_CLOEXEC), path: .root)
  }

  /// Creates an empty file for reading and writing, and removes its name. Returns nil and sets `errno` on failure.
  convenience init?(temporaryAt name: String) {
    self.init(descriptor: unsafe open(name, O_RDWR | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o600), path: .root)
    guard unsafe unlink(name) == 0 else { return nil }
  }

  deinit {
    // Preserve `errno`, because this value may be destroyed between a failed call and the check of its error.
    let code = errno
    close(descriptor)
    errno = code
  }

  /// Reopens the file for `read`. Returns nil unless it is a regular file.
  func readable() -> OpenedFile? {
    guard kind == S_IFREG else { return nil }
    return OpenedFile(descriptor: unsafe open(descriptorPath, O_RDONLY | O_NONBLOCK | O_CLOEXEC), path: path)
  }

  /// Returns a new descriptor, which the caller closes. Nil unless this is a regular file with a link count of 1,
  /// because a task could have hard-linked a host file.
  func openForWriting() -> Int32? {
    guard kind == S_IFREG, status?.st_nlink == 1 else { return nil }
    let descriptor = withDescriptorPath { unsafe open($0, O_WRONLY | O_NONBLOCK | O_CLOEXEC) }
    return descriptor >= 0 ? descriptor : nil
  }

  /// Calls `body` with a path that names exactly this file, for calls that take no descriptor.
  func withDescriptorPath<Value>(_ body: (String) -> Value) -> Value {
    defer { withExtendedLifetime(self) {} }
    return body(descriptorPath)
  }

  /// A path that refers to this open file. Valid only while this value lives.
  var descriptorPath: String { "/proc/self/fd/\(descriptor)" }

  /// The resolved path on the host.
  var resolvedPath: String? { withDescriptorPath { Self.readLink($0, in: AT_FDCWD) }.flatMap(Self.text) }

  /// The target of a symbolic link.
  var target: String? { targetBytes.flatMap(Self.text) }
  var targetBytes: [UInt8]? { withExtendedLifetime(self) { Self.readLink("", in: descriptor) } }

  var status: stat? {
    var status = stat()
    return unsafe fstat(descriptor, &status) == 0 ? status : nil
  }

  /// `S_IFREG` and the like; 0 if unknown.
  var kind: mode_t { (status?.st_mode ?? 0) & S_IFMT }
  var size: Int64 { status.map { Int64($0.st_size) } ?? 0 }

  /// Empty at EOF.
  func read(at offset: Int64, _ count: Int) -> [UInt8] {
    unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
      filled = max(0, unsafe pread(descriptor, buffer.baseAddress, count, off_t(offset)))
    }
  }

  /// Nil unless it is a regular file of UTF-8 with at most `maximum` bytes. Reads no more than its stated size.
  func text(maximum: Int) -> String? {
    let size = size
    guard size <= maximum, let file = readable() else { return nil }
    return String(validating: file.read(at: 0, Int(size)), as: UTF8.self)?.streamSafe
  }

  private static func text(_ bytes: [UInt8]) -> String? { String(validating: bytes, as: UTF8.self) }

  private static func readLink(_ name: String, in directory: Int32) -> [UInt8]? {
    var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = unsafe readlinkat(directory, name, &buffer, Int(PATH_MAX))
    return count > 0 ? buffer[..<count].map { UInt8(truncatingIfNeeded: $0) } : nil
  }
}
