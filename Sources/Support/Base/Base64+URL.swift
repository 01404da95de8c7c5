/// The alphabet for URLs without padding, which JSON Web Tokens and their keys use.
extension Base64 {
  /// Encodes with `-` and `_` and without padding (RFC 4648, section 5).
  public static func encodeForURL(_ bytes: [UInt8]) -> String {
    let text = encode(bytes.bytes).utf8.filter { $0 != UInt8(ascii: "=") }.map {
      $0 == UInt8(ascii: "+") ? UInt8(ascii: "-") : $0 == UInt8(ascii: "/") ? UInt8(ascii: "_") : $0
    }
    return String(decoding: text, as: UTF8.self)
  }

  /// Decodes with or without padding, and accepts the standard alphabet too. Throws if the text is not base64.
  public static func decodeFromURL(_ text: some Sequence<UInt8>) throws(Base64Error) -> [UInt8] {
    var standard = text.map {
      $0 == UInt8(ascii: "-") ? UInt8(ascii: "+") : $0 == UInt8(ascii: "_") ? UInt8(ascii: "/") : $0
    }
    while !standard.count.isMultiple(of: 4) { standard.append(UInt8(ascii: "=")) }
    return try decode(String(decoding: standard, as: UTF8.self))
  }
}
