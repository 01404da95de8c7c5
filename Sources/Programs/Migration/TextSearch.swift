import Patterns

/// A regular expression that is written in this module.
struct TextSearch: ExpressibleByStringLiteral, Sendable {
  let pattern: Pattern

  init(stringLiteral text: String) {
    do { pattern = try Pattern(text) } catch { preconditionFailure("\(error)") }
  }

  func matches(_ text: String) -> Bool { pattern.matches(text) }

  /// For each match, the whole text and then that of each group, which is empty if the group took no part.
  func all(in text: String) -> [[String]] {
    var found: [[String]] = []
    _ = replacing(in: text) { groups in
      found.append(groups)
      return ""
    }
    return found
  }

  /// Replaces each match by what `replacement` makes of its groups.
  func replacing(in text: String, with replacement: ([String]) -> String) -> String {
    let bytes = Array(text.utf8)
    var result = ""
    var offset = 0
    while let groups = pattern.firstMatch(in: bytes, from: offset), let whole = groups[0], !whole.isEmpty {
      result += String(decoding: bytes[offset..<whole.lowerBound], as: UTF8.self)
      result += replacement(groups.map { String(decoding: bytes[$0 ?? 0..<0], as: UTF8.self) })
      offset = whole.upperBound
    }
    return result + String(decoding: bytes[offset...], as: UTF8.self)
  }
}

extension String {
  /// The lines, including empty ones, so that positions correspond to line numbers.
  var numberedLines: [String] {
    utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map { String(Substring($0)) }
  }
}

extension Sequence where Element: Hashable {
  /// The first occurrence of each element, in order.
  var withoutRepeats: [Element] {
    var seen: Set<Element> = []
    return filter { seen.insert($0).inserted }
  }
}
