import Base
import HTTP
import Wire

/// Encodes JSON for RPC requests. Names and values are unchanged; only the Go types of `unsignedFields` differ.
extension [UInt8] {
  /// Appends any JSON value. Its nesting is bounded by the JSON reader.
  mutating func pack(json value: JSONValue) {
    switch value {
    case .null: packNil()
    case .bool(let flag): pack(flag)
    case .integer(let number): pack(signed: number)
    case .unsigned(let number): pack(unsigned: number)
    case .number(let number): pack(number)
    case .string(let text): pack(text)
    case .array(let elements):
      packArrayHeader(elements.count)
      for element in elements { pack(json: element) }
    case .object(let object):
      packMapHeader(object.members.count)
      for member in object.members { packMember(member) }
    }
  }

  /// Appends name and value.
  mutating func packMember(_ member: JSONObject.Member) {
    pack(member.name)
    if case .integer(let number) = member.value, number >= 0, unsignedFields.contains(member.name) {
      pack(unsigned: UInt64(number))
    } else {
      pack(json: member.value)
    }
  }
}

/// Job fields that are unsigned in Go. Free-form values such as driver configuration only have floats.
private let unsignedFields: Set<String> = ["CreateIndex", "JobModifyIndex", "ModifyIndex", "Percent", "Version"]
