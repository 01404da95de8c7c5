import Base
import Wire

/// The resources assigned to one allocation on its node.
public struct AllocatedResources: Hashable, Sendable, DecodedRecord {
  public struct Task: Hashable, Sendable {
    /// MHz.
    public var cpu: Int64 = 0
    public var cores: [UInt16] = []
    public var memoryMB: Int64 = 0
    /// 0: no more than `memoryMB`; -1: no limit.
    public var memoryMaxMB: Int64 = 0
    public var networks: [NetworkResource] = []
    public var devices: [AllocatedDevice] = []

    public init() {}
  }

  public var tasks = NameMap<Task>()
  public var lifecycles = NameMap<TaskLifecycle>()
  public var diskMB: Int64 = 0
  public var networks: [NetworkResource] = []
  public var ports: [AllocatedPort] = []

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Tasks": tasks = try value.readNamed { reader throws(WireError) in try Task(&reader) }
      case "TaskLifecycles":
        for pair in try value.readNamed({ reader throws(WireError) -> TaskLifecycle? in
          try reader.readRecordIfPresent()
        }) {
          lifecycles[pair.name] = pair.value
        }
      case "Shared":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "DiskMB": diskMB = try value.readInt64()
          case "Networks": networks = try value.readRecords()
          case "Ports": ports = try value.readRecords()
          default: try value.skip()
          }
        }
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Shared") { out in
        FieldWriter.map(into: &out) { fields in
          fields.add("DiskMB", signed: diskMB)
          fields.add("Networks", networks) { $1.pack(into: &$0) }
          fields.add("Ports", ports) { $1.pack(into: &$0) }
        }
      }
      fields.add("TaskLifecycles") { out in
        // Tasks without a lifecycle get a nil entry, because clients look them up by name.
        out.packMapHeader(tasks.count)
        for name in tasks.names {
          out.pack(name)
          if let lifecycle = lifecycles[name] { lifecycle.pack(into: &out) } else { out.packNil() }
        }
      }
      fields.add("Tasks", tasks) { $1.pack(into: &$0) }
    }
  }
}

extension AllocatedResources.Task {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Cpu":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "CpuShares": cpu = try value.readInt64()
          case "ReservedCores":
            cores = try value.readList { reader throws(WireError) in try reader.readInteger(as: UInt16.self) }
          default: try value.skip()
          }
        }
      case "Memory":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "MemoryMB": memoryMB = try value.readInt64()
          case "MemoryMaxMB": memoryMaxMB = try value.readInt64()
          default: try value.skip()
          }
        }
      case "Networks": networks = try value.readRecords()
      case "Devices": devices = try value.readRecords()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Cpu") { out in
        FieldWriter.map(into: &out) { fields in
          fields.add("CpuShares", signed: cpu)
          fields.add("ReservedCores", cores) { $0.pack(unsigned: UInt64($1)) }
        }
      }
      fields.add("Devices", devices) { $1.pack(into: &$0) }
      fields.add("Memory") { out in
        FieldWriter.map(into: &out) { fields in
          fields.add("MemoryMB", signed: memoryMB)
          fields.add("MemoryMaxMB", signed: memoryMaxMB)
        }
      }
      fields.add("Networks", networks) { $1.pack(into: &$0) }
    }
  }
}
