import Base
import Wire

/// A group of tasks that are placed together. An allocation is one instance of it.
public struct JobGroup: Hashable, Sendable {
  public var name = ""
  public var count = 0
  public var tasks: [JobTask] = []
  public var constraints: [Constraint] = []
  public var affinities: [Affinity] = []
  public var spreads: [Spread] = []
  public var update: UpdateStrategy?
  public var migrate: MigrateStrategy?
  public var reschedulePolicy: ReschedulePolicy?
  public var restartPolicy: RestartPolicy?
  public var disconnect: DisconnectStrategy?
  public var disk = EphemeralDisk()
  public var networks: [NetworkResource] = []
  public var volumes: [VolumeRequest] = []
  public var shutdownDelay: Interval?
  public var maxRunDuration: Interval?
  /// Where the group's encoded map is within the job's fields.
  public var place = 0..<0

  public init(name: String, count: Int = 1) {
    self.name = name
    self.count = count
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    let start = reader.offset
    var older = LegacyDisconnect()
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Name": name = try value.readString()
      case "Count": count = try value.readInt()
      case "Tasks": tasks = try value.readRecords()
      case "Constraints": constraints = try value.readRecords()
      case "Affinities": affinities = try value.readRecords()
      case "Spreads": spreads = try value.readRecords()
      case "Update": update = try value.readRecordIfPresent()
      case "Migrate": migrate = try value.readRecordIfPresent()
      case "ReschedulePolicy": reschedulePolicy = try value.readRecordIfPresent()
      case "RestartPolicy": restartPolicy = try value.readRecordIfPresent()
      case "Disconnect": disconnect = try value.readRecordIfPresent()
      case "EphemeralDisk": disk = try value.readRecordIfPresent() ?? disk
      case "Networks": networks = try value.readRecords()
      case "Volumes":
        volumes = try value.readNamed { reader throws(WireError) in try VolumeRequest(&reader) }.values
      case "ShutdownDelay":
        shutdownDelay = try value.readOptional { reader throws(WireError) in try reader.readInterval() }
      case "MaxRunDuration":
        maxRunDuration = try value.readOptional { reader throws(WireError) in try reader.readInterval() }
      default: if try !older.read(key, &value) { try value.skip() }
      }
    }
    if disconnect == nil { disconnect = older.strategy }
    place = start..<reader.offset
  }

  /// The fields that `disconnect` replaced in Nomad 1.8.
  private struct LegacyDisconnect {
    private var lostAfter: Interval?
    private var stopAfter: Interval?
    private var isNotReplaced = false

    /// Consumes the value of one of the older fields; false for all others.
    mutating func read(_ key: RawSpan, _ value: inout MessagePackReader) throws(WireError) -> Bool {
      switch key {
      case "MaxClientDisconnect":
        lostAfter = try value.readOptional { reader throws(WireError) in try reader.readInterval() }
      case "StopAfterClientDisconnect":
        stopAfter = try value.readOptional { reader throws(WireError) in try reader.readInterval() }
      case "PreventRescheduleOnLost": isNotReplaced = try value.readBool()
      default: return false
      }
      return true
    }

    var strategy: DisconnectStrategy? {
      guard lostAfter != nil || stopAfter != nil || isNotReplaced else { return nil }
      var strategy = DisconnectStrategy()
      strategy.lostAfter = lostAfter ?? .zero
      strategy.stopOnClientAfter = stopAfter
      strategy.replaces = !isNotReplaced
      return strategy
    }
  }

  /// The longest `kill_timeout` of the group's tasks.
  public var longestKillTimeout: Interval { tasks.map(\.killTimeout).max() ?? .zero }
}

extension JobGroup: DecodedRecord {}
