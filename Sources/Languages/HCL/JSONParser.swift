import Base

/// Parses the JSON form of a configuration into the same blocks as HCL. `null` counts as absent.
struct JSONParser {
  private var source: TextCursor
  private var depth = 0

  static func parse(_ source: TextCursor) throws(ConfigurationError) -> Block {
    var parser = JSONParser(source: source)
    parser.skipWhitespace()
    let block = try parser.object()
    parser.skipWhitespace()
    guard parser.source.isAtEnd else {
      throw parser.source.error("found \(parser.source.found) after the JSON object; a file can only contain one")
    }
    return block
  }

  /// Parses a document that is one list. `name` is what errors call it.
  static func parseList(_ source: TextCursor, of name: String) throws(ConfigurationError) -> [ConfigurationValue] {
    var parser = JSONParser(source: source)
    parser.skipWhitespace()
    guard parser.source.next == UInt8(ascii: "[") else {
      throw parser.source.error("expected the list of \(name), found \(parser.source.found); write [ ... ]")
    }
    let list = try parser.list(of: name)
    parser.skipWhitespace()
    guard parser.source.isAtEnd else {
      throw parser.source.error("found \(parser.source.found) after the list; \(name) can only contain one")
    }
    return list
  }

  private init(source: TextCursor) {
    self.source = source
  }

  private mutating func object() throws(ConfigurationError) -> Block {
    let opening = source.place
    try enter()
    source.advance()
    var block = Block()
    skipWhitespace()
    if source.next == UInt8(ascii: "}") {
      source.advance()
      depth -= 1
      return block
    }
    while true {
      skipWhitespace()
      let place = source.place
      guard source.next == UInt8(ascii: "\"") else {
        throw source.error("expected a key in double quotes, found \(source.found); write \"key\": value")
      }
      let key = try source.jsonString()
      skipWhitespace()
      guard source.next == UInt8(ascii: ":") else {
        throw source.error("found \(source.found) after the key \(key.quoted); write \":\" between key and value")
      }
      source.advance()
      skipWhitespace()
      if let value = try value(of: key) {
        block.items.append(Block.Item(key: key, place: place, value: value))
      }
      if try !separator(closing: UInt8(ascii: "}"), of: "object", openedAt: opening) { break }
    }
    depth -= 1
    return block
  }

  private mutating func value(of key: String) throws(ConfigurationError) -> ConfigurationValue? {
    let place = source.place
    switch source.next {
    case UInt8(ascii: "\""):
      return ConfigurationValue(.text(try source.jsonString()), at: place)
    case UInt8(ascii: "{"):
      return ConfigurationValue(.block(try object()), at: place)
    case UInt8(ascii: "["):
      return ConfigurationValue(.list(try list(of: key)), at: place)
    default:
      let found = source.found
      let start = source.offset
      while let next = source.next, next.isWordByte || next == UInt8(ascii: "+") { source.advance() }
      let word = source.text(from: start)
      switch word {
      case "true": return ConfigurationValue(.boolean(true), at: place)
      case "false": return ConfigurationValue(.boolean(false), at: place)
      case "null": return nil
      default:
        guard let first = word.utf8.first, first.isDigit || first == UInt8(ascii: "-"), Double(word) != nil,
          word.utf8.allSatisfy({ !$0.isLetter || $0 | 0x20 == 101 })
        else {
          throw ConfigurationError(
            "expected a value for \(key.quoted), found \(found); write a \"string\", a number, true, false, [ ... ] "
              + "or { ... }",
            at: place)
        }
        return ConfigurationValue(.number(word), at: place)
      }
    }
  }

  private mutating func list(of key: String) throws(ConfigurationError) -> [ConfigurationValue] {
    let opening = source.place
    try enter()
    source.advance()
    var elements: [ConfigurationValue] = []
    skipWhitespace()
    if source.next == UInt8(ascii: "]") {
      source.advance()
      depth -= 1
      return elements
    }
    while true {
      skipWhitespace()
      if let element = try value(of: key) { elements.append(element) }
      if try !separator(closing: UInt8(ascii: "]"), of: "list", openedAt: opening) { break }
    }
    depth -= 1
    return elements
  }

  /// Consumes `,` (true) or the closing bracket (false).
  private mutating func separator(
    closing: UInt8, of what: String, openedAt opening: ConfigurationLocation
  ) throws(ConfigurationError) -> Bool {
    skipWhitespace()
    let bracket = String(decoding: [closing], as: UTF8.self)
    guard !source.isAtEnd else {
      throw source.error("the \(what) opened at \(opening) is not closed; add the missing \"\(bracket)\"")
    }
    guard source.next == UInt8(ascii: ",") || source.next == closing else {
      throw source.error(
        "found \(source.found) in the \(what) opened at \(opening); write \",\" or \"\(bracket)\" before it")
    }
    let more = source.next != closing
    source.advance()
    return more
  }

  private mutating func enter() throws(ConfigurationError) {
    depth += 1
    guard depth <= TextCursor.maximumDepth else {
      throw source.error("objects and lists are nested more than \(TextCursor.maximumDepth) levels deep; flatten them")
    }
  }

  private mutating func skipWhitespace() {
    while let next = source.next, next.isBlank || next == 10 { source.advance() }
  }
}
