/// The fields of a record that a filter reads, so that the others need not be written for it. It is a Bloom filter over
/// the lengths of the names: a test costs one instruction, and a field that passes by chance does no harm.
public struct FieldSelection: Sendable {
  @usableFromInline var lengths = UInt64.max

  @inlinable init() {}

  /// At least the fields with these names.
  public init(_ names: Set<String>) { lengths = names.reduce(0) { $0 | 1 &<< UInt64($1.utf8.count) } }

  /// Every field.
  @inlinable public static var all: FieldSelection { FieldSelection() }

  @inlinable @inline(__always) func mayContain(_ name: StaticString) -> Bool {
    lengths &>> UInt64(truncatingIfNeeded: name.utf8CodeUnitCount) & 1 != 0
  }
}
