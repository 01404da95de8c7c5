import Base
import JobSchema

extension Validation {
  func errors(inConstraint constraint: Constraint) -> ErrorList {
    let operand = constraint.operand
    let attribute = constraint.left
    let value = constraint.right
    var list = ErrorList()
    if operand.isEmpty { return ErrorList(["Missing constraint operand"]) }
    var needsAttribute = true
    switch operand {
    case "distinct_hosts": needsAttribute = false
    case "distinct_property":
      if !value.isEmpty {
        if let count = UInt64(value) {
          list.add("Distinct Property must have an allowed count of 1 or greater: \(count) < 1", if: count < 1)
        } else {
          list.add("\(value.quoted) is not a valid distinct_property count; use a positive integer")
        }
      }
    case "is_set", "is_not_set":
      list.add("Operator \(operand.quoted) does not support an RTarget", if: !value.isEmpty)
    default: list.add(errors(comparing: value, by: operand) ?? ["Unknown constraint type \(operand.quoted)"])
    }
    if needsAttribute {
      list.add("no attribute provided but is required by operator", if: attribute.isEmpty)
      list.add("unsupported attribute \(attribute.quoted)", if: !Self.isKnown(attribute))
    }
    return list
  }

  func errors(inAffinity affinity: Affinity) -> ErrorList {
    let operand = affinity.operand
    var list = ErrorList()
    if operand.isEmpty {
      list.add("Missing affinity operand")
    } else {
      let errors = errors(comparing: affinity.right, by: operand)
      list.add(errors ?? ["Unknown affinity operator \(operand.quoted)"])
    }
    list.add("No LTarget provided but is required", if: affinity.left.isEmpty)
    let weight = affinity.weight
    list.add("Affinity weight cannot be zero", if: weight == 0)
    list.add("Affinity weight must be within the range [-100,100]", if: !(-100...100).contains(weight))
    return list
  }

  static func errors(inSpread spread: Spread) -> ErrorList {
    var list = ErrorList()
    list.add("Missing spread attribute", if: spread.attribute.isEmpty)
    list.add(
      "Spread block must have a positive weight from 0 to 100", if: !(1...100).contains(spread.weight))
    var values: Set<String> = []
    var sum: Int64 = 0
    for target in spread.targets {
      let value = target.value
      list.add("Spread target value \(value.quoted) already defined", if: !values.insert(value).inserted)
      let percent = target[exact: \.percent]
      list.add(
        "Spread target \(value.quoted) asks for \(percent)%; must be 0 to 100", if: !(0...100).contains(percent))
      sum += min(max(percent, 0), 1_000)
    }
    list.add("Sum of spread target percentages must not be greater than 100%; got \(sum)%", if: sum > 100)
    return list
  }

  /// Errors in the right side of a comparison; `nil` for an unknown operator.
  private func errors(comparing value: String, by operand: String) -> [String]? {
    let error: String?
    switch operand {
    case "=", "==", "is", "!=", "not", "<", "<=", ">", ">=":
      error = value.isEmpty ? "Operator \(operand.quoted) requires an RTarget" : nil
    case "set_contains", "set_contains_all", "set_contains_any":
      error = value.isEmpty ? "Set contains constraint requires an RTarget" : nil
    case "regexp":
      error = context.regularExpressionError(value).map { "Regular expression failed to compile: \($0)" }
    case "version":
      error = VersionConstraint.malformedPart(of: value, isStrict: false)
        .map { "Version constraint is invalid: malformed constraint: \($0)" }
    case "semver":
      error = VersionConstraint.malformedPart(of: value, isStrict: true)
        .map { "Semver constraint is invalid: Malformed constraint: \($0)" }
    default: return nil
    }
    return error.map { [$0] } ?? []
  }

  /// Only node properties can be referenced; a plain string is a literal.
  private static func isKnown(_ attribute: String) -> Bool {
    guard attribute.hasPrefix("$") else { return true }
    let names = ["unique.id", "unique.name", "datacenter", "class", "pool"]
    return names.contains { attribute == "${node.\($0)}" }
      || ["${attr.", "${device.", "${meta."].contains { attribute.hasPrefix($0) }
  }
}

/// Checks the syntax of strings like `>= 1.2, < 2`.
enum VersionConstraint {
  /// The first part of a list that is not a version constraint. `isStrict` applies semver rules, which exclude `~>`.
  static func malformedPart(of text: String, isStrict: Bool) -> String? {
    text.split(separator: ",", omittingEmptySubsequences: false).lazy
      .map { $0.drop(while: \.isWhitespace) }
      .first { !isComparison($0, isStrict: isStrict) }
      .map(String.init)
  }

  private static func isComparison(_ text: Substring, isStrict: Bool) -> Bool {
    let operators = [">=", "<=", "!=", "=", ">", "<"] + (isStrict ? [] : ["~>"])
    let prefix = operators.first { text.hasPrefix($0) } ?? ""
    var version = text.dropFirst(prefix.count).drop(while: \.isWhitespace)
    while version.last?.isWhitespace == true { version.removeLast() }
    if version.first == "v" { version.removeFirst() }
    let numbers = version.prefix { $0 != "-" && $0 != "+" }
    let rest = version.dropFirst(numbers.count)
    let parts = numbers.split(separator: ".", omittingEmptySubsequences: false)
    return (1...(isStrict ? 3 : 16)).contains(parts.count)
      && parts.allSatisfy { !$0.isEmpty && $0.utf8.allSatisfy { (0x30...0x39).contains($0) } }
      && rest.count != 1 && rest.utf8.allSatisfy { $0.isLetterOrDigit || [0x2B, 0x2D, 0x2E, 0x7E].contains($0) }
  }
}
