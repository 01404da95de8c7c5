/// Parses a filter expression. An error lists what was expected at the farthest position reached, like the errors of
/// Nomad that are recorded in `Tests/Programs/Command/Corpus/answers.jsonl`.
struct FilterParser {
  private static let byteCountMax = 16 << 10
  private static let nestingMax = 32

  let input: [UInt8]
  var offset = 0
  private var farthest = 0
  private var expected: Set<String> = []

  static func parse(_ text: String) throws(FilterError) -> FilterExpression {
    guard text.utf8.count <= byteCountMax else { throw FilterError("it is longer than \(byteCountMax) bytes") }
    var parser = FilterParser(Array(text.utf8))
    parser.space()
    let expression = try parser.disjunction(depth: 0)
    parser.space()
    guard parser.offset == parser.input.count else { throw parser.unexpected(orEnd: true) }
    return expression
  }

  private init(_ input: [UInt8]) { self.input = input }

  private mutating func disjunction(depth: Int) throws(FilterError) -> FilterExpression {
    var alternatives: [FilterExpression] = []
    repeat {
      var parts: [FilterExpression] = []
      repeat { parts.append(try operand(depth: depth)) } while phrase(" and ")
      alternatives.append(parts.count == 1 ? parts[0] : .and(parts))
    } while phrase(" or ")
    return alternatives.count == 1 ? alternatives[0] : .or(alternatives)
  }

  private mutating func operand(depth: Int) throws(FilterError) -> FilterExpression {
    guard depth < Self.nestingMax else { throw failure("nested more than \(Self.nestingMax) levels deep") }
    // Try a comparison first, because the bare word before `in` may be spelled like a keyword.
    if let comparison = try comparison() { return comparison }
    if phrase("not ") { return .not(try operand(depth: depth + 1)) }
    if phrase("any ") { return try loop(isAll: false, depth: depth) }
    if phrase("all ") { return try loop(isAll: true, depth: depth) }
    guard take("(") else { throw unexpected() }
    space()
    let inner = try disjunction(depth: depth + 1)
    space()
    guard take(")") else { throw failure("rule \"grouping\": Unmatched parentheses") }
    return inner
  }

  private mutating func loop(isAll: Bool, depth: Int) throws(FilterError) -> FilterExpression {
    guard let selector = try selector(), phrase(" as ") else { throw unexpected() }
    var names: [String] = []
    repeat {
      guard let name = take("_") ? "_" : identifier() else { throw unexpected() }
      if names.contains(name) {
        throw failure("\"\(name)\" cannot be used as a placeholder for both the index and the value")
      }
      names.append(name)
    } while names.count < 2 && symbol(",")
    guard symbol("{") else { throw unexpected() }
    let body = try disjunction(depth: depth + 1)
    space()
    guard take("}") else { throw unexpected() }
    return .each(isAll: isAll, selector: selector, names: names, body)
  }

  private mutating func comparison() throws(FilterError) -> FilterExpression? {
    let start = offset
    if let selector = try selector(), let test = try test(of: selector) { return test }
    offset = start
    if let value = try value() {
      let isNegated = phrase(" not in ")
      if isNegated || phrase(" in ") {
        guard let selector = try selector() else { throw failure("rule \"match\": Invalid selector") }
        let test = FilterExpression.test(selector: selector, .contains(value))
        return isNegated ? .not(test) : test
      }
    }
    offset = start
    return nil
  }

  private mutating func test(of selector: [String]) throws(FilterError) -> FilterExpression? {
    // Try each operator in its plain form, and then negated.
    for not in ["", "not "] {
      let test: FilterExpression.Test?
      if symbol(not.isEmpty ? "==" : "!=") {
        test = try value().map { .equals($0) }
      } else if phrase(" \(not)contains ") {
        test = try value().map { .contains($0) }
      } else if phrase(" \(not)matches ") {
        test = try value().map { .matches($0) }
      } else if phrase(" is \(not)empty") {
        test = .isEmpty
      } else if phrase(" is \(not)nil") {
        test = .isNil
      } else {
        continue
      }
      return test.map { not.isEmpty ? .test(selector: selector, $0) : .not(.test(selector: selector, $0)) }
    }
    return nil
  }

  // MARK: Input. A failed match consumes nothing.

  /// Keywords; a space matches any whitespace.
  private mutating func phrase(_ text: String) -> Bool {
    let start = offset
    for (index, word) in text.split(separator: " ", omittingEmptySubsequences: false).enumerated() {
      guard index == 0 || space(), take(String(word)) else {
        offset = start
        return false
      }
    }
    return true
  }

  /// Punctuation, with optional whitespace around it.
  private mutating func symbol(_ text: String) -> Bool {
    let start = offset
    space()
    let isFound = take(text)
    if isFound { space() } else { offset = start }
    return isFound
  }

  @discardableResult
  mutating func space() -> Bool {
    let start = offset
    while take(#"[ \t\r\n]"#, where: { " \t\r\n".utf8.contains($0) }) {}
    return offset > start
  }

  mutating func take(_ text: String) -> Bool {
    guard input[offset...].starts(with: text.utf8) else {
      return recordExpected(text == "\"" ? #""\"""# : "\"\(text)\"")
    }
    offset += text.utf8.count
    return true
  }

  mutating func take(_ name: String, where isWanted: (UInt8) -> Bool) -> Bool {
    guard offset < input.count, isWanted(input[offset]) else { return recordExpected(name) }
    offset += 1
    return true
  }

  // MARK: Errors

  /// Records what was expected here for the error message. Always returns false, as the result of a failed match.
  private mutating func recordExpected(_ name: String) -> Bool {
    if offset > farthest {
      farthest = offset
      expected = []
    }
    if offset == farthest { expected.insert(name) }
    return false
  }

  private func unexpected(orEnd: Bool = false) -> FilterError {
    let names = expected.sorted() + (orEnd && offset == farthest ? ["EOF"] : [])
    let list = [names.dropLast().joined(separator: ", "), names.last ?? ""].filter { !$0.isEmpty }
    return failure("no match found, expected: " + list.joined(separator: " or "), at: farthest)
  }

  func failure(_ text: String, at position: Int? = nil) -> FilterError {
    let before = input[..<(position ?? offset)]
    let lines = before.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    return FilterError("\(lines.count):\((lines.last?.count ?? 0) + 1) (\(before.count)): \(text)")
  }
}
