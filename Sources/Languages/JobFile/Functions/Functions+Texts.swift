import Patterns

extension Function {
  static let texts: [String: Function] = [
    "upper": unaryFunction { $0.mappedOneToOne(\.uppercaseMapping) },
    "lower": unaryFunction { $0.mappedOneToOne(\.lowercaseMapping) },
    "title": unaryFunction { $0.titled },
    "chomp": unaryFunction { text in
      var scalars = text.unicodeScalars
      while scalars.last == "\n" || scalars.last == "\r" { scalars.removeLast() }
      return String(scalars)
    },
    "trimspace": unaryFunction { $0.trimmed() },
    "reverse": unaryFunction { String($0.reversed()) },
    "strrev": unaryFunction { String($0.reversed()) },
    "trim": binaryFunction("cutset") { text, cutset in
      let unwanted = Set(cutset.unicodeScalars)
      return text.trimmed { unwanted.contains($0) }
    },
    "trimprefix": binaryFunction("prefix") {
      $0.utf8.starts(with: $1.utf8) ? String(decoding: $0.utf8.dropFirst($1.utf8.count), as: UTF8.self) : $0
    },
    "trimsuffix": binaryFunction("suffix") {
      $0.utf8.reversed().starts(with: $1.utf8.reversed())
        ? String(decoding: $0.utf8.dropLast($1.utf8.count), as: UTF8.self) : $0
    },
    "strlen": Function([.init("str", .string)]) { _, values in .integer(values[0].text.count) },
    "substr": Function([.init("str", .string), .init("offset", .number), .init("length", .number)]) {
      _, values throws(FunctionError) in
      let characters = Array(values[0].text)
      var offset = try values[1].wholeNumber()
      let length = try values[2].wholeNumber()
      // A length of 0 after a negative offset also means the rest of the string.
      let takesRest = length < 0 || (length == 0 && offset < 0)
      if offset < 0 { offset = max(offset + characters.count, 0) }
      let part = characters.dropFirst(offset)
      return .string(String(takesRest ? part : part.prefix(length)))
    },
    "indent": Function([.init("spaces", .number), .init("str", .string)]) { _, values throws(FunctionError) in
      let spaces = try values[0].wholeNumber()
      guard spaces >= 0 else { throw .call("pass 0 or more spaces") }
      let lines = values[1].text.parts(separatedBy: "\n")
      guard spaces < FunctionEnvironment.textBytesMax / max(lines.count, 1) else { throw .tooLarge }
      return .string(lines.joined(separator: "\n" + String(repeating: " ", count: spaces)))
    },
    "join": Function([.init("separator", .string)], rest: .init("lists", .list(.string))) {
      _, values throws(FunctionError) in
      guard values.count > 1 else { throw .call("pass a list after the separator") }
      var parts: [String] = []
      for (number, list) in values.enumerated().dropFirst() {
        for (index, element) in (list.elements ?? []).enumerated() {
          guard case .string(let text) = element else {
            throw .argument(number, "element \(index) is null; drop it with compact()")
          }
          parts.append(text)
        }
      }
      let separator = values[0].text
      guard separator.utf8.count <= FunctionEnvironment.textBytesMax / max(parts.count, 1) else { throw .tooLarge }
      return .string(parts.joined(separator: separator))
    },
    "split": Function([.init("separator", .string), .init("str", .string)]) { _, values in
      .strings(values[1].text.parts(separatedBy: values[0].text))
    },
    "replace": Function([.init("str", .string), .init("substr", .string), .init("replace", .string)]) {
      _, values throws(FunctionError) in
      let old = values[1].text
      let new = values[2].text
      var parts = values[0].text.parts(separatedBy: old)
      // The empty string matches before, between and after all characters.
      if old.isEmpty { parts = [""] + parts + [""] }
      guard new.utf8.count <= FunctionEnvironment.textBytesMax / max(parts.count, 1) else { throw .tooLarge }
      return .string(parts.joined(separator: new))
    },
    "regex_replace": Function([.init("str", .string), .init("pattern", .string), .init("replace", .string)]) {
      environment, values throws(FunctionError) in
      let pattern: Pattern
      do throws(PatternError) { pattern = try Pattern(values[1].text) } catch { throw .call(error.description) }
      environment.cost += pattern.size + values[0].text.utf8.count / 8
      return .string(try replace(pattern, in: values[0].text, by: values[2].text))
    },
    "format": Function([.init("format", .string)], rest: .init("args", .any, allowsNull: true)) {
      _, values throws(FunctionError) in
      .string(try Format.text(values[0].text, Array(values.dropFirst())))
    },
    "formatlist": Function([.init("format", .string)], rest: .init("args", .any, allowsNull: true)) {
      _, values throws(FunctionError) in try formatList(values)
    },
  ]

  private static func unaryFunction(_ body: @escaping @Sendable (String) -> String) -> Function {
    Function([.init("str", .string)]) { _, values in .string(body(values[0].text)) }
  }

  private static func binaryFunction(_ name: String, _ body: @escaping @Sendable (String, String) -> String) -> Function
  {
    Function([.init("str", .string), .init(name, .string)]) { _, values in
      .string(body(values[0].text, values[1].text))
    }
  }

  private static func replace(
    _ pattern: Pattern, in text: String, by replacement: String
  ) throws(FunctionError) -> String {
    let template = ReplacementTemplate(replacement, for: pattern)
    let bytes = Array(text.utf8)
    var result: [UInt8] = []
    var copied = 0
    var searched = 0
    while searched <= bytes.count, let match = pattern.firstMatch(in: bytes, from: searched), let whole = match[0] {
      result += bytes[copied..<whole.lowerBound]
      // An empty match directly after another match is ignored.
      if whole.upperBound > copied || whole.lowerBound == 0 { template.append(match, of: bytes, to: &result) }
      copied = whole.upperBound
      if copied > searched {
        searched = copied
      } else {
        // Advance by one character, skipping UTF-8 continuation bytes.
        repeat { searched += 1 } while searched < bytes.count && bytes[searched] & 0xC0 == 0x80
      }
      guard result.count <= FunctionEnvironment.textBytesMax else { throw .tooLarge }
    }
    return String(decoding: result + bytes[copied...], as: UTF8.self)
  }

  /// One string per list position; non-list arguments are repeated.
  private static func formatList(_ values: [Value]) throws(FunctionError) -> Value {
    var count: (length: Int, argument: Int)?
    for (index, value) in values.enumerated().dropFirst() {
      guard let length = value.elements?.count else { continue }
      if let count, count.length != length {
        throw .argument(
          index,
          "pass lists of one length: argument \(index) has \(length) element(s), and argument \(count.argument) "
            + "has \(count.length)")
      }
      count = count ?? (length, index)
    }
    var texts: [String] = []
    for position in 0..<(count?.length ?? 1) {
      let arguments = values.dropFirst().map { $0.elements?[position] ?? $0 }
      do {
        texts.append(try Format.text(values[0].text, Array(arguments)))
      } catch .call(let reason) {
        throw .call("at element \(position), \(reason)")
      }
    }
    return .strings(texts)
  }
}

/// `$1`, `${1}` and `${name}` in a regex replacement, following the rules of Go's `Expand`.
private struct ReplacementTemplate {
  private enum Part {
    case text([UInt8])
    case group(Int?)
  }

  private var parts: [Part] = []

  init(_ text: String, for pattern: Pattern) {
    var rest = Array(text.utf8)[...]
    var plain: [UInt8] = []
    func isWord(_ byte: UInt8) -> Bool {
      byte == UInt8(ascii: "_") || (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
    }
    while let byte = rest.popFirst() {
      guard byte == UInt8(ascii: "$"), let next = rest.first else {
        plain.append(byte)
        continue
      }
      if next == byte {
        rest.removeFirst()
        plain.append(byte)
        continue
      }
      let isBraced = next == UInt8(ascii: "{")
      let name = (isBraced ? rest.dropFirst() : rest).prefix(while: isWord)
      guard !name.isEmpty, !isBraced || name.endIndex < rest.endIndex && rest[name.endIndex] == UInt8(ascii: "}") else {
        plain.append(byte)
        continue
      }
      rest = rest[(isBraced ? name.endIndex + 1 : name.endIndex)...]
      parts.append(.text(plain))
      plain = []
      let word = String(decoding: name, as: UTF8.self)
      parts.append(.group(Int(word) ?? pattern.group(named: word)))
    }
    parts.append(.text(plain))
  }

  func append(_ match: [Range<Int>?], of text: [UInt8], to result: inout [UInt8]) {
    for part in parts {
      switch part {
      case .text(let bytes): result += bytes
      case .group(let number):
        if let number, number < match.count, let range = match[number] { result += text[range] }
      }
    }
  }
}
