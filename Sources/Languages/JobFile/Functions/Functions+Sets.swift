extension Function {
  static let sets: [String: Function] = [
    "setunion": setFunction { first, others in first + others.joined() },
    "setintersection": setFunction { first, others in
      let otherSets = others.map { Set($0) }
      return first.filter { element in otherSets.allSatisfy { $0.contains(element) } }
    },
    "setproduct": Function([], rest: .init("sets", .any)) { _, values throws(FunctionError) in
      guard values.count > 1 else { throw .call("pass two or more sets") }
      var lists: [[Value]] = []
      var size = 1
      for (index, value) in values.enumerated() {
        guard let elements = value.elements else { throw .argument(index, "pass a set or a list") }
        do throws(ConversionError) { lists.append(try value.converted(to: .list(.any)).elements ?? []) } catch {
          throw .argument(index, "pass elements of one type")
        }
        size = min(size * elements.count, productMax + 1)
      }
      guard size <= productMax else { throw .tooLarge }
      var rows: [[Value]] = [[]]
      for list in lists { rows = rows.flatMap { row in list.map { row + [$0] } } }
      // The result is an ordered list unless an argument is a set.
      let hasSet = values.contains { if case .set = $0 { true } else { false } }
      let types = lists.map { ValueType.common($0.map(\.type)) ?? .any }
      let tuples = rows.map { Value.tuple($0) }
      return hasSet ? .set(of: tuples, type: .tuple(types)) : .list(tuples, of: .tuple(types))
    },
  ]

  private static let productMax = 1 << 16

  /// A function on sets, whose elements are first converted to a common type (string if necessary).
  private static func setFunction(_ body: @escaping @Sendable ([Value], [[Value]]) -> [Value]) -> Function {
    Function([.init("first_set", .set(.any))], rest: .init("other_sets", .set(.any))) {
      _, values throws(FunctionError) in
      var types: [ValueType] = []
      for case .set(let elements, let type) in values where !elements.isEmpty { types.append(type) }
      guard let common = ValueType.common(types) else {
        throw .call("pass sets whose elements have one type")
      }
      var sets: [[Value]] = []
      for value in values {
        do throws(ConversionError) {
          sets.append(try value.converted(to: .set(common)).elements ?? [])
        } catch {
          throw .call(error.text)
        }
      }
      return .set(of: body(sets[0], Array(sets.dropFirst())), type: common)
    }
  }
}
