import JSON

/// Converts blocks to the API's form, using the table of shapes.
struct JobDecoder {
  var evaluator: Evaluator
  /// The errors of the first free-form block that has any. Nomad checks these blocks only when everything else is
  /// valid, and shows only one error.
  var freeFormErrors: [Diagnostic] = []

  var diagnostics: [Diagnostic] { evaluator.diagnostics }

  init(evaluator: Evaluator) { self.evaluator = evaluator }

  mutating func note(_ summary: String, _ detail: String, _ range: Range<Int>) {
    evaluator.note(summary, detail, range)
  }

  mutating func object(_ shape: BlockShape, from block: BodyContent.Block) -> JSONObject {
    let content = content(of: block.body, .of(shape), in: block.scope)
    var object = JSONObject()
    if let label = shape.label, let text = block.labels.first?.text {
      object.members.append(.init(name: label.member, value: .string(text)))
    }
    for field in shape.fields {
      let value = field.argument.isEmpty ? nil : value(of: field, in: content, scope: block.scope)
      if let value = value ?? field.preset ?? field.empty {
        object.members.append(.init(name: field.member, value: value))
      }
    }
    shape.finish?(&self, block, &object)
    object.members.removeAll { BlockShape.isTemporary($0.name) }
    return object
  }

  /// `nil` if the field is unset or invalid.
  private mutating func value(
    of field: BlockShape.Field, in content: BodyContent, scope: Scope
  ) -> JSONValue? {
    let blocks = content.blocks.filter { $0.type == field.argument }
    switch field.kind {
    case .text, .integer, .flag, .duration, .texts, .integers:
      return content.arguments[field.argument].flatMap { argument($0.value, as: field.kind, in: scope) }
    case .textMap:
      if let argument = content.arguments[field.argument] {
        if let block = blocks.first {
          note(
            "Duplicate \(field.argument) block",
            "\(field.argument) may not be defined more than once. Another definition is defined at "
              + "\(evaluator.source.place(argument.range)).", block.header)
        }
        return textMap(argument.value, in: scope)
      }
      return only(blocks, .rejected).flatMap { texts(in: $0, listed: false) }
    case .textLists: return only(blocks, .rejected).flatMap { texts(in: $0, listed: true) }
    case .free: return only(blocks, .rejected).flatMap { free($0) }
    case .block(let shape, let duplicates):
      return only(blocks, duplicates).map { .object(object(shape, from: $0)) }
    case .blocks(let shape):
      return blocks.isEmpty ? nil : .array(blocks.map { .object(object(shape, from: $0)) })
    case .blockMap(let shape):
      guard !blocks.isEmpty else { return nil }
      var map = JSONObject()
      for block in blocks { map.set(block.labels.first?.text ?? "", .object(object(shape, from: block))) }
      return .object(map)
    }
  }

  /// The block to use where at most one is allowed.
  mutating func only(
    _ blocks: [BodyContent.Block], _ duplicates: BlockShape.Duplicates
  ) -> BodyContent.Block? {
    guard let first = blocks.first, duplicates != .lastWins else { return blocks.last }
    for block in blocks.dropFirst() {
      let place = evaluator.source.place(first.header)
      note(
        "Duplicate \(block.type) block",
        duplicates == .rejected
          ? "Only one \(block.type) block is allowed. Another was defined at \(place)."
          : "Only one block of type \"\(block.type)\" is allowed. Previous definition was at \(place).", block.header)
    }
    return first
  }
}
