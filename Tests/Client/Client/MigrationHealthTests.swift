import Base
import Testing

@testable import Client

@Suite struct MigrationHealthTests {
  private static let id = "11111111-474b-6b28-1f65-17cab3dfe365"

  @Test(arguments: [("task_states", true), ("checks", false)])
  func `the migrate block decides when a replacement is healthy`(mode: String, isHealthy: Bool) throws {
    let block: Tree = ["HealthCheck": .text(mode), "MinHealthyTime": .seconds(3), "HealthyDeadline": .seconds(20)]
    try expect(TestAllocation(previous: Self.id), with: ("Migrate", block), isHealthy: isHealthy)
  }

  @Test(arguments: [("task_states", true), ("checks", false)])
  func `the update block decides when a new version is healthy`(mode: String, isHealthy: Bool) throws {
    let block: Tree = ["HealthCheck": .text(mode), "MinHealthyTime": .seconds(3), "HealthyDeadline": .seconds(20)]
    try expect(TestAllocation(deployment: Self.id), with: ("Update", block), isHealthy: isHealthy)
  }

  private func expect(_ allocation: TestAllocation, with block: (String, Tree), isHealthy: Bool) throws {
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(10), "Timeout": .seconds(1)]
    var allocation = allocation
    allocation.ports = [["Label": "http", "Value": 2000, "HostIP": "10.0.0.5"]]
    allocation.group = [
      block,
      ("Services", [["Name": "web", "Provider": "nomad", "PortLabel": "http", "Checks": [check]]]),
    ]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    // The check is never answered.
    player.wait(.seconds(isHealthy ? 2 : 19))
    #expect(player.machine.allocation.health?.isHealthy == nil)
    player.wait(.seconds(1))
    #expect(player.machine.allocation.health?.isHealthy == isHealthy)
  }
}
