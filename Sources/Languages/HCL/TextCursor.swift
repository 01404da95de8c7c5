import Base
import SavedText

/// A configuration document, HCL or JSON, with a reading position.
struct TextCursor {
  /// Configuration is written by hand. A larger file is a mistake (a log, an image) and is refused unread.
  static let byteCountMax = 4 << 20
  /// Deepest nesting of blocks and lists; reading recurses once per level.
  static let nestingMax = 32

  let path: String
  private(set) var bytes: [UInt8]
  private(set) var offset = 0
  private var line = 1
  private var column = 1

  /// Throws when the document is too large or is not UTF-8. A byte order mark is dropped.
  init(_ bytes: [UInt8], path: String) throws(ConfigurationError) {
    self.path = path
    self.bytes = bytes
    guard bytes.count <= Self.byteCountMax else {
      throw error("the file has \(bytes.count) bytes, more than the limit of \(Self.byteCountMax); split it")
    }
    do { self.bytes = Array(try String(saved: bytes).utf8) } catch {
      advance(error.offset)
      throw self.error("this is not valid UTF-8; save the file as UTF-8")
    }
  }

  var place: ConfigurationLocation { .file(path: path, line: line, column: column) }
  var isAtEnd: Bool { offset >= bytes.count }
  var next: UInt8? { peek(0) }

  func peek(_ distance: Int) -> UInt8? {
    offset + distance < bytes.count ? bytes[offset + distance] : nil
  }

  func starts(with word: StaticString, at distance: Int = 0) -> Bool {
    var index = distance
    for scalar in word.description.utf8 {
      guard peek(index) == scalar else { return false }
      index += 1
    }
    return true
  }

  /// Moves to the next byte. Does nothing at the end.
  mutating func advance() {
    guard offset < bytes.count else { return }
    let byte = bytes[offset]
    offset += 1
    if byte == 10 {
      line += 1
      column = 1
    } else if offset >= bytes.count || bytes[offset] & 0xC0 != 0x80 {
      // Columns count characters, so a continuation byte does not end one.
      column += 1
    }
  }

  mutating func advance(_ count: Int) {
    for _ in 0..<count { advance() }
  }

  /// Moves past an unquoted word. Text from a web page has spaces that are none to the parser and look like one.
  mutating func skipWord() throws(ConfigurationError) {
    while let next, next.isWordByte {
      if next >= 0xC0, let scalar = text(from: offset, to: min(offset + 4, bytes.count)).unicodeScalars.first,
        scalar.properties.isWhitespace || scalar.properties.isDefaultIgnorableCodePoint
      {
        let name = scalar.properties.name?.lowercased() ?? "control"
        throw error("found an invisible character (\(name)); replace it with an ordinary space")
      }
      advance()
    }
  }

  func text(from start: Int, to end: Int) -> String {
    guard start >= 0, start <= end, end <= bytes.count else { return "" }
    return String(decoding: bytes[start..<end], as: UTF8.self)
  }

  func text(from start: Int) -> String { text(from: start, to: offset) }

  func error(_ message: String) -> ConfigurationError { ConfigurationError(message, at: place) }

  /// The text at the position, for error messages.
  var found: String {
    guard let next else { return "the end of the file" }
    if next == 10 || next == 13 { return "the end of the line" }
    var end = offset
    while end < bytes.count, end - offset < 40, bytes[end].isWordByte || (end > offset && bytes[end] & 0xC0 == 0x80) {
      end += 1
    }
    if end == offset {
      end += 1
      while end < bytes.count, bytes[end] & 0xC0 == 0x80 { end += 1 }
    }
    return text(from: offset, to: end).quoted
  }
}

extension UInt8 {
  /// `0` to `9`.
  public var isDigit: Bool { self >= 48 && self <= 57 }
  /// An ASCII letter, or any byte of a character beyond ASCII.
  public var isLetter: Bool { (self | 0x20) >= 97 && (self | 0x20) <= 122 || self >= 0x80 }
  /// Letters, digits, `_`, `-` and `.`: the bytes allowed in an HCL identifier after the first.
  public var isWordByte: Bool { isLetter || isDigit || self == 95 || self == 45 || self == 46 }
  /// A space, a tab or a carriage return, but not a line feed.
  var isBlank: Bool { self == 32 || self == 9 || self == 13 }
}
