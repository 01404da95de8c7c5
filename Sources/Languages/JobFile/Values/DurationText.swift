import Base

/// Parses durations such as `1h30m`, with Go's error messages.
enum DurationText {
  static func parse(_ text: String) throws(ConversionError) -> Interval {
    if let interval = GoDuration.parse(text) { return interval }
    var rest = Array(text.utf8)[...]
    if rest.first == UInt8(ascii: "-") || rest.first == UInt8(ascii: "+") { rest.removeFirst() }
    func isNumeric(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) || byte == UInt8(ascii: ".") }
    while !rest.isEmpty {
      let number = rest.prefix(while: isNumeric)
      guard number.contains(where: { $0 != UInt8(ascii: ".") }) else { break }
      rest = rest[number.endIndex...]
      let unit = rest.prefix { !isNumeric($0) }
      rest = rest[unit.endIndex...]
      let name = String(decoding: unit, as: UTF8.self)
      if name.isEmpty { throw ConversionError("\"\(text)\" lacks a unit") }
      if !["ns", "us", "µs", "μs", "ms", "s", "m", "h"].contains(name) {
        throw ConversionError("\"\(text)\" has the unit \"\(name)\", which is none of ns, us, ms, s, m and h")
      }
    }
    throw ConversionError("\"\(text)\" is no duration")
  }
}
