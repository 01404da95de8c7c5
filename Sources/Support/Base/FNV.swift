/// The hash FNV-1a, which unlike `Hasher` is the same in every process. Names and stored records contain its values.
public enum FNV {
  /// The 64-bit hash of no bytes.
  public static let basis: UInt64 = 0xCBF2_9CE4_8422_2325

  /// The 64-bit hash. To continue one, pass it as `start`.
  @inlinable public static func hash64(_ bytes: some Sequence<UInt8>, from start: UInt64 = FNV.basis) -> UInt64 {
    bytes.reduce(start) { hash, byte in (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
  }

  /// The 32-bit hash.
  @inlinable public static func hash32(_ bytes: some Sequence<UInt8>) -> UInt32 {
    bytes.reduce(0x811C_9DC5 as UInt32) { hash, byte in (hash ^ UInt32(byte)) &* 0x100_0193 }
  }
}
