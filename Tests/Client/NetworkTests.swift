import Base
import Testing

@testable import Client

@Suite struct NetworkTests {
  private let ready = TaskReport.network(
    .ready(GroupNetwork(path: "/ns", address: "172.26.64.2", container: "", hostname: "")))

  private var allocation: TestAllocation {
    var allocation = TestAllocation()
    allocation.ports = [["Label": "http", "Value": 2000, "To": 80, "HostIP": "10.0.0.5"]]
    allocation.group = [
      ("Networks", [["Mode": "bridge"]]), ("Services", [["Name": "web", "PortLabel": "http", "AddressMode": "alloc"]]),
    ]
    return allocation
  }

  private func running() throws -> AllocationPlayer {
    var player = try AllocationPlayer(allocation)
    #expect(player.take() == ["connect bridge"])
    #expect(player.machine.services.listed.isEmpty)
    player.report("", ready)
    #expect(player.take() == ["start main"])
    player.report("main", .started)
    return player
  }

  @Test func `the network is created before the first task and removed after the last`() throws {
    var (player, stopped) = (try running(), allocation)
    stopped.desiredStatus = "stop"
    try player.update(stopped)
    #expect(player.take() == ["stop main 5s"])
    player.exit("main", 0)
    player.advance()
    #expect(player.take() == ["disconnect"])
  }

  @Test func `a restarted agent knows the address immediately`() throws {
    let first = try running()
    var player = try AllocationPlayer(restoring: first.machine.encoded(), at: first.now)
    #expect(player.take() == ["recover main"])
    #expect(player.machine.services.listed.map { "\($0.address):\($0.port)" } == ["172.26.64.2:80"])
  }

  @Test func `a restart waits until the network is confirmed`() throws {
    var player = try running()
    player.exit("main", 1)
    player.wait(.seconds(10))
    #expect(player.take() == ["connect bridge"])
    player.report("", ready)
    #expect(player.take() == ["start main"])
  }

  @Test func `a network that cannot be created fails the tasks and is removed`() throws {
    var player = try AllocationPlayer(allocation)
    player.report("", .network(.failed(TaskFailure(.setup, "no plugins"))))
    #expect(player.take() == ["connect bridge", "disconnect"])
    #expect(player.messages("main").contains { $0.hasSuffix("no plugins") })
  }
}
