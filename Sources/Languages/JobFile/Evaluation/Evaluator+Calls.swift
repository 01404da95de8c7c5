extension Evaluator {
  /// A value and the expression it came from, for messages.
  private struct Argument {
    var value: Value
    var place: Range<Int>
  }

  mutating func call(_ call: Expression.Call, in scope: Scope) -> Value {
    if unknownNames == .reject {
      return fail(
        "Function calls not allowed", "Write a plain value instead of this call.",
        call.nameRange.lowerBound..<call.closeRange.upperBound)
    }
    switch call.name {
    case "try": return firstSuccess(call, in: scope)
    case "can", "convert":
      let names = call.name == "can" ? ["expression"] : ["value", "type"]
      guard checkCount(call, call.arguments.map { $0.startRange }, names, hasRest: false) else { return .unknown }
      return call.name == "can" ? can(call, in: scope) : convert(call, in: scope)
    default: break
    }
    guard let function = functions[call.name] else { return fail(unknownFunction: call) }
    guard var arguments = arguments(of: call, in: scope) else { return .unknown }
    let names = function.parameters.map(\.name)
    guard checkCount(call, arguments.map(\.place), names, hasRest: function.rest != nil) else { return .unknown }
    var isKnown = true
    for index in arguments.indices {
      guard let parameter = index < names.count ? function.parameters[index] : function.rest else { continue }
      if case .null = arguments[index].value, !parameter.allowsNull {
        diagnose(argument: parameter.name, "pass a value instead of null", arguments[index].place)
        isKnown = false
        continue
      }
      do {
        arguments[index].value = try arguments[index].value.converted(to: parameter.type)
      } catch {
        diagnose(argument: parameter.name, error.text, arguments[index].place)
        isKnown = false
      }
    }
    guard isKnown, arguments.allSatisfy(\.value.isKnown) else { return .unknown }
    return run(function, call, arguments)
  }

  private mutating func run(_ function: Function, _ call: Expression.Call, _ arguments: [Argument]) -> Value {
    do {
      // Every call costs five evaluator steps; an expensive function adds to that.
      environment.cost = 5
      let result = try function.body(&environment, arguments.map(\.value))
      return mayContinue(call.startRange, cost: environment.cost) ? charged(result, call.startRange) : .unknown
    } catch {
      switch error {
      case .call(let reason): return fail(call: call, reason)
      case .argument(let index, let reason):
        let parameter = index < function.parameters.count ? function.parameters[index] : function.rest
        let place = index < arguments.count ? arguments[index].place : call.closeRange
        diagnose(argument: parameter?.name ?? "", reason, place)
        return .unknown
      }
    }
  }

  private mutating func fail(call: Expression.Call, _ reason: String) -> Value {
    fail("Error in function call", "\(call.name)(): \(reason).", call.startRange)
  }

  private mutating func diagnose(argument name: String, _ reason: String, _ range: Range<Int>) {
    diagnose("Invalid function argument", "For \"\(name)\", \(reason).", range)
  }

  private mutating func fail(unknownFunction call: Expression.Call) -> Value {
    if let separator = call.name.lastIndex(of: ":") {
      return fail(
        "Call to unknown function",
        "Job files have no functions that begin with \"\(call.name[...separator])\"; remove that prefix.",
        call.nameRange)
    }
    let likely = Suggestion.nearest(to: call.name, among: (Array(functions.keys) + Function.lazyFunctionNames).sorted())
    return fail(
      "Call to unknown function", "Job files have no function \"\(call.name)\".\(Suggestion.hint(likely))",
      call.nameRange)
  }

  /// The arguments, with the last one expanded if `...` follows it.
  private mutating func arguments(of call: Expression.Call, in scope: Scope) -> [Argument]? {
    var arguments = call.arguments.map { Argument(value: value(of: $0, in: scope), place: $0.startRange) }
    guard call.expandsLast, let last = arguments.popLast(), let expression = call.arguments.last else {
      return arguments
    }
    switch last.value {
    case .unknown: return nil
    case .null:
      diagnose(
        "Invalid expanding argument value", "The value before \"...\" is null; pass a list, which may be empty.",
        expression.range)
      return nil
    default:
      guard let elements = last.value.elements else {
        diagnose(
          "Invalid expanding argument value",
          "\"...\" spreads a list or a set over the arguments; pass one, or remove the dots.", expression.range)
        return nil
      }
      return arguments + elements.map { Argument(value: $0, place: last.place) }
    }
  }

  private mutating func checkCount(
    _ call: Expression.Call, _ places: [Range<Int>], _ names: [String], hasRest: Bool
  ) -> Bool {
    if places.count < names.count {
      diagnose(
        "Not enough function arguments",
        "Add the argument \"\(names[places.count])\": \(call.name)() takes "
          + "\(names.count)\(hasRest ? " or more" : "").", call.closeRange)
      return false
    }
    if places.count > names.count, !hasRest {
      diagnose(
        "Too many function arguments", "Remove this argument: \(call.name)() takes \(names.count).",
        places[names.count])
      return false
    }
    return true
  }

  // MARK: Functions with unevaluated arguments

  /// Evaluates an expression and returns its errors instead of recording them.
  private mutating func attempt(_ expression: Expression, in scope: Scope) -> (value: Value, errors: [SourceDiagnostic])
  {
    let before = diagnostics
    diagnostics = []
    let value = value(of: expression, in: scope)
    let errors = diagnostics
    diagnostics = before
    return (value, errors)
  }

  private mutating func firstSuccess(_ call: Expression.Call, in scope: Scope) -> Value {
    guard !call.arguments.isEmpty else { return fail(call: call, "pass one or more arguments") }
    var reasons = ""
    for argument in call.arguments {
      let (value, errors) = attempt(argument, in: scope)
      if errors.isEmpty { return value }
      for note in errors { reasons += "\n- \(note.summary) (at \(note.place))\n  \(note.detail)" }
    }
    return fail(call: call, "every argument fails; correct one, or add a last one to fall back on:\(reasons)")
  }

  private mutating func can(_ call: Expression.Call, in scope: Scope) -> Value {
    .bool(attempt(call.arguments[0], in: scope).errors.isEmpty)
  }

  private mutating func convert(_ call: Expression.Call, in scope: Scope) -> Value {
    guard let type = type(from: call.arguments[1], allowsAny: true) else { return .unknown }
    let value = value(of: call.arguments[0], in: scope)
    do {
      return charged(try value.converted(to: type), call.startRange)
    } catch {
      diagnose(argument: "value", error.text, call.arguments[0].startRange)
      return .unknown
    }
  }
}

extension Value {
  /// The value's size, up to `limit`; `nil` if it is nested deeper than `depth`.
  func weight(limit: Int, depth: Int) -> Int? {
    guard depth > 0 else { return nil }
    var total = 1
    func add(_ part: Value) -> Bool {
      guard let weight = part.weight(limit: limit - total, depth: depth - 1) else { return false }
      total += weight
      return true
    }
    switch self {
    case .unknown, .null, .bool, .number: break
    case .string(let text): total += text.utf8.count / 32
    case .list(let elements, _), .set(let elements, _), .tuple(let elements):
      for element in elements where total < limit { guard add(element) else { return nil } }
    case .map(let members, _), .object(let members):
      for member in members where total < limit {
        total += member.name.utf8.count / 32
        guard add(member.value) else { return nil }
      }
    }
    // The element type counts too, because even an empty collection can have a huge one.
    switch self {
    case .list(_, let element), .set(_, let element), .map(_, let element):
      guard let typeWeight = element.weight(limit: limit - total, depth: depth) else { return nil }
      return total + typeWeight
    default: return total
    }
  }
}

extension ValueType {
  /// The size of the type's parts, up to `limit`; `nil` if they are nested deeper than `depth`.
  fileprivate func weight(limit: Int, depth: Int) -> Int? {
    guard depth > 0 else { return nil }
    var total = 0
    func add(_ part: ValueType) -> Bool {
      guard let weight = part.weight(limit: limit - total, depth: depth - 1) else { return false }
      total += 1 + weight
      return true
    }
    switch self {
    case .any, .bool, .number, .string: break
    case .list(let element), .set(let element), .map(let element):
      guard add(element) else { return nil }
    case .tuple(let elements):
      for element in elements where total < limit { guard add(element) else { return nil } }
    case .object(let attributes):
      for attribute in attributes where total < limit {
        total += attribute.name.utf8.count / 32
        guard add(attribute.type) else { return nil }
      }
    }
    return total
  }
}
