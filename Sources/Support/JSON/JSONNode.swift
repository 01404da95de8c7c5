import Base

/// A JSON value with the bytes that it covers, for files whose errors name a place. Numbers keep all their digits.
public struct JSONNode: Sendable {
  /// A name and its value.
  public struct Member: Sendable {
    /// The key, with its escapes resolved.
    public var name: String
    /// With its quotes.
    public var nameRange: Range<Int>
    /// What follows the colon.
    public var value: JSONNode

    /// From the name to the end of the value.
    public var range: Range<Int> { nameRange.lowerBound..<value.range.upperBound }
  }

  /// The value itself.
  public indirect enum Kind: Sendable {
    case null
    case bool(Bool)
    /// As it is written.
    case number(String)
    case string(String)
    case array([JSONNode])
    case object([Member])
  }

  /// Its JSON type, with the content.
  public var kind: Kind
  /// Byte offsets into the document.
  public var range: Range<Int>
}

extension JSONNode: JSONTree {
  /// Reads the one value that is in `bytes` from `start` on. Anything but white space after it is a mistake.
  public init(document bytes: [UInt8], from start: Int = 0, nestingMax: Int = 64) throws(JSONSyntaxError) {
    var reader = JSONReader<JSONNode>(bytes.bytes, nestingMax: nestingMax)
    reader.offset = start
    self = try reader.value(depth: 0)
    reader.skipWhitespace()
    guard reader.peek == nil else { throw reader.mistake(.end) }
  }

  init(literal: Bool?, at range: Range<Int>) { self.init(kind: literal.map { .bool($0) } ?? .null, range: range) }
  init(number: String, isInteger: Bool, at range: Range<Int>) { self.init(kind: .number(number), range: range) }
  init(string: String, at range: Range<Int>) { self.init(kind: .string(string), range: range) }
  init(elements: [JSONNode], at range: Range<Int>) { self.init(kind: .array(elements), range: range) }
  init(members: [Member], at range: Range<Int>) { self.init(kind: .object(members), range: range) }

  static func member(_ name: String, at range: Range<Int>, _ value: JSONNode) -> Member {
    Member(name: name, nameRange: range, value: value)
  }
}

/// Where a text stops being JSON. Each kind of file puts this into the words that its users know.
public struct JSONSyntaxError: Error, Hashable, Sendable {
  /// What should have come. `opening` is the offset of the bracket or the quote that is still open.
  public enum Expected: Hashable, Sendable {
    case value
    /// The rest of `true`, `false` or `null`.
    case letter(UInt8, of: String)
    /// `context` is Go's wording of the place within the number.
    case digit(context: String)
    case key
    case colon
    case commaOrBrace(opening: Int)
    case commaOrBracket(opening: Int)
    case quote(opening: Int)
    /// What may follow a backslash.
    case escape
    case hexadecimalDigit
    /// Less nesting.
    case depth
    case end
  }

  /// What should have been at that place.
  public let expected: Expected
  /// Of the byte that does not fit; the size of the text if that ends too early.
  public let offset: Int
  /// Where the latest value began.
  public let valueStart: Int
  /// The name of the member that was being read, without its quotes; empty outside all objects.
  public let key: Range<Int>
}
