import Base
import Testing
import Workload

@testable import Client

@Suite struct ReadinessTests {
  /// A container of version 1 that has just started. `before` is what each healthy predecessor has shown.
  private func start(
    isRouted: Bool = false, isRequested: Bool = true, isCanary: Bool = false, hasCommand: Bool = false,
    mode: Tree = "checks", after: Tree = "", listens: Tree = "", before: [ReadinessFinding] = []
  ) throws -> AllocationPlayer {
    let update: Tree = [
      "MaxParallel": 1, "Canary": 1, "HealthCheck": mode, "MinHealthyTime": .seconds(2),
      "HealthyDeadline": .seconds(100),
    ]
    var group: [(String, Tree)] = [("Update", update)]
    if isRequested {
      group.append(("Meta", ["nomadd_ready": "true", "nomadd_after": after, "nomadd_listens": listens]))
    }
    if isRouted { group.append(("Services", [["Name": "web", "PortLabel": "http", "Tags": ["traefik.enable=true"]]])) }
    let config: Tree = hasCommand ? ["image": "app", "command": "work"] : ["image": "app"]
    var allocation = TestAllocation(tasks: [("main", [("Driver", "docker"), ("Config", config)])], group: group)
    allocation.deployment = "22222222-474b-6b28-1f65-17cab3dfe365"
    allocation.job = [("Version", 1)]
    allocation.ports = [["Label": "http", "Value": 2000, "To": 80, "HostIP": "10.0.0.5"]]
    var player = try AllocationPlayer(allocation)
    player.machine.allocation.health = AllocationHealth(isCanary: isCanary)
    player.report("main", .started)
    let siblings = try before.map { finding in
      var former = try start(isRequested: false)
      former.show(finding, seconds: 5)
      var sibling = former.machine.allocation
      sibling.encodedTaskStates = .init(former.machine.report(nodeID: "").tasks)
      return sibling
    }
    let own = player.machine.allocation
    player.machine.services.readiness.take(siblings: siblings, of: own)
    return player
  }

  private func finding(_ ports: Set<UInt16>, check code: Int? = nil) -> ReadinessFinding {
    var finding = ReadinessFinding(ports: ports)
    finding.imageCheck = code.map { .exited(code: $0, output: "") }
    return finding
  }

  /// "healthy", or the reason against it.
  private func verdict(_ player: AllocationPlayer, _ finding: ReadinessFinding) -> String {
    var player = player
    player.show(finding, seconds: 101)
    guard let isHealthy = player.machine.allocation.health?.isHealthy else { return "undecided" }
    return isHealthy ? "healthy" : player.lastMessage("main") ?? ""
  }

  @Test func `a canary gets neither traffic nor health until it listens where it is routed`() throws {
    var player = try start(isRouted: true, isRequested: false, isCanary: true)
    var local = finding([80], check: 0)
    local.loopbackPorts = [80]
    #expect(verdict(player, local).hasSuffix("port 80, where it is routed (only on localhost; bind 0.0.0.0)"))
    player.show(finding([81]), seconds: 80)
    #expect(player.machine.services.listed.isEmpty)
    #expect(player.lastMessage("main") == "it does not listen on port 80, where it is routed (but on 81)")
    player.show(finding([80]), seconds: 6)
    #expect(player.machine.allocation.health?.isHealthy == true && !player.machine.services.listed.isEmpty)
    #expect(player.machine.nextCheckAt == nil)
  }

  @Test func `an instance must listen on a port that its group lists, though no host publishes it`() throws {
    let player = try start(listens: "5672,15672")
    #expect(verdict(player, finding([4369])).contains("it does not listen on port 5672"))
    #expect(verdict(player, finding([4369, 5672])) == "healthy")
  }

  @Test func `an instance must listen where all its predecessors did`() throws {
    let player = try start(before: [finding([9000])])
    #expect(verdict(player, finding([])).hasSuffix("port 9000, where its predecessor did"))
    #expect(verdict(player, finding([9000])) == "healthy")
    #expect(verdict(player, finding([], check: 0)) == "healthy")
    #expect(verdict(player, ReadinessFinding()) == "healthy")
    #expect(verdict(try start(before: [finding([9000]), finding([])]), finding([])) == "healthy")
    #expect(verdict(try start(before: [finding([41234])]), finding([])) == "healthy")
  }

  @Test func `a first instance must listen if a group waits for its health`() throws {
    let awaited = try start(after: "g:healthy")
    #expect(verdict(awaited, finding([])).contains("listens on no port"))
    #expect(verdict(awaited, finding([3306])) == "healthy")
    #expect(verdict(try start(after: "g:started"), finding([])) == "healthy")
  }

  @Test func `an image's check counts, unless it was written for another command`() throws {
    let failing = finding([80], check: 1)
    #expect(verdict(try start(), failing).hasSuffix("the HEALTHCHECK of its image fails: exit code 1"))
    #expect(verdict(try start(hasCommand: true), failing) == "healthy")
    #expect(verdict(try start(hasCommand: true, before: [finding([], check: 0)]), failing).contains("HEALTHCHECK"))
    #expect(verdict(try start(isRequested: false, isCanary: true, before: [failing]), failing) == "healthy")
  }

  @Test(arguments: [true, false]) func `a passing check is not enough while visitors are refused`(isRouted: Bool) throws
  {
    let check: Tree = ["Name": "c", "Type": "script", "Command": "true", "Interval": .seconds(1)]
    let tags: Tree = isRouted ? ["traefik.enable=true"] : []
    let port: Tree = ["Label": "http", "Value": 2000, "To": 80, "HostNetwork": isRouted ? "" : "public"]
    let update: Tree = ["MaxParallel": 1, "HealthCheck": "checks", "HealthyDeadline": .seconds(100)]
    var allocation = TestAllocation(
      tasks: [("main", [("Driver", "docker"), ("Config", ["image": "app"])])],
      group: [
        ("Update", update), ("Meta", ["nomadd_ready": "true"]), ("Networks", [["ReservedPorts": [port]]]),
        ("Services", [["Name": "web", "PortLabel": isRouted ? "http" : "", "Tags": tags, "Checks": [check]]]),
      ])
    allocation.deployment = "22222222-474b-6b28-1f65-17cab3dfe365"
    allocation.ports = [["Label": "http", "Value": 2000, "To": 80, "HostIP": "10.0.0.5"]]
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    player.wait(.seconds(1))
    player.report("main", .checked(number: 1, .exited(code: 0, output: "")))
    var local = finding([80])
    local.loopbackPorts = [80]
    #expect(verdict(player, local).contains("where it is \(isRouted ? "routed" : "published") (only on localhost"))
    #expect(verdict(player, finding([80])) == "healthy")
  }

  @Test func `looks that fail do not undo what one has found`() throws {
    var player = try start(isRouted: true)
    player.show(finding([81]), seconds: 2)
    #expect(verdict(player, ReadinessFinding()).hasSuffix("where it is routed (but on 81)"))
  }

  @Test func `ordinary instances, and groups that have turned checks off, are not judged`() throws {
    #expect(verdict(try start(isRouted: true, isRequested: false), finding([], check: 1)) == "healthy")
    #expect(verdict(try start(isRouted: true, mode: "task_states"), finding([], check: 1)) == "healthy")
  }
}

extension AllocationPlayer {
  fileprivate mutating func show(_ finding: ReadinessFinding, seconds: Int) {
    for _ in 0..<seconds {
      report("main", .probed(finding))
      wait(.seconds(1))
    }
  }
}
