import Base
import Wire

/// Instances of one kind of device assigned to a task. Nomad's `AllocatedDeviceResource`, in the resources of an
/// allocation.
public struct AllocatedDevice: Record, Hashable, Sendable {
  /// Vendor, type and model.
  public var kind = DeviceKind()
  /// The IDs of the instances, as the node reports them.
  public var ids: [String] = []

  public init(kind: DeviceKind, ids: [String]) {
    self.kind = kind
    self.ids = ids
  }

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("DeviceIDs", &ids)
    field.embed(&kind)
  }
}

/// The name of a device kind: `nvidia/gpu/1080ti`.
public struct DeviceKind: Record, Hashable, Sendable, CustomStringConvertible {
  /// The maker, such as `nvidia`.
  public var vendor = ""
  /// The class of device, such as `gpu`.
  public var type = ""
  /// The model, such as `1080ti`.
  public var name = ""

  public init(vendor: String, type: String = "", name: String = "") {
    self.vendor = vendor
    self.type = type
    self.name = name
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Name", &name)
    field("Type", &type)
    field("Vendor", &vendor)
  }

  public var description: String { "\(vendor)/\(type)/\(name)" }

  /// Whether this is a GPU of NVIDIA, of any model.
  public var isNvidiaCard: Bool { vendor == "nvidia" && type == "gpu" }

  /// Whether a job's `type`, `vendor/type` or `vendor/type/name` can match a device that nomadd's client finds.
  public static func isBuiltIn(_ request: String) -> Bool {
    let parts = request.split(separator: "/", maxSplits: 2, omittingEmptySubsequences: false)
    return request == "gpu" || request == "usb" || parts.starts(with: ["nvidia", "gpu"])
      || parts.dropFirst().first == "usb"
  }

  /// Whether a job's `type`, `vendor/type` or `vendor/type/name` matches.
  public func matches(_ request: String) -> Bool {
    let parts = request.split(separator: "/", maxSplits: 2, omittingEmptySubsequences: false)
    switch parts.count {
    case 1: return parts[0] == type
    case 2: return parts[0] == vendor && parts[1] == type
    default: return parts[0] == vendor && parts[1] == type && parts[2] == name
    }
  }
}
