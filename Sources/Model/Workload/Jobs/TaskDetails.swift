import Base
import Wire

/// The parts of a task that only the client that runs it needs.
public struct TaskDetails: Hashable, Sendable {
  public var config: NameMap<DriverValue> = [:]
  public var environment: NameMap<String> = [:]
  public var meta: NameMap<String> = [:]
  public var logFiles = 10
  public var logFileMB = 10
  public var keepsLogs = true
  public var payloadFile = ""
  public var volumeMounts: [VolumeMount] = []

  public struct VolumeMount: Hashable, Sendable, DecodedRecord {
    public var volume = ""
    public var destination = ""
    public var isReadOnly = false
    public var propagation = ""
  }

  public init() {}
}

extension TaskDetails: DecodedRecord {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Config": config = try value.readNamed { reader throws(WireError) in try DriverValue(&reader) }
      case "Env": environment = try value.readTextMap()
      case "Meta": meta = try value.readTextMap()
      case "VolumeMounts": volumeMounts = try value.readRecords()
      case "DispatchPayload": payloadFile = try value.readField("File")
      case "LogConfig":
        try value.readFields { key, value throws(WireError) in
          switch key {
          case "MaxFiles": logFiles = try value.readInt()
          case "MaxFileSizeMB": logFileMB = try value.readInt()
          case "Disabled": keepsLogs = try !value.readBool()
          default: try value.skip()
          }
        }
      default: try value.skip()
      }
    }
  }
}

extension TaskDetails.VolumeMount {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Volume": volume = try value.readString()
      case "Destination": destination = try value.readString()
      case "ReadOnly": isReadOnly = try value.readBool()
      case "PropagationMode": propagation = try value.readString()
      default: try value.skip()
      }
    }
  }
}

extension MessagePackReader {
  /// Reads a single string field from a map; empty if the map or the field is missing.
  fileprivate mutating func readField(_ name: StaticString) throws(WireError) -> String {
    var text = ""
    try readFields { key, value throws(WireError) in
      if key.equals(name) { text = try value.readString() } else { try value.skip() }
    }
    return text
  }
}

extension JobSpecification {
  /// Decodes the client-only fields of one of this job's tasks.
  public func details(of task: JobTask) throws(WireError) -> TaskDetails {
    guard task.place.upperBound <= fields.bytes.count else { throw .malformed }
    var reader = MessagePackReader(fields.bytes.bytes(task.place))
    return try TaskDetails(&reader)
  }

  /// The `Meta` of the job or of one of its groups.
  public func meta(of group: JobGroup? = nil) -> NameMap<String> {
    do throws(WireError) {
      if let group {
        guard group.place.upperBound <= fields.bytes.count else { return [:] }
        let part = try EncodedFields(of: fields.bytes.bytes(group.place), without: [])
        return try part.texts("Meta")
      }
      return try fields.texts("Meta")
    } catch {
      return [:]  // It was decoded when the job came.
    }
  }

  /// The payload of a dispatched job.
  public var payload: [UInt8] {
    guard let range = fields.range(of: "Payload") else { return [] }
    var reader = MessagePackReader(fields.bytes.bytes(range))
    do throws(WireError) {
      let stored = try reader.readByteArray()
      return Snappy.expand(stored.bytes) ?? stored
    } catch {
      return []
    }
  }
}

extension EncodedFields {
  fileprivate func texts(_ name: StaticString) throws(WireError) -> NameMap<String> {
    guard let range = range(of: name) else { return [:] }
    var reader = MessagePackReader(bytes.bytes(range))
    return try reader.readTextMap()
  }
}
