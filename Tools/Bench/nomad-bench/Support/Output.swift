import Base
import Flags
import Harness
import JSON

extension Option {
  /// Every command that measures has it, and ends with `tell`.
  static let json: Option = .init(
    "json", .string, "<file>", "Write the result as JSON to this file; - writes to standard output, without the text.")
}

/// Prints the result of a measurement. With `-json` it is also written to that file, or printed alone on standard
/// output.
func tell(text: String, of report: Any, _ flags: Flags) throws {
  let path = flags.string("json")
  let json = properties(of: report).sorted.text(pretty: true)
  if path == "-" { return print(json, terminator: "") }
  if !path.isEmpty { try FileText.write(json, to: path) }
  print(text, terminator: "")
}

/// Prints a part of the result before the end, unless standard output is kept for JSON.
func tellEarly(_ text: String, _ flags: Flags) {
  if flags.string("json") == "-" { StandardError.print(text) } else { print(text) }
}

/// A report as JSON, with the names of its properties as keys. Those that are nil are left out.
func properties(of value: Any) -> JSONValue {
  let mirror = Mirror(reflecting: value)
  let parts = mirror.children.map { JSONObject.Member(name: $0.label ?? "", value: properties(of: $0.value)) }
  switch mirror.displayStyle {
  case .optional: return parts.first?.value ?? .null
  case .collection: return .array(parts.map(\.value))
  case .struct, .tuple: return .object(JSONObject(members: parts.filter { !$0.value.isNull }))
  default: break
  }
  switch value {
  case let flag as Bool: return .bool(flag)
  case let number as Double: return .number(number)
  case let count as any BinaryInteger: return .integer(Int64(clamping: count))
  default: return .string("\(value)")
  }
}
