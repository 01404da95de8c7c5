import Base
import Wire

/// When a task runs, relative to the main tasks of its group.
public struct TaskLifecycle: Hashable, Sendable, DecodedRecord {
  public enum Hook: String, Sendable {
    case prestart, poststart, poststop
    case none = ""
  }

  public var hook = Hook.none
  /// A prestart task that keeps running alongside the main tasks.
  public var isSidecar = false

  public init(hook: Hook, isSidecar: Bool = false) {
    self.hook = hook
    self.isSidecar = isSidecar
  }

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "Hook": hook = try value.readWord()
      case "Sidecar": isSidecar = try value.readBool()
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    FieldWriter.map(into: &out) { fields in
      fields.add("Hook", hook)
      fields.add("Sidecar", isSidecar)
    }
  }
}
