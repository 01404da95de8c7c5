internal import CZlib

/// CRC-32/IEEE, used in the checksum wrapper of a packet.
public enum CRC32 {
  /// The checksum as zlib and Go's `crc32.ChecksumIEEE` compute it.
  public static func checksum(_ bytes: RawSpan) -> UInt32 {
    unsafe bytes.withUnsafeBytes { all in
      unsafe UInt32(truncatingIfNeeded: crc32_z(0, all.baseAddress?.assumingMemoryBound(to: UInt8.self), all.count))
    }
  }
}
