import Base
import Wire

/// An allocation's health in its deployment (`DeploymentStatus`).
public struct AllocationHealth: Record, Hashable, Sendable {
  /// Nil: not known yet.
  public var isHealthy: Bool?
  /// When the health was determined; the zero time before that.
  public var timestamp = GoTime.zero
  /// Whether the allocation was placed as a canary and has not been promoted.
  public var isCanary = false
  /// The Raft index of the entry that last changed the record.
  public var modifyIndex: UInt64 = 0

  public init(isCanary: Bool) { self.isCanary = isCanary }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Canary", &isCanary)
    field("Healthy", &isHealthy)
    field("ModifyIndex", &modifyIndex)
    field("Timestamp", &timestamp)
  }
}
