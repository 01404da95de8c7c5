import JSON

/// A JSON value in which a missing member is null, for looking into the answers of agents.
public enum JSON: Equatable, Sendable {
  case null
  case bool(Bool)
  case number(Double)
  case string(String)
  case array([JSON])
  case object([String: JSON])

  /// Parses a document with the product's reader.
  public init(parsing bytes: [UInt8]) throws { self.init(try JSONValue(parsing: bytes)) }

  private init(_ value: JSONValue) {
    switch value {
    case .null: self = .null
    case .bool(let flag): self = .bool(flag)
    case .integer, .unsigned, .number: self = .number(value.number ?? 0)
    case .string(let text): self = .string(text)
    case .array(let elements): self = .array(elements.map(JSON.init))
    case .object(let object): self = .object(Dictionary(object.members.map { ($0.name, JSON($0.value)) }) { $1 })
    }
  }

  /// The member of an object; `.null` when this is not an object or has no such member.
  public subscript(_ key: String) -> JSON {
    if case .object(let members) = self { members[key] ?? .null } else { .null }
  }

  public var text: String? { if case .string(let value) = self { value } else { nil } }
  public var flag: Bool? { if case .bool(let value) = self { value } else { nil } }
  public var number: Double? { if case .number(let value) = self { value } else { nil } }
  /// The elements of an array; empty for anything else.
  public var elements: [JSON] { if case .array(let value) = self { value } else { [] } }
  /// The member names of an object, sorted; empty for anything else.
  public var keys: [String] { if case .object(let value) = self { value.keys.sorted() } else { [] } }
}
