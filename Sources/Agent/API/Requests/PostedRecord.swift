import Base
import HTTP
import Wire

extension Record {
  /// Reads a JSON request body as Go reads it into a struct: names match in any case, unknown ones are dropped, and a
  /// value of the wrong kind is refused with status 400.
  init(posted body: [UInt8]) throws(APIFailure) {
    guard !body.isEmpty else { throw APIFailure("Request body is empty", status: 400) }
    let value: JSONValue
    do { value = try JSONValue(parsing: body) } catch { throw APIFailure(error.text, status: 400) }
    var packed: [UInt8] = []
    try packed.pack(json: value, as: Self.shape, named: "the body")
    do { try self.init(decoding: packed.bytes) } catch { throw APIFailure("invalid body: \(error)", status: 400) }
  }
}

extension [UInt8] {
  fileprivate mutating func pack(json value: JSONValue, as shape: Shape, named name: String) throws(APIFailure) {
    switch (shape, value) {
    case (_, .null), (.any, _), (.string, .string), (.blank, .string), (.bool, .bool),
      (.integer, .integer), (.unsigned, .integer), (.unsigned, .unsigned), (.duration, .integer),
      (.durationOrEmpty, .integer):
      pack(json: value)
    case (.optional(let inner), _): try pack(json: value, as: inner, named: name)
    case (.base64, .string(let text)): pack(raw: try decodeBase64(text))
    case (.duration, .string(let text)), (.durationOrEmpty, .string(let text)):
      guard let interval = text.isEmpty ? .zero : GoDuration.parse(text) else {
        throw APIFailure("time: invalid duration \(text.goQuoted)", status: 400)
      }
      pack(interval)
    case (.time, .string(let text)), (.timeOrNull, .string(let text)):
      guard let time = GoTime(text: text) else {
        throw APIFailure("\(name) is \(text.quoted); write a time like \"2030-01-31T12:00:00Z\"", status: 400)
      }
      pack(time)
    case (.list(let element), .array(let elements)):
      packArrayHeader(elements.count)
      for one in elements { try pack(json: one, as: element, named: name) }
    case (.map(let element), .object(let object)):
      packMapHeader(object.members.count)
      for member in object.members {
        pack(member.name)
        try pack(json: member.value, as: element, named: name)
      }
    case (.structure(let fields), .object(let object)):
      packMapHeader(fields.sorted.count)
      for field in fields.sorted {
        pack(field.name)
        try pack(json: object.member(ignoringCase: field.name) ?? .null, as: field.shape, named: field.name)
      }
    default: throw APIFailure("json: cannot unmarshal \(value.text().prefix(40)) into \(name)", status: 400)
    }
  }
}
