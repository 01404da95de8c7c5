import Base
import Patterns

/// One evaluation of a template.
///
/// All work is charged to one budget: `byteCost` for each byte that a function takes, one for each that it returns, and
/// `stepCost` for each step and each element. That also limits memory, and values that share their parts cost what they
/// would when printed.
struct TemplateRun {
  private let template: Template
  /// Nil outside of a task.
  private let inputs: TemplateInputs?
  private(set) var budget: Int
  private let byteCountMax: Int
  private var output = ""
  private var variables: [(name: String, value: TemplateValue)] = []
  private var line = 1
  private var depth = 0
  var queries: Set<TemplateQuery> = []
  var scratch: [String: TemplateValue] = [:]
  private var patterns: [String: Result<Pattern, PatternError>] = [:]
  var random: RandomSource
  var unansweredQueries: Set<TemplateQuery> = []
  /// The first absent item or service that this run has encountered.
  private(set) var missingData: MissingTemplateData?
  /// The last key that was looked up and not found.
  private var absentKey: String?

  static let stepCost = 32
  private static let nestingMax = 64
  /// The limit on cached regular expressions, each of which may take several megabytes.
  private static let patternsMax = 16
  private static let notTextMessage =
    "a value is not UTF-8 text; print it as it is, or pass it through base64Encode"

  init(_ template: Template, _ inputs: TemplateInputs?, budget: Int, byteCountMax: Int) {
    self.template = template
    self.inputs = inputs
    self.budget = budget
    random = RandomSource(seed: inputs?.seed ?? 0)
    self.byteCountMax = byteCountMax
  }

  mutating func text(of value: TemplateValue) throws(TemplateError) -> String {
    variables = [("$", value)]
    do throws(TemplateError) { _ = try walk(template.nodes, value) } catch {
      var error = error
      error.line = line
      throw error
    }
    return output.streamSafe
  }

  /// The inputs of the task whose template this is. Throws outside a task, as with the CLI's `-t`.
  func task() throws(TemplateError) -> TemplateInputs {
    guard let inputs else { throw TemplateError("this function is only available in task templates") }
    return inputs
  }

  /// Whether a value may be a secret, which no error may quote.
  var hasSecrets: Bool { inputs?.hasSecretEnvironment == true || queries.contains(where: \.isSecret) }

  // MARK: Limits

  /// Functions whose result can be much larger than their arguments are charged before they build it.
  mutating func charge(_ cost: Int, times: Int = 1) throws(TemplateError) {
    let (total, isOverflow) = cost.multipliedReportingOverflow(by: max(0, times))
    guard !isOverflow, total <= budget else { throw TemplateError("the template exceeds its work limit") }
    budget -= total
  }

  mutating func charge(for value: TemplateValue, byteCost: Int = 1, depth: Int = 0) throws(TemplateError) {
    guard depth < Self.nestingMax else { throw TemplateError("the template exceeds its work limit") }
    // Encoders copy and indent each part once for every level above it.
    let cost = byteCost > 1 ? byteCost + 2 * depth : 1
    try charge(Self.stepCost + 4 * (cost - 1))
    switch value {
    case .null, .bool, .integer, .number: break
    case .string(let text):
      guard text.utf8.count <= byteCountMax else {
        throw TemplateError("a text is larger than \(byteCountMax >> 20) MiB")
      }
      try charge(cost, times: text.utf8.count)
    case .binary(let bytes): try charge(cost, times: bytes.count)
    case .list(let list): for element in list { try charge(for: element, byteCost: byteCost, depth: depth + 1) }
    case .map(let map), .items(let map, _), .record(let map, _):
      for (key, element) in map {
        try charge(cost, times: key.utf8.count)
        try charge(for: element, byteCost: byteCost, depth: depth + 1)
      }
    }
  }

  /// Compiles a pattern, or finds it among the recent ones.
  mutating func compile(_ source: String) throws(TemplateError) -> Result<Pattern, PatternError> {
    if let known = patterns[source] { return known }
    try charge(1024 + 256 * source.utf8.count + 32_768 * Pattern.unicodeClassCount(in: source))
    let result = Result { () throws(PatternError) in try Pattern(source) }
    switch result {
    case .success(let pattern): try charge(128, times: pattern.size)
    case .failure(let error): if error.isTooLarge { try charge(Template.workMax / 4) }
    }
    if patterns.count == Self.patternsMax { patterns = [:] }
    patterns[source] = result
    return result
  }

  private mutating func write(_ value: TemplateValue) throws(TemplateError) {
    if case .binary(let bytes) = value, inputs != nil { return try append(TemplateOutput.escaped(bytes)) }
    guard !value.hasBinary else { throw TemplateError(Self.notTextMessage) }
    try write(value == .null ? "<no value>" : value.text)
  }

  private mutating func write(_ text: String) throws(TemplateError) {
    try append(inputs != nil && TemplateOutput.hasEscapes(text) ? TemplateOutput.escaped(text.utf8) : text)
  }

  private mutating func append(_ text: String) throws(TemplateError) {
    guard output.utf8.count + text.utf8.count <= byteCountMax else {
      throw TemplateError("the output is larger than \(byteCountMax >> 20) MiB")
    }
    output += text
  }

  // MARK: Nodes

  private mutating func walk(_ nodes: [Template.Node], _ dot: TemplateValue) throws(TemplateError) -> Template.Jump? {
    depth += 1
    defer { depth -= 1 }
    guard depth < Self.nestingMax else { throw TemplateError("exceeded maximum template depth") }
    try charge(Self.stepCost, times: nodes.count + 1)
    for node in nodes {
      let outer = variables.count
      var jump: Template.Jump?
      switch node {
      case .text(let text): try write(text)
      case .jump(let kind): jump = kind
      case .value(let pipeline):
        absentKey = nil
        let value = try evaluate(pipeline, dot)
        if missingData == nil, let absentKey, pipeline.printsField { missingData = .item(absentKey) }
        if pipeline.variables.isEmpty { try write(value) }
        // Variables that the pipeline declares stay in scope until the end of the block.
        continue
      case .conditional(let condition, let then, let otherwise):
        jump = try walk(evaluate(condition, dot).isTrue ? then : otherwise, dot)
      case .with(let pipeline, let then, let otherwise):
        let value = try evaluate(pipeline, dot)
        jump = try value.isTrue ? walk(then, value) : walk(otherwise, dot)
      case .range(let pipeline, let body, let otherwise):
        // The `else` branch below runs only if there was nothing to iterate over.
        if try loop(pipeline, body, dot) { break }
        if missingData == nil, otherwise.isEmpty { missingData = pipeline.serviceName.map { .service($0) } }
        jump = try walk(otherwise, dot)
      case .template(let name, let pipeline):
        let value = try evaluate(pipeline, dot)
        try walk(template: name, value)
      }
      variables.removeSubrange(outer...)
      if let jump { return jump }
    }
    return nil
  }

  private mutating func walk(template name: String, _ dot: TemplateValue) throws(TemplateError) {
    try charge(name.utf8.count)
    guard let body = template.definitions[name] else { throw TemplateError("template \"\(name)\" not defined") }
    let saved = variables
    variables = [("$", dot)]
    _ = try walk(body, dot)
    variables = saved
  }

  /// Runs a defined template, and returns what it would have written.
  mutating func output(ofTemplate name: String, _ dot: TemplateValue) throws(TemplateError) -> TemplateValue {
    // This name is computed, and may be a secret.
    guard template.definitions[name] != nil else { throw TemplateError("no such template is defined") }
    let outer = (output: output, depth: depth)
    defer {
      output = outer.output
      depth = outer.depth
    }
    output = ""
    // The call may be deep in a pipeline, which takes stack too.
    depth += Self.nestingMax / 8
    try walk(template: name, dot)
    return TemplateValue(bytes: TemplateOutput.bytes(of: output))
  }

  /// Runs a `range` loop. Returns false if there was nothing to iterate over.
  private mutating func loop(
    _ pipeline: Template.Pipeline, _ body: [Template.Node], _ dot: TemplateValue
  ) throws(TemplateError) -> Bool {
    let value = try evaluate(pipeline, dot)
    let pairs: [(key: TemplateValue, element: TemplateValue)]
    switch value {
    case .null: pairs = []
    case .list(let list): pairs = list.enumerated().map { (.integer(Int64($0)), $1) }
    case .map(let map), .items(let map, _):
      for key in map.keys { try charge(Self.stepCost + key.utf8.count) }
      pairs = map.ordered.map { (.string($0.key), $0.value) }
    case .integer(let count) where pipeline.variables.count < 2: pairs = try numbers(0, count).map { ($0, $0) }
    default: throw TemplateError("range can't iterate over \(value.kind)")
    }
    try charge(Self.stepCost, times: pairs.count)
    let outer = variables.count
    for (key, element) in pairs {
      for (name, value) in zip(pipeline.variables.reversed(), [element, key]) {
        try assign(value, to: name)
      }
      if try walk(body, element) == .break { break }
      variables.removeSubrange(outer...)
    }
    return !pairs.isEmpty
  }

  mutating func numbers(_ start: Int64, _ end: Int64) throws(TemplateError) -> [TemplateValue] {
    guard start < end else { return [] }
    try charge(Self.stepCost, times: Int(clamping: UInt64(bitPattern: end &- start)))
    return (start..<end).map { .integer($0) }
  }

  // MARK: Pipelines

  private mutating func evaluate(
    _ pipeline: Template.Pipeline, _ dot: TemplateValue
  ) throws(TemplateError) -> TemplateValue {
    do throws(TemplateError) { return try run(pipeline, dot) } catch {
      var error = error
      if error.pipeline.isEmpty { error.pipeline = String(bytes: pipeline.text.utf8.prefix(200)) }
      throw error
    }
  }

  private mutating func run(_ pipeline: Template.Pipeline, _ dot: TemplateValue) throws(TemplateError) -> TemplateValue
  {
    line = pipeline.line
    var last: TemplateValue?
    for command in pipeline.commands {
      switch command[0] {
      case .function(let name, let function):
        last = try call(name, function, command.dropFirst() + (last.map { [.literal($0)] } ?? []), dot)
      case .fields(let base, let names) where command.count > 1 || last != nil:
        let name = names.last ?? ""
        let receiver = try value(of: .fields(base, names.dropLast()), dot)
        let operands: [Template.Operand] = [.literal(receiver)] + command.dropFirst()
        last = try call(name, .method(name, of: receiver), operands + (last.map { [.literal($0)] } ?? []), dot)
      case .literal(.null): throw TemplateError("nil is not a command")
      case let operand:
        guard command.count == 1, last == nil else { throw TemplateError("can't give argument to non-function") }
        last = try value(of: operand, dot)
      }
    }
    let value = last ?? .null
    for name in pipeline.variables {
      if pipeline.isAssignment { try assign(value, to: name) } else { variables.append((name, value)) }
    }
    return value
  }

  private mutating func value(
    of operand: Template.Operand, _ dot: TemplateValue
  ) throws(TemplateError) -> TemplateValue {
    try charge(Self.stepCost + variables.count)
    switch operand {
    case .dot: return dot
    case .literal(let value): return value
    case .variable(let name):
      let index = try slot(of: name)
      return variables[index].value
    case .group(let pipeline): return try evaluate(pipeline, dot)
    case .function(let name, let function): return try call(name, function, [], dot)
    case .fields(let base, let names):
      var value = try value(of: base, dot)
      for name in names {
        try charge(8 + name.utf8.count)
        // The only field of a list, `AggregatedStatus`, reads all its elements.
        if case .list = value { try charge(for: value) }
        if case .items(let map, _) = value { try charge(Self.stepCost, times: map.count) }
        let result = try value.field(name, isStrict: inputs?.failsOnMissingKey == true)
        if value.lacks(name, result: result) { absentKey = name }
        value = result
      }
      return value
    }
  }

  private mutating func call(
    _ name: String, _ function: TemplateFunction, _ operands: [Template.Operand], _ dot: TemplateValue
  ) throws(TemplateError) -> TemplateValue {
    guard function.counts.contains(operands.count) else { throw TemplateError("wrong number of args for \(name)") }
    if inputs?.denies(name) == true {
      throw TemplateError("error calling \(name): function is disabled by the client's function_denylist")
    }
    var arguments: [TemplateValue] = []
    for operand in operands {
      let argument = try value(of: operand, dot)
      if function.shortCircuitsOn == argument.isTrue { return argument }
      if !function.isUnmetered { try charge(for: argument, byteCost: function.byteCost) }
      if !function.isUnmetered, argument.hasBinary, !TemplateFunction.takingBinary.contains(name) {
        throw TemplateError("error calling \(name): \(Self.notTextMessage)")
      }
      arguments.append(argument)
    }
    do throws(TemplateError) {
      var result = try function.body(arguments, &self)
      if !function.isUnmetered, case .string(let text) = result { result = .string(text.streamSafe) }
      if !function.isUnmetered { try charge(for: result) }
      if TemplateFunction.mutators.contains(name) { try store(result, in: operands[0]) }
      return result
    } catch {
      throw TemplateError("error calling \(name): \(error.text)")
    }
  }

  /// Go changes a map in place. Here maps are values, so the result is assigned back to the variable.
  private mutating func store(_ value: TemplateValue, in operand: Template.Operand) throws(TemplateError) {
    switch operand {
    case .variable(let name): try assign(value, to: name)
    case .fields(.variable(let name), let path):
      let index = try slot(of: name)
      let whole = try variables[index].value.setting(value, at: path[...])
      try charge(for: whole)
      variables[index].value = whole
    default: break
    }
  }

  private mutating func assign(_ value: TemplateValue, to name: String) throws(TemplateError) {
    let index = try slot(of: name)
    variables[index].value = value
  }

  /// Compares bytes, as Go does. Comparing strings would normalize each name outside ASCII.
  private mutating func slot(of name: String) throws(TemplateError) -> Int {
    guard let index = variables.lastIndex(where: { $0.name.utf8.elementsEqual(name.utf8) }) else {
      throw TemplateError("undefined variable: \(name)")
    }
    try charge(1 + name.utf8.count / 2, times: variables.count - index)
    return index
  }
}
