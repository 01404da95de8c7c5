/// What a region may hold that `StateStore` does not model, as far as the answers differ.
public struct ForeignTables: OptionSet, Hashable, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  public static let none: ForeignTables = []
  /// Data attached to jobs: submitted files, the table of scaling policies, version tags.
  public static let work = ForeignTables(rawValue: 1)
  /// Tokens, policies, volumes.
  public static let other = ForeignTables(rawValue: 2)
  /// Allocations that came in a form which this store cannot read.
  public static let allocations = ForeignTables(rawValue: 4)
  /// Locks on variables, or root keys that are kept outside the log.
  public static let variables = ForeignTables(rawValue: 8)
  /// Identities that Nomad servers have signed and expect to renew.
  public static let identities = ForeignTables(rawValue: 16)
  public static let all: ForeignTables = [.work, .other, .allocations, .variables, .identities]
}
