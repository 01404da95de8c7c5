extension Evaluator {
  /// Reads an expression as a type, such as `list(string)`; reports an error and returns `nil` if it is invalid.
  mutating func type(from expression: Expression, allowsAny: Bool) -> ValueType? {
    func invalid(_ evaluator: inout Evaluator, _ detail: String, _ range: Range<Int>) -> ValueType? {
      evaluator.diagnose("Invalid type specification", detail, range)
      return nil
    }

    switch expression.kind {
    case .reference(let name, let steps) where steps.isEmpty:
      switch name {
      case "bool": return .bool
      case "number": return .number
      case "string": return .string
      case "any":
        if allowsAny { return .any }
        return invalid(&self, "Replace \"any\" with a definite type, such as string.", expression.range)
      case "list", "set", "map":
        return invalid(&self, "Say what the \(name) holds, as in \(name)(string).", expression.range)
      case "object":
        return invalid(&self, "Name the attributes, as in object({ port = number }).", expression.range)
      case "tuple":
        return invalid(&self, "Name each element's type, as in tuple([string, number]).", expression.range)
      default:
        return invalid(
          &self, "\"\(name)\" is no type; write string, number, bool, or one such as list(string).", expression.range)
      }
    case .call(let call): return type(from: call, allowsAny: allowsAny)
    case .embedded(_, let text):
      // In a JSON document a type is quoted.
      let outer = source
      source = text
      defer { source = outer }
      let (inner, errors) = Parser.expression(of: text)
      diagnostics += errors
      guard let inner, errors.isEmpty else { return nil }
      return type(from: inner, allowsAny: allowsAny)
    default:
      return invalid(
        &self,
        "Write a type without quotes: string, number, bool, or one such as list(string).", expression.range)
    }
  }

  private mutating func type(from call: Expression.Call, allowsAny: Bool) -> ValueType? {
    func invalid(_ evaluator: inout Evaluator, _ detail: String, _ range: Range<Int>) -> ValueType? {
      evaluator.diagnose("Invalid type specification", detail, range)
      return nil
    }
    let inParentheses = call.startRange.upperBound - 1..<call.closeRange.upperBound

    switch call.name {
    case "list", "set", "map":
      guard call.arguments.count == 1 else {
        return invalid(&self, "Give \(call.name) exactly one type, as in \(call.name)(string).", inParentheses)
      }
      guard let element = type(from: call.arguments[0], allowsAny: allowsAny) else { return nil }
      return call.name == "list" ? .list(element) : call.name == "set" ? .set(element) : .map(element)
    case "tuple":
      guard call.arguments.count == 1, case .list(let elements) = call.arguments[0].kind else {
        return invalid(&self, "Put the types in brackets, as in tuple([string, number]).", inParentheses)
      }
      var types: [ValueType] = []
      for element in elements {
        guard let type = type(from: element, allowsAny: allowsAny) else { return nil }
        types.append(type)
      }
      return .tuple(types)
    case "object":
      guard call.arguments.count == 1, case .object(let items) = call.arguments[0].kind else {
        return invalid(&self, "Put names and types in braces, as in object({ port = number }).", inParentheses)
      }
      var attributes: [String: ValueType.Attribute] = [:]
      for item in items {
        guard let name = attributeName(item.key) else {
          return invalid(&self, "Write a plain name before \"=\", as in object({ port = number }).", item.key.range)
        }
        guard let attribute = attribute(name, item.value, allowsAny: allowsAny) else { return nil }
        attributes[name] = attribute
      }
      return .object(attributes.values.sorted { $0.name < $1.name })
    case "bool", "number", "string", "any":
      return invalid(&self, "Write \(call.name) without parentheses.", inParentheses)
    case "optional":
      return invalid(
        &self, "optional() belongs inside an object, as in object({ port = optional(number) }).", call.nameRange)
    default:
      return invalid(&self, "\"\(call.name)\" makes no type; use list, set, map, tuple or object.", call.nameRange)
    }
  }

  private func attributeName(_ key: Expression) -> String? {
    switch key.kind {
    case .reference(let name, let steps) where steps.isEmpty: name
    case .template(let parts):
      if parts.count == 1, case .text(let text, _) = parts[0] { text } else { nil }
    default: nil
    }
  }

  /// A variable's type may have `optional(TYPE)` and `optional(TYPE, DEFAULT)`, as from Nomad 2.1 on. In `convert`,
  /// which is where `any` is allowed, only the former is accepted, and the attribute is still required.
  private mutating func attribute(_ name: String, _ expression: Expression, allowsAny: Bool) -> ValueType.Attribute? {
    guard case .call(let call) = expression.kind, call.name == "optional" else {
      return type(from: expression, allowsAny: allowsAny).map { .init(name: name, type: $0) }
    }
    guard (1...(allowsAny ? 1 : 2)).contains(call.arguments.count) else {
      let expected = allowsAny ? "a type and nothing else here" : "a type, and perhaps a default"
      diagnose(
        "Invalid type specification", "optional() takes \(expected).",
        call.startRange.upperBound - 1..<call.closeRange.upperBound)
      return nil
    }
    guard let type = type(from: call.arguments[0], allowsAny: allowsAny) else { return nil }
    guard call.arguments.count == 2 else { return .init(name: name, type: type, fallback: allowsAny ? nil : .null) }
    let written = call.arguments[1]
    let before = unknownNames
    unknownNames = .reject
    defer { unknownNames = before }
    do {
      // Defaults within defaults multiply, so the result counts against the evaluation's limits.
      let fallback = try value(of: written, in: Scope()).converted(to: type)
      return .init(name: name, type: type, fallback: charged(fallback, written.range))
    } catch {
      diagnose(
        "Invalid default value for optional attribute",
        "Make the default fit the attribute's type: \(error.text).", written.range)
      return nil
    }
  }
}
