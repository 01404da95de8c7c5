import Base
import JSON
import MessagePack

/// Jobs travel between servers as MessagePack with the same names as in JSON; only payloads are bytes there.
extension JSONObject {
  /// Reads an encoded job, whole or in parts.
  public init(encodedJob reader: inout MessagePackReader) throws(WireError) {
    guard case .object(let object) = try JSONValue(&reader, depth: 0) else { throw .typeMismatch }
    self = object
  }

  public func packJob(into out: inout [UInt8]) { JSONValue.object(self).pack(into: &out) }
}

extension JSONValue {
  /// A job's payload is binary; the payload field of its dispatch settings is a string.
  private static let bytesField = "Payload"
  private static let rulesField = "ParameterizedJob"

  fileprivate init(
    _ reader: inout MessagePackReader, depth: Int, holdsBytes: Bool = true
  ) throws(WireError) {
    guard depth < MessagePack.maximumDepth else { throw .tooDeep }
    switch try reader.peekKind() {
    case .nil:
      _ = try reader.readNil()
      self = .null
    case .bool: self = .bool(try reader.readBool())
    case .integer: self = try Self.integer(&reader)
    case .float: self = .number(try reader.readDouble())
    case .raw: self = .string(try reader.readString())
    case .array:
      var elements: [JSONValue] = []
      for _ in 0..<(try reader.readArrayHeader()) { elements.append(try JSONValue(&reader, depth: depth + 1)) }
      self = .array(elements)
    case .map:
      var members: [JSONObject.Member] = []
      for _ in 0..<(try reader.readMapHeader()) {
        let name = try reader.readString()
        if name == Self.bytesField, holdsBytes, try reader.peekKind() == .raw {
          members.append(.init(name: name, value: .string(Base64.encode(try reader.readRaw()))))
        } else {
          let value = try JSONValue(&reader, depth: depth + 1, holdsBytes: name != Self.rulesField)
          members.append(.init(name: name, value: value))
        }
      }
      self = .object(JSONObject(members: members))
    case .ext: throw .typeMismatch
    }
  }

  private static func integer(_ reader: inout MessagePackReader) throws(WireError) -> JSONValue {
    var copy = MessagePackReader(try reader.skip())
    do throws(WireError) { return .integer(try copy.readInt64()) } catch {
      guard error == .outOfRange else { throw error }
      return .unsigned(try copy.readUInt64())
    }
  }

  fileprivate func pack(into out: inout [UInt8], holdsBytes: Bool = true) {
    switch self {
    case .null: out.packNil()
    case .bool(let value): out.pack(value)
    case .integer(let value): out.pack(signed: value)
    case .unsigned(let value): out.pack(unsigned: value)
    case .number(let value): out.pack(value)
    case .string(let text): out.pack(text)
    case .array(let elements):
      out.packArrayHeader(elements.count)
      for element in elements { element.pack(into: &out) }
    case .object(let object):
      out.packMapHeader(object.members.count)
      for member in object.members {
        out.pack(member.name)
        if member.name == Self.bytesField, holdsBytes, let text = member.value.string,
          let bytes = try? Base64.decode(text)
        {
          out.pack(raw: bytes)
        } else {
          member.value.pack(into: &out, holdsBytes: member.name != Self.rulesField)
        }
      }
    }
  }
}
