import Base

/// A string in the `config` of a task. The client evaluates it again, as a template with a few functions.
public enum DriverText {
  private static let functions = Function.all.filter {
    [
      "abs", "coalesce", "concat", "jsondecode", "jsonencode", "length", "lower", "max", "min", "reverse", "strlen",
      "substr", "upper",
    ].contains($0.key)
  }.merging(["int": truncation]) { first, _ in first }

  private static let truncation = Function([.init("num", .number)]) { _, values in
    let number = values[0].number
    return .number(number.isInfinite ? number : number.rounded(number.isNegative ? .up : .down))
  }

  /// Evaluates `text`. `variable` receives full names, such as `attr.kernel.name`. `steps` is the budget, at about a
  /// microsecond per step; it is reduced by the steps taken, and ends negative if exceeded. Parsing is not counted.
  public static func evaluate(
    _ text: String, steps: inout Int, variable: @escaping (String) -> String?
  ) -> Result<String, JobFileError> {
    var source = SourceText(name: "config", bytes: Array(text.utf8))
    // A job file has composed its strings already, and a password or a file's name must reach the program as it is.
    source.keepsBytes = true
    let (expression, errors) = Parser.template(of: source)
    guard let expression, errors.isEmpty else { return .failure(JobFileError(errors)) }
    var evaluator = Evaluator(source: source, environment: FunctionEnvironment(random: RandomSource(seed: 0)))
    evaluator.functions = functions
    evaluator.clientVariable = variable
    evaluator.stepLimit = steps
    let parts = if case .template(let parts) = expression.kind { parts } else { [TemplatePart.value(expression)] }
    let value = evaluator.template(parts, in: Scope())
    steps -= evaluator.steps
    guard case .string(let result) = value, evaluator.allDiagnostics.isEmpty else {
      return .failure(JobFileError(evaluator.allDiagnostics))
    }
    return .success(result)
  }
}

extension Value {
  /// The cost of converting, comparing or printing the value. Finding the shortest digits of a fraction is slow.
  var handlingSteps: Int {
    switch self {
    case .unknown, .null, .bool: 0
    case .number(let number): number.integer == nil ? 200 + abs(number.exponent) / 16 : 0
    case .string(let text): text.utf8.count / 16
    case .list(let elements, _), .set(let elements, _), .tuple(let elements):
      elements.reduce(0) { $0 + 1 + $1.handlingSteps }
    case .map(let members, _), .object(let members):
      members.reduce(0) { $0 + 1 + $1.name.utf8.count / 16 + $1.value.handlingSteps }
    }
  }
}

extension Evaluator {
  /// `a.b`, `a["b"]` and `env["a.b"]` are the same variable.
  mutating func lookUp(
    _ root: String, _ steps: [Expression.Step], _ range: Range<Int>, with variable: (String) -> String?
  ) -> Value {
    for step in steps {
      if case .index(let key) = step.kind, !mayContinue(range, cost: 1 + key.handlingSteps) { return .unknown }
    }
    let path = steps.map { step in
      switch step.kind {
      case .attribute(let name): name
      case .index(let key): (try? key.converted(to: .string))?.text ?? ""
      }
    }
    if let text = variable((root == "env" ? path : [root] + path).joined(separator: ".")) {
      return charged(.string(text), range)
    }
    if root == "secret", let block = path.first {
      let key = path.dropFirst().joined(separator: ".")
      return fail("Unknown secret", "No secret block named \"\(block)\" has the key \"\(key)\".", range)
    }
    guard ["attr", "env", "meta", "node"].contains(root) else {
      return fail(
        "Unknown variable", "\"\(root)\" is not set for this task; write $${\(root)} to pass the text on as it is.",
        range)
    }
    let name = path.joined(separator: ".")
    return fail(
      "Unsupported attribute", "The node has no \"\(name)\"; 'nomad node status -verbose' lists what it has.", range)
  }
}
