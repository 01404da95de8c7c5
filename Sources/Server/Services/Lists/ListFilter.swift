import Base
import State

/// The part of Nomad's filter language that its command and Traefik rely on: simple comparisons joined by `and`.
/// Anything else is refused.
struct ListFilter<Record> {
  enum Field: Sendable {
    case text(@Sendable (Record) -> String)
    case texts(@Sendable (Record) -> [String])
    /// Whether an optional block is present.
    case block(@Sendable (Record) -> Bool)
  }

  private static var maximumBytes: Int { 4096 }

  private var conditions: [(Record) -> Bool] = []

  init(_ expression: String, fields: [String: Field]) throws(RequestError) {
    let refusal = RequestError.invalid(
      "nomadd does not support this filter. It knows ==, !=, contains and \"is nil\", joined by \"and\", with quoted "
        + "values, on these fields: \(fields.keys.sorted().joined(separator: ", "))")
    guard expression.utf8.count <= Self.maximumBytes, let words = Self.words(expression) else { throw refusal }
    for clause in words.split(separator: "and", omittingEmptySubsequences: false) {
      guard let name = clause.first, let field = fields[name], let condition = Self.condition(field, clause.dropFirst())
      else { throw refusal }
      conditions.append(condition)
    }
  }

  func matches(_ record: Record) -> Bool { conditions.allSatisfy { $0(record) } }

  private static func condition(_ field: Field, _ words: ArraySlice<String>) -> ((Record) -> Bool)? {
    guard let last = words.last else { return nil }
    let value = last.hasPrefix("\"") ? String(last.dropFirst()) : nil
    switch (field, words.dropLast().joined(separator: " "), value) {
    case (.text(let read), "==", let value?): return { read($0) == value }
    case (.text(let read), "!=", let value?): return { read($0) != value }
    case (.text(let read), "contains", let value?): return { value.isEmpty || read($0).contains(value) }
    case (.texts(let read), "contains", let value?): return { read($0).contains(value) }
    case (.texts(let read), "not contains", let value?): return { !read($0).contains(value) }
    case (.block(let isPresent), "is", nil) where last == "nil": return { !isPresent($0) }
    case (.block(let isPresent), "is not", nil) where last == "nil": return { isPresent($0) }
    default: return nil
    }
  }

  /// Names, operators and values. A value keeps an opening quote, which tells it from a keyword.
  private static func words(_ expression: String) -> [String]? {
    var words: [String] = []
    var rest = expression.drop(while: \.isWhitespace)
    while let first = rest.first {
      if first == "\"" || first == "`" {
        let value = rest.dropFirst().prefix { $0 != first }
        guard value.endIndex < rest.endIndex, first == "`" || !value.contains("\\") else { return nil }
        words.append("\"" + value)
        rest = rest[value.endIndex...].dropFirst()
      } else {
        let word = first.isLetter ? rest.prefix(while: \.isLetter) : rest.prefix { $0 == "=" || $0 == "!" }
        if word.isEmpty { return nil }
        words.append(String(word))
        rest = rest[word.endIndex...]
      }
      rest = rest.drop(while: \.isWhitespace)
    }
    return words
  }
}
