import Base
import Testing
import Workload

@testable import Client

/// Groups of a service job for which exit code 0 is the end.
@Suite struct EndingGroupTests {
  private func allocation(isStep: Bool) -> TestAllocation {
    var allocation = TestAllocation(deployment: "11111111-474b-6b28-1f65-17cab3dfe365")
    // The test job has one group, which therefore has to name itself to be a step.
    let meta: Tree = isStep ? ["nomadd_after": "g:completed"] : ["nomadd_ends": "true"]
    allocation.group = [("Meta", meta)]
    return allocation
  }

  @Test(arguments: [true, false]) func `only a step needs its end to be healthy`(isStep: Bool) throws {
    var player = try AllocationPlayer(allocation(isStep: isStep))
    player.report("main", .started)
    player.wait(.hours(1))
    #expect(player.machine.allocation.health?.isHealthy == (isStep ? nil : true))
    player.exit("main", 0)
    #expect(player.machine.status.1 == Allocation.doneDescription)
    #expect(player.machine.allocation.health?.isHealthy == true)
  }

  @Test(arguments: [true, false]) func `a stopped task is not done, whatever its exit code`(isStep: Bool) throws {
    var stopped = allocation(isStep: isStep)
    var player = try AllocationPlayer(stopped)
    player.report("main", .started)
    stopped.desiredStatus = "stop"
    try player.update(stopped)
    player.exit("main", 0)
    #expect(player.status == "complete: All tasks have completed")
  }

  @Test func `a step that never starts is unhealthy`() throws {
    var player = try AllocationPlayer(allocation(isStep: true))
    player.wait(.minutes(6))
    #expect(player.machine.allocation.health?.isHealthy == false)
  }
}
