import Base
import Wire

/// A host port assigned to an allocation.
public struct AllocatedPort: Record, Hashable, Sendable {
  public var label = ""
  public var value = 0
  public var to = 0
  public var hostIP = ""
  public var ignoresCollision = false

  public init(_ label: String, value: Int, to: Int = 0, hostIP: String) {
    self.label = label
    self.value = value
    self.to = to
    self.hostIP = hostIP
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .omitEmpty }

  public mutating func declare(_ field: inout Fields) {
    field("HostIP", &hostIP)
    field("IgnoreCollision", &ignoresCollision)
    field("Label", &label)
    field("To", &to)
    field("Value", &value)
  }
}
