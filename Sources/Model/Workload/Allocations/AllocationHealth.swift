import Base
import Wire

/// An allocation's health in its deployment (`DeploymentStatus`).
public struct AllocationHealth: Record, Hashable, Sendable {
  /// Nil: not known yet.
  public var isHealthy: Bool?
  /// When the verdict was made; the zero time before that.
  public var timestamp = GoTime.zero
  public var isCanary = false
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
