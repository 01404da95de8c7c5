import FoundationEssentials

/// A JSON value, for inspecting responses whose shape is under test. Parsed by Foundation instead of the product's own
/// parser, which might tolerate bugs in the product's writer.
public enum JSON: Equatable, Sendable, Decodable {
  case null
  case bool(Bool)
  case number(Double)
  case string(String)
  case array([JSON])
  case object([String: JSON])

  /// Parses a whole document.
  public init(parsing bytes: [UInt8]) throws { self = try JSONDecoder().decode(JSON.self, from: Data(bytes)) }

  public init(from decoder: any Decoder) throws {
    let container = try decoder.singleValueContainer()
    // Most frequent types first: every wrong guess is an error, and the test library records a backtrace for each.
    if container.decodeNil() {
      self = .null
    } else if let value = try? container.decode(String.self) {
      self = .string(value)
    } else if let value = try? container.decode(Double.self) {
      self = .number(value)
    } else if let value = try? container.decode([String: JSON].self) {
      self = .object(value)
    } else if let value = try? container.decode(Bool.self) {
      self = .bool(value)
    } else {
      self = .array(try container.decode([JSON].self))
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
