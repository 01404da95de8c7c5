/// Data that Nomad servers wrote in this region and `StateStore` does not model, grouped by how it affects responses.
public struct UnsupportedTables: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// The state models everything that the region has.
  public static let none: UnsupportedTables = []
  /// Such as the accessors of Vault and Consul tokens.
  public static let other = UnsupportedTables(rawValue: 2)
  /// Allocations in a format that this store cannot read.
  public static let allocations = UnsupportedTables(rawValue: 4)
  /// Root keys that are kept outside the log, or that only an external key service can unwrap.
  public static let variables = UnsupportedTables(rawValue: 8)
  /// Every kind of data that is not modelled.
  public static let all: UnsupportedTables = [.other, .allocations, .variables]
}
