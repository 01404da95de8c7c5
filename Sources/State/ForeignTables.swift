/// What a region may hold that `StateStore` does not model, as far as the answers differ.
public struct ForeignTables: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  public static let none: ForeignTables = []
  /// Data attached to jobs: registered services, scaling events, version tags.
  public static let work = ForeignTables(rawValue: 1)
  /// Tokens, variables, keys, pools, volumes.
  public static let other = ForeignTables(rawValue: 2)
  /// Allocations that came in a form which this store cannot read.
  public static let allocations = ForeignTables(rawValue: 4)
  public static let all: ForeignTables = [.work, .other, .allocations]
}
