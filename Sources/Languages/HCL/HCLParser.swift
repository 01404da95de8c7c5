import Base

/// Parses HCL version 1, as Nomad's agent accepts it, into blocks with source locations.
struct HCLParser {
  private var source: TextCursor
  private var depth = 0

  /// Parses the whole document.
  static func parse(_ source: TextCursor) throws(ConfigurationError) -> Block {
    var parser = HCLParser(source: source)
    return try parser.items(until: nil, openedAt: source.place)
  }

  private init(source: TextCursor) {
    self.source = source
  }

  /// `closing` is `}` inside a block and `nil` for the document, which ends with the file.
  private mutating func items(until closing: UInt8?, openedAt opening: ConfigurationLocation) throws(ConfigurationError)
    -> Block
  {
    var block = Block()
    while true {
      try skipWhitespace(newlines: true)
      guard let next = source.next else {
        guard closing == nil else {
          throw source.error("the block opened at \(opening) is not closed; add the missing \"}\"")
        }
        return block
      }
      if next == closing {
        source.advance()
        return block
      }
      if next == UInt8(ascii: ","), !block.items.isEmpty {
        source.advance()
        continue
      }
      block.items.append(try item())
    }
  }

  private mutating func item() throws(ConfigurationError) -> Block.Item {
    let place = source.place
    guard let key = try word() else {
      if source.next == UInt8(ascii: "}") { throw source.error("this \"}\" does not close a block; remove it") }
      throw source.error("expected a key, found \(source.found); write key = value or key { ... }")
    }
    var labels: [Block.Label] = []
    while true {
      try skipWhitespace(newlines: false)
      let here = source.place
      switch source.next {
      case UInt8(ascii: "="):
        guard labels.isEmpty else {
          throw source.error(
            "found \"=\" after \(key) \(labels[0].text.quoted); write \"{\" to begin a block, or remove the label")
        }
        source.advance()
        try skipWhitespace(newlines: false)
        return Block.Item(key: key, place: place, value: try value(of: key))
      case UInt8(ascii: "{"):
        return Block.Item(key: key, place: place, labels: labels, value: try block())
      case UInt8(ascii: ":"):
        throw source.error("found \":\" after \(key); HCL uses \"=\" here")
      default:
        guard labels.count < Self.labelsMax, let label = try word() else {
          throw source.error("found \(source.found) after \(key); write \(key) = value or \(key) { ... }")
        }
        labels.append(Block.Label(text: label, place: here))
      }
    }
  }

  private static let labelsMax = 4

  private mutating func block() throws(ConfigurationError) -> ConfigurationValue {
    let place = source.place
    try increaseDepth()
    source.advance()
    let block = try items(until: UInt8(ascii: "}"), openedAt: place)
    depth -= 1
    return ConfigurationValue(.block(block), at: place)
  }

  private mutating func value(of key: String) throws(ConfigurationError) -> ConfigurationValue {
    let place = source.place
    switch source.next {
    case UInt8(ascii: "\""):
      return ConfigurationValue(.text(try source.hclString()), at: place)
    case UInt8(ascii: "<") where source.peek(1) == UInt8(ascii: "<"):
      return ConfigurationValue(.text(try source.heredoc()), at: place)
    case UInt8(ascii: "["):
      return try list(of: key)
    case UInt8(ascii: "{"):
      return try block()
    case let next? where next.isDigit || next == UInt8(ascii: "-"):
      return ConfigurationValue(.number(try number()), at: place)
    case let next? where next.isLetter:
      let found = source.found
      let start = source.offset
      try source.skipWord()
      switch source.text(from: start) {
      case "true": return ConfigurationValue(.boolean(true), at: place)
      case "false": return ConfigurationValue(.boolean(false), at: place)
      case let bare:
        throw ConfigurationError(
          "found the unquoted word \(found) as the value of \(key); write \(bare.quoted)", at: place)
      }
    default:
      throw source.error(
        "expected a value for \(key), found \(source.found); write a \"string\", a number, true, false, [ ... ] "
          + "or { ... }"
      )
    }
  }

  private mutating func list(of key: String) throws(ConfigurationError) -> ConfigurationValue {
    let place = source.place
    try increaseDepth()
    source.advance()
    var elements: [ConfigurationValue] = []
    while true {
      try skipWhitespace(newlines: true)
      if source.next == UInt8(ascii: "]") { break }
      guard !source.isAtEnd else { throw unclosedList(place) }
      elements.append(try value(of: key))
      try skipWhitespace(newlines: true)
      if source.next == UInt8(ascii: ",") {
        source.advance()
      } else if source.isAtEnd {
        throw unclosedList(place)
      } else if source.next != UInt8(ascii: "]") {
        throw source.error(
          "found \(source.found) in the list of \(key); put \",\" between values or \"]\" after the last one")
      }
    }
    source.advance()
    depth -= 1
    return ConfigurationValue(.list(elements), at: place)
  }

  private func unclosedList(_ opening: ConfigurationLocation) -> ConfigurationError {
    source.error("the list opened at \(opening) is not closed; add the missing \"]\"")
  }

  private mutating func number() throws(ConfigurationError) -> String {
    let place = source.place
    let start = source.offset
    source.advance()
    try source.skipWord()
    while source.next == UInt8(ascii: "+") {
      source.advance()
      try source.skipWord()
    }
    let text = source.text(from: start)
    // The only letter allowed in a float is `e` (101) or `E`; `Double` alone would also accept `-inf`.
    guard text.wholeNumber != nil || (text.utf8.allSatisfy { !$0.isLetter || $0 | 0x20 == 101 } && Double(text) != nil)
    else {
      throw ConfigurationError(
        "\(text) is not a number; write \(text.quoted) if it is a string or a duration", at: place)
    }
    return text
  }

  /// Reads an identifier or a quoted key; `nil` if neither starts here.
  private mutating func word() throws(ConfigurationError) -> String? {
    if source.next == UInt8(ascii: "\"") { return try source.hclString() }
    guard let first = source.next, first.isLetter || first == UInt8(ascii: "_") else { return nil }
    let start = source.offset
    try source.skipWord()
    return source.text(from: start)
  }

  private mutating func increaseDepth() throws(ConfigurationError) {
    depth += 1
    guard depth <= TextCursor.nestingMax else {
      throw source.error("blocks and lists are nested more than \(TextCursor.nestingMax) levels deep; flatten them")
    }
  }

  private mutating func skipWhitespace(newlines: Bool) throws(ConfigurationError) {
    while let next = source.next {
      if next.isBlank || (newlines && next == 10) {
        source.advance()
      } else if next == UInt8(ascii: "#") || source.starts(with: "//") {
        while let next = source.next, next != 10 { source.advance() }
      } else if source.starts(with: "/*") {
        let opening = source.place
        source.advance(2)
        while !source.isAtEnd, !source.starts(with: "*/") { source.advance() }
        guard !source.isAtEnd else {
          throw ConfigurationError("this comment is not closed; add the missing \"*/\"", at: opening)
        }
        source.advance(2)
      } else {
        return
      }
    }
  }
}
