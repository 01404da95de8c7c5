/// Several errors as one string, in the shape that scripts look for: a count, then a bullet for each. Nested lists keep
/// their trailing newlines.
struct ErrorList {
  private(set) var texts: [String] = []

  init(_ texts: [String] = []) { self.texts = texts }

  var isEmpty: Bool { texts.isEmpty }

  var text: String {
    "\(texts.count) error\(texts.count == 1 ? "" : "s") occurred:\n\t* " + texts.joined(separator: "\n\t* ") + "\n\n"
  }

  mutating func add(_ text: String) { texts.append(text) }
  mutating func add(_ text: @autoclosure () -> String, if condition: Bool) { if condition { texts.append(text()) } }
  mutating func add(_ others: [String]) { texts += others }

  /// Wraps a part's errors in one error that names the part; none if there are none.
  mutating func add(_ prefix: String, _ list: ErrorList) {
    if !list.isEmpty { texts.append("\(prefix): \(list.text)") }
  }

  /// Wraps a part's errors in one unnamed error.
  mutating func nest(_ list: ErrorList) { if !list.isEmpty { texts.append(list.text) } }
}
