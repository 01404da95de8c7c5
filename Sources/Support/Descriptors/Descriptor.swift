import Glibc

/// Blocking writes to a file descriptor. They are not in `Base`, because state machines must not see the C library.
public enum Descriptor {
  /// Writes all bytes, however many calls that takes. Returns false and sets `errno` on failure.
  public static func writeAll(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
    writeUntilFailure(bytes, to: descriptor) == bytes.count
  }

  /// Returns the number of bytes written. If some are missing, `errno` says why.
  public static func writeUntilFailure(_ bytes: [UInt8], to descriptor: Int32) -> Int {
    var offset = 0
    while offset < bytes.count {
      let count = unsafe bytes[offset...].withUnsafeBytes { unsafe write(descriptor, $0.baseAddress, $0.count) }
      if count < 0, errno == EINTR { continue }
      // A write without progress sets no error of its own.
      if count == 0 { errno = EIO }
      guard count > 0 else { break }
      offset += count
    }
    return offset
  }
}
