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
}
