extension JobDecoder {
  /// Splits a body into arguments and blocks, reporting any that are unexpected or missing.
  mutating func content(of body: Body, _ schema: BodySchema, in scope: Scope, allowsDynamicBlocks: Bool = true)
    -> BodyContent
  {
    var content = BodyContent()
    // The candidates for "Did you mean" are the arguments that the body does not set yet.
    let missing = schema.arguments.filter { name in
      !body.items.contains { if case .argument(let argument) = $0 { argument.name == name } else { false } }
    }
    for item in items(of: body, schema) {
      switch item {
      case .argument(let argument):
        guard schema.arguments.contains(argument.name) else {
          diagnose(unsupported: argument, schema, likely: missing)
          continue
        }
        content.arguments[argument.name] = .init(
          value: argument.value, nameRange: argument.nameRange, range: argument.range)
      case .block(let block):
        if let type = schema.block(block.type) {
          guard checkLabels(of: block, type) else { continue }
          content.blocks.append(
            .init(
              type: block.type, labels: block.labels, body: block.body, header: block.headerRange,
              openBrace: block.openBrace, scope: scope))
        } else if allowsDynamicBlocks, block.type == "dynamic", checkLabels(of: block, BodySchema.dynamic) {
          content.blocks += expand(block, schema, in: scope)
        } else if block.type != "dynamic" || !allowsDynamicBlocks {
          diagnose(unsupported: block.type, block.typeRange, schema)
        }
      }
    }
    for name in schema.required where content.arguments[name] == nil { diagnose(missing: name, in: body) }
    return content
  }

  /// The arguments of a body with user-defined names. Nested blocks are reported as errors.
  mutating func arguments(of body: Body) -> [Body.Argument] {
    var arguments: [Body.Argument] = []
    for item in items(of: body, .anyArgument) {
      switch item {
      case .argument(let argument): arguments.append(argument)
      case .block(let block):
        diagnose(
          "Unexpected \"\(block.type)\" block",
          "Blocks are not allowed here; for a map, write \(block.type) = { ... }.",
          block.typeRange)
      }
    }
    return arguments
  }

  private mutating func diagnose(missing name: String, in body: Body) {
    diagnose(
      "Missing required argument", "Add \(name) = ... to this block.",
      body.start.lowerBound..<body.start.lowerBound)
  }

  private mutating func diagnose(unsupported argument: Body.Argument, _ schema: BodySchema, likely names: [String]) {
    var hint = ""
    if schema.block(argument.name) != nil {
      hint = " It is a block: write \(argument.name) { ... } without \"=\"."
    } else {
      hint = Suggestion.hint(Suggestion.nearest(to: argument.name, among: names))
    }
    diagnose(
      "Unsupported argument", "\"\(argument.name)\" cannot be set here.\(hint.isEmpty ? " Move or remove it." : hint)",
      argument.nameRange)
  }

  private mutating func diagnose(unsupported type: String, _ range: Range<Int>, _ schema: BodySchema) {
    let hint =
      schema.arguments.contains(type)
      ? " It takes a value: write \(type) = ... instead."
      : Suggestion.hint(Suggestion.nearest(to: type, among: schema.blocks.map(\.name)))
    diagnose(
      "Unsupported block type", "No \"\(type)\" block belongs here.\(hint.isEmpty ? " Move or remove it." : hint)",
      range)
  }

  private mutating func checkLabels(of block: Body.Block, _ type: BodySchema.BlockType) -> Bool {
    guard let word = type.label else {
      guard let label = block.labels.first else { return true }
      diagnose("Extraneous label for \(block.type)", "Remove the label, and write \(block.type) { ... }.", label.range)
      return false
    }
    if block.labels.isEmpty {
      diagnose(
        "Missing \(word) for \(block.type)", "Write \(block.type) \"\(word.uppercased())\" { ... }.", block.openBrace)
      return false
    }
    guard block.labels.count > 1 else { return true }
    diagnose(
      "Extraneous label for \(block.type)",
      "Keep only the first label, as in \(block.type) \"\(word.uppercased())\" { ... }.",
      block.labels[1].range)
    return false
  }

  // MARK: Dynamic blocks

  /// One block for each element of `for_each`, replacing the `dynamic` block.
  private mutating func expand(_ dynamic: Body.Block, _ schema: BodySchema, in scope: Scope) -> [BodyContent.Block] {
    let label = dynamic.labels[0]
    guard let type = schema.block(label.text) else {
      diagnose(unsupported: label.text, label.range, schema)
      return []
    }
    let inner = BodySchema(
      arguments: ["for_each", "iterator", "labels"],
      required: type.label == nil ? ["for_each"] : ["for_each", "labels"],
      blocks: [.init(name: "content")])
    let before = diagnostics.count
    let content = content(of: dynamic.body, inner, in: scope, allowsDynamicBlocks: false)
    guard diagnostics.count == before, let forEach = content.arguments["for_each"]?.value else { return [] }
    guard let template = content.blocks.first else {
      diagnose(
        "Missing dynamic content block",
        "Add content { ... } with what each of the repeated blocks should hold.",
        dynamic.body.start.lowerBound..<dynamic.body.start.lowerBound)
      return []
    }
    if let second = content.blocks.dropFirst().first {
      diagnose("Extraneous dynamic content block", "Merge this into the first content block.", second.header)
      return []
    }
    guard let pairs = pairs(of: forEach, in: scope) else { return [] }
    var iterator = label.text
    if let name = content.arguments["iterator"]?.value {
      guard case .reference(let word, let steps) = name.kind, steps.isEmpty else {
        diagnose("Invalid expression", "Write one plain name without quotes, as in iterator = port.", name.range)
        return []
      }
      iterator = word
    }
    var blocks: [BodyContent.Block] = []
    for (key, value) in pairs {
      // Each element is charged as 50 steps, because it produces a whole block.
      guard evaluator.mayContinue(forEach.range, cost: 50) else { return blocks }
      let scope = scope.with(iterator, .object([.init(name: "key", value: key), .init(name: "value", value: value)]))
      guard let labels = labels(content.arguments["labels"]?.value, in: scope) else { return blocks }
      if let extra = labels.dropFirst(type.label == nil ? 0 : 1).first {
        diagnose(
          "Extraneous dynamic block label",
          "Give a \"\(type.name)\" block \(type.label == nil ? "no label" : "exactly one label").", extra.range)
        return blocks
      }
      blocks.append(
        .init(
          type: label.text, labels: labels, body: template.body, header: dynamic.headerRange,
          openBrace: template.openBrace, scope: scope))
    }
    return blocks
  }

  private mutating func pairs(of forEach: Expression, in scope: Scope) -> [(key: Value, value: Value)]? {
    let value = evaluator.value(of: forEach, in: scope)
    switch value {
    case .unknown: return nil
    case .null:
      diagnose(
        "Invalid dynamic for_each value", "for_each is null; give it a list or a map, which may be empty.",
        forEach.range)
      return nil
    default:
      if let pairs = value.pairs { return pairs }
      diagnose(
        "Invalid dynamic for_each value",
        "for_each takes a list, a set or a map, but found \(value.type.text).", forEach.range)
      return nil
    }
  }

  private mutating func labels(_ expression: Expression?, in scope: Scope) -> [Body.Label]? {
    guard let expression else { return [] }
    let value = evaluator.value(of: expression, in: scope)
    guard value.isKnown else { return nil }
    do throws(ConversionError) {
      let texts = try value.converted(to: .list(.string)).elements ?? []
      guard !texts.isEmpty, !texts.contains(.null) else { throw ConversionError("a label must not be missing or null") }
      return texts.map { .init(text: $0.text, range: expression.range) }
    } catch {
      diagnose("Invalid dynamic block label", "In labels, \(error.text).", expression.range)
      return nil
    }
  }
}
