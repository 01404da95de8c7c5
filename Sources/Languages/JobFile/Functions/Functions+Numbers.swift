extension Function {
  static let numbers: [String: Function] = [
    "abs": unaryFunction { .number($0.magnitude) },
    "ceil": unaryFunction { .number($0.isInfinite ? $0 : $0.rounded(.up)) },
    "floor": unaryFunction { .number($0.isInfinite ? $0 : $0.rounded(.down)) },
    "signum": Function([.init("num", .number)]) { _, values throws(FunctionError) in
      .integer(try values[0].wholeNumber().signum())
    },
    "log": Function([.init("num", .number), .init("base", .number)]) { _, values throws(FunctionError) in
      guard let result = values[0].number.logarithm(base: values[1].number) else {
        throw .call("this number has no logarithm to that base")
      }
      return .number(result)
    },
    "pow": Function([.init("num", .number), .init("power", .number)]) { _, values throws(FunctionError) in
      guard let result = values[0].number.power(values[1].number) else {
        throw .call("this number cannot be raised to that power")
      }
      return .number(result)
    },
    "max": extreme { Number.compare($0, $1) > 0 },
    "min": extreme { Number.compare($0, $1) < 0 },
    "parseint": Function([.init("number", .any), .init("base", .number)]) { _, values throws(FunctionError) in
      guard case .string(let text) = values[0] else {
        throw .argument(0, "expected a string, found \(values[0].type.text)")
      }
      guard let base = values[1].number.integer, (2...62).contains(base) else {
        throw .argument(1, "pass a whole number from 2 to 62")
      }
      guard let number = Number(text, base: base) else {
        throw .argument(0, "\(Value.jsonQuoted(text)) is no whole number in base \(base); check its digits")
      }
      return .number(number)
    },
  ]

  private static func unaryFunction(_ body: @escaping @Sendable (Number) -> Value) -> Function {
    Function([.init("num", .number)]) { _, values in body(values[0].number) }
  }

  private static func extreme(_ isBetter: @escaping @Sendable (Number, Number) -> Bool) -> Function {
    Function([], rest: .init("numbers", .number)) { _, values throws(FunctionError) in
      guard var best = values.first?.number else { throw .call("pass one or more numbers") }
      for value in values.dropFirst() where isBetter(value.number, best) { best = value.number }
      return .number(best)
    }
  }
}
