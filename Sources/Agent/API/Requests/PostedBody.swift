import Base
import HTTP
import JobRules
import Wire
import Workload

/// A JSON request body, which is read into a record as Go reads it into a struct: names match in any case, and a value
/// of the wrong kind is rejected with status 400 and Go's error message.
struct PostedBody {
  var object: JSONObject
  /// Whether JSON members that the record does not declare are passed on to it, so that fields of newer Nomad versions
  /// are not lost.
  var keepsUnknown = false
  /// Whether a member that would be dropped is an error: a repeated one, or an unknown one that has a value.
  var isStrict = false
  /// Whether a field that is shown as a duration may also be posted as nanoseconds.
  var takesNanoseconds = true
  /// The body's Go type name, for error messages.
  private let type: String

  init(_ bytes: [UInt8], type: String) throws(APIFailure) {
    guard !bytes.isEmpty else { throw APIFailure("Request body is empty", status: 400) }
    let value: JSONValue
    do { value = try JSONValue(parsing: bytes) } catch { throw APIFailure(error.text, status: 400) }
    guard let object = value.isNull ? JSONObject() : value.object else {
      throw APIFailure("json: cannot unmarshal \(value.kindName) into Go value of type \(type)", status: 400)
    }
    self.object = object
    self.type = type
  }

  /// Decodes the body. Pass `shape` if the record's JSON differs between requests and responses.
  func read<Body: Record>(as shape: Shape = Body.shape) throws(APIFailure) -> Body {
    var packed: [UInt8] = []
    try pack(.object(object), as: shape, at: [], into: &packed)
    do { return try Body(decoding: packed.bytes) } catch { throw APIFailure("invalid body: \(error)", status: 400) }
  }

  /// The error for a value of the wrong type at the field path `path`.
  func mismatch(_ value: JSONValue, at path: [String], wanted: String) -> APIFailure {
    let field = ([path.dropLast().last ?? type] + path).joined(separator: ".")
    return APIFailure(
      "json: cannot unmarshal \(value.kindName) into Go struct field \(field) of type \(wanted)", status: 400)
  }

  private func refuseDropped(in object: JSONObject, _ fields: Shape.Members, of parent: String) throws(APIFailure) {
    // Go's clients send the fields of their own version even when those are not set.
    let zeroValues: [JSONValue] = [.null, .bool(false), .integer(0), .string(""), .array([]), .object(JSONObject())]
    let names = fields.sorted.map(\.name)
    var seen = Set<String>()
    for member in object.members {
      if let name = names.first(where: { $0.equalsIgnoringCase(member.name) }) {
        if seen.insert(name).inserted { continue }
        throw APIFailure("duplicate key \(name.quoted) in \(parent); write it once", status: 400)
      }
      if keepsUnknown || zeroValues.contains(member.value) { continue }
      let key = String(member.name.prefix(128))
      let remedy = Spelling.nearest(to: key, among: names).map { "did you mean \($0)?" } ?? "correct or remove it"
      throw APIFailure("unknown key \(key.quoted) in \(parent); \(remedy)", status: 400)
    }
  }

  private func pack(
    _ value: JSONValue, as shape: Shape, at path: [Shape.Field], into out: inout [UInt8]
  ) throws(APIFailure) {
    switch (shape, value) {
    case (_, .null), (.any, _), (.string, .string), (.blank, .string), (.bool, .bool), (.integer, .integer),
      (.unsigned, .integer(0...)), (.unsigned, .unsigned):
      value.pack(into: &out)
    case (.duration, .integer) where takesNanoseconds, (.durationOrEmpty, .integer): value.pack(into: &out)
    case (.optional(let inner), _): try pack(value, as: inner, at: path, into: &out)
    case (.base64, .string(let text)): out.pack(raw: try decodeBase64(text))
    case (.duration, .string(let text)), (.durationOrEmpty, .string(let text)):
      guard let interval = text.isEmpty ? .zero : GoDuration.parse(text) else {
        throw APIFailure("time: invalid duration \(text.goQuoted)", status: 400)
      }
      out.pack(interval)
    case (.time, .string(let text)), (.timeOrNull, .string(let text)):
      guard let time = GoTime(text: text) else {
        let name = path.last?.name ?? type
        throw APIFailure("\(name) is \(text.quoted); write a time like \"2030-01-31T12:00:00Z\"", status: 400)
      }
      out.pack(time)
    case (.list(let element), .array(let elements)):
      out.packArrayHeader(elements.count)
      for one in elements { try pack(one, as: element, at: path, into: &out) }
    case (.map(let element), .object(let object)):
      out.packMapHeader(object.members.count)
      var seen = Set<String>()
      for member in object.members {
        if isStrict, !seen.insert(member.name).inserted {
          let key = String(member.name.prefix(128))
          throw APIFailure("duplicate key \(key.quoted) in \(path.last?.name ?? type); write it once", status: 400)
        }
        out.pack(member.name)
        try pack(member.value, as: element, at: path, into: &out)
      }
    case (.structure(let fields), .object(let object)):
      if isStrict { try refuseDropped(in: object, fields, of: path.last?.name ?? type) }
      let known = fields.sorted.compactMap { field in
        object.member(ignoringCase: field.name).flatMap { $0.isNull ? nil : (field, $0) }
      }
      let unknown = (keepsUnknown ? object.sorted.members : []).filter { member in
        !fields.sorted.contains { $0.name.equalsIgnoringCase(member.name) }
      }
      out.packMapHeader(known.count + unknown.count)
      for (field, value) in known {
        out.pack(field.name)
        try pack(value, as: field.shape, at: path + [field], into: &out)
      }
      for member in unknown {
        out.pack(member.name)
        member.value.pack(into: &out)
      }
    default: throw mismatch(value, at: path.map(\.name), wanted: path.last?.notes.first as? String ?? shape.goType)
    }
  }
}

extension Shape {
  /// The Go type name for error messages. A field can override it with `Fields.annotate`.
  fileprivate var goType: String {
    switch self {
    case .bool, .presence: "bool"
    case .integer: "int64"
    case .unsigned: "uint64"
    case .float: "float64"
    case .list(let element), .rows(let element): "[]" + element.goType
    case .map(let element): "map[string]" + element.goType
    case .optional(let inner): inner.goType
    case .structure, .record: "struct"
    default: "string"
    }
  }
}

extension APIRequest {
  /// The body as a record. `context` comes before the text of an error.
  func posted<Body: Record>(
    _: Body.Type = Body.self, as type: String = "\(Body.self)", context: String = ""
  ) throws(APIFailure) -> Body {
    do { return try PostedBody(http.body, type: type).read() } catch {
      throw APIFailure(context + error.text, status: 400)
    }
  }

  /// Like `posted`, but an empty body gives a default record.
  func postedOrEmpty<Body: Record>(_: Body.Type = Body.self) throws(APIFailure) -> Body {
    http.body.isEmpty ? Body() : try posted()
  }

  /// Like `posted`, but refuses the keys that it would drop. For bodies in which a key can be a restriction.
  func postedStrictly<Body: Record>(
    _: Body.Type = Body.self, as type: String = "\(Body.self)", shape: Shape = Body.shape
  ) throws(APIFailure) -> Body {
    var body = try PostedBody(http.body, type: type)
    body.isStrict = true
    return try body.read(as: shape)
  }

  /// Like `posted`, but preserves the fields that this version does not know.
  func postedKeepingUnknown<Body: Record>(shape: Shape = Body.shape) throws(APIFailure) -> Body {
    var body = try PostedBody(http.body, type: "\(Body.self)")
    body.keepsUnknown = true
    body.isStrict = true
    return try body.read(as: shape)
  }
}

/// Decodes a `[]byte` of a JSON body.
func decodeBase64(_ text: String) throws(APIFailure) -> [UInt8] {
  do throws(Base64Error) {
    return try Base64.decode(text)
  } catch {
    throw APIFailure("illegal base64 data at input byte \(error.offset)", status: 400)
  }
}
