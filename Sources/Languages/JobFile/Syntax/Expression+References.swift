extension Expression {
  /// A name and its traversal steps, such as `var.region`.
  struct Reference {
    var name: String
    var steps: [Step]
    var range: Range<Int>

    /// `local.a` has the attribute `a`.
    var attribute: String? { if case .attribute(let name) = steps.first?.kind { name } else { nil } }
  }

  /// All names in the expression, including loop variables.
  var references: [Reference] {
    switch kind {
    case .literal: []
    case .reference(let name, let steps): [Reference(name: name, steps: steps, range: range)]
    case .template(let parts): parts.flatMap(\.references)
    case .wrapped(let inner), .parentheses(let inner), .embedded(let inner, _), .unary(_, let inner),
      .access(let inner, _):
      inner.references
    case .index(let inner, let key, _): inner.references + key.references
    case .splat(let inner, let steps):
      inner.references
        + steps.flatMap { step in if case .index(let key, _) = step { key.references } else { [Reference]() } }
    case .call(let call): call.arguments.flatMap(\.references)
    case .binary(_, let left, let right): left.references + right.references
    case .conditional(let condition, let yes, let no): condition.references + yes.references + no.references
    case .list(let elements): elements.flatMap(\.references)
    case .object(let items):
      items.flatMap { item in
        // A plain word before `=` is not a reference.
        let isWord = if case .reference(_, let steps) = item.key.kind { steps.isEmpty } else { false }
        return (isWord ? [] : item.key.references) + item.value.references
      }
    case .comprehension(let loop):
      [loop.collection, loop.key, loop.value, loop.condition].flatMap { $0?.references ?? [] }
    }
  }
}

extension TemplatePart {
  fileprivate var references: [Expression.Reference] {
    switch self {
    case .text: []
    case .value(let expression): expression.references
    case .conditional(let condition, let yes, let no, _): condition.references + (yes + no).flatMap(\.references)
    case .loop(_, _, let collection, let body, _): collection.references + body.flatMap(\.references)
    }
  }
}
