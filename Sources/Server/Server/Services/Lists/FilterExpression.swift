/// A parsed `filter=` parameter. The language is go-bexpr's.
indirect enum FilterExpression {
  enum Test {
    case equals(String)
    case contains(String)
    case matches(String)
    case isEmpty
    case isNil
  }

  case test(selector: [String], Test)
  case not(FilterExpression)
  case and([FilterExpression])
  case or([FilterExpression])
  /// `any` or `all`. A single name stands for the elements of a list or the keys of a map; two for key and value.
  case each(isAll: Bool, selector: [String], names: [String], FilterExpression)

  /// Whether a selector begins with this field.
  func reads(_ field: String) -> Bool {
    switch self {
    case .test(let selector, _): selector.first == field
    case .not(let inner): inner.reads(field)
    case .and(let parts), .or(let parts): parts.contains { $0.reads(field) }
    case .each(_, let selector, _, let body): selector.first == field || body.reads(field)
    }
  }
}

struct FilterError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}
