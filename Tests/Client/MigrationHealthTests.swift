import Base
import Testing

@testable import Client

@Suite struct MigrationHealthTests {
  @Test(arguments: [("task_states", true), ("checks", false)])
  func `the migrate block decides when a replacement is healthy`(mode: String, isHealthy: Bool) throws {
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(10), "Timeout": .seconds(1)]
    var allocation = TestAllocation(previous: "11111111-474b-6b28-1f65-17cab3dfe365")
    allocation.ports = [["Label": "http", "Value": 2000, "HostIP": "10.0.0.5"]]
    allocation.group = [
      ("Migrate", ["HealthCheck": .text(mode), "MinHealthyTime": .seconds(3), "HealthyDeadline": .seconds(20)]),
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
