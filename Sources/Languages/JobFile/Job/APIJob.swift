import JSON

/// Reads a job in the API's JSON format and returns exactly the members that the API defines.
enum APIJob {
  static func object(_ bytes: [UInt8]) throws(JobFileError) -> JSONObject {
    let value: JSONValue
    do { value = try JSONValue(parsing: bytes) } catch { throw failure(error.text) }
    guard let object = value.object else { throw unmarshalError("\(kind(of: value)) into Go value of type api.Job") }
    return try Self.object(.job, object.member(ignoringCase: "Job")?.object ?? object, path: "Job")
  }

  private static func failure(_ text: String) -> JobFileError {
    JobFileError(message: "Failed to parse JSON job: \(text)")
  }

  private static func unmarshalError(_ text: String) -> JobFileError { failure("json: cannot unmarshal \(text)") }

  private static func kind(of value: JSONValue) -> String {
    switch value {
    case .null: "null"
    case .bool: "bool"
    case .integer, .unsigned, .number: "number"
    case .string: "string"
    case .array: "array"
    case .object: "object"
    }
  }

  private static func object(_ shape: BlockShape, _ given: JSONObject, path: String) throws(JobFileError) -> JSONObject
  {
    var object = JSONObject(members: shape.emptyMembers)
    // In source order, because the first error is reported.
    for member in given.members where member.value != .null {
      if let label = shape.label?.member, label.equalsIgnoringCase(member.name) {
        object.set(label, member.value)
      } else if let field = shape.fields.first(where: {
        !$0.isTemporary && $0.member.equalsIgnoringCase(member.name)
      }) {
        object.set(
          field.member, try Self.member(member.value, field, shape, path: "\(path).\(field.member)"))
      }
    }
    return object
  }

  private static func member(
    _ value: JSONValue, _ field: BlockShape.Field, _ shape: BlockShape, path: String
  ) throws(JobFileError) -> JSONValue {
    func wrong(_ type: String) -> JobFileError {
      unmarshalError("\(kind(of: value)) into Go struct field \(shape.name).\(path) of type \(type)")
    }
    switch field.kind {
    case .text: guard value.string != nil else { throw wrong("string") }
    case .integer: guard value.integer != nil || value.unsigned != nil else { throw wrong("int") }
    case .duration: guard value.integer != nil else { throw wrong("time.Duration") }
    case .flag: guard value.bool != nil else { throw wrong("bool") }
    case .texts: guard value.array?.allSatisfy({ $0.string != nil }) == true else { throw wrong("[]string") }
    case .integers: guard value.array?.allSatisfy({ $0.integer != nil }) == true else { throw wrong("[]int") }
    case .textMap:
      guard value.object?.members.allSatisfy({ $0.value.string != nil }) == true else {
        throw wrong("map[string]string")
      }
    case .textLists, .free: break
    case .block(let inner, _):
      guard let object = value.object else { throw wrong("api.\(inner.name)") }
      return .object(try Self.object(inner, object, path: path))
    case .blocks(let inner):
      guard let elements = value.array else { throw wrong("[]*api.\(inner.name)") }
      var objects: [JSONValue] = []
      for element in elements {
        guard let object = element.object else { throw wrong("api.\(inner.name)") }
        objects.append(.object(try Self.object(inner, object, path: path)))
      }
      return .array(objects)
    case .blockMap(let inner):
      guard let map = value.object else { throw wrong("map[string]*api.\(inner.name)") }
      var objects = JSONObject()
      for member in map.members {
        guard let object = member.value.object else { throw wrong("api.\(inner.name)") }
        objects.set(member.name, .object(try Self.object(inner, object, path: path)))
      }
      return .object(objects)
    }
    return value
  }
}
