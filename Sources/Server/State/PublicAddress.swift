import Base

/// How a client reports that the ports of its group networks are also reachable on a public address.
public enum PublicAddress {
  /// The node attribute with the public address. Absent if the node has none, or maps each port only on the port's own
  /// address.
  public static let attribute = "unique.network.public-address"
  /// The same for IPv6. The bridge maps no ports there, but a network `cni/NAME` may.
  public static let ipv6Attribute = "unique.network.public-ipv6-address"
}

extension IPAddress {
  /// Whether hosts of the internet may be able to reach this address: a unicast address that is neither private nor
  /// local.
  public var isPublic: Bool {
    switch self {
    // Also excludes 0.0.0.0/8, link-local 169.254.0.0/16, and everything from multicast 224.0.0.0 upwards.
    case .v4(let value): !isPrivate && !isLoopback && value >> 24 != 0 && value >> 16 != 0xA9FE && value >> 28 < 0xE
    // Global unicast is 2000::/3.
    case .v6(let high, _, _): high >> 61 == 1
    }
  }
}
