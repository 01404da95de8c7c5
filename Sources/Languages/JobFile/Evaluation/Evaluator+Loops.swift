extension Evaluator {
  /// The keys and values that a loop iterates over. Lists are keyed by index, maps by name, and sets by the element
  /// itself. Reports an error and returns `nil` if the value is not iterable.
  mutating func iterate(_ collection: Expression, in scope: Scope) -> [(key: Value, value: Value)]? {
    let value = value(of: collection, in: scope)
    switch value {
    case .unknown: return nil
    case .null:
      diagnose(
        "Iteration over null value", "'for' cannot loop over null; give it a list or a map, which may be empty.",
        collection.range)
      return nil
    default:
      if let pairs = value.pairs { return pairs }
      diagnose(
        "Iteration over non-iterable value",
        "'for' loops over a list, a set or a map, but found \(value.type.text).", collection.range)
      return nil
    }
  }

  mutating func comprehension(_ loop: Expression.Comprehension, in scope: Scope) -> Value {
    guard let pairs = iterate(loop.collection, in: scope) else { return .unknown }
    var elements: [Value] = []
    var members: [String: [Value]] = [:]
    for (key, value) in pairs {
      let scope = scope.with(loop.keyName, key).with(loop.valueName, value)
      if let condition = loop.condition {
        guard let isWanted = includes(condition, in: scope) else { return .unknown }
        if !isWanted { continue }
      }
      guard let keyExpression = loop.key else {
        elements.append(self.value(of: loop.value, in: scope))
        continue
      }
      guard let name = memberName(keyExpression, in: scope) else { return .unknown }
      if members[name] != nil, !loop.groups {
        diagnose(
          "Duplicate object key",
          "The key \"\(name)\" comes up twice. Make the keys unique, or write \"...\" after the value to get a "
            + "list for each key.", keyExpression.range)
        continue
      }
      members[name, default: []].append(self.value(of: loop.value, in: scope))
    }
    guard loop.key != nil else { return .tuple(elements) }
    return .object(
      Value.members(members.map { .init(name: $0.key, value: loop.groups ? .tuple($0.value) : $0.value[0]) }))
  }

  private mutating func includes(_ condition: Expression, in scope: Scope) -> Bool? {
    do {
      switch try value(of: condition, in: scope).converted(to: .bool) {
      case .bool(let flag): return flag
      case .null: diagnose("Condition is null", "What follows 'if' is null; make it true or false.", condition.range)
      default: break
      }
    } catch {
      diagnose("Invalid 'for' condition", "After 'if', \(error.text).", condition.range)
    }
    return nil
  }

  private mutating func memberName(_ key: Expression, in scope: Scope) -> String? {
    do {
      switch try value(of: key, in: scope).converted(to: .string) {
      case .string(let name): return name
      case .null:
        diagnose(
          "Invalid object key", "The key before \"=>\" is null; make it a string, or skip the item with 'if'.",
          key.range)
      default: break
      }
    } catch {
      diagnose("Invalid object key", "For the key before \"=>\", \(error.text).", key.range)
    }
    return nil
  }

  // MARK: Templates

  mutating func template(_ parts: [TemplatePart], in scope: Scope) -> Value {
    var text = ""
    let isKnown = append(parts, in: scope, to: &text)
    return isKnown ? .string(text.normalized(unless: source.keepsBytes)) : .unknown
  }

  /// False when the value of a part is unknown. A part that is not a string is reported and omitted.
  private mutating func append(_ parts: [TemplatePart], in scope: Scope, to text: inout String) -> Bool {
    var isKnown = true
    for part in parts {
      switch part {
      case .text(let part, let range): isKnown = append(part, range, to: &text) && isKnown
      case .value(let expression):
        let value = value(of: expression, in: scope)
        do {
          switch try value.converted(to: .string) {
          case .string(let part): isKnown = append(part, expression.range, to: &text) && isKnown
          case .null:
            diagnose(
              "Invalid template interpolation value",
              "This is null, which has no text; give it a fallback with coalesce().", expression.range)
          default: isKnown = false
          }
        } catch {
          diagnose(
            "Invalid template interpolation value",
            "Inside ${ }, \(error.text). Turn it into text with join() or jsonencode().", expression.range)
        }
      case .conditional(let condition, let yes, let no, _):
        let choice = self.condition(condition, in: scope)
        isKnown = choice.map { append($0 ? yes : no, in: scope, to: &text) } == true && isKnown
      case .loop(let keyName, let valueName, let collection, let body, _):
        let pairs = iterate(collection, in: scope)
        isKnown = pairs != nil && isKnown
        for (key, value) in pairs ?? [] {
          guard limitError == nil else { return false }
          isKnown = append(body, in: scope.with(keyName, key).with(valueName, value), to: &text) && isKnown
        }
      }
    }
    return isKnown
  }

  private mutating func append(_ part: String, _ range: Range<Int>, to text: inout String) -> Bool {
    guard mayContinue(range, cost: 1 + part.utf8.count / 64) else { return false }
    text += part
    return true
  }
}

extension Value {
  /// The key-value pairs that a loop iterates over; `nil` if the value is not a collection.
  var pairs: [(key: Value, value: Value)]? {
    switch self {
    case .list(let elements, _), .tuple(let elements):
      elements.enumerated().map { (key: .number(Number($0.offset)), value: $0.element) }
    case .set(let elements, _): elements.map { (key: $0, value: $0) }
    case .map(let members, _), .object(let members): members.map { (key: .string($0.name), value: $0.value) }
    default: nil
    }
  }
}
