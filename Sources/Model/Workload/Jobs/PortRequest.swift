import Base
import Wire

/// A requested or assigned port. Nomad's `Port`, in a `NetworkResource`.
public struct PortRequest: Record, Hashable, Sendable {
  /// The label of the `port` block, by which tasks and services refer to it.
  public var label = ""
  /// The host port; 0 for a dynamic port.
  public var value = 0
  /// The port inside the network namespace; 0: not mapped, -1: the same as the host's.
  public var to = 0
  /// The host network name; empty means `default`.
  public var hostNetwork = ""
  /// `ignore_collision`: other allocations may hold the same port.
  public var ignoresCollision = false

  public init(_ label: String, value: Int = 0, to: Int = 0, hostNetwork: String = "") {
    self.label = label
    self.value = value
    self.to = to
    self.hostNetwork = hostNetwork
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .omitEmpty }

  public mutating func declare(_ field: inout Fields) {
    field("HostNetwork", &hostNetwork)
    field("IgnoreCollision", &ignoresCollision)
    field("Label", &label)
    field("To", &to)
    field("Value", &value)
  }
}
