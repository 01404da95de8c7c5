// Value formatting shared by all commands.
import HTTP

/// Shortens IDs to eight characters unless `-verbose` is given. An instance is called like a function.
struct IDShortener {
  let count: Int

  init(isVerbose: Bool) { count = isVerbose ? 36 : 8 }

  func callAsFunction(_ id: String) -> String { String(id.prefix(count)) }
}

extension Timestamp {
  var roundedSeconds: Int64 {
    let (sum, overflow) = nanoseconds.addingReportingOverflow(500_000_000)
    return (overflow ? nanoseconds : sum) / 1_000_000_000
  }

  var text: String { localTime(Int(nanoseconds / 1_000_000_000)) }

  /// The time relative to `now`, such as `2m5s ago` or `18h from now`. Both times are rounded to whole seconds first.
  func age(at now: Int64, parts: Int = 2) -> String {
    let seconds = Timestamp(nanoseconds: now).roundedSeconds - roundedSeconds
    return Self.text(seconds: seconds.magnitude, parts: parts) + (seconds < 0 ? " from now" : " ago")
  }

  /// Shows only the first `parts` non-zero units.
  private static func text(seconds: UInt64, parts: Int) -> String {
    var rest = seconds
    var words: [String] = []
    for (unit, name) in [(31_536_000, "y"), (2_592_000, "mo"), (86_400, "d"), (3600, "h"), (60, "m"), (1, "s")]
      as [(UInt64, String)]
    {
      if rest >= unit { words.append("\(rest / unit)\(name)") }
      rest %= unit
    }
    return words.isEmpty ? "0s" : words.prefix(parts).joined()
  }
}

extension JSONValue {
  /// Removes fields that Nomad's CLI does not show in the recordings of Tests/Programs/Command/Corpus. A path is a list
  /// of keys joined by dots, in which `*` stands for every key. It applies to each element of an array.
  func without(_ paths: String...) -> JSONValue {
    paths.reduce(self) { $0.without($1.split(separator: ".")[...]) }
  }

  private func without(_ path: ArraySlice<Substring>) -> JSONValue {
    guard let name = path.first else { return self }
    switch self {
    case .array(let elements): return .array(elements.map { $0.without(path) })
    case .object(var object):
      if path.count == 1 {
        object.members.removeAll { $0.name == name }
      } else if name == "*" {
        object.members = object.members.map { .init(name: $0.name, value: $0.value.without(path.dropFirst())) }
      } else if let value = object[String(name)] {
        object[String(name)] = value.without(path.dropFirst())
      }
      return .object(object)
    default: return self
    }
  }
}

extension Array where Element: IndexedView {
  /// Newest first, by `CreateIndex`. Ties keep their order.
  var newestFirst: [Element] {
    enumerated().sorted {
      let a = $0.element.createIndex
      let b = $1.element.createIndex
      return a == b ? $0.offset < $1.offset : a > b
    }.map(\.element)
  }

  /// Newest first, by `CreateIndex`. Ties are reversed, as in evaluation lists.
  var newestFirstReversingTies: [Element] { [Element](reversed()).newestFirst }
}

extension Double {
  /// Three significant digits without trailing zeros: `0.246`, `-0.393`, `0.0733`, `1`.
  var threeSignificantDigits: String {
    let size = magnitude
    guard size > 1e-9, size < 1e9 else { return "0" }
    var scale = 1.0
    var places = 0
    // Shift the decimal point until there are three digits before it.
    while size * scale < 99.95, places < 12 {
      scale *= 10
      places += 1
    }
    let digits = String(UInt64((size * scale).rounded(.toNearestOrEven)))
    let padded = String(repeating: "0", count: max(0, places + 1 - digits.count)) + digits
    var fraction = padded.suffix(places)
    while fraction.last == "0" { fraction.removeLast() }
    return (self < 0 ? "-" : "") + padded.dropLast(places) + (fraction.isEmpty ? "" : "." + fraction)
  }
}
