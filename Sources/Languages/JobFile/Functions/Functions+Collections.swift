extension Function {
  static let collections: [String: Function] = [
    "length": Function([.init("collection", .any)]) { _, values throws(FunctionError) in
      if case .map(let members, _) = values[0] { return .integer(members.count) }
      guard let elements = values[0].elements else { throw .call("pass a list or a map; strlen() measures text") }
      return .integer(elements.count)
    },
    "concat": Function([], rest: .init("seqs", .any)) { _, values throws(FunctionError) in
      guard !values.isEmpty else { throw .call("pass one or more lists") }
      for (index, value) in values.enumerated() where !value.isSequence {
        throw .argument(index, "expected a list, found \(value.type.text)")
      }
      let joined = Value.tuple(values.flatMap { $0.elements ?? [] })
      // Concatenating lists returns a list if their elements have a common type.
      guard values.allSatisfy({ if case .list = $0 { true } else { false } }),
        let type = ValueType.common(values.map(\.type))
      else { return joined }
      do throws(ConversionError) { return try joined.converted(to: type) } catch { throw .call(error.text) }
    },
    "contains": Function([.init("list", .any), .init("value", .any, allowsNull: true)]) {
      _, values throws(FunctionError) in
      guard let elements = values[0].elements else { throw .call("pass a list or a set to search in") }
      // Comparing with null has an unknown result here.
      if case .null = values[1], !elements.isEmpty { return .unknown }
      return .bool(elements.contains(values[1]))
    },
    "distinct": Function([.init("list", .list(.any))]) { _, values in
      guard case .list(let elements, let type) = values[0] else { return .unknown }
      var seen: Set<Value> = []
      return .list(elements.filter { seen.insert($0).inserted }, of: type)
    },
    "element": Function([.init("list", .any), .init("index", .number)]) { _, values throws(FunctionError) in
      guard values[0].isSequence, let elements = values[0].elements else {
        throw .call("expected a list, found \(values[0].type.text)")
      }
      let index = try values[1].wholeNumber()
      guard !elements.isEmpty else { throw .call("the list is empty; give a fallback with try()") }
      let position = index % elements.count
      return elements[position < 0 ? position + elements.count : position]
    },
    "flatten": Function([.init("list", .any)]) { _, values throws(FunctionError) in
      guard let elements = values[0].elements else { throw .call("pass a list or a set") }
      func flat(_ elements: [Value]) -> [Value] { elements.flatMap { $0.elements.map(flat) ?? [$0] } }
      return .tuple(flat(elements))
    },
    "compact": Function([.init("list", .list(.string))]) { _, values in
      .list((values[0].elements ?? []).filter { $0 != .null && $0 != .string("") }, of: .string)
    },
    "coalesce": Function([], rest: .init("vals", .any, allowsNull: true)) { _, values throws(FunctionError) in
      guard !values.isEmpty, let type = ValueType.common(values.map(\.type)) else {
        throw .call("pass values of one type")
      }
      guard let first = values.first(where: { $0 != .null }) else {
        throw .call("every value is null; add a last one to fall back on")
      }
      do throws(ConversionError) { return try first.converted(to: type) } catch { throw .call(error.text) }
    },
    "coalescelist": Function([], rest: .init("vals", .any, allowsNull: true)) { _, values throws(FunctionError) in
      guard !values.isEmpty else { throw .call("pass one or more lists") }
      guard values.allSatisfy(\.isSequence) else { throw .call("pass only lists; coalesce() takes other values") }
      guard let first = values.first(where: { $0.elements?.isEmpty == false }) else {
        throw .call("every list is empty or null; add a last one to fall back on")
      }
      return first
    },
    "chunklist": Function([.init("list", .list(.any)), .init("size", .number)]) { _, values throws(FunctionError) in
      guard case .list(let elements, let type) = values[0] else { return .unknown }
      let size = try values[1].wholeNumber()
      guard size >= 0 else { throw .call("pass a size of 0 or more") }
      let step = size == 0 ? max(elements.count, 1) : size
      var chunks: [Value] = []
      var start = 0
      while start < elements.count {
        let end = elements.count - start > step ? start + step : elements.count
        chunks.append(.list(Array(elements[start..<end]), of: type))
        start = end
      }
      return .list(chunks, of: .list(type))
    },
    "index": Function([.init("collection", .any), .init("key", .any)]) { _, values throws(FunctionError) in
      if case .map(let members, _) = values[0] {
        guard case .string(let name) = values[1] else { throw .call("pick from a map with a string") }
        guard let value = members[name] else { throw .call("the map lacks this key; lookup() takes a fallback") }
        return value
      }
      guard values[0].isSequence, let elements = values[0].elements else {
        throw .call("pass a list or a map to pick from")
      }
      guard case .number(let number) = values[1] else {
        let kind = if case .tuple = values[0] { "tuple" } else { "list" }
        throw .call("pick from a \(kind) with a number")
      }
      guard let position = number.integer, elements.indices.contains(position) else {
        throw .call("the list has \(elements.count) element(s), and positions count from 0")
      }
      return elements[position]
    },
    "keys": Function([.init("inputMap", .any)]) { _, values throws(FunctionError) in
      guard let members = values[0].members else { throw .argument(0, "pass a map or an object") }
      return .strings(members.map(\.name))
    },
    "values": Function([.init("mapping", .any)]) { _, values throws(FunctionError) in
      guard let members = values[0].members else { throw .call("pass a map or an object") }
      return sequence(members.map(\.value), like: values)
    },
    "lookup": Function([.init("inputMap", .any), .init("key", .string), .init("default", .any)]) {
      _, values throws(FunctionError) in
      guard let members = values[0].members else {
        throw .argument(0, "pass a map or an object")
      }
      var fallback = values[2]
      if case .map(_, let type) = values[0] {
        do throws(ConversionError) { fallback = try fallback.converted(to: type) } catch {
          throw .argument(2, "pass a fallback of the type that the map holds")
        }
      }
      return members[values[1].text] ?? fallback
    },
    "merge": Function([], rest: .init("maps", .any, allowsNull: true)) { _, values throws(FunctionError) in
      var members: [Value.Member] = []
      for value in values where value != .null {
        guard let more = value.members else {
          throw .call("expected maps or objects, found \(value.type.text)")
        }
        members += more
      }
      let types = Set(values.filter { $0 != .null }.map(\.type))
      if types.count == 1, case .map(let element)? = types.first { return .map(Value.members(members), of: element) }
      return .object(Value.members(members))
    },
    "range": Function([], rest: .init("params", .number)) { _, values throws(FunctionError) in
      try numbers(values.map(\.number))
    },
    "slice": Function([.init("list", .any), .init("start_index", .number), .init("end_index", .number)]) {
      _, values throws(FunctionError) in
      guard values[0].isSequence, let elements = values[0].elements else {
        throw .argument(0, "pass a list")
      }
      let start = try values[1].wholeNumber()
      let end = try values[2].wholeNumber()
      if start < 0 { throw .argument(1, "pass 0 or more") }
      if end > elements.count { throw .argument(2, "pass at most \(elements.count), where the list ends") }
      if start > end { throw .argument(1, "pass at most \(end), where the slice ends") }
      return sequence(Array(elements[start..<end]), like: [values[0]])
    },
    "sort": Function([.init("list", .list(.string))]) { _, values throws(FunctionError) in
      let elements = values[0].elements ?? []
      if let index = elements.firstIndex(of: .null) {
        throw .call("element \(index) is null; drop it with compact()")
      }
      return .strings(elements.map(\.text).sorted())
    },
    "zipmap": Function([.init("keys", .list(.string)), .init("values", .any)]) { _, values throws(FunctionError) in
      let keys = values[0].elements ?? []
      guard values[1].isSequence, let elements = values[1].elements else {
        throw .argument(1, "pass a list")
      }
      guard keys.count == elements.count else {
        throw .call("found \(keys.count) key(s) and \(elements.count) value(s); pass one value for each key")
      }
      let members = Value.members(zip(keys, elements).map { .init(name: $0.text, value: $1) })
      if case .list(_, let type) = values[1] { return .map(members, of: type) }
      return .object(members)
    },
  ]

  /// A list if all source values are lists or maps of one type, otherwise a tuple.
  private static func sequence(_ elements: [Value], like values: [Value]) -> Value {
    let types = Set(
      values.map { value -> ValueType? in
        switch value {
        case .list(_, let type), .map(_, let type): type
        default: nil
        }
      })
    if types.count == 1, case .some(.some(let type)) = types.first { return .list(elements, of: type) }
    return .tuple(elements)
  }

  static let rangeMax = 1024

  private static func numbers(_ parameters: [Number]) throws(FunctionError) -> Value {
    guard (1...3).contains(parameters.count) else {
      throw .call("write range(end), range(start, end) or range(start, end, step)")
    }
    let start = parameters.count == 1 ? Number(0) : parameters[0]
    let end = parameters.count == 1 ? parameters[0] : parameters[1]
    let isDescending = Number.compare(end, start) < 0
    let step = parameters.count == 3 ? parameters[2] : Number(isDescending ? -1 : 1)
    if step.isNegative, Number.compare(end, start) > 0 {
      throw .argument(1, "a negative step counts down, so pass an end below the start")
    }
    if !step.isNegative, !step.isZero, isDescending {
      throw .argument(1, "a positive step counts up, so pass an end above the start")
    }
    var values: [Value] = []
    var number = start
    while Number.compare(number, end) == (step.isNegative ? 1 : -1) {
      guard values.count < rangeMax else {
        throw .call("a range has at most \(rangeMax) numbers; shorten it, or take larger steps")
      }
      values.append(.number(number))
      guard let next = Number.calculate(.add, number, step) else { break }
      number = next
    }
    return .list(values, of: .number)
  }
}

extension Value {
  /// An ordered collection: a list or a tuple.
  fileprivate var isSequence: Bool {
    switch self {
    case .list, .tuple: true
    default: false
    }
  }
}
