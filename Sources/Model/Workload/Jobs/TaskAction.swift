import Base
import Wire

/// A named command that users may run in a task: `nomad job action`.
public struct TaskAction: Hashable, Sendable, DecodedRecord {
  public var name = ""
  public var command = ""
  public var arguments: [String] = []

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Name": name = try value.readString()
      case "Command": command = try value.readString()
      case "Args": arguments = try value.readTexts()
      default: try value.skip()
      }
    }
  }
}

extension JobSpecification {
  public func actions(ofTask name: String, in groupName: String) throws(WireError) -> [TaskAction] {
    guard let task = group(groupName)?.tasks.first(where: { $0.name == name }) else { return [] }
    var actions: [TaskAction] = []
    var reader = MessagePackReader(fields.bytes.bytes(task.place))
    try reader.readFields { key, value throws(WireError) in
      if key.equals("Actions") { actions = try value.readRecords() } else { try value.skip() }
    }
    return actions
  }
}
