import Base
import Wire

/// The resources assigned to one allocation on its node. Nomad's `AllocatedResources`, a field of an allocation.
public struct AllocatedResources: Record, Hashable, Sendable {
  /// The share of one task: Nomad's `AllocatedTaskResources`.
  public struct Task: Record, Hashable, Sendable {
    /// MHz.
    public var cpu: Int64 = 0
    /// The numbers of the cores that are reserved for the task; empty for none.
    public var cores: [UInt16] = []
    /// The memory reserved for the task, in MiB.
    public var memoryMB: Int64 = 0
    /// 0: no more than `memoryMB`; -1: no limit.
    public var memoryMaxMB: Int64 = 0
    /// Networks assigned to the task itself, not to its group.
    public var networks: [NetworkResource] = []
    /// The device instances assigned to the task.
    public var devices: [AllocatedDevice] = []

    public init() {}

    public static var fieldOptions: FieldOptions { .sparse }

    public mutating func declare(_ field: inout Fields) {
      field.group("Cpu") { field in
        field("CpuShares", &cpu)
        field("ReservedCores", &cores)
      }
      field("Devices", &devices)
      field.group("Memory") { field in
        field("MemoryMB", &memoryMB)
        field("MemoryMaxMB", &memoryMaxMB)
      }
      field("Networks", &networks)
    }
  }

  /// By task name.
  public var tasks = NameMap<Task>()
  /// By task name. A main task needs no entry.
  public var lifecycles = NameMap<TaskLifecycle>()
  /// The ephemeral disk, which the tasks share.
  public var diskMB: Int64 = 0
  /// The networks of the group, as opposed to those of single tasks.
  public var networks: [NetworkResource] = []
  /// The host ports assigned to the group.
  public var ports: [AllocatedPort] = []

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field.group("Shared") { field in
      field("DiskMB", &diskMB)
      field("Networks", &networks)
      field("Ports", &ports)
    }
    // Tasks without a lifecycle get a nil entry, because clients look them up by name.
    field.converted("TaskLifecycles", Pairs(tasks.names.map { ($0, lifecycles[$0]) }), .always) { pairs in
      lifecycles = NameMap(pairs.list.compactMap { name, lifecycle in lifecycle.map { (name, $0) } })
    }
    field("Tasks", &tasks)
  }
}
