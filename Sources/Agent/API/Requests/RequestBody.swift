import Base
import HTTP

/// A JSON request body, read as Go reads it into a struct: names match case-insensitively, unknown ones are ignored,
/// and a value of the wrong kind is an error worded like Go's.
struct RequestBody {
  private let object: JSONObject
  /// Go's name of the type: `NodeUpdateEligibilityRequest`, or with the path of outer fields `DrainSpec.DrainSpec`.
  private let type: String

  /// Throws the decoder's plain message; callers add their prefix and status.
  init(_ bytes: [UInt8], type: String) throws(APIFailure) {
    guard !bytes.isEmpty else { throw APIFailure("Request body is empty", status: 400) }
    let value: JSONValue
    do throws(JSONError) {
      value = try JSONValue(parsing: bytes)
    } catch {
      throw APIFailure(error.text, status: 400)
    }
    self.type = type
    switch value {
    case .object(let object): self.object = object
    case .null: object = JSONObject()
    default: throw APIFailure("json: cannot unmarshal \(kind(value)) into Go value of type \(type)", status: 400)
    }
  }

  private init(_ object: JSONObject, type: String) {
    self.object = object
    self.type = type
  }

  /// `nil` when the field is missing or null.
  private func value(_ name: String) -> JSONValue? {
    let value = object.member(ignoringCase: name)
    return value == .null ? nil : value
  }

  private func mismatch(_ value: JSONValue, _ name: String, _ goType: String) -> APIFailure {
    APIFailure(
      "json: cannot unmarshal \(kind(value)) into Go struct field \(type).\(name) of type \(goType)", status: 400)
  }

  /// `fields` and the simple members that they lack, so that settings of newer versions are not lost. Servers match
  /// names exactly, so those in `spellings` are sent as they are written there.
  func addingSimpleMembers(to fields: JSONObject, spellings: [String]) -> JSONValue {
    var result = fields
    for member in object.sorted.members where fields.member(ignoringCase: member.name) == nil {
      switch member.value {
      case .bool, .string, .integer:
        let name = spellings.first { $0.equalsIgnoringCase(member.name) } ?? member.name
        result.members.append(.init(name: name, value: member.value))
      case .null, .unsigned, .number, .array, .object: break
      }
    }
    return .object(result)
  }

  /// Adds the body's other members to `fields`, so that settings of newer versions are not lost. Those in `optional`
  /// are checked and spelled as they are there.
  func completed(_ fields: JSONObject, optional: Layout = [:]) throws(APIFailure) -> JSONValue {
    var result = fields
    result.members += try members(optional).members.filter { member in
      !fields.members.contains { $0.name.equalsIgnoringCase(member.name) }
    }
    return .object(result)
  }

  /// The type of a field in a struct that is passed on whole.
  enum FieldType {
    case text, texts, map
    /// A `*bool`.
    case flag
  }

  typealias Layout = KeyValuePairs<String, FieldType>

  /// A nested struct whose known fields are checked and spelled as in `layout`; null when it is missing.
  func record(_ name: String, _ layout: Layout) throws(APIFailure) -> JSONValue {
    guard let inner = try structure(name, type: "\(type).\(name)", goType: "struct") else { return nil }
    return .object(try inner.members(layout))
  }

  /// A list of structs; empty when it is missing.
  func structures(_ name: String, goType: String) throws(APIFailure) -> [RequestBody] {
    guard let value = value(name) else { return [] }
    guard let elements = value.array else { throw mismatch(value, name, "[]" + goType) }
    return try elements.map { element throws(APIFailure) in
      guard let object = element.isNull ? JSONObject() : element.object else { throw mismatch(element, name, goType) }
      return RequestBody(object, type: "\(type).\(name)")
    }
  }

  private func members(_ layout: Layout) throws(APIFailure) -> JSONObject {
    var result = object
    result.members.removeAll { member in layout.contains { $0.key.equalsIgnoringCase(member.name) } }
    for (name, kind) in layout where object.member(ignoringCase: name) != nil {
      let checked: JSONValue
      switch kind {
      case .text: checked = .string(try string(name))
      case .texts: checked = JSONValue(try texts(name))
      case .map: checked = JSONValue(map: try strings(name))
      case .flag: checked = has(name) ? .bool(try bool(name)) : .null
      }
      result.members.append(.init(name: name, value: checked))
    }
    return result
  }

  func has(_ name: String) -> Bool { value(name) != nil }

  /// The value as it was sent; null when it is missing.
  func any(_ name: String) -> JSONValue { value(name) ?? .null }

  /// `nil` when the field is missing or null.
  func object(_ name: String, goType: String) throws(APIFailure) -> JSONObject? {
    guard let value = value(name) else { return nil }
    guard let object = value.object else { throw mismatch(value, name, goType) }
    return object
  }

  /// `nil` when the field is missing or null.
  func texts(_ name: String) throws(APIFailure) -> [String]? {
    guard let value = value(name) else { return nil }
    guard let elements = value.array else { throw mismatch(value, name, "[]string") }
    var texts: [String] = []
    for element in elements {
      guard let text = element.string ?? (element.isNull ? "" : nil) else { throw mismatch(element, name, "string") }
      texts.append(text)
    }
    return texts
  }

  /// Decodes a `[]byte`; `nil` when the field is missing or null.
  func bytes(_ name: String) throws(APIFailure) -> [UInt8]? {
    guard has(name) else { return nil }
    return try decodeBase64(try string(name))
  }

  func string(_ name: String) throws(APIFailure) -> String {
    guard let value = value(name) else { return "" }
    guard let text = value.string else { throw mismatch(value, name, "string") }
    return text
  }

  func bool(_ name: String) throws(APIFailure) -> Bool {
    guard let value = value(name) else { return false }
    guard let flag = value.bool else { throw mismatch(value, name, "bool") }
    return flag
  }

  func integer(_ name: String, goType: String = "int64") throws(APIFailure) -> Int64 {
    guard let value = value(name) else { return 0 }
    guard let number = value.integer else { throw mismatch(value, name, goType) }
    return number
  }

  func unsigned(_ name: String, goType: String = "uint64") throws(APIFailure) -> UInt64 {
    guard let value = value(name) else { return 0 }
    guard let number = value.unsigned else { throw mismatch(value, name, goType) }
    return number
  }

  /// Reads a Go duration; null and the empty string are zero.
  func duration(_ name: String) throws(APIFailure) -> Interval {
    let text = try string(name)
    if text.isEmpty { return .zero }
    guard let interval = GoDuration.parse(text) else {
      throw APIFailure("time: invalid duration \(text.goQuoted)", status: 400)
    }
    return interval
  }

  func strings(_ name: String) throws(APIFailure) -> [(key: String, value: String)]? {
    guard let value = value(name) else { return nil }
    guard let map = value.object else { throw mismatch(value, name, "map[string]string") }
    var entries: [(key: String, value: String)] = []
    for member in map.sorted.members {
      guard let text = member.value.string ?? (member.value.isNull ? "" : nil) else {
        throw mismatch(member.value, name, "string")
      }
      entries.append((member.name, text))
    }
    return entries
  }

  /// `nil` when the field is missing or null.
  func structure(_ name: String, type inner: String, goType: String) throws(APIFailure) -> RequestBody? {
    guard let value = value(name) else { return nil }
    guard let object = value.object else { throw mismatch(value, name, goType) }
    return RequestBody(object, type: inner)
  }
}

private func kind(_ value: JSONValue) -> String {
  switch value {
  case .null: "null"
  case .bool: "bool"
  case .integer, .unsigned, .number: "number"
  case .string: "string"
  case .array: "array"
  case .object: "object"
  }
}
