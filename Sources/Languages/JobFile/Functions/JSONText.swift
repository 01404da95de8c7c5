import JSON

/// `jsondecode`: numbers keep all their digits.
enum JSONText {
  static func value(_ text: String) throws(FunctionError) -> Value {
    let source = SourceText(name: "", bytes: Array(text.utf8))
    do { return value(try JSONNode(source)) } catch { throw .call(error.brief(in: source)) }
  }

  private static func value(_ node: JSONNode) -> Value {
    switch node.kind {
    case .null: .null
    case .bool(let flag): .bool(flag)
    case .number(let text): .number(Number(literal: text))
    case .string(let text): .string(text.normalized)
    case .array(let elements): .tuple(elements.map(value))
    case .object(let members):
      .object(Value.members(members.map { .init(name: $0.name.normalized, value: value($0.value)) }))
    }
  }
}
