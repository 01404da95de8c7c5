/// The type of a value, or a variable's type constraint.
indirect enum ValueType: Hashable, Sendable {
  /// Any type.
  case any
  case bool, number, string
  case list(ValueType)
  case set(ValueType)
  case map(ValueType)
  case tuple([ValueType])
  /// Attributes sorted by name.
  case object([Attribute])

  struct Attribute: Hashable, Sendable {
    var name: String
    var type: ValueType
    /// What a conversion puts in the place of a missing or null attribute; `nil` if the attribute is required.
    var fallback: Value?
  }

  /// The type that a value has after its conversion to this one, when no attribute is optional any more.
  var withoutFallbacks: ValueType {
    switch self {
    case .any, .bool, .number, .string: self
    case .list(let element): .list(element.withoutFallbacks)
    case .set(let element): .set(element.withoutFallbacks)
    case .map(let element): .map(element.withoutFallbacks)
    case .tuple(let elements): .tuple(elements.map(\.withoutFallbacks))
    case .object(let attributes): .object(attributes.map { Attribute(name: $0.name, type: $0.type.withoutFallbacks) })
    }
  }

  /// As messages name it: `list of string`, but `tuple` and `object` without their parts.
  var text: String {
    switch self {
    case .any: "dynamic"
    case .bool: "bool"
    case .number: "number"
    case .string: "string"
    case .list(let element): "list of \(element.text)"
    case .set(let element): "set of \(element.text)"
    case .map(let element): "map of \(element.text)"
    case .tuple: "tuple"
    case .object: "object"
    }
  }

  var isPrimitive: Bool { self == .bool || self == .number || self == .string }
}

extension ValueType {
  /// The type that all of these convert to; `nil` when there is none.
  static func common(_ types: [ValueType]) -> ValueType? {
    let known = types.filter { $0 != .any }
    guard let first = known.first else { return .any }
    if known.allSatisfy(\.isPrimitive), known.contains(.string) { return .string }
    // With a null among them, the type stays undecided until a value is converted.
    if known.count < types.count, known.contains(where: { $0 != first }) { return .any }
    return known.dropFirst().reduce(first) { result, type in result.flatMap { common($0, type) } }
  }

  private static func common(_ a: ValueType, _ b: ValueType) -> ValueType? {
    if a == b || b == .any { return a }
    switch (a, b) {
    case (.any, _): return b
    // Any primitive converts to a string; a number never converts to a bool.
    case (.string, .bool), (.string, .number), (.bool, .string), (.number, .string): return .string
    case (.tuple(let left), .tuple(let right)) where left.count == right.count:
      let elements = zip(left, right).compactMap { common($0, $1) }
      return elements.count == left.count ? .tuple(elements) : nil
    case (.tuple(let left), .tuple(let right)): return common(left + right).map { .list($0) }
    case (.tuple(let elements), .list(let element)), (.list(let element), .tuple(let elements)):
      return common(elements + [element]).map { .list($0) }
    case (.tuple(let elements), .set(let element)), (.set(let element), .tuple(let elements)):
      return common(elements + [element]).map { .set($0) }
    case (.list(let left), .list(let right)), (.set(let left), .list(let right)), (.list(let left), .set(let right)):
      return common(left, right).map { .list($0) }
    case (.set(let left), .set(let right)):
      return common(left, right).map { .set($0) }
    case (.map(let left), .map(let right)): return common(left, right).map { .map($0) }
    case (.object(let attributes), .map(let element)), (.map(let element), .object(let attributes)):
      return common(attributes.map(\.type) + [element]).map { .map($0) }
    case (.object(let left), .object(let right)):
      if left.map(\.name) == right.map(\.name) {
        let types = zip(left, right).compactMap { common($0.type, $1.type) }
        return types.count == left.count ? .object(zip(left, types).map { Attribute(name: $0.name, type: $1) }) : nil
      }
      return common((left + right).map(\.type)).map { .map($0) }
    default: return nil
    }
  }
}
