/// Why a type conversion failed, as a clause that the caller puts into a sentence.
struct ConversionError: Error, Hashable {
  var text: String
  init(_ text: String) { self.text = text }
}

extension Value {
  /// Converts to another type. Strings convert to numbers and bools if they parse as such, and vice versa.
  func converted(to type: ValueType) throws(ConversionError) -> Value {
    switch (self, type) {
    case (_, .any): return self
    case (.unknown, _), (.null, _), (.bool, .bool), (.number, .number), (.string, .string): return self
    case (.bool(let flag), .string): return .string(flag ? "true" : "false")
    case (.number(let number), .string): return .string(number.text)
    case (.string(let text), .number):
      guard let number = Number(text) else { throw ConversionError("expected a number") }
      return .number(number)
    case (.string(let text), .bool): return .bool(try Self.bool(text))
    case (_, .list(let element)) where elements != nil:
      let (converted, type) = try convertedElements(element)
      return .list(converted, of: type)
    case (_, .set(let element)) where elements != nil:
      let (converted, type) = try convertedElements(element)
      return Value.set(of: converted, type: type)
    case (_, .map(let element)) where members != nil: return try map(of: element)
    case (.tuple(let elements), .tuple(let types)), (.list(let elements, _), .tuple(let types)):
      guard elements.count == types.count else { throw ConversionError("expected a list of \(types.count) element(s)") }
      var converted: [Value] = []
      for (index, element) in elements.enumerated() {
        converted.append(try Self.inside("element \(index)", element, types[index]))
      }
      return .tuple(converted)
    case (_, .object(let attributes)) where members != nil: return try object(attributes)
    case (.object, .list), (.object, .set), (.map, .list), (.map, .set), (.tuple, .map), (.list, .map),
      (.tuple, .object),
      (.list, .object):
      throw ConversionError("expected \(type.text)")
    default: throw ConversionError("expected \(type.text), found \(self.type.text)")
    }
  }

  private static func bool(_ text: String) throws(ConversionError) -> Bool {
    switch text {
    case "true", "1": return true
    case "false", "0": return false
    default:
      let lower = text.lowercased()
      if lower == "true" || lower == "false" {
        throw ConversionError("write \"\(lower)\" in small letters")
      }
      throw ConversionError("expected true or false")
    }
  }

  /// Converts an element; a shape mismatch is reported with its name.
  private static func inside(_ name: String, _ value: Value, _ type: ValueType) throws(ConversionError) -> Value {
    do {
      return try value.converted(to: type)
    } catch {
      let isText = if case .string = value { true } else { false }
      throw isText && type.isPrimitive ? error : ConversionError("\(name): \(error.text)")
    }
  }

  /// Converts all elements to one type, which is inferred if `type` is `.any`.
  private func convertedElements(_ type: ValueType) throws(ConversionError) -> ([Value], ValueType) {
    let elements = elements ?? []
    if elements.isEmpty, type.isPrimitive, case .list(_, let own) = self, own != .any, !own.isPrimitive {
      throw ConversionError("expected elements of type \(type.text)")
    }
    var target = type
    if type == .any {
      guard let common = ValueType.common(elements.map(\.type)) else {
        throw ConversionError("give the list elements of one type")
      }
      target = common
    }
    var converted: [Value] = []
    for (index, element) in elements.enumerated() {
      converted.append(try Self.inside("element \(index)", element, target))
    }
    return (converted, target.withoutFallbacks)
  }

  private func map(of type: ValueType) throws(ConversionError) -> Value {
    let members = members ?? []
    var target = type
    if type == .any {
      guard let common = ValueType.common(members.map(\.value.type)) else {
        throw ConversionError("give the map values of one type")
      }
      target = common
    }
    var converted: [Member] = []
    for member in members {
      converted.append(
        Member(name: member.name, value: try Self.inside("element \"\(member.name)\"", member.value, target)))
    }
    return .map(converted, of: target.withoutFallbacks)
  }

  /// Attributes that the type does not name are dropped.
  private func object(_ attributes: [ValueType.Attribute]) throws(ConversionError) -> Value {
    let members = members ?? []
    var converted: [Member] = []
    for attribute in attributes {
      if let fallback = attribute.fallback, members[attribute.name] ?? .null == .null {
        converted.append(Member(name: attribute.name, value: fallback))
        continue
      }
      guard let value = members[attribute.name] else {
        throw ConversionError("add the attribute \"\(attribute.name)\"")
      }
      converted.append(
        Member(name: attribute.name, value: try Self.inside("attribute \"\(attribute.name)\"", value, attribute.type)))
    }
    return .object(converted)
  }
}
