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
  var nameParts: [String] { lowercased().split { !$0.isAlphanumeric }.map(String.init) }
  var slug: String { nameParts.joined(separator: "-") }
  var lastComponent: String { fields("/").last ?? "" }
  var parentFolder: String { (self + "/..").normalizedPath }

  /// Whether this is one of the words of a list with spaces.
  func isOne(of list: String) -> Bool {
    list.utf8.split { $0 == 0x20 || $0 == 0x0A }.contains { $0.count == utf8.count && $0.elementsEqual(utf8) }
  }

  func isWithin(_ folder: String) -> Bool { self == folder || hasPrefix(folder + "/") }

  /// This name, with a number after it if it is taken.
  func unlike(_ taken: [String], separator: String = "-") -> String {
    var name = self
    var number = 1
    while taken.contains(name) {
      number += 1
      name = "\(self)\(separator)\(number)"
    }
    return name
  }
}
