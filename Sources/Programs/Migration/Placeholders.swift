/// Words that stand for values which only the owner's tools know, such as `{{ domain }}`.
///
/// A placeholder is valid as a name, a host, an image and a path, so most checks pass it. Equal expressions get the
/// same word, which keeps references intact.
final class Placeholders {
  private var expressions: [String] = []
  private var numbers: [String: Int] = [:]
  private static let search: TextSearch = #"unfilled(\d+)x"#

  static func occur(in text: String) -> Bool { search.matches(text) }

  func word(for expression: String) -> String {
    if numbers[expression] == nil {
      numbers[expression] = expressions.count
      expressions.append(expression)
    }
    return "unfilled\(numbers[expression, default: 0])x"
  }

  /// Puts the expressions back, for a message.
  func restoring(_ text: String) -> String {
    Self.search.replacing(in: text) { groups in
      Int(groups[1]).flatMap { expressions.dropFirst($0).first } ?? groups[0]
    }
  }
}
