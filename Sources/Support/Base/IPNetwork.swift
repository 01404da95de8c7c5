/// A range of addresses in CIDR notation, such as `10.0.0.0/8`.
public struct IPNetwork: Hashable, Sendable, CustomStringConvertible {
  /// The address as it was written, with its host bits.
  public let base: IPAddress
  /// The number of leading bits that the addresses of the network share.
  public let prefixLength: Int

  /// Nil unless the text is `address/length` with a length that fits the address. Host bits may be set.
  public init?(_ text: String) {
    guard let slash = text.firstIndex(of: "/"), let address = IPAddress(text[..<slash]),
      let length = Int(text[text.index(after: slash)...]), length >= 0, length <= address.networkBytes.count * 8
    else { return nil }
    base = address
    prefixLength = length
  }

  public var description: String { "\(base)/\(prefixLength)" }

  /// Whether the address has the network's prefix; always false for an address of the other family.
  public func contains(_ address: IPAddress) -> Bool {
    let bytes = address.networkBytes
    let base = base.networkBytes
    guard bytes.count == base.count else { return false }
    return (0..<prefixLength).allSatisfy { (bit: Int) in
      let difference: UInt8 = bytes[bit / 8] ^ base[bit / 8]
      let mask: UInt8 = 0x80 >> (bit % 8)
      return difference & mask == 0
    }
  }
}
