/// What a region may hold that `StateStore` does not model, as far as the answers differ.
public struct ForeignTables: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  public static let none: ForeignTables = []
  /// Tokens, policies, volumes.
  public static let other = ForeignTables(rawValue: 2)
  /// Allocations that came in a form which this store cannot read.
  public static let allocations = ForeignTables(rawValue: 4)
  /// Root keys that are kept outside the log, or that only an external key service can unwrap.
  public static let variables = ForeignTables(rawValue: 8)
  public static let all: ForeignTables = [.other, .allocations, .variables]
}
