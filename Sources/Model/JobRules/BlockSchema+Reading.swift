import JSON
import JobSchema

/// Why a posted object cannot be decoded as a job. Worded as in Go's decoder, since clients show it.
public struct JobShapeError: Error, Hashable, Sendable {
  public let text: String

  public init(text: String) { self.text = text }
}

extension BlockSchema {
  /// A posted object with canonical field names and without nulls, so that unset fields look the same everywhere.
  /// Unknown members are kept unchanged.
  ///
  /// Recursion depth is bounded by the schema and, inside free-form trees, by the parser's nesting limit.
  func read(_ object: JSONObject, at path: String = "Job") throws(JobShapeError) -> JSONObject {
    let indexes = indexes(of: object)
    // Names match in any case. If both `Name` and `name` occur, the exact match wins, whatever their order.
    var isExact = [Bool](repeating: false, count: fields.count)
    for case (let member, let index?) in zip(object.members, indexes) where member.name == fields[index].name {
      isExact[index] = true
    }
    // Where each field is in `result`, so that a repeated member overwrites the earlier one.
    var positions = [Int?](repeating: nil, count: fields.count)
    var result = JSONObject()
    result.members.reserveCapacity(object.members.count)
    for (member, index) in zip(object.members, indexes) {
      guard let index else {
        result.members.append(member)
        continue
      }
      if member.value.isNull || isExact[index] && member.name != fields[index].name { continue }
      let field = (name: fields[index].name, kind: fields[index].kind)
      // Ignore a number above `Int64.max` in a field that servers set. Earlier releases stored any posted `Version`,
      // and such a job must still be accepted when it is submitted again.
      if fields[index].stage == .managed, case .unsigned = member.value { continue }
      let place = FieldLocation(schema: name, parent: path, field: field.name)
      let checked = try field.kind.read(member.value, at: place)
      // A passthrough field is type-checked, but stored as it was submitted.
      let value = fields[index].isPassthrough ? field.kind.withCanonicalNames(member.value) : checked
      if let known = positions[index] {
        result.members[known].value = value
      } else {
        positions[index] = result.members.count
        result.members.append(.init(name: field.name, value: value))
      }
    }
    return result
  }
}

/// The location of a type mismatch, for error messages.
struct FieldLocation {
  let schema: String
  let parent: String
  let field: String

  var path: String { "\(parent).\(field)" }

  func typeMismatch(of value: JSONValue, wanted type: String) -> JobShapeError {
    JobShapeError(
      text: "json: cannot unmarshal \(value.kindName) into Go struct field \(schema).\(path) of type \(type)")
  }
}

extension FieldDeclaration.Kind {
  fileprivate func read(_ value: JSONValue, at place: FieldLocation) throws(JobShapeError) -> JSONValue {
    switch self {
    case .text:
      guard case .string = value else { throw place.typeMismatch(of: value, wanted: "string") }
      return value
    case .integer, .duration:
      guard let number = value.integer else { throw place.typeMismatch(of: value, wanted: typeName) }
      return .integer(number)
    case .flag:
      guard case .bool = value else { throw place.typeMismatch(of: value, wanted: "bool") }
      return value
    case .texts: return .array(try Self.texts(value, at: place))
    case .map:
      return .object(
        try Self.members(value, at: place) { value throws(JobShapeError) in
          if value.isNull { return "" }
          guard case .string = value else { throw place.typeMismatch(of: value, wanted: "string") }
          return value
        })
    case .lists:
      return .object(
        try Self.members(value, at: place) { value throws(JobShapeError) in
          value.isNull ? .array([]) : .array(try Self.texts(value, at: place))
        })
    case .tree: return value.withFloats
    case .any: return value
    case .integers:
      guard let elements = value.array else { throw place.typeMismatch(of: value, wanted: "[]int") }
      if let wrong = elements.first(where: { $0.integer == nil }) { throw place.typeMismatch(of: wrong, wanted: "int") }
      return value
    case .block(let schema), .defaultedBlock(let schema): return .object(try Self.object(value, schema, at: place))
    case .blocks(let schema):
      guard case .array(let elements) = value else {
        throw place.typeMismatch(of: value, wanted: "[]*api.\(schema.name)")
      }
      var result: [JSONValue] = []
      result.reserveCapacity(elements.count)
      for element in elements { result.append(.object(try Self.object(element, schema, at: place))) }
      return .array(result)
    case .labelledBlocks(let schema):
      return .object(
        try Self.members(value, at: place) { value throws(JobShapeError) in
          .object(try Self.object(value, schema, at: place))
        })
    }
  }

  /// The same value with the declared spelling of its names. Callers may write them in any case, but readers of the
  /// stored job match them exactly.
  fileprivate func withCanonicalNames(_ value: JSONValue) -> JSONValue {
    mapBlocks(in: value) { schema, block in
      JSONObject(
        members: block.members.map { member in
          schema.field(member.name).map { .init(name: $0.name, value: $0.kind.withCanonicalNames(member.value)) }
            ?? member
        })
    }
  }

  private var typeName: String { if case .duration = self { "time.Duration" } else { "int" } }

  private static func texts(_ value: JSONValue, at place: FieldLocation) throws(JobShapeError) -> [JSONValue] {
    guard case .array(let elements) = value else { throw place.typeMismatch(of: value, wanted: "[]string") }
    var result: [JSONValue] = []
    result.reserveCapacity(elements.count)
    for element in elements {
      if element.isNull {
        result.append("")
        continue
      }
      guard case .string = element else { throw place.typeMismatch(of: element, wanted: "string") }
      result.append(element)
    }
    return result
  }

  private static func object(
    _ value: JSONValue, _ schema: BlockSchema, at place: FieldLocation
  ) throws(JobShapeError) -> JSONObject {
    guard case .object(let object) = value else { throw place.typeMismatch(of: value, wanted: "api.\(schema.name)") }
    return try schema.read(object, at: place.path)
  }

  private static func members(
    _ value: JSONValue, at place: FieldLocation, _ read: (JSONValue) throws(JobShapeError) -> JSONValue
  ) throws(JobShapeError) -> JSONObject {
    guard case .object(let object) = value else { throw place.typeMismatch(of: value, wanted: "map[string]string") }
    var result = JSONObject()
    var positions: [String: Int] = [:]
    for member in object.members {
      let value = try read(member.value)
      if let known = positions[member.name] {
        result.members[known].value = value
      } else {
        positions[member.name] = result.members.count
        result.members.append(.init(name: member.name, value: value))
      }
    }
    return result
  }
}

extension JSONValue {
  /// What Go's errors call this kind of value.
  public var kindName: String {
    switch self {
    case .null: "null"
    case .bool: "bool"
    case .integer, .unsigned, .number: "number"
    case .string: "string"
    case .array: "array"
    case .object: "object"
    }
  }

  /// The same tree with all of its numbers as floats.
  public var withFloats: JSONValue {
    switch self {
    case .null, .bool, .string, .number: self
    case .integer(let value): .number(Double(value))
    case .unsigned(let value): .number(Double(value))
    case .array(let elements): .array(elements.map(\.withFloats))
    case .object(let object):
      .object(JSONObject(members: object.members.map { .init(name: $0.name, value: $0.value.withFloats) }))
    }
  }
}
