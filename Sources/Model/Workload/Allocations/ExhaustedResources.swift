import Base
import Wire

/// The resources that one task requested in failed placements. Only exhausted resources are counted.
public struct ExhaustedResources: Hashable, Sendable, DecodedRecord {
  public var cpu = 0
  public var memoryMB = 0

  public init(cpu: Int = 0, memoryMB: Int = 0) {
    self.cpu = cpu
    self.memoryMB = memoryMB
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "CPU": cpu = try value.readInt()
      case "MemoryMB": memoryMB = try value.readInt()
      default: try value.skip()
      }
    }
  }

  /// Writes every field of Go's `Resources`, because the CLI prints them all.
  func pack(into out: inout [UInt8]) {
    out.packMapHeader(9)
    out.pack("CPU")
    out.pack(signed: Int64(cpu))
    out.pack("Cores")
    out.pack(signed: 0)
    out.pack("Devices")
    out.packNil()
    out.pack("DiskMB")
    out.pack(signed: 0)
    out.pack("IOPS")
    out.pack(signed: 0)
    out.pack("MemoryMB")
    out.pack(signed: Int64(memoryMB))
    out.pack("MemoryMaxMB")
    out.pack(signed: 0)
    out.pack("NUMA")
    out.packNil()
    out.pack("Networks")
    out.packNil()
  }
}
