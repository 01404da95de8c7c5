import Base

/// The forms of which the table of shapes is made.
extension ComposeShape {
  /// `phrase` follows "takes" in a message.
  static func single(
    _ phrase: String, _ kinds: ComposeValue.Kind..., accepts: @escaping @Sendable (String) -> Bool = { _ in true }
  ) -> Self {
    Self(scalar: Scalar(phrase: phrase, kinds: kinds, accepts: accepts))
  }

  /// One of these words, which are separated by spaces.
  static func word(_ words: String) -> Self {
    let all = words.fields(" ")
    let phrase = [all.dropLast().joined(separator: ", "), all[all.count - 1]].filter { !$0.isEmpty }
    return single(phrase.joined(separator: " or "), .text) { all.contains($0) }
  }

  static func integer(in range: ClosedRange<Int>) -> Self {
    single("a whole number from \(range.lowerBound) to \(range.upperBound)", .text, .integer, .fraction) {
      Int($0).map(range.contains) == true
    }
  }

  static func list(_ entry: Self, _ repeats: Repeats = .kept) -> Self { Self(entry: [entry], repeats: repeats) }
  static func map(_ member: Self) -> Self { Self(named: [member]) }

  /// A map with these keys, of which several with one shape are separated by spaces.
  static func record(_ rows: KeyValuePairs<String, Self>, needs required: String = "") -> Self {
    var keys: [String: Self] = [:]
    for (names, shape) in rows {
      for name in names.utf8.split(whereSeparator: { $0 <= 0x20 }) {
        keys[String(decoding: name, as: UTF8.self)] = shape
      }
    }
    return Self(keys: keys, required: required.fields(" "))
  }

  /// A map whose names become those of services, volumes and the like.
  static func declarations(_ member: Self) -> Self {
    map(member).checked { value in
      for (name, own) in value.members where !name.allSatisfy({ $0.isOfName || $0 == "-" || $0 == "." }) {
        throw own.expected("a name of letters, digits, dots, dashes and underscores")
      }
    }
  }

  /// This single value, or the list or map of `other`.
  func or(_ other: Self) -> Self { other.changed { $0.scalar = scalar } }
  var orNull: Self { changed { $0.isNullable = true } }
  var replaced: Self { changed { $0.isReplaced = true } }
  func short(_ form: ShortForm) -> Self { changed { $0.shortForm = form } }
  func checked(_ rule: @escaping @Sendable (ComposeValue) throws -> Void) -> Self { changed { $0.rule = rule } }

  private func changed(_ change: (inout Self) -> Void) -> Self {
    var copy = self
    change(&copy)
    return copy
  }

  static let text = single("text", .text)
  static let textOrNumber = single("text or a number", .text, .integer, .fraction)
  static let flag = single("true or false", .text, .flag) {
    $0.lowercased().isOne(of: "true false yes no on off y n")
  }
  /// For a key at which Compose does not take text for the value that it spells.
  static let bareFlag = single("true or false, without quotes", .flag)
  static let bareNumber = single("a number, without quotes", .integer, .fraction)
  static let bareCount = single("a whole number from 0 on, without quotes", .integer) { Int($0) ?? -1 >= 0 }
  static let whole = single("a whole number", .text, .integer, .fraction) { Int($0) != nil }
  static let count = single("a whole number from 0 on", .text, .integer, .fraction) { Int($0) ?? -1 >= 0 }
  static let number = single("a number", .text, .integer, .fraction) {
    Double($0)?.isFinite == true && !$0.lowercased().contains("x")
  }
  static let size = single("a size such as 512m", .text, .integer) { $0 == "-1" || $0.bytesOfSize != nil }
  static let sizeText = single("a size such as 512m", .text) { $0.bytesOfSize != nil }
  static let duration = single("a duration such as 30s", .text) { $0.secondsOfDuration != nil }

  static let texts = list(text)
  static let distinctTexts = list(text, .refused)
  static let set = list(text, .replace { $0.text ?? "" })
  static let pairs = map(single("a single value", .text, .flag, .integer, .fraction).orNull.replaced).short(.pairs)

  static let command = text.or(texts).orNull.replaced.checked { value in
    guard value.text != nil else { return }
    guard let line = value.traced.commandLine else { throw value.expected("a closing quote") }
    guard line.hasOperator else { return }
    // Compose would drop the rest of the line in silence.
    throw ComposeError(
      "No shell reads this line, so ; & | < > ( ) and ` need quotes. To have a shell, write sh -c '...'.",
      at: value.place)
  }

  /// Permissions, whose text is then in octal.
  static let mode = single("permissions such as 0440", .text, .integer) { Int($0) ?? -1 >= 0 }.checked { value in
    guard let number = Int(value.text ?? "", radix: value.kind == .text ? 8 : 10) else {
      throw value.expected("permissions such as 0440")
    }
    if value.kind != .text { (value.traced, value.kind) = (TracedText("0" + String(number, radix: 8)), .text) }
  }
}

extension String {
  /// The bytes of a size such as `1.5g`.
  var bytesOfSize: Int? {
    let digits = prefix { $0.isASCII && $0.isNumber || $0 == "." }
    let unit = self[digits.endIndex...].trimmingPrefix(" ").lowercased()
    guard let power = Array("bkmgtp").firstIndex(of: unit.first ?? "b"),
      unit.count <= 1 || power > 0 && ["b", "ib"].contains(unit.dropFirst()), let number = Double(digits),
      case let bytes = number * Double(1 << (10 * power)), bytes < 1e15
    else { return nil }
    return Int(bytes)
  }

  private static let secondsOfUnit: [Substring: Double] = [
    "ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604_800,
  ]

  /// The seconds of a duration such as `1m30s`.
  var secondsOfDuration: Double? {
    guard self != "0" else { return 0 }
    var rest = self[...]
    var total = 0.0
    repeat {
      let digits = rest.prefix { $0.isNumber || $0 == "." }
      let unit = rest[digits.endIndex...].prefix(while: \.isLetter)
      guard let number = Double(digits), let factor = Self.secondsOfUnit[unit] else { return nil }
      total += number * factor
      rest = rest[unit.endIndex...]
    } while !rest.isEmpty
    return total < 1e9 ? total : nil
  }
}
