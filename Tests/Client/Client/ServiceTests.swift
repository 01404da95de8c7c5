import Base
import Testing
import Workload

@testable import Client

@Suite struct ServiceTests {
  private func allocation(limit: Int64 = 0, port: String = "http") -> TestAllocation {
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(2), "CheckRestart": ["Limit": .number(limit)]]
    let service: Tree = ["Name": "web", "Provider": "nomad", "PortLabel": .text(port), "Checks": [check]]
    var allocation = TestAllocation(tasks: [("main", [("Services", [service])])])
    allocation.ports = [["Label": "http", "Value": 2000, "HostIP": "10.0.0.5"]]
    allocation.group = [("Migrate", ["HealthCheck": "checks", "MinHealthyTime": .seconds(5)])]
    return allocation
  }

  @Test(arguments: [true, false]) func `a service is deregistered before its task stops`(hasServer: Bool) throws {
    var allocation = allocation()
    var player = try AllocationPlayer(allocation)
    #expect(player.machine.services.offered.isEmpty)
    player.report("main", .started)
    #expect(player.machine.services.offered.map(\.port) == [2000])
    player.context.isInCatalog = true
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    #expect(player.machine.services.offered.isEmpty)
    #expect(player.take() == ["start main"])
    if hasServer { player.context.isInCatalog = false } else { player.wait(.seconds(2)) }
    player.advance()
    #expect(player.take() == ["stop main 5s"])
  }

  @Test(arguments: [60, 70]) func `the name of a check's header counts once for each value`(count: Int) throws {
    let values = Tree.list([Tree](repeating: "v", count: count))
    let headers: Tree = [String(repeating: "k", count: 1000): values]
    let check: Tree = ["Name": "up", "Type": "http", "Path": "/", "Header": headers]
    let service: Tree = ["Name": "web", "Provider": "nomad", "PortLabel": "http", "Checks": [check]]
    var allocation = allocation()
    allocation.tasks = [("main", [("Services", [service])])]
    let player = try AllocationPlayer(allocation)
    let failure = player.machine.services.failure?.text ?? ""
    #expect(count == 60 ? failure.isEmpty : failure.contains("the headers exceed 65536 bytes"))
  }

  @Test(arguments: ["HTTPS", "htps"]) func `a check never falls back to plain HTTP`(scheme: String) throws {
    let check: Tree = ["Name": "up", "Type": "http", "Protocol": .text(scheme), "Interval": .seconds(2)]
    let service: Tree = ["Name": "web", "Provider": "nomad", "PortLabel": "80", "Checks": [check]]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Services", [service])])]))
    player.report("main", .started)
    let services = player.machine.services
    if scheme == "HTTPS" {
      #expect(services.offered.first?.checks.first?.request.usesTLS == true)
    } else {
      #expect(services.failure?.text.hasSuffix("the protocol must be http or https") == true)
    }
  }

  @Test func `a task's service sees its template variables, but a group's service does not`() throws {
    let services: Tree = [["Name": "web", "Provider": "nomad", "Tags": ["${WORD}", "${NOMAD_META_owner}"]]]
    let templates: Tree = [["DestPath": "e", "EmbeddedTmpl": "WORD=w", "Envvars": true]]
    let main: [(String, Tree)] = [("Services", services), ("Templates", templates), ("Meta", ["owner": "task"])]
    var player = try AllocationPlayer(
      TestAllocation(tasks: [("main", main)], group: [("Services", services), ("Meta", ["owner": "group"])]))
    player.report("main", .started)
    #expect(player.machine.services.offered.map(\.tags) == [["${WORD}", "group"], ["w", "task"]])
  }

  @Test func `restarting an allocation deregisters the group's service first`() throws {
    let services: Tree = [["Name": "web", "Provider": "nomad"]]
    var player = try AllocationPlayer(TestAllocation(group: [("Services", services), ("ShutdownDelay", .seconds(3))]))
    player.report("main", .started)
    player.machine.groupRestart = .lifecycle
    player.advance()
    player.wait(.seconds(2))
    #expect(player.machine.services.offered.isEmpty)
    #expect(player.take() == ["start main"])
    player.wait(.seconds(1))
    player.exit("main", 0)
    #expect(player.take() == ["stop main 5s", "start main"])
    #expect(player.machine.services.offered.count == 1)
  }

  @Test(arguments: [("true", 1, 0, false), ("true", 2, 0, true), ("true", 1, 1, true), ("", 1, 0, true)])
  func `a stop waits for other hosts only if their calls can go elsewhere`(
    isCompose: String, count: Int64, canary: Int64, waits: Bool
  ) throws {
    var rules = AllocationRules()
    rules.shutdownDelayMin = .seconds(2)
    var allocation = TestAllocation(group: [
      ("Services", [["Name": "web", "Provider": "nomad"]]), ("Meta", ["nomadd_ready": .text(isCompose)]),
      ("Count", .number(count)), ("Update", ["Canary": .number(canary)]),
    ])
    var player = try AllocationPlayer(allocation, rules: rules)
    player.report("main", .started)
    player.context.isInCatalog = true
    allocation.desiredStatus = "stop"
    allocation.index = 11
    try player.update(allocation)
    player.context.isInCatalog = false
    player.advance()
    #expect(player.take().contains("stop main 5s") == !waits)
    player.wait(.seconds(2))
    #expect(player.take().contains("stop main 5s") == waits)
  }

  @Test func `a check that flaps is reported once, and a restarted agent remembers that`() throws {
    var player = try AllocationPlayer(allocation())
    player.report("main", .started)
    player.report("main", .checked(number: 1, .connected))
    var changes = 0
    for probe in 0..<41 {
      player.machine.isChanged = false
      player.report("main", .checked(number: 1, .answered(status: probe % 2 == 0 ? 500 : 200, body: "hunter2")))
      if player.machine.isChanged { changes += 1 }
    }
    let report = player.machine.report(nodeID: "")
    #expect(changes == 1 && report.failingChecks.map(\.problem) == ["HTTP status 500"])
    #expect(!"\(report)".contains("hunter2"))
    var next = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    next.report("main", .recovered)
    #expect(next.machine.failingChecks == report.failingChecks && next.machine.services.listed.count == 1)
    for _ in 0..<2 { next.report("main", .checked(number: 1, .connected)) }
    #expect(next.status == "running: Tasks are running")
  }

  @Test func `a restarted task has twice the time that it needed before`() {
    var history = CheckHistory()
    history.recordStart(grace: .zero, at: .start)
    #expect(history.isInGrace(at: .start + .seconds(29)))
    history.recordSuccess(at: .start + .seconds(4))
    history.recordStart(grace: .zero, at: .start + .seconds(100))
    #expect(history.isInGrace(at: .start + .seconds(107)))
    #expect(!history.isInGrace(at: .start + .seconds(109)))
  }

  @Test func `after a restart, a failing check is hurried for a while, and reports its new reason`() throws {
    let now = try AllocationPlayer(allocation()).now
    var (history, failure) = (CheckHistory(), FailingCheck())
    history.recordSuccess(at: now.instant)
    for _ in 0..<2 { history.recordFailure(as: .unhealthy, at: now) { failure } }
    #expect(!history.expectsRecovery(at: now.instant))
    history.recordStart(grace: .zero, at: now.instant)
    #expect(history.expectsRecovery(at: now.instant) && !history.expectsRecovery(at: now.instant + .seconds(30)))
    failure.problem = "refused"
    history.recordFailure(as: .starting, at: now) { failure }
    #expect(history.failure?.problem == "refused")
  }

  @Test func `health waits for the checks`() throws {
    var player = try AllocationPlayer(allocation())
    player.report("main", .started)
    player.wait(.seconds(1))
    #expect(player.take() == ["start main", "check 1 10.0.0.5:2000"])
    player.report("main", .checked(number: 1, .answered(status: 500)))
    player.wait(.seconds(20))
    #expect(player.machine.allocation.health?.isHealthy == nil)
    player.report("main", .checked(number: 1, .connected))
    player.wait(.seconds(5))
    #expect(player.machine.allocation.health?.isHealthy == true)
  }

  @Test func `health waits until a failure has ended, and not for one success`() throws {
    var player = try AllocationPlayer(allocation())
    player.report("main", .started)
    player.report("main", .checked(number: 1, .connected))
    for _ in 0..<2 { player.report("main", .checked(number: 1, .failed("refused"))) }
    for isHealthy in [nil, true] {
      player.report("main", .checked(number: 1, .connected))
      player.wait(.seconds(5))
      #expect(player.machine.allocation.health?.isHealthy == isHealthy)
    }
  }

  @Test func `failed checks restart the task under its restart policy`() throws {
    var player = try AllocationPlayer(allocation(limit: 2))
    player.report("main", .started)
    player.report("main", .checked(number: 1, .failed("refused")))
    #expect(player.take() == ["start main"])
    player.report("main", .checked(number: 1, .failed("refused")))
    player.exit("main", 0)
    #expect(player.take() == ["stop main 5s"])
    player.wait(.seconds(3))
    #expect(player.take() == ["start main"])
  }

  @Test(arguments: [("web", false), ("", false), ("logs", true)])
  func `a group's check restarts nothing while its task waits to start`(task: String, restarts: Bool) throws {
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(2), "CheckRestart": ["Limit": 1]]
    let service: Tree = [
      "Name": "web", "Provider": "nomad", "PortLabel": "http", "TaskName": .text(task), "Checks": [check],
    ]
    var allocation = TestAllocation(tasks: [("web", []), ("logs", [])], group: [("Services", [service])])
    allocation.ports = [["Label": "http", "Value": 2000, "HostIP": "10.0.0.5"]]
    var player = try AllocationPlayer(allocation)
    player.report("logs", .started)
    player.report("", .checked(number: 1, .failed("refused")))
    #expect(player.take().contains("stop logs 5s") == restarts)
    guard !restarts else { return }
    player.report("web", .started)
    player.report("", .checked(number: 1, .failed("refused")))
    #expect(player.take() == ["stop web 5s", "stop logs 5s"])
  }

  @Test func `during an update, a service is listed only once it responds`() throws {
    var allocation = allocation()
    allocation.deployment = TestAllocation.id
    allocation.previous = "11111111-474b-6b28-1f65-17cab3dfe365"
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    player.report("main", .checked(number: 1, .failed("refused")))
    #expect(player.machine.services.listed.isEmpty)
    player.report("main", .checked(number: 1, .connected))
    #expect(player.machine.services.listed.count == 1)
  }

  @Test(arguments: [true, false])
  func `a moved service is listed once it responds, or when its time to start is over`(responds: Bool) throws {
    var allocation = allocation()
    allocation.previous = "11111111-474b-6b28-1f65-17cab3dfe365"
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    player.report("main", .checked(number: 1, .failed("refused")))
    #expect(player.machine.services.listed.isEmpty)
    player.open([2000])
    player.wait(.minutes(1))
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now)
    player.report("main", .recovered)
    #expect(player.machine.services.listed.isEmpty)
    if !responds { player.wait(.minutes(5)) }
    player.report("main", .checked(number: 1, responds ? .connected : .failed("refused")))
    #expect(player.machine.services.listed.count == 1)
  }

  @Test func `a Consul service is also in the catalogue, and its script results reach Consul`() throws {
    let service: Tree = ["Name": "web", "Provider": "consul", "Checks": [["Type": "script", "Command": "x"]]]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Services", [service])])]))
    player.report("main", .started)
    player.report("main", .checked(number: 1, .exited(code: 1, output: "slow")))
    #expect(player.machine.services.listed.map(\.name) == ["web"])
    #expect(
      player.machine.services.forConsul(isAwaited: false).first?.results.values == [
        ["Status": "warning", "Output": "slow"]
      ])
  }

  @Test func `an unknown port fails the task`() throws {
    #expect(try AllocationPlayer(allocation(port: "nope")).status == "failed: Failed tasks")
  }
}
