extension Evaluator {
  mutating func reference(
    _ name: String, _ steps: [Expression.Step], _ range: Range<Int>, in scope: Scope
  ) -> Value {
    if let value = scope[name] { return charged(traverse(steps, from: value), range) }
    if let clientVariable { return lookUp(name, steps, range, with: clientVariable) }
    switch unknownNames {
    case .keep: return .string(clientReference(range))
    case .reject:
      let end = steps.first?.range.lowerBound ?? range.upperBound
      return fail(
        "Variables not allowed", "Write a plain value instead of this name; if it is text, put it in double quotes.",
        range.lowerBound..<end)
    }
  }

  /// The text that a client will interpolate: the reference wrapped in `${` and `}`.
  ///
  /// If the reference is already written that way in a string, the delimiters are taken from there, spaces included.
  /// Closing braces after `${...}` are duplicated, because Nomad does that and jobs depend on it: `"${attr.x}}"`
  /// becomes `${attr.x}}}` (recorded in `Tests/Languages/JobFile/Corpus/expressions.jsonl`).
  private func clientReference(_ range: Range<Int>) -> String {
    func isWhitespace(_ offset: Int) -> Bool { [0x20, 0x09, 0x0A, 0x0D].contains(source[offset]) }
    var start = range.lowerBound - 1
    while isWhitespace(start) { start -= 1 }
    guard source[start] == UInt8(ascii: "{"), source[start - 1] == UInt8(ascii: "$") else {
      return "${" + source.text(range) + "}"
    }
    var text = source.text(start - 1..<range.upperBound)
    let end = range.upperBound
    var offset = end + 1
    while offset < source.bytes.count {
      if source[offset] == UInt8(ascii: "}") {
        text += source.text(end..<offset)
      } else if !isWhitespace(offset) {
        break
      }
      offset += 1
    }
    return text + "}"
  }

  mutating func traverse(_ steps: [Expression.Step], from start: Value) -> Value {
    var value = start
    for step in steps {
      switch step.kind {
      case .attribute(let name): value = attribute(name, of: value, step.range)
      case .index(let key):
        guard mayContinue(step.range, cost: key.handlingSteps) else { return .unknown }
        value = index(value, key, step.range)
      }
    }
    return value
  }

  private mutating func attribute(_ name: String, of value: Value, _ range: Range<Int>) -> Value {
    switch value {
    case .unknown: return .unknown
    case .null:
      return fail(
        "Attempt to get attribute from null value",
        "What precedes the dot is null; test it with \"!= null\", or use try().", range)
    case .object(let members):
      return members[name]
        ?? fail(
          "Unsupported attribute", "The object lacks \"\(name)\"; check the spelling, or give a fallback with try().",
          range)
    case .map(let members, _):
      return members[name]
        ?? fail(
          "Missing map element", "The map lacks \"\(name)\"; check the spelling, or give a fallback with lookup().",
          range)
    case .bool, .number, .string:
      return fail(
        "Unsupported attribute", "A dot needs an object or a map before it, but found \(value.type.text).", range)
    case .list(_, of: .object), .set(_, of: .object):
      let kind = if case .list = value { "list" } else { "set" }
      return fail(
        "Unsupported attribute",
        "This is a \(kind) of objects; write [*] before the dot to read from each of them.", range)
    case .list, .set, .tuple:
      return fail(
        "Unsupported attribute", "A dot needs an object or a map before it; pick from a list with [0].", range)
    }
  }

  mutating func index(_ collection: Value, _ key: Value, _ range: Range<Int>) -> Value {
    func invalid(_ evaluator: inout Evaluator, _ reason: String?) -> Value {
      evaluator.fail(
        "Invalid index",
        "Nothing is found here: \(reason ?? "check the key, or give a fallback with lookup()").", range)
    }

    if case .unknown = collection { return .unknown }
    if case .null = collection {
      return fail(
        "Attempt to index null value", "What precedes the brackets is null; test it with \"!= null\", or use try().",
        range)
    }
    if case .null = key {
      return fail("Invalid index", "The index is null; write a number for a list, or a string for a map.", range)
    }
    switch collection {
    case .list(let elements, _), .tuple(let elements):
      guard key.isKnown else { return .unknown }
      do {
        guard case .number(let number) = try key.converted(to: .number) else { return .unknown }
        guard number.isInteger else {
          return invalid(&self, "a position is a whole number, so round it with floor()")
        }
        if number.isNegative { return invalid(&self, "positions count up from 0") }
        guard let position = number.integer, position < elements.count else {
          return invalid(&self, "the list has \(elements.count) element(s), and positions count from 0")
        }
        return elements[position]
      } catch {
        return invalid(&self, error.text)
      }
    case .map(let members, _), .object(let members):
      guard key.isKnown else { return .unknown }
      do {
        guard case .string(let name) = try key.converted(to: .string) else { return .unknown }
        return members[name] ?? invalid(&self, nil)
      } catch {
        return invalid(&self, error.text)
      }
    case .set:
      return fail("Invalid index", "A set has no order; make it a list with sort(), or loop over it with 'for'.", range)
    default: return fail("Invalid index", "Brackets need a list or a map before them; remove them.", range)
    }
  }

  /// A single value counts as a list of one, null as an empty one.
  mutating func splat(_ value: Value, _ steps: [Expression.SplatStep], in scope: Scope) -> Value {
    let elements: [Value]
    switch value {
    case .unknown: return .unknown
    case .null: return .tuple([])
    default: elements = value.elements ?? [value]
    }
    var results: [Value] = []
    for element in elements {
      var result = element
      for step in steps {
        guard limitError == nil else { return .unknown }
        switch step {
        case .step(let step):
          guard mayContinue(step.range, cost: 1 + step.range.count / 64) else { return .unknown }
          result = traverse([step], from: result)
        case .index(let key, let brackets): result = index(result, self.value(of: key, in: scope), brackets)
        }
      }
      results.append(result)
    }
    switch value {
    case .list, .set: return .list(results, of: ValueType.common(results.map(\.type)) ?? .any)
    default: return .tuple(results)
    }
  }
}
