import Base
import Glibc

/// The index and term of the last log entry that a server has applied, as 24 bytes with a checksum.
///
/// `write` only reaches the kernel's cache, so it takes microseconds and survives the death of the process.
/// `synchronize` makes it survive a power cut too.
public final class CommitMarkFile: Sendable {
  private let path: String
  private let descriptor: Int32

  private static let byteCount = 24

  /// Opens the file, and creates it empty if it is missing.
  public init(path: String) throws(DurableError) {
    self.path = path
    try Files.append([], to: path)
    descriptor = try Files.openForWriting(path)
  }

  deinit { close(descriptor) }

  /// Nil if nothing was written yet, or the content is damaged.
  public func read() throws(DurableError) -> (index: UInt64, term: UInt64)? { try Self.read(path) }

  /// Reads the mark without creating the file. Nil if the file is missing or holds no valid mark.
  public static func read(_ path: String) throws(DurableError) -> (index: UInt64, term: UInt64)? {
    guard let bytes = try Files.read(path), bytes.count >= Self.byteCount,
      CRC64.of(bytes.bytes(0..<16)) == bytes.bytes.uint64(at: 16)
    else { return nil }
    return (bytes.bytes.uint64(at: 0), bytes.bytes.uint64(at: 8))
  }

  /// Replaces the mark without waiting for the disk.
  public func write(index: UInt64, term: UInt64) throws(DurableError) {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.byteCount)
    bytes.append(bigEndian: index)
    bytes.append(bigEndian: term)
    let checksum = CRC64.of(bytes.bytes)
    bytes.append(bigEndian: checksum)
    try Files.write(bytes, at: 0, of: descriptor, path)
  }

  /// Blocks until the last mark is durable.
  public func synchronize() throws(DurableError) {
    guard fdatasync(descriptor) == 0 else { throw Files.failure("synchronize", path) }
  }
}
