import Base
import Testing
import Wire
import Workload

@testable import Client

/// Stops that are not for good: a restart, and a shutdown of the host.
@Suite struct ShutdownTests {
  private static let service: (String, Tree) = ("Services", [["Name": "web", "Provider": "nomad"]])
  private static let sidecar: (String, Tree) = ("Lifecycle", ["Hook": "prestart", "Sidecar": true])

  private func running(_ allocation: TestAllocation) throws -> AllocationPlayer {
    var player = try AllocationPlayer(allocation)
    for (name, _) in allocation.tasks.reversed() { player.report(name, .started) }
    player.machine.bootID = "first"
    _ = player.take()
    return player
  }

  private func shutDown(_ player: inout AllocationPlayer) {
    player.context.isHostShuttingDown = true
    player.advance()
  }

  private func reboot(_ player: AllocationPlayer) throws -> AllocationPlayer {
    var host = TaskHost()
    host.attributes[NodeIDTaken.bootAttribute] = "second"
    return try AllocationPlayer(restoring: player.machine.encoded(), at: player.now, host: host)
  }

  @Test func `a task's shutdown_delay passes at a restart, without the service of its group`() throws {
    var player = try running(TestAllocation(tasks: [("main", [("ShutdownDelay", .seconds(4))])], group: [Self.service]))
    #expect(player.machine.services.listed.count == 1)
    var directives: [TaskDirective] = []
    _ = player.machine.restart("main", reason: "", at: player.now, into: &directives)
    player.advance()
    player.wait(.milliseconds(3900))
    #expect(directives.isEmpty && player.take() == [] && player.machine.services.listed.isEmpty)
    player.wait(.milliseconds(100))
    #expect(player.take() == ["stop main 5s"])
    player.exit("main", 0)
    player.report("main", .started)
    #expect(player.machine.services.listed.count == 1)
  }

  @Test func `a shutdown stops sidecars last, and the next boot starts them first`() throws {
    let main: [(String, Tree)] = [("KillSignal", "SIGUSR1")]
    var player = try running(
      TestAllocation(
        tasks: [("main", main), ("proxy", [Self.sidecar])], group: [Self.service, ("ShutdownDelay", .seconds(3))],
        restart: ["Attempts": 0]))
    #expect(player.machine.shutdownTimeMax == .seconds(13))
    shutDown(&player)
    #expect(player.take() == [] && player.machine.services.listed.isEmpty)
    player.wait(.seconds(3))
    #expect(player.take() == ["stop main SIGUSR15s"])
    player.exit("main", 1)
    #expect(player.take() == ["stop proxy 5s"])
    player.exit("proxy", 1)
    player.wait(.minutes(1))
    #expect(player.take() == [] && player.machine.services.listed.isEmpty && player.machine.shutdownTimeMax == nil)
    player = try reboot(player)
    player.wait(AllocationMachine.resumeDelay)
    #expect(player.take() == ["start proxy"])
    player.report("proxy", .started)
    #expect(player.take() == ["start main"])
  }

  @Test func `batch work that a shutdown ends is not complete, whatever its exit code`() throws {
    var player = try running(TestAllocation(type: "batch"))
    shutDown(&player)
    player.exit("main", 0)
    player = try reboot(player)
    player.wait(.minutes(1))
    #expect(player.take() == [])
    player.context.hasServerAnswered = true
    player.advance()
    #expect(player.take() == ["start main"])
  }

  @Test func `a task that the service manager ends before its turn has not failed`() throws {
    var player = try running(
      TestAllocation(tasks: [("main", []), ("proxy", [Self.sidecar])], restart: ["Attempts": 0]))
    shutDown(&player)
    player.exit("proxy", 143)
    #expect(player.machine.tasks.allSatisfy { !$0.isDead })
  }
}
