import Base

/// Changes lines of `.env` or an `env_file`, and leaves the rest of its text as it is.
struct EnvFile {
  /// An assignment, without the comment after it.
  private struct Line {
    let name: String
    /// Without its quotes. References to other variables stay as they are.
    let value: String
    let range: Range<Int>
  }

  private let bytes: [UInt8]
  private var lines: [Line] = []
  private var values: [String: String] = [:]

  init(_ text: String) {
    bytes = Array(text.utf8)
    var rest: ArraySlice<UInt8> = bytes.dropFirst(bytes.starts(with: "\u{FEFF}".utf8) ? 3 : 0)
    while true {
      rest = rest.drop { $0 <= 0x20 }
      guard let first: UInt8 = rest.first else { return }
      if first == UInt8(ascii: "#") {
        rest = rest.drop { $0 != 0x0A }
      } else {
        let line: Line = Self.line(at: rest)
        lines.append(line)
        values[line.name] = line.value
        rest = rest.dropFirst(max(1, line.range.count))
      }
    }
  }

  var names: [String] { lines.map(\.name) }

  func value(of name: String) -> String? { values[name] }

  /// The text in which the variable has exactly this value, or is gone.
  func setting(_ name: String, to value: String?) -> String { setting([name: value]) }

  /// The same for several variables. New ones come last, in the order of their names.
  func setting(_ changes: [String: String?]) -> String {
    func assignment(_ name: String, _ value: String?) -> [UInt8] {
      value.map { Array("\(name)=\"".utf8) + Self.escaped($0) + [UInt8(ascii: "\"")] } ?? []
    }
    var result: [UInt8] = []
    var copied: Int = 0
    for line in lines {
      guard let value: String? = changes[line.name] else { continue }
      result += bytes[copied..<line.range.lowerBound] + assignment(line.name, value)
      copied = line.range.upperBound
    }
    result += bytes[copied...]
    for (name, value) in changes.sorted(by: { $0.key < $1.key }) where values[name] == nil && value != nil {
      if let last: UInt8 = result.last, last != 0x0A { result.append(0x0A) }
      result += assignment(name, value) + [0x0A]
    }
    return String(decoding: result, as: UTF8.self)
  }

  /// Whether `nomad env` may change a variable of this name. The others would steer the reading of the files.
  static func isSettable(_ name: String) -> Bool {
    name.wholeMatch(of: /[A-Za-z_][A-Za-z0-9_.-]*/) != nil && name.utf8.count == name.count
      && !name.hasPrefix("COMPOSE_") && name != "HOME"
  }

  private static func escaped(_ value: String) -> [UInt8] {
    value.utf8.flatMap { (byte: UInt8) -> [UInt8] in
      switch byte {
      case 0x0A: Array("\\n".utf8)
      case 0x0D: Array("\\r".utf8)
      default: "\\\"$".utf8.contains(byte) ? [UInt8(ascii: "\\"), byte] : [byte]
      }
    }
  }

  private static func line(at start: ArraySlice<UInt8>) -> Line {
    func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 }
    let isExported: Bool = start.starts(with: "export".utf8) && start.dropFirst(6).first.map(isBlank) == true
    var rest: ArraySlice<UInt8> = isExported ? start.dropFirst(6).drop(while: isBlank) : start
    let name: ArraySlice<UInt8> = rest.prefix { $0 > 0x20 && !"=:".utf8.contains($0) }
    rest = rest[name.endIndex...].drop(while: isBlank)
    var value: [UInt8] = []
    var end: Int = name.endIndex
    if let sign: UInt8 = rest.popFirst(), "=:".utf8.contains(sign) {
      rest = rest.drop(while: isBlank)
      if let quote: UInt8 = rest.first, "'\"".utf8.contains(quote) {
        value = quoted(&rest)
        end = rest.startIndex
      } else {
        var plain: ArraySlice<UInt8> = rest.prefix { $0 != 0x0A }
        plain = plain[..<(plain.firstRange(of: Array(" #".utf8))?.lowerBound ?? plain.endIndex)]
        while let last: UInt8 = plain.last, last <= 0x20 { plain = plain.dropLast() }
        value = Array(plain)
        end = plain.endIndex
      }
    }
    return Line(
      name: String(decoding: name, as: UTF8.self), value: String(decoding: value, as: UTF8.self),
      range: start.startIndex..<end)
  }

  private static func quoted(_ rest: inout ArraySlice<UInt8>) -> [UInt8] {
    let quote: UInt8? = rest.popFirst()
    let meanings: [UInt8: UInt8] = quote == 0x22 ? [0x6E: 0x0A, 0x72: 0x0D, 0x74: 0x09, 0x24: 0x24, 0x5C: 0x5C] : [:]
    var value: [UInt8] = []
    while let next: UInt8 = rest.popFirst(), next != quote {
      guard next == UInt8(ascii: "\\"), let escaped: UInt8 = rest.popFirst() else {
        value.append(next)
        continue
      }
      value += escaped == quote ? [escaped] : meanings[escaped].map { [$0] } ?? [next, escaped]
    }
    return value
  }
}
