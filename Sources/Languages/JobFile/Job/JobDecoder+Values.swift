import Base
import JSON
import JobSchema

extension JobDecoder {
  private mutating func diagnose(unsuitable reason: String, _ range: Range<Int>) {
    diagnose("Unsuitable value type", "Correct this value: \(reason).", range)
  }

  /// `nil` if the value is null (unset) or invalid.
  mutating func argument(_ expression: Expression, as kind: FieldDeclaration.Kind, in scope: Scope) -> JSONValue? {
    let value = evaluator.value(of: expression, in: scope)
    let range = expression.startRange
    guard value.isKnown else {
      diagnose(unsuitable: "it depends on something that is unset or has an error", range)
      return nil
    }
    do {
      switch kind {
      case .duration: return try duration(value, range)
      case .integer: return try Self.whole(value.converted(to: .number))
      case .flag: return try value.converted(to: .bool).json
      case .texts: return try Self.texts(value)
      case .integers: return try Self.integers(value)
      default: return try value.converted(to: .string).json
      }
    } catch {
      diagnose(unsuitable: error.text, range)
      return nil
    }
  }

  private static func whole(_ value: Value) throws(ConversionError) -> JSONValue? {
    guard case .number(let number) = value else { return nil }
    guard let whole = number.integer else {
      throw ConversionError("expected a whole number that fits in 64 bits")
    }
    return .integer(Int64(whole))
  }

  private static func texts(_ value: Value) throws(ConversionError) -> JSONValue? {
    let list = try value.converted(to: .list(.string))
    if list.elements?.contains(.null) == true { throw ConversionError("remove the null") }
    return list.json
  }

  private static func integers(_ value: Value) throws(ConversionError) -> JSONValue? {
    guard let elements = try value.converted(to: .list(.number)).elements else { return nil }
    var integers: [JSONValue] = []
    for element in elements {
      guard let integer = try whole(element) else { throw ConversionError("remove the null") }
      integers.append(integer)
    }
    return .array(integers)
  }

  /// `"1h30m"`, or a number of nanoseconds.
  private mutating func duration(_ value: Value, _ range: Range<Int>) throws(ConversionError) -> JSONValue? {
    switch value {
    case .null:
      diagnose("Unsuitable value", "This is null; write a duration such as \"30s\", or remove the line.", range)
      return nil
    case .number: return try Self.whole(value)
    case .string(let text):
      do {
        return .integer(try DurationText.parse(text).nanoseconds)
      } catch {
        diagnose("Unsuitable value type", "Write a duration such as \"30s\" or \"1h30m\": \(error.text).", range)
        return nil
      }
    default: throw ConversionError("expected string, found \(value.type.text)")
    }
  }

  // MARK: String maps

  mutating func textMap(_ expression: Expression, in scope: Scope) -> JSONValue? {
    let value = evaluator.value(of: expression, in: scope)
    let range = expression.startRange
    guard value.isKnown else {
      diagnose(unsuitable: "it depends on something that is unset or has an error", range)
      return nil
    }
    do throws(ConversionError) {
      let map = try value.converted(to: .map(.string))
      if map.members?.contains(where: { $0.value == .null }) == true {
        throw ConversionError("remove the null")
      }
      return map == .null ? nil : map.json
    } catch {
      diagnose(unsuitable: error.text, range)
      return nil
    }
  }

  /// The arguments of a block, each a string or a list of strings.
  mutating func texts(in block: BodyContent.Block, valuesAreLists: Bool) -> JSONValue? {
    if let node = block.body.json {
      guard !valuesAreLists else { return decodeFreeForm(block) }
      return textMap(expression(from: node), in: block.scope)
    }
    var members: [JSONObject.Member] = []
    for item in block.body.items {
      switch item {
      case .block(let inner):
        diagnose(unsuitable: "expected \(valuesAreLists ? "list of string" : "string"), found a block", inner.openBrace)
      case .argument(let argument):
        let value = evaluator.value(of: argument.value, in: block.scope)
        let range = argument.value.startRange
        guard value.isKnown else {
          diagnose(unsuitable: "it depends on something that is unset or has an error", range)
          continue
        }
        do throws(ConversionError) {
          if value == .null { throw ConversionError("remove the null") }
          let converted = valuesAreLists ? try Self.texts(value) : try value.converted(to: .string).json
          members.append(.init(name: argument.name, value: converted ?? .null))
        } catch {
          diagnose(unsuitable: error.text, range)
        }
      }
    }
    return .object(JSONObject(members: members).sorted)
  }

  // MARK: Free-form content

  /// Decodes a block without a schema, such as a task's `config`. Its errors go to `freeFormErrors`, unless an earlier
  /// block has put errors there.
  mutating func decodeFreeForm(_ block: BodyContent.Block) -> JSONValue? {
    let before = evaluator.diagnostics
    evaluator.diagnostics = []
    let value = decodeFreeForm(block.body, in: block.scope)
    if freeFormErrors.isEmpty { freeFormErrors = evaluator.diagnostics }
    evaluator.diagnostics = before
    return value
  }

  mutating func decodeFreeForm(_ body: Body, in scope: Scope) -> JSONValue {
    if let node = body.json { return knownJSON(expression(from: node), in: scope) ?? .null }
    var members: [JSONObject.Member] = []
    var blocks: [String: [JSONValue]] = [:]
    for item in body.items {
      switch item {
      case .argument(let argument):
        guard let value = knownJSON(argument.value, in: scope), value != .null else { continue }
        // An object literal looks like a block, and drivers treat it as one.
        let isLiteral = if case .object = argument.value.kind { true } else { false }
        members.append(.init(name: argument.name, value: isLiteral ? .array([value]) : value))
      case .block(let block):
        var value = decodeFreeForm(block.body, in: scope)
        for label in block.labels.reversed() {
          value = .object(JSONObject(members: [.init(name: label.text, value: .array([value]))]))
        }
        blocks[block.type, default: []].append(value)
      }
    }
    // Blocks override an argument of the same name.
    members.removeAll { blocks[$0.name] != nil }
    members += blocks.map { .init(name: $0.key, value: .array($0.value)) }
    return .object(JSONObject(members: members).sorted)
  }

  private mutating func knownJSON(_ expression: Expression, in scope: Scope) -> JSONValue? {
    let before = diagnostics.count
    let value = evaluator.value(of: expression, in: scope)
    guard value.isKnown else {
      if diagnostics.count > before {
        diagnose(unsuitable: "it depends on something that is unset or has an error", expression.startRange)
      } else {
        diagnose(
          "unsuitable value type", "This depends on something that is unset or has an error.", expression.startRange)
      }
      return nil
    }
    guard let json = value.json else {
      let sign = if case .number(let number) = value, number.isNegative { "-" } else { "+" }
      diagnose(
        "Unsuitable value", "This comes to \(sign)Inf, which a job cannot hold; look for a division by zero.",
        expression.startRange)
      return nil
    }
    return json
  }
}
