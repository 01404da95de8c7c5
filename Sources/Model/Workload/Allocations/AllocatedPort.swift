import Base
import Wire

/// A host port assigned to an allocation. Nomad's `AllocatedPortMapping`, in the resources of an allocation.
public struct AllocatedPort: Record, Hashable, Sendable {
  /// The label of the `port` block, by which tasks and services refer to it.
  public var label = ""
  /// The port's number on the host.
  public var value = 0
  /// The port inside the group's network that it is mapped to; 0 if the job names none.
  public var to = 0
  /// The host address on which it is assigned.
  public var hostIP = ""
  /// `ignore_collision`: other allocations may hold the same port.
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
