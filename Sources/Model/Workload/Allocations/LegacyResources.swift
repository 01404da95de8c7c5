import Wire

/// Go's `Resources`, the format from before Nomad 0.9. Nomad's CLI still reads it, and needs the zeros too.
public struct LegacyResources: Record, Hashable, Sendable {
  /// MHz.
  public var cpu: Int64 = 0
  public var memoryMB: Int64 = 0
  public var memoryMaxMB: Int64 = 0
  public var diskMB: Int64 = 0
  public var networks: [NetworkResource] = []

  public init() {}

  public init(cpu: Int64 = 0, memoryMB: Int64 = 0, diskMB: Int64 = 0) {
    self.cpu = cpu
    self.memoryMB = memoryMB
    self.diskMB = diskMB
  }

  public mutating func declare(_ field: inout Fields) {
    field("CPU", &cpu)
    field.unread("Cores", Int.self)
    field.unread("Devices", [Untyped].self)
    field("DiskMB", &diskMB)
    field.unread("IOPS", Int.self)
    field("MemoryMB", &memoryMB)
    field("MemoryMaxMB", &memoryMaxMB, .sparse)
    field.unread("NUMA", Untyped.self)
    field("Networks", &networks, .sparse)
    field.unread("SecretsMB", Int.self)
  }
}
