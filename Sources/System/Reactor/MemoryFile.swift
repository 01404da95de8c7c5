import CSystem
import Glibc

/// Bytes that a child can read by a path while this value lives, and that are on no disk.
public final class MemoryFile {
  /// Open while this value lives. A child may get it as its output.
  public let descriptor: Int32

  /// Throws if the process has no descriptor or no memory left.
  public init(_ bytes: [UInt8]) throws(LoopError) {
    let descriptor = unsafe csystem_memory_file(bytes, bytes.count)
    guard descriptor >= 0 else { throw LoopError(descriptor, "cannot create a file in memory") }
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }

  /// Only this process's user can open it.
  public var path: String { "/proc/\(getpid())/fd/\(descriptor)" }

  /// Where a `Subprocess` finds the one of its `files` at this position. AppArmor's profile for curl allows that, but
  /// neither `path` nor any file of the agent, even as a standard stream.
  public static func path(at position: Int) -> String { "/dev/fd/\(3 + position)" }

  /// The present size in bytes.
  public var size: Int {
    var status: stat = stat()
    return unsafe fstat(descriptor, &status) == 0 ? status.st_size : 0
  }

  /// The first `maximum` bytes.
  public func text(maximum: Int) -> String {
    var bytes: [UInt8] = [UInt8](repeating: 0, count: min(size, maximum))
    let count: Int = unsafe pread(descriptor, &bytes, bytes.count, 0)
    return String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
  }
}
