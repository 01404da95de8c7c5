import JSON
import JobSchema

/// Converts the blocks of a job file to the API's JSON, guided by the `BlockSchema` of each block.
struct JobDecoder {
  var evaluator: Evaluator
  /// The errors of the first free-form block that has any. Nomad checks these blocks only when everything else is
  /// valid, and shows only one error.
  var freeFormErrors: [SourceDiagnostic] = []
  /// The keys of `constraint` blocks that were set, and are accepted only because Nomad accepts them.
  var ignoredKeys: Set<String> = []

  var diagnostics: [SourceDiagnostic] { evaluator.diagnostics }

  init(evaluator: Evaluator) { self.evaluator = evaluator }

  mutating func diagnose(_ summary: String, _ detail: String, _ range: Range<Int>) {
    evaluator.diagnose(summary, detail, range)
  }

  mutating func object(_ schema: BlockSchema, from block: BodyContent.Block) -> JSONObject {
    let content = content(of: block.body, BodySchema(schema), in: block.scope)
    var object = JSONObject()
    object.members.reserveCapacity(schema.declared.count)
    for field in schema.declared {
      let given =
        field.isLabel ? block.labels.first.map { .string($0.text) } : value(of: field, in: content, scope: block.scope)
      if let value = given ?? field.preset ?? field.unsetValue {
        object.members.append(.init(name: field.postedName, value: value))
      }
    }
    expandShorthand(in: &object, schema, of: block)
    for name in schema.shorthandNames { object[name] = nil }
    return object
  }

  /// `nil` if the field is unset or invalid.
  private mutating func value(of field: FieldDeclaration, in content: BodyContent, scope: Scope) -> JSONValue? {
    guard let name = field.fileName else { return nil }
    let blocks = content.blocks.filter { $0.type == name }
    switch field.kind {
    case .text, .integer, .flag, .duration, .texts, .integers:
      return content.arguments[name].flatMap { argument($0.value, as: field.kind, in: scope) }
    case .map:
      if let argument = content.arguments[name] {
        if let block = blocks.first {
          diagnose(
            "Duplicate \(name) block",
            "\(name) is also set at \(evaluator.source.place(argument.range)); keep one of the two.", block.header)
        }
        return textMap(argument.value, in: scope)
      }
      return singleBlock(blocks, .rejected).flatMap { texts(in: $0, valuesAreLists: false) }
    case .lists: return singleBlock(blocks, .rejected).flatMap { texts(in: $0, valuesAreLists: true) }
    case .tree, .any: return singleBlock(blocks, .rejected).flatMap { decodeFreeForm($0) }
    case .block(let schema), .defaultedBlock(let schema):
      return singleBlock(blocks, field.duplicates).map { .object(object(schema, from: $0)) }
    case .blocks(let schema):
      return blocks.isEmpty ? nil : .array(blocks.map { .object(object(schema, from: $0)) })
    case .labelledBlocks(let schema):
      guard !blocks.isEmpty else { return nil }
      var map = JSONObject()
      for block in blocks { map.put(block.labels.first?.text ?? "", .object(object(schema, from: block))) }
      return .object(map)
    }
  }

  /// The block to use where at most one is allowed.
  mutating func singleBlock(
    _ blocks: [BodyContent.Block], _ duplicates: FieldDeclaration.Duplicates
  ) -> BodyContent.Block? {
    guard let first = blocks.first, duplicates != .lastWins else { return blocks.last }
    for block in blocks.dropFirst() {
      let place = evaluator.source.place(first.header)
      diagnose("Duplicate \(block.type) block", "Merge it into the one at \(place).", block.header)
    }
    return first
  }
}
