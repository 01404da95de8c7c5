import Client
import Workload

/// Reads the values of a task's `config`, where `name` is the key to mention in errors. Numbers and booleans are
/// accepted as strings, and strings such as `"true"` or `"5"` as booleans and numbers.
extension DriverValue {
  static func unknown(_ name: String) -> TaskFailure {
    TaskFailure.config("Invalid label: This driver has no setting \"\(name)\"; check the spelling, or remove it.")
  }

  static func missing(_ name: String) -> TaskFailure {
    TaskFailure.config("Missing required argument: Add \(name) = ... to the task's config block.")
  }

  private static func typeError(_ name: String, _ wanted: String) -> TaskFailure {
    TaskFailure.config("Incorrect attribute value type: Set \"\(name)\" to \(wanted).")
  }

  func text(_ name: String) throws(TaskFailure) -> String {
    switch self {
    case .null: return ""
    case .text(let text): return text
    case .integer(let number): return "\(number)"
    // Jobs arrive as JSON, where every number is floating-point.
    case .number(let number): return Int64(exactly: number).map { "\($0)" } ?? "\(number)"
    case .bool(let flag): return flag ? "true" : "false"
    case .list, .map: throw Self.typeError(name, "a string")
    }
  }

  /// Drivers compare the entries of lists with each other on the event loop. Only `args` is merely copied.
  private static let entriesMax = 8192

  func texts(_ name: String) throws(TaskFailure) -> [String] {
    switch self {
    case .null: return []
    case .list(let list) where list.count > Self.entriesMax && name != "args":
      throw Self.typeError(name, "at most \(Self.entriesMax) entries")
    case .list(let list): return try list.map { value throws(TaskFailure) in try value.text(name) }
    default: throw Self.typeError(name, "a list of strings")
    }
  }

  func flag(_ name: String) throws(TaskFailure) -> Bool {
    switch self {
    case .null: return false
    case .bool(let flag): return flag
    case .text("true"): return true
    case .text("false"): return false
    default: throw Self.typeError(name, "true or false")
    }
  }

  func integer(_ name: String) throws(TaskFailure) -> Int64 {
    switch self {
    case .null: return 0
    case .integer(let number): return number
    case .number(let number):
      if let exact = Int64(exactly: number) { return exact }
    case .text(let text):
      if let number = Int64(text) { return number }
    default: break
    }
    throw Self.typeError(name, "a whole number")
  }

  /// A single block arrives as a map or as a list with one map.
  func blocks(_ name: String) throws(TaskFailure) -> [NameMap<DriverValue>] {
    switch self {
    case .null: return []
    case .map(let map): return [map]
    case .list(let list):
      var result: [NameMap<DriverValue>] = []
      for value in list { result += try value.blocks(name) }
      return result
    default: throw Self.typeError(name, "a map of strings")
    }
  }
}

extension DriverValue {
  /// Strings by name; several maps in a list are merged, and the last one wins.
  func textMap(_ name: String) throws(TaskFailure) -> NameMap<String> {
    // Inserting the names one by one would be quadratic if they descend.
    var pairs: [(name: String, value: String)] = []
    for block in try blocks(name) {
      for (key, value) in block { try pairs.append((name: key, value: value.text(key))) }
    }
    return NameMap(pairs)
  }
}
