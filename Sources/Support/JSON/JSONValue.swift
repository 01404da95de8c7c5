/// Any JSON value. Objects keep the order of their members for printing, but it does not matter when comparing them.
public enum JSONValue: Hashable, Sendable {
  case null
  case bool(Bool)
  case integer(Int64)
  /// Integers above `Int64.max`.
  case unsigned(UInt64)
  case number(Double)
  case string(String)
  case array([JSONValue])
  case object(JSONObject)

  /// The member of an object with exactly this name; `nil` for other kinds.
  public subscript(name: String) -> JSONValue? {
    if case .object(let object) = self { object[name] } else { nil }
  }

  /// Nil for any other kind of value; nothing is converted.
  public var string: String? { if case .string(let text) = self { text } else { nil } }
  /// Nil for any other kind of value; nothing is converted.
  public var bool: Bool? { if case .bool(let flag) = self { flag } else { nil } }
  /// Nil for any other kind of value; nothing is converted.
  public var array: [JSONValue]? { if case .array(let elements) = self { elements } else { nil } }
  /// Nil for any other kind of value; nothing is converted.
  public var object: JSONObject? { if case .object(let object) = self { object } else { nil } }
  /// True only for JSON's `null`, not for empty values.
  public var isNull: Bool { if case .null = self { true } else { false } }

  /// `nil` unless the value is an integer that fits.
  public var integer: Int64? {
    switch self {
    case .integer(let value): value
    case .unsigned(let value): Int64(exactly: value)
    case .number(let value): Self.whole(value)
    default: nil
    }
  }

  /// Nil unless this is a whole, non-negative number that fits.
  public var unsigned: UInt64? {
    switch self {
    case .integer(let value): UInt64(exactly: value)
    case .unsigned(let value): value
    case .number(let value): Self.whole(value).flatMap { UInt64(exactly: $0) }
    default: nil
    }
  }

  /// Written out because `Int64(exactly:)` needs the math library, which protocol state machines do not link.
  private static func whole(_ value: Double) -> Int64? {
    guard value > -0x1p63, value < 0x1p63 else { return nil }
    let whole = Int64(value)
    return Double(whole) == value ? whole : nil
  }

  /// Any kind of number, rounded if it is a large integer; nil for other values.
  public var number: Double? {
    switch self {
    case .integer(let value): Double(value)
    case .unsigned(let value): Double(value)
    case .number(let value): value
    default: nil
    }
  }
}

/// The members of a JSON object, in order.
public struct JSONObject: Hashable, Sendable {
  /// One name with its value.
  public struct Member: Hashable, Sendable {
    /// The key, with its escapes resolved.
    public var name: String
    public var value: JSONValue

    public init(name: String, value: JSONValue) {
      self.name = name
      self.value = value
    }

    /// Comparing the lengths first spares the Unicode normalisation of every other key.
    fileprivate func isNamed(_ wanted: String) -> Bool { name.utf8.count == wanted.utf8.count && name == wanted }
  }

  /// In the order in which they are printed.
  public var members: [Member] = []

  public init() {}
  public init(members: [Member]) { self.members = members }

  /// The last member with this name, as in other decoders. Setting it replaces that member or appends a new one.
  public subscript(name: String) -> JSONValue? {
    get { members.last { $0.isNamed(name) }?.value }
    set {
      members.removeAll { $0.isNamed(name) }
      if let newValue { members.append(Member(name: name, value: newValue)) }
    }
  }

  /// Like Go, matches field names case-insensitively and prefers the exact spelling.
  public func member(ignoringCase name: String) -> JSONValue? {
    self[name] ?? members.last { $0.name.equalsIgnoringCase(name) }?.value
  }

  /// The same members in ascending byte order of their names.
  public var sorted: JSONObject {
    JSONObject(members: members.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) })
  }

  public static func == (a: JSONObject, b: JSONObject) -> Bool { a.sorted.members == b.sorted.members }
  public func hash(into hasher: inout Hasher) { hasher.combine(sorted.members) }
}

extension JSONValue: ExpressibleByNilLiteral, ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral,
  ExpressibleByFloatLiteral, ExpressibleByStringLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
  public init(nilLiteral: ()) { self = .null }
  public init(booleanLiteral value: Bool) { self = .bool(value) }
  public init(integerLiteral value: Int64) { self = .integer(value) }
  public init(floatLiteral value: Double) { self = .number(value) }
  public init(stringLiteral value: String) { self = .string(value) }
  public init(arrayLiteral elements: JSONValue...) { self = .array(elements) }
  public init(dictionaryLiteral elements: (String, JSONValue)...) {
    self = .object(JSONObject(members: elements.map { JSONObject.Member(name: $0.0, value: $0.1) }))
  }
}

extension JSONObject: ExpressibleByDictionaryLiteral {
  public init(dictionaryLiteral elements: (String, JSONValue)...) {
    self.init(members: elements.map { Member(name: $0.0, value: $0.1) })
  }
}
