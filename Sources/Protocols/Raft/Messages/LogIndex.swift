/// Position of an entry in the replicated log. The first entry has index 1; 0 means "before the log".
///
/// Arithmetic saturates, because indexes also come from peers.
public struct LogIndex: Hashable, Comparable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
  /// The index as it is sent and stored.
  public let value: UInt64

  @inlinable public init(_ value: UInt64) { self.value = value }
  @inlinable public init(integerLiteral value: UInt64) { self.value = value }

  /// Index 0, before the first entry.
  public static let none = LogIndex(0)

  /// The following index; saturates at the maximum.
  @inlinable public var next: LogIndex { self + 1 }
  /// The preceding index; saturates at 0.
  @inlinable public var previous: LogIndex { LogIndex(value == 0 ? 0 : value - 1) }

  @inlinable public static func < (a: LogIndex, b: LogIndex) -> Bool { a.value < b.value }

  /// Precondition: `count` is not negative.
  @inlinable public static func + (a: LogIndex, count: Int) -> LogIndex {
    let (sum, overflow) = a.value.addingReportingOverflow(UInt64(count))
    return LogIndex(overflow ? .max : sum)
  }

  /// `a - b` as a count; 0 when `a` is not after `b`.
  @inlinable public static func - (a: LogIndex, b: LogIndex) -> Int {
    a.value > b.value ? Int(clamping: a.value - b.value) : 0
  }

  public var description: String { "\(value)" }
}

/// Number of an election term; 0 means "none yet".
public struct Term: Hashable, Comparable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
  /// The term as it is sent and stored.
  public let value: UInt64

  @inlinable public init(_ value: UInt64) { self.value = value }
  @inlinable public init(integerLiteral value: UInt64) { self.value = value }

  /// Term 0, before any election.
  public static let none = Term(0)

  /// Saturates. A node whose term has reached the maximum can never be elected again, but only an attack can cause
  /// that.
  @inlinable public var next: Term { Term(value == .max ? .max : value + 1) }
  @inlinable public static func < (a: Term, b: Term) -> Bool { a.value < b.value }
  public var description: String { "\(value)" }
}
