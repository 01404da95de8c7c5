import Wire

/// The log entries that created a record and that last changed it.
public struct RecordIndexes: Record, Hashable, Sendable {
  /// The Raft index of the entry that created the record.
  public var create: UInt64 = 0
  /// The Raft index of the entry that last changed the record.
  public var modify: UInt64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CreateIndex", &create)
    field("ModifyIndex", &modify)
  }

  /// The indexes of a record that is written at `index` in place of `old`.
  public init(at index: UInt64, replacing old: RecordIndexes? = nil) {
    create = old?.create ?? index
    modify = index
  }
}

/// A name within a namespace.
public struct ScopedName: Hashable, Comparable, Sendable {
  /// The namespace's name, such as `default`.
  public var namespace: String
  /// Unique only within `namespace`.
  public var name: String

  public init(_ name: String, in namespace: String) {
    self.name = name
    self.namespace = namespace
  }

  public static func < (a: ScopedName, b: ScopedName) -> Bool { (a.namespace, a.name) < (b.namespace, b.name) }
}
