import Base
import Wire

/// The scheduler's view of a node: attributes, resources and eligibility.
///
/// Decoded from the record that a client registered. Nothing is written back: the record itself stays with its table.
public struct NodeProfile: Hashable, Sendable {
  public enum Status: String, Sendable {
    case initializing, ready, down, disconnected
    case unset = ""
  }

  public var id: RecordID<NodeProfile>
  public var name = ""
  public var datacenter = ""
  /// `default` for clients that predate node pools.
  public var pool = "default"
  public var nodeClass = ""
  public var status = Status.unset
  public var isEligible = true
  /// Nil if the node is not draining.
  public var drain: NodeDrain?
  public var attributes: NameMap<String> = [:]
  public var meta: NameMap<String> = [:]
  /// By name: detected and healthy.
  public var drivers: NameMap<Bool> = [:]
  /// By name: whether the volume is read-only.
  public var hostVolumes: NameMap<Bool> = [:]
  public var resources = NodeResources()

  public init(id: RecordID<NodeProfile>, name: String) {
    self.id = id
    self.name = name
  }

  /// New allocations may be placed here.
  public var isSchedulable: Bool { status == .ready && isEligible && drain == nil }
}

extension NodeProfile: DecodedRecord {
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    self.init(id: RecordID(high: 0, low: 0), name: "")
    var hasID = false
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "ID":
        guard let id: RecordID<NodeProfile> = try value.readID() else { throw .malformed }
        self.id = id
        hasID = true
      case "Name": name = try value.readString()
      case "Datacenter": datacenter = try value.readString()
      case "NodePool":
        let name = try value.readString()
        if !name.isEmpty { pool = name }
      case "NodeClass": nodeClass = try value.readString()
      case "Status": status = try value.readWord()
      case "SchedulingEligibility": isEligible = try !value.readRaw().equals("ineligible")
      case "DrainStrategy": drain = try value.readRecordIfPresent()
      case "Attributes": attributes = try value.readTextMap()
      case "Meta": meta = try value.readTextMap()
      case "Drivers": drivers = try value.readNamed { reader throws(WireError) in try Self.driver(&reader) }
      case "HostVolumes":
        hostVolumes = try value.readNamed { reader throws(WireError) in try Self.volume(&reader) }
      case "NodeResources": try resources.readNode(&value)
      case "ReservedResources": try resources.readReserved(&value)
      case "NodeMaxAllocs": resources.maximumAllocations = try value.readInt()
      default: try value.skip()
      }
    }
    guard hasID else { throw .malformed }
  }

  private static func driver(_ reader: inout MessagePackReader) throws(WireError) -> Bool {
    var isDetected = false
    var isHealthy = false
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Detected": isDetected = try value.readBool()
      case "Healthy": isHealthy = try value.readBool()
      default: try value.skip()
      }
    }
    return isDetected && isHealthy
  }

  private static func volume(_ reader: inout MessagePackReader) throws(WireError) -> Bool {
    var isReadOnly = false
    try reader.readFields { key, value throws(WireError) in
      if key.equals("ReadOnly") { isReadOnly = try value.readBool() } else { try value.skip() }
    }
    return isReadOnly
  }
}
