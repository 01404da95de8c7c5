import Base

/// The result of evaluating an expression.
indirect enum Value: Hashable, Sendable {
  /// The value of an expression whose error has already been reported.
  case unknown
  case null
  case bool(Bool)
  case number(Number)
  case string(String)
  /// Elements of one type.
  case list([Value], of: ValueType)
  /// Like a list, but sorted and without duplicates.
  case set([Value], of: ValueType)
  /// Members sorted by name.
  case map([Member], of: ValueType)
  case tuple([Value])
  case object([Member])

  struct Member: Hashable, Sendable {
    var name: String
    var value: Value
  }

  var type: ValueType {
    switch self {
    case .unknown, .null: .any
    case .bool: .bool
    case .number: .number
    case .string: .string
    case .list(_, let element): .list(element)
    case .set(_, let element): .set(element)
    case .map(_, let element): .map(element)
    case .tuple(let elements): .tuple(elements.map(\.type))
    case .object(let members): .object(members.map { .init(name: $0.name, type: $0.value.type) })
    }
  }

  /// The elements of a list, set or tuple; nil for other values.
  var elements: [Value]? {
    switch self {
    case .list(let elements, _), .set(let elements, _), .tuple(let elements): elements
    default: nil
    }
  }

  /// The members of a map or object; nil for other values.
  var members: [Member]? {
    switch self {
    case .map(let members, _), .object(let members): members
    default: nil
    }
  }

  /// Whether no part of the value is unknown because of an error.
  var isKnown: Bool {
    switch self {
    case .unknown: false
    case .null, .bool, .number, .string: true
    case .list, .set, .tuple: elements?.allSatisfy(\.isKnown) ?? true
    case .map, .object: members?.allSatisfy(\.value.isKnown) ?? true
    }
  }

  /// Members may come in any order; for duplicate names, the last one wins.
  static func members(_ members: [Member]) -> [Member] {
    var sorted: [Member] = []
    for member in members.enumerated().sorted(by: { ($0.1.name, $0.0) < ($1.1.name, $1.0) }).map(\.1) {
      if sorted.last?.name == member.name { sorted.removeLast() }
      sorted.append(member)
    }
    return sorted
  }

  static func set(of elements: [Value], type: ValueType) -> Value {
    var sorted: [Value] = []
    for element in elements.sorted(by: precedes) where sorted.last != element { sorted.append(element) }
    return .set(sorted, of: type)
  }

  /// Strings lexically, numbers by value, false before true; others by their JSON text.
  private static func precedes(_ a: Value, _ b: Value) -> Bool {
    switch (a, b) {
    case (.string(let left), .string(let right)): left < right
    case (.number(let left), .number(let right)): Number.compare(left, right) < 0
    case (.bool(let left), .bool(let right)): !left && right
    default: a.jsonText < b.jsonText
    }
  }
}

extension Array where Element == Value.Member {
  subscript(name: String) -> Value? {
    // Sorted by name, for binary search.
    let index = firstPosition(of: count) { self[$0].name >= name }
    return index < count && self[index].name == name ? self[index].value : nil
  }
}
