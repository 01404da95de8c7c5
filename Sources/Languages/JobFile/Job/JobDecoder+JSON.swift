import JSON

/// HCL's JSON syntax: members are arguments or blocks, depending on context; strings are templates.
extension JobDecoder {
  mutating func items(of body: Body, _ schema: BodySchema) -> [Body.Item] {
    guard let node = body.json else { return body.items }
    var items: [Body.Item] = []
    var places: [String: Range<Int>] = [:]
    // In HCL's JSON syntax, a member named `//` is a comment.
    for member in members(of: node) where member.name != "//" {
      if schema.takesAnyArgument || schema.arguments.contains(member.name) {
        if let place = places[member.name] {
          diagnose(
            "Duplicate argument",
            "\"\(member.name)\" is also set at \(evaluator.source.place(place)); remove one of the two.",
            member.nameRange)
          continue
        }
        places[member.name] = member.range
        items.append(
          .argument(
            .init(
              name: member.name, value: expression(from: member.value), nameRange: member.nameRange, range: member.range
            )))
      } else if let type = schema.block(member.name) ?? (member.name == "dynamic" ? BodySchema.dynamic : nil) {
        items += blocks(member, hasLabel: type.label != nil).map { .block($0) }
      } else {
        let names = schema.arguments + schema.blocks.map(\.name)
        diagnose(
          "Extraneous JSON object property",
          "\"\(member.name)\" cannot be set here."
            + Suggestion.hint(Suggestion.nearest(to: member.name, among: names)), member.nameRange)
      }
    }
    return items
  }

  /// An object, or a list of objects that count as one.
  private mutating func members(of node: JSONNode) -> [JSONNode.Member] {
    switch node.kind {
    case .object(let members): return members
    case .array(let elements): return elements.flatMap { members(of: $0) }
    case .null: return []
    default:
      diagnose("Incorrect JSON value type", "This is a block, so write it as { ... }.", node.range)
      return []
    }
  }

  private mutating func blocks(_ member: JSONNode.Member, hasLabel: Bool) -> [Body.Block] {
    func block(_ labels: [Body.Label], _ node: JSONNode) -> Body.Block {
      let start = node.range.lowerBound..<node.range.lowerBound + 1
      return Body.Block(
        type: member.name, labels: labels, body: Body(start: start, json: node), typeRange: member.nameRange,
        openBrace: start)
    }
    func bodies(_ labels: [Body.Label], _ node: JSONNode) -> [Body.Block] {
      if case .array(let elements) = node.kind { return elements.map { block(labels, $0) } }
      return [block(labels, node)]
    }

    guard hasLabel else { return bodies([], member.value) }
    return members(of: member.value).filter { $0.name != "//" }.flatMap { labelled in
      bodies([.init(text: labelled.name, range: labelled.nameRange)], labelled.value)
    }
  }

  mutating func expression(from node: JSONNode) -> Expression {
    let kind: Expression.Kind
    switch node.kind {
    case .null: kind = .literal(.null)
    case .bool(let flag): kind = .literal(.bool(flag))
    case .number(let text): kind = .literal(.number(Number(literal: text)))
    case .string(let text): return template(text, node.range)
    case .array(let elements): kind = .list(elements.map { expression(from: $0) })
    case .object(let members):
      kind = .object(
        members.filter { $0.name != "//" }.map {
          .init(key: template($0.name, $0.nameRange), value: expression(from: $0.value))
        })
    }
    return Expression(kind: kind, range: node.range)
  }

  private mutating func template(_ text: String, _ range: Range<Int>) -> Expression {
    let start = evaluator.source.position(range.lowerBound + 1)
    let source = SourceText(
      name: evaluator.source.name, bytes: Array(text.utf8), firstLine: start.line, firstColumn: start.column)
    let (expression, errors) = Parser.template(of: source)
    evaluator.diagnostics += errors
    guard let expression else { return Expression(kind: .literal(.unknown), range: range) }
    return Expression(kind: .embedded(expression, source), range: range)
  }
}
