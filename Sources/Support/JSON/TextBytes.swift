import Base

extension String {
  /// Case-insensitive ASCII comparison.
  public func equalsIgnoringCase(_ other: String) -> Bool {
    utf8.count == other.utf8.count && zip(utf8, other.utf8).allSatisfy { $0.asciiLowercased == $1.asciiLowercased }
  }
}

extension UInt8 {
  package var asciiLowercased: UInt8 { self >= 0x41 && self <= 0x5A ? self | 0x20 : self }
}

package func hexadecimalValue(_ digit: UInt8) -> UInt8? {
  switch digit {
  case 0x30...0x39: digit - 0x30
  case 0x41...0x46: digit - 0x37
  case 0x61...0x66: digit - 0x57
  default: nil
  }
}

extension String {
  /// Percent-encodes everything except unreserved characters (RFC 3986 section 2.3) and, in paths, `/`, `:`, `@` and
  /// `,`.
  public func percentEncoded(isPath: Bool = false) -> String {
    var bytes: [UInt8] = []
    let digits = Array("0123456789ABCDEF".utf8)
    for byte in utf8 {
      switch byte {
      case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, 0x2D, 0x2E, 0x5F, 0x7E: bytes.append(byte)
      case 0x2F, 0x3A, 0x40, 0x2C: if isPath { bytes.append(byte) } else { fallthrough }
      default: bytes += [0x25, digits[Int(byte >> 4)], digits[Int(byte & 15)]]
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// The path without empty, `.` and `..` segments, the form Go's request multiplexer redirects to.
  public var cleanedPath: String {
    if isPlainPath { return self }
    var kept: [Substring] = []
    // A slash before a combining mark is no `Character` of its own, and two leading slashes would name another host.
    for segment in utf8.split(separator: UInt8(ascii: "/")).map({ Substring($0) }) {
      switch segment {
      case ".": continue
      case "..": _ = kept.popLast()
      default: kept.append(segment)
      }
    }
    let body = kept.joined(separator: "/")
    return body.isEmpty ? "/" : "/" + body + (hasSuffix("/") ? "/" : "")
  }

  /// Whether the string is an absolute path in ASCII, none of whose segments is empty or begins with a dot.
  private var isPlainPath: Bool {
    let slash = UInt8(ascii: "/")
    var previous: UInt8 = 0
    for byte in utf8 {
      if byte >= 0x80 || previous == slash && (byte == slash || byte == UInt8(ascii: ".")) { return false }
      previous = byte
    }
    return utf8.first == slash
  }
}
