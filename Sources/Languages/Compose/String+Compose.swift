import Base

extension Character {
  var isAlphanumeric: Bool { isASCII && (isLetter || isNumber) }
  var isOfName: Bool { isAlphanumeric || self == "_" }
}

extension Array where Element: Hashable {
  var distinct: Self {
    var seen: Set<Element> = []
    return filter { seen.insert($0).inserted }
  }
}

extension String {
  func fields(_ separator: Character) -> [String] { split(separator: separator).map(String.init) }

  /// The text before the first separator, and the text after it if there is one.
  func cut(at separator: Character) -> (head: String, tail: String?) {
    guard let at = firstIndex(of: separator) else { return (self, nil) }
    return (String(self[..<at]), String(self[at...].dropFirst()))
  }

  /// The runs of letters and digits, in lower case.
  var nameParts: [String] {
    utf8.map { $0 >= 0x41 && $0 <= 0x5A ? $0 | 0x20 : $0 }.split { !$0.isAlphanumeric }.map(\.text)
  }
  var slug: String { nameParts.joined(separator: "-") }
  var lastComponent: String { fields("/").last ?? "" }
  /// Whether a path is named like a Compose file.
  public var isYAML: Bool { hasSuffix(".yaml") || hasSuffix(".yml") }
  var parentFolder: String { (self + "/..").normalizedPath }

  /// Whether this is one of the words of a list with spaces.
  func isOne(of list: String) -> Bool {
    let word = Array(utf8)
    // How many bytes of the list's present word have matched; nil once one has not.
    var matched: Int? = word.isEmpty ? nil : 0
    for byte in list.utf8 {
      if byte == 0x20 || byte == 0x0A {
        if matched == word.count { return true }
        matched = word.isEmpty ? nil : 0
      } else if let count = matched {
        matched = count < word.count && word[count] == byte ? count + 1 : nil
      }
    }
    return matched == word.count
  }

  func isWithin(_ folder: String) -> Bool { self == folder || hasPrefix(folder + "/") }

  /// This name, with a number after it if it is taken.
  func unlike(_ taken: some Sequence<String>, separator: String = "-") -> String {
    var name = self
    var number = 1
    while taken.contains(name) {
      number += 1
      name = "\(self)\(separator)\(number)"
    }
    return name
  }
}
