import Base
import Wire

/// Something that happened to a task, as `nomad alloc status` lists it.
public struct TaskEvent: Hashable, Sendable {
  /// `Started`, `Terminated` and so on; tools match on these strings.
  public var type: String
  public var time: WallTime
  /// Human-readable.
  public var message: String
  /// Machine-readable.
  public var details: NameMap<String>

  public init(_ type: String, _ message: String, _ details: NameMap<String> = [:], at time: WallTime) {
    self.type = type
    self.time = time
    self.message = message
    self.details = details
  }

  /// The fields that the Nomad 1.1 CLI reads instead of `Details`.
  private static let legacyStrings: [(detail: String, member: StaticString)] = [
    ("download_error", "DownloadError"), ("driver_error", "DriverError"), ("failed_sibling", "FailedSibling"),
    ("kill_error", "KillError"), ("kill_reason", "KillReason"), ("message", "Message"),
    ("restart_reason", "RestartReason"), ("setup_error", "SetupError"), ("task_signal", "TaskSignal"),
    ("task_signal_reason", "TaskSignalReason"), ("validation_error", "ValidationError"),
  ]

  private static let legacyNumbers: [(detail: String, member: StaticString)] = [
    ("exit_code", "ExitCode"), ("signal", "Signal"), ("start_delay", "StartDelay"),
  ]

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Type", type)
      fields.add("Time", time)
      fields.add("DisplayMessage", message)
      fields.add("Details", details) { $0.pack($1) }
      fields.add("FailsTask", details["fails_task"] == "true")
      var texts = details
      if let exit = details["exit_message"] { texts["message"] = exit }
      for (detail, member) in Self.legacyStrings { fields.add(member, texts[detail] ?? "") }
      if type == "Driver" { fields.add("DriverMessage", message) }
      for (detail, member) in Self.legacyNumbers {
        fields.add(member, signed: details[detail].flatMap { Int64($0) } ?? 0)
      }
      fields.add("KillTimeout", details["kill_timeout"].flatMap { GoDuration.parse($0) } ?? .zero)
    }
  }
}

extension TaskEvent: DecodedRecord {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    self.init("", "", at: WallTime(unixNanoseconds: 0))
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Type": type = try value.readString()
      case "Time": time = try value.readWallTime()
      case "DisplayMessage": message = try value.readString()
      case "Details": details = try value.readTextMap()
      default: try value.skip()
      }
    }
  }
}

extension TaskState {
  /// How many events a client keeps for a task.
  public static let maximumEvents = 10

  public func decodedEvents() -> [TaskEvent] {
    guard let events else { return [] }
    var reader = MessagePackReader(events.bytes)
    do throws(WireError) { return try reader.readRecords() } catch { return [] }
  }

  /// Adds an event, dropping the oldest ones.
  public mutating func append(_ event: TaskEvent) {
    let list = (decodedEvents() + [event]).suffix(Self.maximumEvents)
    var bytes: [UInt8] = []
    bytes.packArrayHeader(list.count)
    for event in list { event.pack(into: &bytes) }
    events = bytes
  }
}
