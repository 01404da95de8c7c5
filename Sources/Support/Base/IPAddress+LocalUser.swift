/// The I/O layer gives a connection of another user of this host a synthetic source address. So every rule that trusts
/// this host's addresses treats that user like a caller from another host.
extension IPAddress {
  /// The prefix 100:0:0:1::/64, which RFC 9780 reserves for addresses that are never routed.
  private static let localUserPrefix: UInt64 = 0x0100 << 48 | 1

  /// The address of the user with this ID, or of one whose socket was closed before its owner could be read.
  public static func localUser(_ id: UInt32?) -> IPAddress {
    .v6(high: localUserPrefix, low: id.map { UInt64($0) } ?? .max, zone: 0)
  }

  /// Whether `localUser` has made this address.
  public var isLocalUser: Bool { if case .v6(Self.localUserPrefix, _, _) = self { true } else { false } }

  /// Why this local user may not change anything, with the remedy; nil for any other address.
  public var localUserRefusal: String? {
    guard case .v6(Self.localUserPrefix, let id, _) = self else { return nil }
    return "not allowed for \(id == .max ? "an unknown user" : "user \(id)") of this host: use sudo, or add "
      + "127.0.0.0/8 to trusted_networks to trust all of its users"
  }
}
