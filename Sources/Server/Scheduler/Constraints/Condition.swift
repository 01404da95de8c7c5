import Base
import Patterns
import Workload

/// A constraint or affinity, compiled for many nodes: patterns and versions are parsed once.
struct Condition {
  let left: Target
  let right: Target
  private let comparison: Comparison
  /// As written in the job: the key under which placement metrics count the nodes that fail.
  let text: String

  /// The limit on a pattern's instructions times the bytes that it searches. Each step takes up to ten nanoseconds.
  private static let matchStepsMax = 4_000_000

  private enum Comparison {
    case equal, different
    case less, atMost, greater, atLeast
    case pattern(Pattern?)
    case version(VersionRange?, isSemantic: Bool)
    case containsAll, containsAny
    case isSet, isNotSet
    /// An unknown operand never matches.
    case never
  }

  init(_ constraint: Constraint) {
    left = Target(constraint.left)
    right = Target(constraint.right)
    text = "\(constraint.left) \(constraint.operand) \(constraint.right)"
    // The right-hand side is nearly always a literal.
    let literal = right.literalText
    switch constraint.operand {
    case "=", "==", "is": comparison = .equal
    case "!=", "not": comparison = .different
    case "<": comparison = .less
    case "<=": comparison = .atMost
    case ">": comparison = .greater
    case ">=": comparison = .atLeast
    case "regexp": comparison = .pattern(literal.flatMap(CompiledPatterns.pattern))
    case "version", "semver":
      let isSemantic = constraint.operand == "semver"
      comparison = .version(
        literal.flatMap { try? VersionRange($0, isSemantic: isSemantic) }, isSemantic: isSemantic)
    case "set_contains", "set_contains_all": comparison = .containsAll
    case "set_contains_any": comparison = .containsAny
    case "is_set": comparison = .isSet
    case "is_not_set": comparison = .isNotSet
    default: comparison = .never
    }
  }

  /// Whether the condition reads a value that is unique to each node, such as `node.unique.id`.
  var isUnique: Bool { left.isUnique || right.isUnique }

  /// Whether the condition compares two literals, and so has the same result on every node.
  var isConstant: Bool { left.literalText != nil && right.literalText != nil }

  /// The estimated time to check one node, in roughly nanoseconds; `WorkBudget` limits the total.
  var cost: Int {
    let bytes = text.utf8.count
    // A match may run each instruction for each byte, and the job chooses the length of a literal.
    let instructionCost: Int = 8 + 32 * (left.literalText?.utf8.count ?? 0)
    return switch comparison {
    case .pattern(let pattern?): 200 + instructionCost * pattern.size
    case .pattern(nil), .version(nil, _): 5000 + bytes
    case .version, .containsAll, .containsAny: 500 + 50 * bytes
    default: 100 + bytes
    }
  }

  /// Whether the time of a check grows with the length of a node's values.
  var dependsOnLength: Bool {
    switch comparison {
    case .isSet, .isNotSet, .never: false
    case .equal, .different: left.literalText == nil && right.literalText == nil
    default: !isConstant
    }
  }

  /// What long values of a node add to `cost`, which covers ordinary ones. `value` looks up a target on that node.
  func lengthCost(_ value: (Target) -> String?) -> Int {
    guard dependsOnLength else { return 0 }
    let ordinaryBytesMax = 128
    let leftBytes: Int = left.literalText == nil ? value(left)?.utf8.count ?? 0 : 0
    let rightBytes: Int = right.literalText == nil ? value(right)?.utf8.count ?? 0 : 0
    let bytes = leftBytes + rightBytes
    guard bytes > ordinaryBytesMax else { return 0 }
    switch comparison {
    // A search beyond the limit is skipped.
    case .pattern(let pattern?): return pattern.size * bytes > Self.matchStepsMax ? 0 : 10 * pattern.size * bytes
    case .pattern(nil): return 1000 * bytes
    case .version, .containsAll, .containsAny: return 50 * bytes
    default: return 2 * bytes
    }
  }

  /// The most steps that a regular expression takes to search `subject`; zero for other conditions.
  private func matchSteps(in subject: String?) -> Int {
    guard case .pattern(let pattern?) = comparison, let subject else { return 0 }
    return pattern.size * subject.utf8.count
  }

  /// Like `isSatisfied`, but deducts a search from `steps`, and returns false without searching if too few are left.
  func isSatisfied(_ left: String?, _ right: String?, within steps: inout Int) -> Bool {
    let needed = matchSteps(in: left)
    guard needed <= min(steps, Self.matchStepsMax) else { return false }
    steps -= needed
    return isSatisfied(left, right)
  }

  /// `left` and `right` are the node's values for the targets; nil if missing.
  func isSatisfied(_ left: String?, _ right: String?) -> Bool {
    switch comparison {
    case .different: return left != right
    case .isSet: return left != nil
    case .isNotSet: return left == nil
    case .never: return false
    default: break
    }
    guard let left, let right else { return false }
    switch comparison {
    case .equal: return left == right
    case .less: return Self.isLess(left, right)
    case .atMost: return !Self.isLess(right, left)
    case .greater: return Self.isLess(right, left)
    case .atLeast: return !Self.isLess(left, right)
    case .pattern(let pattern):
      guard let compiled = pattern ?? CompiledPatterns.pattern(right) else { return false }
      return compiled.size * left.utf8.count <= Self.matchStepsMax && compiled.matches(left)
    case .version(let range, let isSemantic):
      guard let version = VersionNumber(left) else { return false }
      return (range ?? (try? VersionRange(right, isSemantic: isSemantic)))?.contains(version) == true
    case .containsAll: return Self.items(right).isSubset(of: Self.items(left))
    case .containsAny: return !Self.items(right).isDisjoint(with: Self.items(left))
    case .different, .isSet, .isNotSet, .never: return false
    }
  }

  /// Compares numerically if both are numbers, otherwise bytewise.
  private static func isLess(_ a: String, _ b: String) -> Bool {
    if let x = Int64(a), let y = Int64(b) { return x < y }
    if let x = Double(a), let y = Double(b) { return x < y }
    return a.utf8.lexicographicallyPrecedes(b.utf8)
  }

  private static func items(_ text: String) -> Set<Substring> {
    Set(text.split(separator: ",", omittingEmptySubsequences: false).map(\.trimmingSpaces))
  }
}

extension StringProtocol {
  var trimmingSpaces: SubSequence {
    var part = self[...]
    while part.first == " " { part = part.dropFirst() }
    while part.last == " " { part = part.dropLast() }
    return part
  }
}
