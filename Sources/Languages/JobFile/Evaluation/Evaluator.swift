import Base

/// Evaluates expressions. An error is recorded and yields an unknown value, so that one run finds all errors.
struct Evaluator {
  /// How undeclared names are treated.
  enum UnknownNames {
    /// Kept in the text as `${name}`, for the client to resolve.
    case keep
    /// Only literals are allowed: no names or function calls.
    case reject
  }

  var source: SourceText
  var unknownNames = UnknownNames.keep
  /// Resolves undeclared names; set only on a client.
  var clientVariable: ((String) -> String?)?
  var functions = Function.all
  var environment: FunctionEnvironment
  var diagnostics: [SourceDiagnostic] = []
  var stepLimit = Self.stepsMax
  private(set) var steps = 0
  /// The limit that stopped evaluation. Kept out of `diagnostics` so that `try` cannot suppress it.
  private(set) var limitError: SourceDiagnostic?

  /// Limits the work: a few nested loops can take very long, and job files are untrusted.
  static let stepsMax = 2_000_000
  /// Limits the nesting of values, because code that handles them recurses once per level.
  static let nestingMax = 200

  var allDiagnostics: [SourceDiagnostic] { limitError.map { diagnostics + [$0] } ?? diagnostics }

  init(source: SourceText, environment: FunctionEnvironment) {
    self.source = source
    self.environment = environment
  }

  mutating func diagnose(_ summary: String, _ detail: String, _ range: Range<Int>) {
    // An error is charged as extra steps, because computing its column takes time and errors in a loop take memory.
    steps += 100 + (clientVariable == nil ? 0 : range.upperBound / 8)
    guard steps <= stepLimit || diagnostics.isEmpty else { return }
    diagnostics.append(SourceDiagnostic(summary, detail, at: source.place(range)))
  }

  /// Records an error and returns the value of a failed expression.
  mutating func fail(_ summary: String, _ detail: String, _ range: Range<Int>) -> Value {
    diagnose(summary, detail, range)
    return .unknown
  }

  /// Counts work; false once a limit is exceeded.
  mutating func mayContinue(_ range: Range<Int>, cost: Int = 1) -> Bool {
    steps += cost
    if steps > stepLimit, limitError == nil {
      limitError = SourceDiagnostic(
        "Too much to compute", "The expressions of a job file may take at most \(Self.stepsMax) steps.",
        at: source.place(range))
    }
    return limitError == nil
  }

  /// Charges for a value's size on each use: values that share storage can be huge without taking memory.
  mutating func charged(_ value: Value, _ range: Range<Int>) -> Value {
    guard let weight = value.weight(limit: stepLimit, depth: Self.nestingMax) else {
      limitError = SourceDiagnostic(
        "Nested too deeply", "Lists and maps may be nested \(Self.nestingMax) levels deep.", at: source.place(range))
      return .unknown
    }
    return mayContinue(range, cost: weight) ? value : .unknown
  }

  mutating func value(of expression: Expression, in scope: Scope) -> Value {
    let value = compute(expression, in: scope)
    guard clientVariable != nil else { return value }
    // A client evaluates on its event loop, so the cost of any later use of the value is charged in advance.
    return mayContinue(expression.range, cost: expression.range.count / 64 + value.handlingSteps) ? value : .unknown
  }

  @inline(__always) private mutating func compute(_ expression: Expression, in scope: Scope) -> Value {
    let range = expression.range
    guard mayContinue(range) else { return .unknown }
    switch expression.kind {
    case .literal(let value): return value
    case .template(let parts): return template(parts, in: scope)
    case .wrapped(let inner), .parentheses(let inner): return value(of: inner, in: scope)
    case .embedded(let inner, let text):
      let outer = source
      source = text
      defer { source = outer }
      return value(of: inner, in: scope)
    case .reference(let name, let steps): return reference(name, steps, range, in: scope)
    case .access(let inner, let steps): return traverse(steps, from: value(of: inner, in: scope))
    case .index(let inner, let key, let brackets):
      let collection = value(of: inner, in: scope)
      return index(collection, value(of: key, in: scope), brackets)
    case .splat(let inner, let steps): return splat(value(of: inner, in: scope), steps, in: scope)
    case .call(let call): return self.call(call, in: scope)
    case .unary(let sign, let operand): return unary(sign, operand, range, in: scope)
    case .binary(let sign, let left, let right): return binary(sign, left, right, range, in: scope)
    case .conditional(let condition, let yes, let no): return conditional(condition, yes, no, in: scope)
    case .list(let elements): return .tuple(elements.map { value(of: $0, in: scope) })
    case .object(let items): return object(items, in: scope)
    case .comprehension(let comprehension): return self.comprehension(comprehension, in: scope)
    }
  }

  private mutating func object(_ items: [Expression.Item], in scope: Scope) -> Value {
    var members: [Value.Member] = []
    var isKnown = true
    for item in items {
      guard let name = objectKey(item, in: scope) else {
        isKnown = false
        continue
      }
      members.append(.init(name: name, value: value(of: item.value, in: scope)))
    }
    return isKnown ? .object(Value.members(members)) : .unknown
  }

  /// A bare word is a literal key; a reference must be in parentheses.
  private mutating func objectKey(_ item: Expression.Item, in scope: Scope) -> String? {
    if case .reference(let name, let steps) = item.key.kind {
      if steps.isEmpty { return name }
      diagnose(
        "Ambiguous attribute key",
        "A key with dots can mean two things. Write \"a.b\" for that very text, or (a.b) for the value that it "
          + "names.", item.key.range)
      return nil
    }
    // As keys, `true`, `false` and `null` are ordinary names.
    if case .literal = item.key.kind, source[item.key.range.lowerBound].isNameStart {
      return source.text(item.key.range)
    }
    let key = value(of: item.key, in: scope)
    if case .null = key {
      // Nomad reports this at the value, not the key (recorded in `Tests/Languages/JobFile/Corpus/expressions.jsonl`).
      diagnose("Null value as key", "The key of this value is null; make it a string.", item.value.range)
      return nil
    }
    do {
      if case .string(let name) = try key.converted(to: .string) { return name }
    } catch {
      diagnose("Incorrect key type", "For a key, \(error.text).", item.key.range)
    }
    return nil
  }
}

extension UInt8 {
  fileprivate var isNameStart: Bool { (self | 0x20) >= 0x61 && (self | 0x20) <= 0x7A }
}
