extension Evaluator {
  mutating func unary(_ sign: Token.Kind, _ operand: Expression, _ range: Range<Int>, in scope: Scope) -> Value {
    let value = value(of: operand, in: scope)
    guard let converted = self.operand(value, sign == .not ? .bool : .number, "unary", operand.range) else {
      return .unknown
    }
    switch converted {
    case .bool(let flag): return .bool(!flag)
    case .number(let number): return .number(number.negated)
    default: return nullOperand(range)
    }
  }

  private mutating func nullOperand(_ range: Range<Int>) -> Value {
    fail("Operation failed", "One side is null; give it a fallback with coalesce().", range)
  }

  /// `nil` if the operand is unknown or cannot be converted; the latter is reported.
  private mutating func operand(_ value: Value, _ type: ValueType, _ side: String, _ range: Range<Int>) -> Value? {
    if case .unknown = value { return nil }
    do {
      return try value.converted(to: type)
    } catch {
      diagnose("Invalid operand", "For the \(side) operand, \(error.text).", range)
      return nil
    }
  }

  mutating func binary(
    _ sign: Token.Kind, _ left: Expression, _ right: Expression, _ range: Range<Int>, in scope: Scope
  ) -> Value {
    let a = value(of: left, in: scope)
    let b = value(of: right, in: scope)
    if sign == .isEqual || sign == .isNotEqual {
      guard a.isKnown, b.isKnown else { return .unknown }
      // Nothing is converted: a string never equals a number.
      return .bool((a == b) == (sign == .isEqual))
    }
    let type: ValueType = sign == .and || sign == .or ? .bool : .number
    let first = operand(a, type, "left", left.range)
    let second = operand(b, type, "right", right.range)
    guard let first, let second else { return .unknown }
    switch (first, second) {
    case (.bool(let x), .bool(let y)): return .bool(sign == .and ? x && y : x || y)
    case (.number(let x), .number(let y)): return calculate(sign, x, y, range)
    default: return nullOperand(range)
    }
  }

  private mutating func calculate(_ sign: Token.Kind, _ a: Number, _ b: Number, _ range: Range<Int>) -> Value {
    let operation: Number.Operation
    switch sign {
    case .less: return .bool(Number.compare(a, b) < 0)
    case .lessOrEqual: return .bool(Number.compare(a, b) <= 0)
    case .greater: return .bool(Number.compare(a, b) > 0)
    case .greaterOrEqual: return .bool(Number.compare(a, b) >= 0)
    case .plus: operation = .add
    case .minus: operation = .subtract
    case .star: operation = .multiply
    case .slash: operation = .divide
    default: operation = .remainder
    }
    guard let result = Number.calculate(operation, a, b) else {
      let reason =
        switch operation {
        case .divide, .remainder: "0 / 0 and infinity / infinity have no result"
        case .multiply: "0 * infinity has no result"
        default: "infinity - infinity has no result"
        }
      return fail("Operation failed", "Check the operands: \(reason).", range)
    }
    return .number(result)
  }

  /// Evaluates both branches, because their types must agree. Only errors in the chosen branch are reported.
  mutating func conditional(
    _ condition: Expression, _ yes: Expression, _ no: Expression, in scope: Scope
  ) -> Value {
    let errorCount = diagnostics.count
    let first = value(of: yes, in: scope)
    let trueErrors = Array(diagnostics[errorCount...])
    diagnostics.removeLast(trueErrors.count)
    let second = value(of: no, in: scope)
    let falseErrors = Array(diagnostics[errorCount...])
    diagnostics.removeLast(falseErrors.count)

    guard let common = ValueType.common([first.type, second.type]) else {
      return fail(
        "Inconsistent conditional result types",
        "Give both sides of \":\" one type; found \(first.type.text) and \(second.type.text).",
        yes.range.lowerBound..<no.range.upperBound)
    }
    guard let choice = self.condition(condition, in: scope) else { return .unknown }
    diagnostics += choice ? trueErrors : falseErrors
    do {
      let result = try (choice ? first : second).converted(to: common)
      return common.isPrimitive ? result : charged(result, condition.range)
    } catch {
      return fail(
        "Inconsistent conditional result types", "Give both sides of \":\" one type: \(error.text).",
        (choice ? yes : no).range)
    }
  }

  /// Reports an error and returns `nil` if the condition is not a bool.
  mutating func condition(_ condition: Expression, in scope: Scope) -> Bool? {
    let value = value(of: condition, in: scope)
    switch try? value.converted(to: .bool) {
    case .bool(let flag): return flag
    case .unknown: return nil
    case .null:
      diagnose("Null condition", "This is null; make it true or false, for example with \"!= null\".", condition.range)
    default:
      diagnose(
        "Incorrect condition type", "This is neither true nor false; write a comparison, such as x != 0.",
        condition.range)
    }
    return nil
  }
}
