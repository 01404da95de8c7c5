import JSON

/// A value in a template.
enum TemplateValue: Hashable, Sendable {
  case null
  case bool(Bool)
  case integer(Int64)
  case number(Double)
  case string(String)
  /// A Go string that is not UTF-8, such as a keystore among Consul's keys. It can be passed over, measured, compared,
  /// encoded and written to a task's file. `TemplateRun` lets it reach no other function, since those work on text.
  case binary([UInt8])
  case list([TemplateValue])
  case map([String: TemplateValue])
  /// A Go struct: an unknown field is an error. If it has a label, the label is printed in its place.
  case record([String: TemplateValue], label: String?)
  /// The items of a Nomad variable: a map that also has methods.
  indirect case items([String: TemplateValue], metadata: TemplateValue)

  /// A marker. An `items` value with this as its metadata is not a Nomad variable but Go's `map[string]string`, which
  /// has no methods and returns "" for missing keys.
  static let textMap = TemplateValue.string("")

  /// A struct that is absent. Unlike with `null`, asking for a field of it is an error.
  static let nilPointer = TemplateValue.record([:], label: "<nil>")

  /// Go reads every number in JSON as a float, which `hasOnlyFloats` imitates.
  init(_ json: JSONValue, hasOnlyFloats: Bool = false) {
    let convert = { TemplateValue($0, hasOnlyFloats: hasOnlyFloats) }
    switch json {
    case .null: self = .null
    case .bool(let flag): self = .bool(flag)
    case .string(let text): self = .string(text)
    case .array(let elements): self = .list(elements.map(convert))
    case .object(let object): self = .map(Dictionary(object.members.map { ($0.name, convert($0.value)) }) { $1 })
    case .integer, .unsigned, .number:
      self = if !hasOnlyFloats, let whole = json.integer { .integer(whole) } else { .number(json.number ?? 0) }
    }
  }

  init(bytes: [UInt8]) {
    self = String(validating: bytes, as: UTF8.self).map { .string($0.streamSafe) } ?? .binary(bytes)
  }

  static func item(_ key: String, _ value: String) -> TemplateValue {
    .record(["Key": .string(key), "Value": .string(value), "String": .string(value)], label: value)
  }

  static func strings(_ texts: [String]) -> TemplateValue { .list(texts.map { .string($0) }) }

  var isTrue: Bool {
    switch self {
    case .null: false
    case .bool(let flag): flag
    case .integer(let number): number != 0
    case .number(let number): number != 0
    case .string(let text): !text.isEmpty
    case .list(let list): !list.isEmpty
    case .map(let map), .items(let map, _): !map.isEmpty
    case .record, .binary: self != .nilPointer
    }
  }

  /// Whether the value is `binary`, or contains such a value at any depth.
  var hasBinary: Bool {
    switch self {
    case .binary: true
    case .null, .bool, .integer, .number, .string: false
    case .list(let list): list.contains(where: \.hasBinary)
    case .map(let map), .items(let map, _), .record(let map, _): map.values.contains(where: \.hasBinary)
    }
  }

  /// The value as Go prints it.
  var text: String {
    switch self {
    case .null: "<nil>"
    case .bool(let flag): "\(flag)"
    case .integer(let number): "\(number)"
    case .number(let number): GoFormat.text(number)
    case .string(let text), .record(_, let text?): text
    case .binary(let bytes): String(decoding: bytes, as: UTF8.self)
    case .list(let list): "[\(list.map(\.text).joined(separator: " "))]"
    case .map(let map), .items(let map, _):
      "map[\(map.ordered.map { "\($0.key):\($0.value.text)" }.joined(separator: " "))]"
    case .record(let fields, nil): "{\(StructLayout.ordered(fields).map(\.value.text).joined(separator: " "))}"
    }
  }

  var kind: String {
    switch self {
    case .null: "nil"
    case .bool: "bool"
    case .integer: "int"
    case .number: "float64"
    case .string, .binary: "string"
    case .list: "slice"
    case .map, .items: "map"
    case .record: "struct"
    }
  }

  /// As `%T` prints it. All integers have one type here, as have all lists and all maps.
  var typeName: String { ["nil": "<nil>", "slice": "[]interface {}", "map": "map[string]interface {}"][kind] ?? kind }

  // MARK: As an argument

  func string() throws(TemplateError) -> String {
    guard case .string(let text) = self else { throw mismatch("string") }
    return text
  }

  func bytes() throws(TemplateError) -> [UInt8] {
    if case .binary(let bytes) = self { bytes } else { Array(try string().utf8) }
  }

  func integer() throws(TemplateError) -> Int64 {
    guard case .integer(let number) = self else { throw mismatch("int") }
    return number
  }

  func number() throws(TemplateError) -> Double {
    if case .number(let number) = self { number } else { Double(try integer()) }
  }

  func list() throws(TemplateError) -> [TemplateValue] {
    guard case .list(let list) = self else { throw mismatch("slice") }
    return list
  }

  func map() throws(TemplateError) -> [String: TemplateValue] {
    switch self {
    case .map(let map), .items(let map, _): return map
    default: throw mismatch("map")
    }
  }

  private func mismatch(_ wanted: String) -> TemplateError {
    TemplateError("wrong type for value; expected \(wanted); got \(kind)")
  }

  // MARK: Fields

  func field(_ name: String, isStrict: Bool = false) throws(TemplateError) -> TemplateValue {
    switch self {
    case .null: if !isStrict { return .null }
    case .map(let map): if let value = map[name] ?? (isStrict ? nil : .null) { return value }
    case .nilPointer: throw TemplateError("nil pointer evaluating \(name)")
    case .record(let fields, _): if let value = fields[name] { return value }
    // A method of the check list in a `service` result.
    case .list(let checks) where name == "AggregatedStatus":
      var states: [(id: String?, status: String?)] = []
      for check in checks { states.append((try check.field("CheckID").text, try check.field("Status").text)) }
      return .string(TemplateFunction.aggregatedStatus(of: states))
    case .items(let map, .textMap): if let value = map[name] ?? (isStrict ? nil : .string("")) { return value }
    case .items(let map, let metadata):
      switch name {
      case "Keys": return .strings(map.ordered.map(\.key))
      case "Values": return .strings(map.ordered.map(\.value.text))
      case "Tuples":
        return .list(map.ordered.map { .record(["K": .string($0.key), "V": .string($0.value.text)], label: nil) })
      case "ItemsMap": return .map(map.mapValues { .string($0.text) })
      case "Metadata", "Parent": return metadata
      default: if let value = map[name] ?? (isStrict ? nil : .item("", "")) { return value }
      }
    default: break
    }
    throw TemplateError("can't evaluate field \(name) in type \(kind)")
  }
}

extension [String: TemplateValue] {
  var ordered: [(key: String, value: TemplateValue)] { sorted { String.inByteOrder($0.key, $1.key) } }
}

extension String {
  /// Compares bytes, as Go does. Sorting with `<` would normalize text outside ASCII anew for each comparison.
  static func inByteOrder(_ a: String, _ b: String) -> Bool { a.utf8.lexicographicallyPrecedes(b.utf8) }
}
