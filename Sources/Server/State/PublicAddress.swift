import Base

/// How a client tells that the ports of its group networks answer on a public address besides their own.
public enum PublicAddress {
  /// The node's attribute with that address. Absent if it has none, or maps each port on its own address only.
  public static let attribute = "unique.network.public-address"
}

extension IPAddress {
  /// Whether hosts of the internet may be able to reach it: a unicast address that is neither private nor local.
  public var isPublic: Bool {
    switch self {
    case .v4(let value): !isPrivate && !isLoopback && value >> 24 != 0 && value >> 16 != 0xA9FE && value >> 28 < 0xE
    case .v6(let high, _, _): high >> 61 == 1
    }
  }
}
