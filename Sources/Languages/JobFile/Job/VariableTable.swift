/// Declares variables and assigns their values: defaults, then the environment, var files and arguments.
struct VariableTable {
  private var variables: [Variable] = []
  private var indexes: [String: Int] = [:]
  private(set) var diagnostics: [SourceDiagnostic] = []
  private let environment: FunctionEnvironment
  /// Whether values for unknown variables are errors.
  let isStrict: Bool

  init(environment: FunctionEnvironment, isStrict: Bool) {
    self.environment = environment
    self.isStrict = isStrict
  }

  /// `var` as expressions see it.
  var value: Value {
    .object(Value.members(variables.map { .init(name: $0.name, value: $0.assignment?.value ?? .unknown) }))
  }

  // MARK: Declarations

  mutating func declare(_ blocks: [BodyContent.Block], decoder: inout JobDecoder) {
    for block in blocks where block.type == "variables" {
      for argument in decoder.arguments(of: block.body) {
        var variable = Variable(name: argument.name)
        setDefault(of: &variable, argument.value, &decoder)
        declare(variable, at: decoder.evaluator.source.place(argument.nameRange))
      }
    }
    for block in blocks where block.type == "variable" {
      guard let variable = variable(block, &decoder) else { continue }
      declare(variable, at: SourceDiagnostic.nowhere)
    }
  }

  private mutating func declare(_ variable: Variable, at place: String) {
    if indexes[variable.name] != nil {
      diagnostics.append(
        SourceDiagnostic(
          "Duplicate variable", "An earlier variable has this name; rename or remove one of the two.", at: place))
    } else {
      indexes[variable.name] = variables.count
      variables.append(variable)
    }
  }

  private static let schema = BodySchema(
    arguments: ["description", "default", "type"], blocks: [.init(name: "validation")])

  private func variable(_ block: BodyContent.Block, _ decoder: inout JobDecoder) -> Variable? {
    guard let label = block.labels.first else { return nil }
    let scalars = label.text.unicodeScalars
    guard let first = scalars.first, first == "_" || first.properties.isIDStart,
      scalars.allSatisfy({ $0 == "-" || $0 == "_" || $0.properties.isIDContinue })
    else {
      decoder.diagnose(
        "Invalid variable name",
        "Use letters, digits, _ and -, and begin with a letter or _.",
        label.range)
      return nil
    }
    var variable = Variable(name: label.text)
    let content = decoder.content(of: block.body, Self.schema, in: Scope(), allowsDynamicBlocks: false)
    if let type = content.arguments["type"]?.value {
      guard let type = decoder.evaluator.type(from: type, allowsAny: false) else { return nil }
      variable.type = type
    }
    if let expression = content.arguments["default"]?.value { setDefault(of: &variable, expression, &decoder) }
    for block in content.blocks {
      if let rule = rule(block, of: variable.name, &decoder) { variable.rules.append(rule) }
    }
    return variable
  }

  private func setDefault(of variable: inout Variable, _ expression: Expression, _ decoder: inout JobDecoder) {
    decoder.evaluator.unknownNames = .reject
    var value = decoder.evaluator.value(of: expression, in: Scope())
    decoder.evaluator.unknownNames = .keep
    do {
      if let type = variable.type { value = try value.converted(to: type) }
    } catch {
      decoder.diagnose(
        "Invalid default value for variable",
        "Make the default fit the variable's type: \(error.text).", expression.range)
      value = .unknown
    }
    variable.assignment = .init(
      value: value, origin: .declaration, place: decoder.evaluator.source.place(expression.range))
  }

  private func rule(
    _ block: BodyContent.Block, of name: String, _ decoder: inout JobDecoder
  ) -> Variable.Rule? {
    let schema = BodySchema(
      arguments: ["condition", "error_message"], required: ["condition", "error_message"])
    let content = decoder.content(of: block.body, schema, in: Scope(), allowsDynamicBlocks: false)
    guard let condition = content.arguments["condition"]?.value, let message = content.arguments["error_message"]?.value
    else { return nil }
    let references = condition.references
    for reference in references where reference.name != "var" || reference.attribute != name {
      decoder.diagnose(
        "Invalid reference in variable validation",
        "Use no name other than var.\(name) in this condition.",
        reference.range)
    }
    if !references.contains(where: { $0.name == "var" && $0.attribute == name }) {
      decoder.diagnose(
        "Invalid variable validation condition",
        "This condition tests nothing; use var.\(name) in it.",
        condition.range)
    }
    let text = decoder.evaluator.value(of: message, in: Scope())
    return Variable.Rule(condition: condition, message: text.text, header: block.header)
  }

  // MARK: Values

  /// `name=value` from the command line or the environment.
  mutating func assign(_ name: String, _ text: String, from origin: Variable.Origin) {
    guard let index = indexes[name] else {
      guard isStrict, origin == .argument else { return }
      diagnostics.append(
        SourceDiagnostic(
          "Undefined -var variable",
          "-var sets \"\(name)\", which the job does not declare. Check the spelling, or add variable \"\(name)\" "
            + "{} to the job file."))
      return
    }
    if variables[index].takesText { return set(index, .string(text.normalized), origin, at: ":0,0-0") }
    let place = origin == .environment ? "env" : "arguments"
    let source = SourceText(name: "<value for var.\(name) from \(place)>", bytes: Array(text.utf8))
    let (expression, errors) = Parser.expression(of: source)
    diagnostics += errors
    guard let expression, errors.isEmpty else { return }
    var evaluator = Evaluator(source: source, environment: environment)
    evaluator.unknownNames = .reject
    set(index, evaluator.value(of: expression, in: Scope()), origin, at: source.place(expression.range))
    diagnostics += evaluator.allDiagnostics
  }

  private mutating func set(_ index: Int, _ value: Value, _ origin: Variable.Origin, at place: String) {
    var converted = value
    do {
      if let type = variables[index].type ?? variables[index].assignment?.value.type {
        converted = try value.converted(to: type)
      }
    } catch {
      let kind = origin == .argument ? "arg" : origin == .environment ? "env" : "varfile"
      diagnostics.append(
        SourceDiagnostic(
          "Invalid argument value for \(origin == .argument ? "-var" : kind) variable",
          "Make the value of \(variables[index].name) fit its type: \(error.text).", at: place))
      converted = .unknown
    }
    variables[index].assignment = .init(value: converted, origin: origin, place: place)
  }

  /// Returns the errors that make the file unreadable.
  mutating func assign(file: VariableFile) -> [SourceDiagnostic] {
    let source = SourceText(name: file.name, bytes: file.bytes)
    let (body, errors) = Body.document(source)
    guard errors.isEmpty else { return errors }
    var decoder = JobDecoder(evaluator: Evaluator(source: source, environment: environment))
    let items = decoder.items(of: body, .anyArgument)
    for case .block(let block) in items {
      let name = block.labels.first?.text ?? block.type
      decoder.diagnose(
        "Variable declaration in a .var file",
        "Move this block to the job file. In \(file.name), write only \(name) = VALUE.",
        block.typeRange)
    }
    decoder.evaluator.unknownNames = .reject
    for case .argument(let argument) in items {
      guard let index = indexes[argument.name] else {
        guard isStrict else { continue }
        diagnostics.append(
          SourceDiagnostic(
            "Undefined variable",
            "The job does not declare \"\(argument.name)\". Check the spelling, or add variable "
              + "\"\(argument.name)\" {} to the job file."))
        continue
      }
      let value = decoder.evaluator.value(of: argument.value, in: Scope())
      set(index, value, .file, at: source.place(argument.value.range))
    }
    diagnostics += decoder.evaluator.allDiagnostics
    return []
  }

  // MARK: Checks

  /// Every variable, even an unused one, needs a value that passes its validation rules.
  mutating func check(evaluator: inout Evaluator) {
    for variable in variables {
      guard let assignment = variable.assignment else {
        diagnostics.append(
          SourceDiagnostic(
            "Unset variable \"\(variable.name)\"",
            "Pass -var \(variable.name)=VALUE, set NOMAD_VAR_\(variable.name), or give the variable a default."))
        continue
      }
      let scope = Scope([("var", .object([.init(name: variable.name, value: assignment.value)]))])
      for rule in variable.rules where evaluator.condition(rule.condition, in: scope) == false {
        diagnostics.append(
          SourceDiagnostic(
            "Invalid value for \(assignment.origin.rawValue) variable",
            "\(rule.message)\n\nThe rule is at \(evaluator.source.place(rule.header)).",
            at: assignment.place))
      }
    }
  }
}
