import Testing
import Workload

@testable import Scheduler

/// A job or a volume must not make the check of a node arbitrarily slow.
@Suite struct ConditionCostTests {
  @Test func `a regular expression is charged for the literal that it searches`() {
    let literal = String(repeating: "a", count: 100_000)
    let costs = [literal, "${node.class}"].map { left in
      Condition(Constraint(left: left, operand: "regexp", right: "a[ab]{900}c")).cost
    }
    #expect(costs[0] > WorkBudget.overheadMax)
    #expect(costs[1] < 100_000)
  }

  @Test func `a large regular expression does not search a long attribute`() {
    let condition = Condition(Constraint(left: "${meta.a}", operand: "regexp", right: "a|[bc]{900}"))
    #expect(condition.isSatisfied(String(repeating: "a", count: 1000), ""))
    #expect(!condition.isSatisfied(String(repeating: "a", count: 100_000), ""))
  }

  @Test(arguments: ["regexp", "version", "set_contains", "<"])
  func `a condition is charged for a long attribute`(operand: String) {
    let condition = Condition(Constraint(left: "${meta.a}", operand: operand, right: "1"))
    let costs = [10, 100_000].map { count in condition.lengthCost { _ in String(repeating: "1", count: count) } }
    #expect(costs[0] == 0)
    #expect(costs[1] > 100_000)
  }

  @Test func `searches stop when their steps are spent`() {
    let condition = Condition(Constraint(left: "${meta.a}", operand: "regexp", right: "a|[bc]{900}"))
    var steps = 10_000
    let results = (0..<20).map { _ in condition.isSatisfied("a", "", within: &steps) }
    #expect(results.first == true)
    #expect(results.last == false)
  }

  @Test func `only a comparison of two literals is constant`() {
    #expect(Condition(Constraint(left: "a", operand: "=", right: "b")).isConstant)
    #expect(!Condition(Constraint(left: "${node.class}", operand: "=", right: "b")).isConstant)
    #expect(!Condition(Constraint(left: "a", operand: "=", right: "${node.class}")).isConstant)
  }

  @Test func `a star in a datacenter matches any text`() {
    for pattern in ["abab", "*", "**", "a*", "*ab", "ab*ab", "*ba*", "abab*"] {
      #expect(FeasibilityChecker.matches("abab", pattern), "\(pattern)")
    }
    for pattern in ["", "ab", "ababa", "b*", "*a", "aba*bab", "*c*"] {
      #expect(!FeasibilityChecker.matches("abab", pattern), "\(pattern)")
    }
  }
}
