import Base
import Wire

/// The resources that one task requests.
public struct RequestedResources: Hashable, Sendable, DecodedRecord {
  /// MHz; ignored when there are `cores`.
  public var cpu = 0
  public var cores = 0
  public var memoryMB = 0
  /// The memory oversubscription limit; -1 for none. Not counted for placement.
  public var memoryMaxMB = 0
  public var secretsMB = 0
  public var devices: [RequestedDevice] = []
  /// The format used before Nomad 0.12.
  public var networks: [NetworkResource] = []

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "CPU": cpu = try value.readInt()
      case "Cores": cores = try value.readInt()
      case "MemoryMB": memoryMB = try value.readInt()
      case "MemoryMaxMB": memoryMaxMB = try value.readInt()
      case "SecretsMB": secretsMB = try value.readInt()
      case "Devices": devices = try value.readRecords()
      case "Networks": networks = try value.readRecords()
      default: try value.skip()
      }
    }
  }
}
