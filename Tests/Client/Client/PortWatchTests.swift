import Base
import Testing

@testable import Client

@Suite struct PortWatchTests {
  private func allocation(
    ofGroup: Bool = true, port: Tree = "http", tags: Tree = [], template: String? = nil
  ) -> TestAllocation {
    let services: [(String, Tree)] = [("Services", [["Name": "web", "PortLabel": port, "Tags": tags]])]
    var task = ofGroup ? [] : services
    if let template { task.append(("Templates", [["DestPath": "e", "EmbeddedTmpl": .text(template)]])) }
    var allocation = TestAllocation(tasks: [("main", task)], group: ofGroup ? services : [])
    allocation.ports = [["Label": "http", "Value": 2000, "To": 80, "HostIP": "10.0.0.5"]]
    allocation.previous = "11111111-474b-6b28-1f65-17cab3dfe365"
    return allocation
  }

  @Test(arguments: [true, false]) func `registration and health wait for the port`(ofGroup: Bool) throws {
    var player = try AllocationPlayer(allocation(ofGroup: ofGroup))
    player.wait(.seconds(100))
    player.report("main", .started)
    player.wait(.seconds(40))
    player.open([22])
    #expect(!player.isListed && player.machine.services.forConsul(isAwaited: false).isEmpty)
    #expect(player.machine.allocation.health?.isHealthy == nil)
    player.open([80])
    #expect(player.isListed && player.machine.services.forConsul(isAwaited: false).count == 1)
    #expect(player.machine.allocation.health?.isHealthy == true && player.machine.nextCheckAt == nil)
  }

  @Test(arguments: [true, false]) func `a restarted agent remembers whether the port is open`(isOpen: Bool) throws {
    var player = try AllocationPlayer(allocation())
    player.report("main", .started)
    player.open(isOpen ? [80] : [])
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    #expect(next.isListed == isOpen)
    next.report("main", .recovered)
    #expect(next.isListed == isOpen)
    next.open([80])
    #expect(next.isListed)
  }

  @Test(arguments: [true, false]) func `a restarted task must open its port again`(ofGroup: Bool) throws {
    var player = try AllocationPlayer(allocation(ofGroup: ofGroup))
    player.report("main", .started)
    player.open([80])
    player.machine.groupRestart = .lifecycle
    player.advance()
    player.exit("main", 0)
    player.wait(.seconds(1))
    player.report("main", .started)
    #expect(!player.isListed)
    player.open([80])
    #expect(player.isListed)
  }

  @Test(arguments: [true, false]) func `a port that never opens is registered in the end`(isFirst: Bool) throws {
    var allocation = allocation()
    if isFirst { allocation.previous = TestAllocation().previous }
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    player.wait(.seconds(isFirst ? 9 : 59))
    #expect(!player.isListed)
    player.wait(.seconds(2))
    #expect(player.isListed && player.machine.allocation.health?.isHealthy == true)
  }

  @Test func `peers, services without a port and those that ask for it are registered at once`() throws {
    let peer = allocation(template: #"{{ range nomadService "web" }}{{ end }}"#)
    for allocation in [peer, allocation(port: ""), allocation(tags: ["nomadd.register=early"])] {
      #expect(try AllocationPlayer(allocation).isListed)
    }
  }
}

extension AllocationPlayer {
  fileprivate var isListed: Bool { !machine.services.listed.isEmpty }
}
