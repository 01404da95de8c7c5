/// Why the bytes of a file are no text.
public struct NotText: Error, Equatable {
  /// Of the first byte that is wrong.
  public let offset: Int
  /// The line of that byte, from 1.
  public let line: Int

  /// The cause and its remedy, to follow the name of the file.
  public var reason: String { "line \(line) is not UTF-8 text; save the file as UTF-8, not as UTF-16 or Latin-1" }
}

extension String {
  /// What some editors put before the text of a file.
  public static let byteOrderMark = "\u{FEFF}"

  /// The text of a file that a person has saved: UTF-8, without its byte order mark. Line ends stay as they are.
  ///
  /// No other encoding is guessed. A NUL counts as wrong, because UTF-16 would otherwise pass for UTF-8.
  public init(saved bytes: [UInt8]) throws(NotText) {
    let mark = Self.byteOrderMark.utf8
    let body = bytes.starts(with: mark) ? Array(bytes.dropFirst(mark.count)) : bytes
    if let text = String(validating: body, as: UTF8.self), !text.utf8.contains(0) {
      self = text
      return
    }
    // Decoding replaces what is wrong, so the first difference is the place to report.
    let offset = zip(bytes, String(decoding: bytes, as: UTF8.self).utf8).prefix { $0 == $1 && $0 != 0 }.count
    throw NotText(offset: offset, line: bytes[..<offset].count { $0 == 10 } + 1)
  }

  /// A password or a token without what a file or an editor puts around it: white space and a byte order mark.
  public var withoutPadding: String {
    func isPadding(_ scalar: Unicode.Scalar) -> Bool { scalar.properties.isWhitespace || scalar == "\u{FEFF}" }
    var rest = unicodeScalars.drop(while: isPadding)
    while let last = rest.last, isPadding(last) { rest = rest.dropLast() }
    return String(rest)
  }
}
