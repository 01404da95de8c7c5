import Base
import Testing

@testable import Client

@Suite struct KillTimeoutTests {
  @Test(
    arguments: [("true", nil, 120), ("true", 30, 30), ("false", nil, 30), ("false", 90, 90)]
      as [(String, Int64?, Int64)])
  func `a Compose service gets its grace period unless the operator has set a cap`(
    isCompose: String, cap: Int64?, seconds: Int64
  ) throws {
    var rules = AllocationRules()
    if let cap { rules.killTimeoutMax = .seconds(cap) }
    let allocation = TestAllocation(
      tasks: [("main", [("KillTimeout", .seconds(120))])], group: [("Meta", ["nomadd_ready": .text(isCompose)])])
    let machine = try AllocationPlayer(allocation, rules: rules).machine
    #expect(machine.killTimeout(of: machine.tasks[0].task) == .seconds(seconds))
  }
}
