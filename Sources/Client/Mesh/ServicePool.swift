import Base
import Workload

/// The addresses that a node may give to services. Its description is in CIDR notation.
public struct ServicePool: Hashable, Sendable, CustomStringConvertible {
  private let base: UInt32
  private let size: UInt32

  /// The largest block at the end of the `serviceSubnets` in which no member has its subnet; nil if there is none.
  public init?(_ network: PrivateNetwork, members: [PrivateNetwork.Member]) {
    let held = Set(members.compactMap { network.subnet($0.subnet) })
    var free = network.serviceSubnets[...]
    while free.contains(where: held.contains) { free = free.suffix(free.count / 2) }
    guard case .v4(let first)? = free.first?.node else { return nil }
    base = first - 1
    size = UInt32(free.count) * 512
  }

  public var description: String { "\(IPAddress.v4(base))/\(32 - size.trailingZeroBitCount)" }

  func contains(_ text: String) -> Bool {
    if case .v4(let value)? = IPAddress(text) { value &- base < size } else { false }
  }

  /// The first free address from the hash of `name` on, so that nodes mostly agree; nil if all are taken.
  func address(for name: String, taken: Set<String>) -> String? {
    guard taken.count < size / 256 * 254 else { return nil }
    let start = UInt32(truncatingIfNeeded: CatalogShard.hash(name))
    // Some programs take an address that ends in 0 or 255 for that of a network.
    return (0..<size).lazy.map { base + (start &+ $0) % size }.filter { (1...254).contains($0 & 255) }
      .map { "\(IPAddress.v4($0))" }.first { !taken.contains($0) }
  }
}
