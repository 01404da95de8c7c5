import Base
import JSON
import Templates
import Testing
import Wire
import Workload

@testable import Client

/// The part of a Consul agent that the client sees, as 1.7.3 behaves.
private struct SimulatedConsul {
  var services = JSONObject(), checks = JSONObject()
  var isAway = false
  var discardsOutput = false
  var refusal: Int?
  var writes: [String] = []
  /// How many of the next registrations meet an anti-entropy sync, which puts the former tags back.
  var tagReversals = 0
  /// What the servers list while the agent cannot sync.
  var staleCatalog: JSONObject?
  var catalogFailure: Int?
  var hidesNode = false

  func answer(catalog path: String) -> ConsulMachine.Reply {
    if let catalogFailure { return .failure(status: catalogFailure, "no") }
    let listed = staleCatalog ?? services
    guard path == "services" else { return .success(hidesNode ? .null : ["Services": .object(listed)]) }
    var names = JSONObject()
    for member in listed.members { names[member.value["Name"]?.string ?? ""] = .array([]) }
    return .success(.object(names))
  }

  mutating func probe(_ status: String) {
    for member in checks.members {
      let output: JSONValue = discardsOutput ? "" : "x"
      let service = member.value["ServiceID"] ?? .null
      checks[member.name] = ["ServiceID": service, "Status": .string(status), "Output": output]
    }
  }

  mutating func answer(_ call: ConsulMachine.Call) -> ConsulMachine.Reply {
    if isAway { return .failure(status: 0, "connection refused") }
    guard let body = call.body else {
      let agent: JSONValue = [
        "Config": ["Version": "1.7.3", "Datacenter": "dc1", "NodeName": "one"],
        "DebugConfig": ["DiscardCheckOutput": .bool(discardsOutput)],
      ]
      return .success(call.path == "self" ? agent : .object(call.path == "services" ? services : checks))
    }
    let parts = call.path.split(separator: "/").map(String.init)
    writes.append(parts[0] + " " + parts[1])
    if let refusal { return .failure(status: refusal, "no") }
    switch (parts[0], parts[1]) {
    case ("service", "register"):
      let id = body["ID"]?.string ?? ""
      var stored = body.object ?? JSONObject()
      if tagReversals > 0 {
        tagReversals -= 1
        stored["Tags"] = services[id]?["Tags"]
      }
      services[id] = .object(stored)
      for check in body["Checks"]?.array ?? [] { add(check, id: check["CheckID"], to: body["ID"]) }
    case ("check", "register"): add(body, id: body["ID"], to: body["ServiceID"])
    case ("service", "deregister"):
      services[parts[2]] = .none
      checks.members.removeAll { $0.value["ServiceID"]?.string == parts[2] }
    case ("check", "deregister"): checks[parts[2]] = .none
    default: break
    }
    return .success(.null)
  }

  private mutating func add(_ check: JSONValue, id: JSONValue?, to service: JSONValue?) {
    guard let id = id?.string, checks[id] == .none else { return }
    checks[id] = ["ServiceID": service ?? .null, "Status": check["Status"] ?? "critical"]
  }
}

/// A running allocation with one service, and the `ConsulMachine` between it and a `SimulatedConsul`.
private struct ConsulPlayer {
  var player: AllocationPlayer
  var machine = ConsulMachine(isNamed: true)
  var consul = SimulatedConsul()
  var version = ""
  var lostServices = 0

  static func allocation(
    limit: Int64 = 0, path: String = "/", tag: String = "a", port: String = "80", name: String = "web"
  ) -> TestAllocation {
    let check: Tree = [
      "Name": "up", "Type": "http", "Path": .text(path), "Interval": .seconds(10),
      "CheckRestart": ["Limit": .number(limit)],
    ]
    let service: Tree = [
      "Name": .text(name), "Provider": "consul", "PortLabel": .text(port), "Checks": [check], "Tags": [.text(tag)],
      "EnableTagOverride": true,
    ]
    let migrate: Tree = ["HealthCheck": "checks", "MinHealthyTime": .seconds(2), "HealthyDeadline": .seconds(60)]
    return TestAllocation(tasks: [("main", [("Services", [service])])], group: [("Migrate", migrate)])
  }

  init(limit: Int64 = 0) throws {
    var rules = AllocationRules()
    rules.consul.isConfigured = true
    rules.consul.isEnabled = true
    player = try AllocationPlayer(Self.allocation(limit: limit), rules: rules)
    player.report("main", .started)
    _ = player.take()
  }

  var isHealthy: Bool? { player.machine.allocation.health?.isHealthy }

  /// Passes on what the allocation wants and what Consul says, in no time.
  mutating func exchange(calls: Int = 100) {
    let now = player.now.instant
    let services = player.machine.services
    machine.announce(
      ConsulAnnouncement(services: services.forConsul(isAwaited: true), paused: services.pausedIDs), at: now)
    for _ in 0..<calls {
      while let path = machine.nextCatalogPath(at: now) { machine.handleCatalog(consul.answer(catalog: path), at: now) }
      guard let call = machine.nextCall(at: now) else { break }
      machine.handle(consul.answer(call), at: now)
    }
    for event in machine.takeEvents() {
      if case .statuses(_, let statuses) = event { player.report("", .consulStatuses(statuses)) }
      if case .attributes(let attributes) = event { version = attributes[0].value }
      if case .serviceLost = event { lostServices += 1 }
    }
  }

  mutating func run(seconds: Int) {
    for _ in 0..<seconds {
      exchange()
      player.wait(.seconds(1))
    }
  }
}

@Suite struct ConsulTests {
  @Test func `health waits for Consul's first probe, and the client makes none of its own`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 30)
    #expect(world.isHealthy == nil && world.player.take() == [])
    #expect(world.player.status == "running: Tasks are running")
    world.consul.probe("passing")
    world.run(seconds: 4)
    #expect(world.isHealthy == true && world.consul.writes == ["service register"])
  }

  @Test(arguments: [400, 403]) func `a refusal is one event, and makes the allocation unhealthy`(status: Int) throws {
    var world = try ConsulPlayer()
    world.consul.refusal = status
    world.run(seconds: 2)
    #expect(world.isHealthy == (status == 400 ? false : nil))
    world.run(seconds: 60)
    #expect(world.isHealthy == false && world.consul.writes.count < 15)
    #expect(world.player.events("main").count { $0 == "Consul" } == 1)
    #expect(world.player.status.hasSuffix("but Consul has refused the service \"web\": no (status \(status))"))
    world.consul.refusal = nil
    world.run(seconds: 16)
    world.consul.probe("passing")
    world.run(seconds: 7)
    #expect(world.player.status == "running: Tasks are running")
  }

  @Test func `a Consul that is away makes nothing healthy, restarts nothing, and keeps new services off the node`()
    throws
  {
    var world = try ConsulPlayer(limit: 2)
    world.run(seconds: 2)
    world.consul.probe("critical")
    world.run(seconds: 2)
    world.consul.isAway = true
    world.run(seconds: 60)
    #expect(world.isHealthy == false && world.player.take() == [])
    #expect(world.version == ConsulMachine.unavailable.value)
    world.consul = SimulatedConsul()
    world.run(seconds: 2)
    #expect(world.version == ConsulMachine.substitute.value && world.consul.services.members.count == 1)
  }

  @Test(arguments: [false, true]) func `health waits until the catalogue lists the service`(hidesNode: Bool) throws {
    var world = try ConsulPlayer()
    world.consul.hidesNode = hidesNode
    world.consul.staleCatalog = JSONObject()
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 20)
    #expect(world.isHealthy == nil && world.player.status.hasSuffix("synced the service \"web\" to the catalog"))
    world.consul.staleCatalog = nil
    world.run(seconds: 12)
    #expect(world.isHealthy == true && world.player.status == "running: Tasks are running")
  }

  @Test(arguments: [false, true]) func `a lost service is reported unless Consul was down`(wasDown: Bool) throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    try world.player.update(ConsulPlayer.allocation(name: "other"))
    world.run(seconds: 6)
    world.consul.isAway = wasDown
    world.run(seconds: 6)
    #expect(world.lostServices == 0)
    world.consul = SimulatedConsul()
    world.run(seconds: 12)
    #expect(world.lostServices == (wasDown ? 0 : 1))
    #expect(world.consul.services.members.count == 1)
  }

  @Test func `the former version in the catalogue does not count for an update`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.staleCatalog = world.consul.services
    try world.player.update(ConsulPlayer.allocation(tag: "b"))
    world.run(seconds: 5)
    #expect(world.player.machine.services.registrationProblem?.hasSuffix("to the catalog") == true)
  }

  @Test(arguments: [0, 403, 500])
  func `a catalogue that fails restarts nothing, and one that is forbidden blocks nothing`(status: Int) throws {
    var world = try ConsulPlayer(limit: 2)
    world.consul.catalogFailure = status
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 70)
    #expect(world.isHealthy == (status == 403) && world.player.take() == [])
    #expect(world.player.status.hasSuffix("catalog is not available: no") == (status != 403))
    #expect(world.version == ConsulMachine.substitute.value)
  }

  @Test func `a renamed service keeps its old name until Consul has accepted the new one`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.refusal = 400
    try world.player.update(ConsulPlayer.allocation(name: "site"))
    world.run(seconds: 5)
    #expect(!world.consul.writes.contains("service deregister"))
    world.consul.refusal = nil
    world.run(seconds: 20)
    #expect(world.consul.services.members.map { $0.value["Name"] } == ["site"])
  }

  @Test(arguments: [(10, false), (13, true)])
  func `check_restart counts how long Consul says critical`(seconds: Int, restarts: Bool) throws {
    var world = try ConsulPlayer(limit: 2)
    world.run(seconds: 30)
    world.consul.probe("critical")
    world.run(seconds: seconds)
    world.consul.probe("passing")
    world.run(seconds: 30)
    #expect(world.player.take() == (restarts ? ["stop main 5s"] : []))
  }

  @Test func `a promoted canary gets its tags before the former instance is removed`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.services["former"] = ["Meta": [ConsulService.ownerKey: ""]]
    try world.player.update(ConsulPlayer.allocation(tag: "live"))
    world.exchange()
    #expect(world.consul.writes.dropFirst() == ["service register", "service deregister"])
  }

  @Test(arguments: [true, false])
  func `a stopped instance serves on while canaries on other nodes may lack its tags`(hasCanaryTags: Bool) throws {
    let tags: Tree = hasCanaryTags ? ["new"] : []
    let service: Tree = ["Name": "web", "Provider": "consul", "Tags": ["live"], "CanaryTags": tags]
    var allocation = TestAllocation(tasks: [("main", [("Services", [service])])])
    var player = try AllocationPlayer(allocation)
    player.report("main", .started)
    _ = player.take()
    allocation.desiredStatus = "stop"
    try player.update(allocation)
    player.wait(.seconds(1))
    #expect(player.machine.services.offered.isEmpty != hasCanaryTags)
    player.wait(.seconds(1))
    #expect(player.machine.services.offered.isEmpty && player.take() == ["stop main 5s"])
  }

  @Test(arguments: [false, true])
  func `a new token registers each service once more, with the tags that others have set`(restarts: Bool) throws {
    var world = try ConsulPlayer()
    world.machine.handleNewToken()
    world.run(seconds: 2)
    let id = try #require(world.consul.services.members.first?.name)
    var listed = try #require(world.consul.services[id]?.object)
    listed["Tags"] = ["primary"]
    world.consul.services[id] = .object(listed)
    if restarts { world.machine = ConsulMachine(isNamed: true) }
    world.machine.handleNewToken()
    world.run(seconds: 40)
    #expect(world.consul.writes == ["service register", "service register"])
    #expect(world.consul.services[id]?["Tags"] == ["primary"])
  }

  @Test func `a new token that Consul refuses is tried again after a pause`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.refusal = 403
    world.machine.handleNewToken()
    world.run(seconds: 3)
    #expect(world.consul.writes.count == 2)
    world.consul.refusal = nil
    world.run(seconds: 30)
    #expect(world.consul.writes.count == 3)
  }

  @Test func `a restarted client sends nothing that Consul has, and an update keeps what others have set`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    let id = try #require(world.consul.services.members.first?.name)
    var listed = try #require(world.consul.services[id]?.object)
    listed["Tags"] = ["primary"]
    world.consul.services[id] = .object(listed)
    world.consul.checks["foreign"] = ["ServiceID": .string(id), "Status": "critical"]
    world.consul.probe("passing")
    world.machine = ConsulMachine(isNamed: true)
    world.run(seconds: 30)
    #expect(world.consul.writes == ["service register"])
    try world.player.update(ConsulPlayer.allocation(path: "/other"))
    world.run(seconds: 2)
    #expect(world.consul.writes.dropFirst() == ["check register", "check deregister"])
    #expect(world.player.machine.services.problem != nil)
    #expect(world.consul.services[id]?["Tags"] == ["primary"] && world.consul.checks["foreign"] != .none)
    try world.player.update(ConsulPlayer.allocation(path: "/other", tag: "b"))
    world.run(seconds: 2)
    #expect(world.consul.services[id]?["Tags"] == ["b"])
  }

  @Test(arguments: ["passing", "warning", "critical"])
  func `a changed check begins with the status of its instance, which proves nothing`(status: String) throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe(status)
    world.run(seconds: 2)
    try world.player.update(ConsulPlayer.allocation(path: "/other"))
    world.run(seconds: 5)
    #expect(world.consul.checks.members.map { $0.value["Status"] } == [.string(status)])
    #expect(world.player.machine.services.problem != nil)
    world.consul.probe("passing")
    world.run(seconds: 6)
    #expect(world.player.machine.services.problem == nil)
  }

  @Test func `the status that a changed check began with proves nothing to the next agent either`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 2)
    try world.player.update(ConsulPlayer.allocation(path: "/other"))
    world.run(seconds: 2)
    world.machine = ConsulMachine(isNamed: true)
    world.run(seconds: 30)
    #expect(world.player.machine.services.problem != nil)
  }

  @Test func `where Consul discards output, a result shows by a change or when its time has come`() throws {
    var world = try ConsulPlayer(limit: 2)
    world.consul.discardsOutput = true
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 4)
    #expect(world.isHealthy == true)
    try world.player.update(ConsulPlayer.allocation(limit: 2, path: "/other"))
    world.run(seconds: 10)
    #expect(world.player.machine.services.problem != nil)
    world.run(seconds: 5)
    #expect(world.player.machine.services.problem == nil)
    world.consul.probe("critical")
    world.run(seconds: 15)
    #expect(world.player.take() == ["stop main 5s"])
  }

  @Test(arguments: ["passing", "critical"])
  func `a service that gets another ID is registered before it is removed, and keeps its status`(status: String) throws
  {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe(status)
    world.run(seconds: 2)
    try world.player.update(ConsulPlayer.allocation(port: "81"))
    world.run(seconds: 5)
    #expect(world.consul.writes.dropFirst() == ["service register", "service deregister"])
    #expect(world.consul.checks.members.map { $0.value["Status"] } == [.string(status)])
    #expect(world.player.machine.services.problem != nil)
  }

  @Test(arguments: [1, 100])
  func `a service that moves takes what others have set during or after the last round`(calls: Int) throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.exchange(calls: calls)
    let prefix = ConsulStatus.Exclusion.maintenancePrefix
    let former = try #require(world.consul.services.members.first?.name)
    var listed = try #require(world.consul.services[former]?.object)
    listed["Tags"] = ["primary"]
    world.consul.services[former] = .object(listed)
    world.consul.checks[prefix + former] = ["ServiceID": .string(former), "Status": "critical"]
    try world.player.update(ConsulPlayer.allocation(port: "81"))
    world.exchange()
    #expect(world.consul.writes.dropFirst() == ["service register", "service deregister"])
    let moved = try #require(world.consul.services.members.first)
    #expect(moved.value["Tags"] == ["primary"])
    #expect(world.consul.checks[prefix + moved.name]?["Status"] == "critical")
  }

  @Test(arguments: [0, 1, 100])
  func `a restart waits for a result of the new run, however slow Consul is`(calls: Int) throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 4)
    world.exchange()
    let now = world.player.now
    let probation = RestartProbation(of: world.player.machine.services, stopping: .zero, at: now.instant)
    var directives: [TaskDirective] = []
    _ = world.player.machine.restart("main", reason: "", at: now, into: &directives)
    world.player.exit("main", 0)
    world.exchange(calls: calls)
    world.player.wait(.milliseconds(900))
    world.player.report("main", .started)
    world.run(seconds: 5)
    #expect(world.consul.writes.dropFirst() == ["service deregister", "service register"])
    #expect(probation.awaitedChecks(in: world.player.machine.services).count == 1)
    world.consul.probe("passing")
    world.run(seconds: 2)
    #expect(probation.awaitedChecks(in: world.player.machine.services).isEmpty)
  }

  @Test func `a service whose task has ended hands nothing to another task's service of its name`() throws {
    let check: Tree = ["Name": "up", "Type": "tcp", "Interval": .seconds(10)]
    let service: Tree = ["Name": "web", "Provider": "consul", "PortLabel": "80", "Checks": [check]]
    var world = try ConsulPlayer()
    let tasks: [(String, [(String, Tree)])] = ["main", "late"].map { ($0, [("Services", [service])]) }
    world.player = try AllocationPlayer(TestAllocation(tasks: tasks), rules: world.player.machine.rules)
    world.player.report("main", .started)
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.run(seconds: 2)
    world.player.exit("main", 0)
    world.player.report("late", .started)
    world.run(seconds: 1)
    #expect(world.consul.writes.dropFirst() == ["service deregister", "service register"])
    #expect(world.consul.checks.members.map { $0.value["Status"] } == ["critical"])
  }

  @Test func `new tags replace overridden ones, also if the agent restarts before Consul has them`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    try world.player.update(ConsulPlayer.allocation(tag: "b"))
    world.machine = ConsulMachine(isNamed: true)
    world.run(seconds: 2)
    #expect(world.consul.services.members.map { $0.value["Tags"] } == [["b"]])
  }

  @Test(arguments: [(0, 1, "b"), (1, 2, "b"), (100, 3, "a")])
  func `new tags that Consul undoes are sent again, but not for ever`(reversals: Int, writes: Int, tag: String) throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.tagReversals = reversals
    world.consul.writes = []
    try world.player.update(ConsulPlayer.allocation(tag: "b"))
    world.run(seconds: 30)
    #expect(world.consul.services.members.map { $0.value["Tags"] } == [[.string(tag)]])
    #expect(world.consul.writes.count { $0 == "service register" } == writes)
  }

  @Test(arguments: [true, false])
  func `only the client's own services are removed, and only once their allocation has decided`(isDecided: Bool) throws
  {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.services["other"] = ["Meta": [ConsulService.ownerKey: "another node"]]
    var machine = ConsulMachine(isNamed: true)
    machine.announce(ConsulAnnouncement(undecided: isDecided ? [] : [world.player.machine.id]), at: .start)
    while let call = machine.nextCall(at: .start) { machine.handle(world.consul.answer(call), at: .start) }
    #expect(world.consul.services.members.count == (isDecided ? 1 : 2) && world.consul.services["other"] != .none)
  }

  @Test(arguments: [("here", 0), ("elsewhere", 1), ("", 1)])
  func `a client with a new node ID removes the services that it had before`(installation: String, left: Int) throws {
    var world = try ConsulPlayer()
    var host = TaskHost()
    host.installation = "here"
    let mark = try #require(ConsulService.installationMark(of: host))
    world.consul.services["old"] = [
      "Meta": [ConsulService.ownerKey: "former", ConsulService.installationKey: .string(mark)]
    ]
    world.consul.services["foreign"] = ["Meta": [:]]
    host.installation = installation
    let wanted = ConsulAnnouncement(nodeID: "new", installationMark: ConsulService.installationMark(of: host))
    world.machine.announce(wanted, at: .start)
    while let call = world.machine.nextCall(at: .start) { world.machine.handle(world.consul.answer(call), at: .start) }
    #expect(world.consul.services.members.count == left + 1 && world.consul.services["foreign"] != .none)
  }

  @Test(arguments: [
    ("_service_maintenance:x", true, "the instance is in maintenance"),
    ("_node_maintenance", false, "its node is in maintenance"),
    ("theirs", true, "the check \"disk\", which is not the job's, is critical"),
    ("theirs", false, "the check \"disk\" of its node is critical"),
  ])
  func `a new instance that others keep out of service is not healthy`(id: String, isOfService: Bool, why: String)
    throws
  {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe("passing")
    let service = try #require(world.consul.services.members.first?.name)
    world.consul.checks[id] = ["ServiceID": .string(isOfService ? service : ""), "Name": "disk", "Status": "critical"]
    world.run(seconds: 20)
    #expect(world.isHealthy == nil && world.player.take() == [])
    #expect(world.player.status.hasSuffix("Consul sends the service \"web\" no traffic: \(why)"))
    world.consul.checks[id] = .none
    world.run(seconds: 12)
    #expect(world.isHealthy == true && world.player.status == "running: Tasks are running")
  }

  @Test func `maintenance fails no update in place, and other services' checks do not count`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    world.consul.probe("passing")
    world.consul.checks["theirs"] = ["ServiceID": "other", "Status": "critical"]
    world.consul.checks["mild"] = ["ServiceID": "", "Status": "warning"]
    world.run(seconds: 10)
    #expect(world.isHealthy == true && world.player.status == "running: Tasks are running")
    world.consul.checks["_node_maintenance"] = ["ServiceID": "", "Status": "critical"]
    world.run(seconds: 12)
    var allocation = ConsulPlayer.allocation()
    allocation.deployment = "11111111-1111-4111-8111-111111111111"
    allocation.index += 1
    try world.player.update(allocation)
    #expect(world.isHealthy == nil)
    world.run(seconds: 5)
    #expect(world.isHealthy == true && world.player.status.hasSuffix("its node is in maintenance"))
  }

  @Test func `a task is stopped only when Consul has let go of its service`() throws {
    var world = try ConsulPlayer()
    world.run(seconds: 2)
    var allocation = ConsulPlayer.allocation()
    allocation.desiredStatus = "stop"
    try world.player.update(allocation)
    #expect(world.player.take() == [])
    world.run(seconds: 1)
    #expect(world.player.take() == ["stop main 5s"] && world.consul.services.members.isEmpty)
  }

  @Test func `an allocation that has used Consul goes on with it after a restart without Consul`() throws {
    var host = TaskHost()
    host.rules.consul.isEnabled = true
    let block: Tree = ["DestPath": "f", "EmbeddedTmpl": "{{len (service `db`)}}"]
    var player = try AllocationPlayer(TestAllocation(tasks: [("main", [("Templates", [block])])]), rules: host.rules)
    #expect(player.machine.templates["main"]?.queries.map(\.kind) == [.service])
    var found = host
    found.attributes[ConsulMachine.datacenterAttribute] = "dc1"
    player.context = AllocationMachine.Context(
      host: found, hasServerAnswered: true, lastContact: .start, isUnblocked: true)
    player.advance()
    player = try AllocationPlayer(restoring: player.machine.encoded(), at: player.now, host: host)
    #expect(player.machine.templates["main"]?.queries.map(\.kind) == [.consul])
  }

  @Test func `without Consul, an event names the keys that do nothing`() throws {
    var player = try AllocationPlayer(ConsulPlayer.allocation())
    player.report("main", .started)
    #expect(player.messages("main").contains { $0.hasSuffix("have no effect: enable_tag_override") })
  }
}
