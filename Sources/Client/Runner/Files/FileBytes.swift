import Descriptors
import Glibc

/// Reads and writes whole files by path. Not for paths that a job names or that a task can change: see `OpenedFile`.
///
/// A write follows no symlink at the end of the path, gives a new file the mode 0600, and does not wait for the disk.
/// It returns false and sets `errno` on failure.
enum FileBytes {
  /// Nil if the file cannot be read or exceeds `maximum`.
  static func readAll(_ path: String, maximum: Int = 64 << 20) -> [UInt8]? {
    let descriptor = unsafe open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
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

  static func read(_ path: String, maximum: Int = 64 << 10) -> String? {
    readAll(path, maximum: maximum).map { String(decoding: $0, as: UTF8.self) }
  }

  /// A reader finds the old content or the new, even if this process is killed. It needs room for both.
  static func replaceAtomically(_ path: String, with bytes: [UInt8]) -> Bool {
    let draft = path + draftSuffix
    unsafe unlink(draft)
    if truncateAndWrite(draft, with: bytes), unsafe rename(draft, path) == 0 { return true }
    let code = errno
    unsafe unlink(draft)
    errno = code
    return false
  }

  /// Ends the name of the file that an interrupted `replaceAtomically` leaves.
  static let draftSuffix = ".new"

  /// Keeps the file's inode. A failure can leave it empty or cut short.
  static func truncateAndWrite(_ path: String, with bytes: [UInt8]) -> Bool { write(bytes, to: path, flags: O_TRUNC) }

  /// Writes over the beginning of a file and keeps the rest, which needs no free space if the file is long enough.
  static func overwriteInPlace(_ path: String, with bytes: [UInt8]) -> Bool { write(bytes, to: path, flags: 0) }

  private static func write(_ bytes: [UInt8], to path: String, flags: Int32) -> Bool {
    let descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC | flags, 0o600)
    guard descriptor >= 0 else { return false }
    defer { close(descriptor) }
    return Descriptor.writeAll(bytes, to: descriptor)
  }
}
