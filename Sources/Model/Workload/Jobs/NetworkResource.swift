import Base
import Wire

/// A network: requested by a group, assigned to an allocation, or offered by a node.
public struct NetworkResource: Record, Hashable, Sendable {
  /// `host` (also when empty), `bridge`, `none`, `cni/NAME`.
  public var mode = ""
  public var device = ""
  public var cidr = ""
  public var ip = ""
  public var hostname = ""
  public var megabits = 0
  /// Only clients read these two.
  public var dns = Encoded<ResolverSettings>()
  public var cni = Encoded<Untyped>()
  public var reservedPorts: [PortRequest] = []
  public var dynamicPorts: [PortRequest] = []

  public init() {}

  public static var fieldOptions: FieldOptions { .omitEmpty }

  public mutating func declare(_ field: inout Fields) {
    field("CIDR", &cidr)
    field("CNI", &cni)
    field("DNS", &dns)
    field("Device", &device)
    field("DynamicPorts", &dynamicPorts)
    field("Hostname", &hostname)
    field("IP", &ip)
    field("MBits", &megabits)
    field("Mode", &mode)
    field("ReservedPorts", &reservedPorts)
  }
}

/// What goes into the `resolv.conf` of a group.
public struct ResolverSettings: Record, Hashable, Sendable {
  public var servers: [String] = []
  public var searches: [String] = []
  public var options: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Options", &options)
    field("Searches", &searches)
    field("Servers", &servers)
  }
}
