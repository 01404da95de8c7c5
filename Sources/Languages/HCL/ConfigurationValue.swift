import Base

/// One value of a configuration document, HCL or JSON, with its source location.
public struct ConfigurationValue: Hashable, Sendable {
  /// The value types of HCL and JSON.
  public enum Kind: Hashable, Sendable {
    case text(String)
    /// The source text, because a string setting keeps `0x10` as written.
    case number(String)
    case boolean(Bool)
    case list([ConfigurationValue])
    case block(Block)
  }

  public var kind: Kind
  /// The source location, for error messages.
  public var place: ConfigurationLocation

  public init(_ kind: Kind, at place: ConfigurationLocation) {
    self.kind = kind
    self.place = place
  }

  /// Parses a JSON document that is one list. `name` is what errors call the list, `path` the document.
  public static func list(parsing bytes: [UInt8], path: String, of name: String) throws(ConfigurationError) -> [Self] {
    try JSONForm.parseList(TextCursor(bytes, path: path), of: name)
  }

  /// How error messages name this value.
  public var errorDescription: String {
    switch kind {
    case .text(let text): text.quoted
    case .number(let text): text
    case .boolean(let flag): "\(flag)"
    case .list: "a list"
    case .block: "a block"
    }
  }
}

/// The items between two braces or of a whole document, in source order.
public struct Block: Hashable, Sendable {
  /// Attributes and nested blocks; a key may occur more than once.
  public var items: [Item]

  public init(items: [Item] = []) { self.items = items }

  /// Parses a document: JSON if it begins with a brace, otherwise HCL version 1. `path` is what errors call it.
  public init(parsing bytes: [UInt8], path: String) throws(ConfigurationError) {
    let source = try TextCursor(bytes, path: path)
    let isJSON = source.bytes.first { !$0.isBlank && $0 != 10 } == UInt8(ascii: "{")
    self = try isJSON ? JSONForm.parse(source) : HCLParser.parse(source)
  }

  /// An attribute or a nested block.
  public struct Item: Hashable, Sendable {
    /// The attribute's name, or the block's type.
    public var key: String
    /// The source location, for error messages.
    public var place: ConfigurationLocation
    /// Words between key and brace: `plugin "docker" { ... }`.
    public var labels: [Label]
    /// What is assigned, or the block's body.
    public var value: ConfigurationValue

    public init(key: String, place: ConfigurationLocation, labels: [Label] = [], value: ConfigurationValue) {
      self.key = key
      self.place = place
      self.labels = labels
      self.value = value
    }
  }

  /// A word between the key of a block and its brace.
  public struct Label: Hashable, Sendable {
    /// The word without quotes.
    public var text: String
    /// The source location, for error messages.
    public var place: ConfigurationLocation
  }
}
