import Base
import Wire

/// One task of a group, with the fields that scheduling needs. The rest is found through `place`.
public struct JobTask: Hashable, Sendable {
  public var name = ""
  public var driver = ""
  public var user = ""
  public var resources = RequestedResources()
  public var constraints: [Constraint] = []
  public var affinities: [Affinity] = []
  public var lifecycle: TaskLifecycle?
  public var restartPolicy: RestartPolicy?
  public var isLeader = false
  public var killTimeout = Interval.zero
  public var killSignal = ""
  public var shutdownDelay = Interval.zero
  /// `connect-proxy:NAME` and the like.
  public var kind = ""
  /// Its default identity is exposed in its environment or in a file.
  public var seesIdentity = false
  /// It has templates or secrets, for which its client may read variables and services.
  public var readsCluster = false
  /// Where the task's encoded map is within the job's fields.
  public var place = 0..<0

  public init(name: String, driver: String) {
    self.name = name
    self.driver = driver
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    let start = reader.offset
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Name": name = try value.readString()
      case "Driver": driver = try value.readString()
      case "User": user = try value.readString()
      case "Resources": resources = try value.readRecordIfPresent() ?? resources
      case "Constraints": constraints = try value.readRecords()
      case "Affinities": affinities = try value.readRecords()
      case "Lifecycle": lifecycle = try value.readRecordIfPresent()
      case "RestartPolicy": restartPolicy = try value.readRecordIfPresent()
      case "Leader": isLeader = try value.readBool()
      case "KillTimeout": killTimeout = try value.readInterval()
      case "KillSignal": killSignal = try value.readString()
      case "ShutdownDelay": shutdownDelay = try value.readInterval()
      case "Kind": kind = try value.readString()
      case "Identity":
        var isExposed = false
        try value.readFields { key, flag throws(WireError) in
          if key.equals("Env") || key.equals("File") {
            isExposed = try flag.readBool() || isExposed
          } else {
            try flag.skip()
          }
        }
        seesIdentity = isExposed
      case "Templates", "Secrets":
        for _ in 0..<(try value.readArrayHeader()) {
          readsCluster = true
          try value.skip()
        }
      default: try value.skip()
      }
    }
    place = start..<reader.offset
  }
}

extension JobTask: DecodedRecord {}
