import Archive
import Base
import Crypto
import JSON
import JobRules
import RPC
import Raft
import Server
import State
import Testing
import Wire
import Workload

/// A job from its registration to its end, as the command and a client agent drive it.
@Suite struct JobLifeTests {
  private static let nodeID = "11111111-2222-4333-8444-555555555555"

  private static func job(_ count: Int64 = 1, memory: Int64 = 64, id: String = "web", priority: Int64 = 50)
    -> JSONObject
  {
    [
      "ID": .string(id), "Name": .string(id), "Priority": .integer(priority), "Type": "service", "Datacenters": ["dc1"],
      "TaskGroups": [
        [
          "Name": "g", "Count": .integer(count),
          "Tasks": [
            [
              "Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"],
              "Resources": ["CPU": 100, "MemoryMB": .integer(memory)],
            ]
          ],
        ]
      ],
    ]
  }

  private static func register(_ server: LoneServer, addresses: [JSONValue] = [], devices: [JSONValue] = []) throws {
    let networks: JSONValue = [["Mode": "host", "Addresses": .array(addresses)]]
    let node: JSONObject = [
      "ID": .string(nodeID), "SecretID": "99999999-2222-4333-8444-555555555555", "Name": "box", "Datacenter": "dc1",
      "Status": "ready", "Attributes": ["kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "1.6.0"],
      "Drivers": ["raw_exec": ["Detected": true, "Healthy": true]],
      "NodeResources": [
        "Cpu": ["CpuShares": 4000, "TotalCpuCores": 4], "Memory": ["MemoryMB": 1000], "Disk": ["DiskMB": 10000],
        "NodeNetworks": addresses.isEmpty ? .null : networks, "Devices": .array(devices),
      ],
    ]
    _ = try server.call(.nodeRegister, ["Node": .object(node)])
  }

  private static func report(_ server: LoneServer, _ id: AllocationID, _ status: String) throws {
    let task: JSONValue = [
      "t": ["State": .string(status == "running" ? "running" : "dead"), "Failed": .bool(status == "failed")]
    ]
    _ = try server.call(
      .nodeUpdateAllocation,
      [
        "Alloc": [
          [
            "ID": .string("\(id)"), "NodeID": .string(nodeID), "ClientStatus": .string(status), "TaskStates": task,
          ]
        ]
      ])
  }

  private static func running(_ id: String, _ server: LoneServer) -> Int {
    server.state.allocations(of: JobKey(id: id)).count { !$0.isTerminal }
  }

  @Test(arguments: [1, 2, 256]) func `jobs planned together do not take the same capacity`(perWrite: Int) throws {
    let server = try LoneServer { $0.allocationsPerWrite = perWrite }
    try Self.register(server)
    let ids = ["a", "b", "c", "d", "e"]
    try server.withBusyPlanner {
      for id in ids { _ = try server.call(.jobRegister, ["Job": .object(Self.job(3, memory: 100, id: id))]) }
    }
    #expect(ids.map { Self.running($0, server) } == [3, 3, 3, 1, 0])
    server.state.forEachEvaluation { #expect($0.status != .pending) }
  }

  @Test func `jobs that wait together do not evict the same allocation`() throws {
    let server = try LoneServer { $0.scheduler = SchedulerConfiguration(preempting: ["service"]) }
    try Self.register(server)
    try server.withBusyPlanner {
      for (id, priority) in [("low", 10), ("a", 90), ("b", 90)] as [(String, Int64)] {
        _ = try server.call(.jobRegister, ["Job": .object(Self.job(memory: 900, id: id, priority: priority))])
      }
    }
    #expect(["low", "a", "b"].map { Self.running($0, server) } == [0, 1, 0])
  }

  @Test(arguments: ["service", "system"]) func `a plan warns of preemption`(type: String) throws {
    let server = try LoneServer { $0.scheduler = SchedulerConfiguration(preempting: ["service", "system"]) }
    try Self.register(server)
    var job = Self.job(memory: 900, id: "high", priority: 90)
    job["Type"] = .string(type)
    func warnings() throws -> String { try server.call(.jobPlan, ["Job": .object(job)])["Warnings"]?.string ?? "" }
    #expect(try !warnings().contains("preempt"))
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(memory: 900, id: "low", priority: 10))])
    server.pass(.seconds(1))
    #expect(try warnings().contains("would preempt 1 of"))
  }

  @Test(arguments: [false, true]) func `services are removed with their allocation`(isNodeLost: Bool) throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    server.pass(.seconds(1))
    let id = try #require(server.state.allocations(of: JobKey(id: "web")).first?.id)
    let service: JSONValue = [
      "ID": "1", "ServiceName": "web", "Namespace": "default", "JobID": "web", "AllocID": .string("\(id)"),
      "NodeID": .string(Self.nodeID), "Tags": ["traefik.enable=true"],
    ]
    _ = try server.call(.serviceRegistrationUpsert, ["Services": [service]])
    let query: JSONObject = ["ServiceName": "web", "Filter": #"Tags contains "traefik.enable=true""#]
    #expect(try server.call(.serviceRegistrationGetService, query)["Services"]?.array?.count == 1)
    if isNodeLost { server.pass(.minutes(2)) } else { try Self.report(server, id, "failed") }
    _ = try server.call(.serviceRegistrationUpsert, ["Services": [service]])
    #expect(server.state.services.isEmpty)
  }

  @Test func `a node registers no service with another allocation's ID, a huge name or too many tags`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    server.pass(.seconds(1))
    let id = try #require(server.state.allocations(of: JobKey(id: "web")).first?.id)
    func register(with field: String, _ value: JSONValue) throws {
      var service: JSONObject = [
        "ID": .string("_nomad-task-\(id)-web"), "ServiceName": "web", "Namespace": "default", "JobID": "web",
        "AllocID": .string("\(id)"), "NodeID": .string(Self.nodeID),
      ]
      service[field] = value
      _ = try server.call(.serviceRegistrationUpsert, ["Services": [.object(service)]])
    }
    let refused: [(field: String, value: JSONValue)] = [
      ("ID", "_nomad-task-another"), ("ServiceName", .string(String(repeating: "a", count: 256))),
      ("Tags", .array(Array(repeating: "tag", count: 1025))),
    ]
    for (field, value) in refused { #expect(throws: (any Error).self) { try register(with: field, value) } }
    #expect(server.state.services.isEmpty)
    try register(with: "Tags", ["tag"])
    #expect(!server.state.services.isEmpty)
  }

  @Test func `a job is placed, runs, and is stopped`() throws {
    let server = try LoneServer()
    try Self.register(server)
    let answer = try server.call(.jobRegister, ["Job": .object(Self.job(2))])
    let evaluationID = try #require(EvaluationID(answer["EvalID"]?.string ?? ""))
    server.pass(.seconds(1))
    let evaluation = try #require(server.state.evaluation(evaluationID))
    #expect(evaluation.status == .complete && evaluation.failedGroups.isEmpty)
    let key = JobKey(id: "web")
    let allocations = server.state.allocations(of: key)
    #expect(allocations.count == 2 && allocations.allSatisfy { $0.evaluationID == evaluationID })
    #expect(server.state.job(key)?.status == "running")

    let list = try server.call(
      .nodeGetClientAllocations,
      ["NodeID": .string(Self.nodeID), "SecretID": "99999999-2222-4333-8444-555555555555"])
    #expect(list["Allocs"]?.object?.members.count == 2)
    let whole = try server.call(.allocationGetAllocations, ["AllocIDs": [.string("\(allocations[0].id)")]])
    #expect(whole["Allocs"]?.array?.first?["Job"]?["ID"] == "web")

    for allocation in allocations { try Self.report(server, allocation.id, "running") }
    #expect(server.state.summary(of: key)?.groups["g"]?.running == 2)
    _ = try server.call(.jobDeregister, ["JobID": "web"])
    server.pass(.seconds(1))
    #expect(server.state.allocations(of: key).allSatisfy { $0.desiredStatus == .stop })
    for allocation in allocations { try Self.report(server, allocation.id, "complete") }
    #expect(server.state.job(key)?.status == "dead")
  }

  @Test func `a job that does not fit waits, reports why, and is placed when there is room`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(2, memory: 600))])
    server.pass(.seconds(1))
    let key = JobKey(id: "web")
    let blocked = server.state.evaluations(of: key).filter { $0.status == .blocked }
    #expect(blocked.count == 1 && server.state.allocations(of: key).count == 1)
    let plan = try server.call(.jobPlan, ["Job": .object(Self.job(3, memory: 600)), "Diff": true])
    let reason = plan["FailedTGAllocs"]?["g"]?["Reason"]?.string ?? ""
    #expect(reason.contains("600 MB") && reason.contains("box"), "\(reason)")

    let allocation = try #require(server.state.allocations(of: key).first)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(1, memory: 100))])
    server.pass(.seconds(1))
    #expect(server.state.evaluations(of: key).allSatisfy { $0.status != .blocked })
    #expect(server.state.allocation(allocation.id)?.desiredStatus == .stop)
  }

  @Test(arguments: ["web", "web/periodic-reports"])
  func `a periodic job is launched repeatedly`(id: String) throws {
    let server = try LoneServer()
    try Self.register(server)
    var job = Self.job(id: id)
    job.members += [
      .init(name: "Periodic", value: ["Enabled": true, "Specs": ["* * * * *"], "SpecType": "cron", "TimeZone": "UTC"])
    ]
    job.members.removeAll { $0.name == "Type" }
    job.members.append(.init(name: "Type", value: "batch"))
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    server.pass(.minutes(3) + .seconds(1))
    var children = 0
    server.state.forEachJob { if $0.parentKey == JobKey(id: id) { children += 1 } }
    #expect(children == 3)
    // An hour of missed launches results in a single launch.
    server.sleep(.hours(1))
    server.pass(.seconds(10))
    #expect(server.state.summary(of: JobKey(id: id)).map { $0.children.pending + $0.children.running } == 4)
  }

  @Test(arguments: [false, true])
  func `a restore does not repeat a launch that was made after the backup`(isClockSlow: Bool) throws {
    let server = try LoneServer()
    var job = Self.job()
    job.members.removeAll { $0.name == "Type" }
    job.members += [
      .init(name: "Type", value: "batch"),
      .init(name: "Periodic", value: ["Enabled": true, "Specs": ["0 * * * *"], "SpecType": "cron", "TimeZone": "UTC"]),
    ]
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    func launches(afterSleeping time: Interval) -> Int {
      server.sleep(time)
      server.pass(.seconds(5))
      return server.state.children(of: JobKey(id: "web")).count
    }
    let start = server.open(.operatorSnapshotSave, [:], as: "").start
    let saved = Array(server.streamed[start...])
    var reader = MessagePackReader(saved.bytes)
    try reader.skip()
    var upload: [UInt8] = []
    StreamChunk.encode(Array(saved[reader.offset...]), isLast: true, into: &upload)
    #expect(launches(afterSleeping: .hours(1)) == 1)

    let restoredAt = server.now.wall
    let stream = server.open(.operatorSnapshotRestore, [:], as: "").stream
    server.drive { $0.sendStream(stream, upload, at: $1, effects: &$2) }
    #expect(launches(afterSleeping: .zero) == 0)
    if isClockSlow {
      // The hour that a correction of the clock passes over has gone by for the servers that were lost.
      server.stepClock(by: .minutes(90))
      #expect(launches(afterSleeping: .minutes(2)) == 0)
    }
    // The state itself says so, for the next leader. Launches that are missed from here on are made up for.
    #expect(try #require(server.state.lastLaunch(of: JobKey(id: "web"))).wall >= restoredAt)
    #expect(launches(afterSleeping: .hours(1)) == 1)
  }

  @Test func `a job's dispatch rules are stored as written`() throws {
    let server = try LoneServer()
    var job = Self.job()
    job.members.removeAll { $0.name == "Type" }
    job.members += [
      .init(name: "Type", value: "batch"),
      .init(name: "ParameterizedJob", value: ["Payload": "required", "MetaRequired": ["x"]]),
    ]
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    let dispatch = try server.call(
      .jobDispatch, ["JobID": "web", "Payload": .string(Base64.encode(Array("hello".utf8).bytes)), "Meta": ["x": "1"]])
    let child = try #require(dispatch["DispatchedJobID"]?.string)
    #expect(server.state.job(JobKey(id: child)) != nil)
    for _ in 0..<2 {
      _ = try server.call(
        .jobDispatch, ["JobID": "web", "Payload": "aGk=", "Meta": ["x": "1"], "IdempotencyToken": "a"])
    }
    #expect(server.state.children(of: JobKey(id: "web")).count == 2)
  }

  @Test func `a version that crashes replaces no more allocations`() throws {
    let server = try LoneServer()
    let key = JobKey(id: "web")
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(3))])
    for one in server.state.allocations(of: key) { try Self.report(server, one.id, "running") }
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(3, memory: 65))])
    let new = try #require(server.state.allocations(of: key).first { $0.job?.version == 1 })
    try Self.report(server, new.id, "failed")
    server.pass(.seconds(1))
    #expect(server.state.allocations(of: key).count { $0.job?.version == 0 && !$0.isTerminal } == 2)
  }

  @Test func `evaluating a node evaluates its jobs`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    #expect(try server.call(.nodeEvaluate, ["NodeID": .string(Self.nodeID)])["EvalIDs"]?.array?.count == 1)
  }

  @Test func `a filter cannot guess the secret of a node`() throws {
    let server = try LoneServer()
    try Self.register(server)
    #expect(try server.call(.nodeList, ["Filter": "Name == box and SecretID is empty"])["Nodes"]?.array?.count == 1)
  }

  @Test func `a refused job gets an explanation`() throws {
    let server = try LoneServer()
    var job = Self.job()
    job.members.removeAll { $0.name == "TaskGroups" }
    #expect(throws: RPCErrorMessage.self) { _ = try server.call(.jobRegister, ["Job": .object(job)]) }
  }

  @Test func `a stopped job is collected only after its allocations are terminal`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    _ = try server.call(.jobDeregister, ["JobID": "web"])
    _ = try server.call(.systemGarbageCollect, [:])
    let key = JobKey(id: "web")
    try Self.report(server, try #require(server.state.allocations(of: key).first).id, "complete")
    server.sleep(.hours(2))
    server.pass(.seconds(1))
    #expect(server.state.job(key) != nil && server.state.allocations(of: key).isEmpty)
    server.sleep(.hours(3))
    server.pass(.seconds(1))
    #expect(server.state.job(key) == nil && server.state.evaluations(of: key).isEmpty)
  }

  @Test func `the last run of a periodic job is not collected if it has failed`() throws {
    let server = try LoneServer()
    try Self.register(server)
    let web = JobKey(id: "web")
    let job: JSONObject = ["Type": "batch", "Periodic": ["Specs": ["0 3 1 1 *"]]]
    _ = try server.call(.jobRegister, registration("web", job, group: ["ReschedulePolicy": ["Attempts": 0]]))
    for (status, kept) in [("failed", 1), ("failed", 1), ("complete", 0)] {
      _ = try server.call(.periodicForce, ["JobID": "web"])
      server.pass(.seconds(2))
      let run = try #require(server.state.children(of: web).last)
      try Self.report(server, #require(server.state.allocations(of: run.key).first).id, status)
      server.pass(.seconds(2))
      _ = try server.call(.systemGarbageCollect, [:])
      server.pass(.seconds(2))
      #expect(server.state.children(of: web).count == kept)
    }
  }

  @Test func `finished work of a running batch job is not collected and run again`() throws {
    let server = try LoneServer()
    try Self.register(server)
    var job = Self.job(2)
    job.members.removeAll { $0.name == "Type" }
    job.members.append(.init(name: "Type", value: "batch"))
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    let ids = server.state.allocations(of: JobKey(id: "web")).map(\.id)
    try Self.report(server, try #require(ids.first), "complete")
    _ = try server.call(.systemGarbageCollect, [:])
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    #expect(server.state.allocations(of: JobKey(id: "web")).map(\.id) == ids)
  }

  @Test(arguments: [true, false])
  func `finished sysbatch work of an older version is collected only once it is replaced`(isInPlace: Bool) throws {
    let server = try LoneServer()
    let web = JobKey(id: "web")
    try Self.register(server)
    // The second group keeps the job running.
    let tasks: JSONValue = [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]]
    let groups: JSONValue = [["Name": "short", "Tasks": tasks], ["Name": "long", "Tasks": tasks]]
    var job: JSONObject = ["Type": "sysbatch", "TaskGroups": groups]
    _ = try server.call(.jobRegister, registration("web", job))
    let finished = try #require(server.state.allocations(of: web).first { $0.groupName == "short" }).id
    try Self.report(server, finished, "complete")
    job["Priority"] = .integer(51)
    if !isInPlace { job["Meta"] = .object(["new": "yes"]) }
    _ = try server.call(.jobRegister, registration("web", job))
    _ = try server.call(.systemGarbageCollect, [:])
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    let ids = server.state.allocations(of: web).filter { $0.groupName == "short" }.map(\.id)
    #expect(ids.count == 1)
    #expect(ids.contains(finished) == isInPlace)
  }

  @Test(arguments: [true, false]) func `lost sysbatch work is complete only if it has finished`(isKilled: Bool) throws {
    let server = try LoneServer()
    try Self.register(server)
    var job = Self.job()
    job["Type"] = .string("sysbatch")
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    let id = try #require(server.state.allocations(of: JobKey(id: "web")).first).id
    try Self.report(server, id, "running")
    _ = try server.call(.nodeUpdateStatus, ["NodeID": .string(Self.nodeID), "Status": "down"])
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    try Self.register(server)
    let tasks: JSONValue = ["t": ["State": "dead", "Events": [["Type": .string(isKilled ? "Killing" : "Terminated")]]]]
    let report: JSONValue = ["ID": .string("\(id)"), "ClientStatus": "complete", "TaskStates": tasks]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
    let expected: ClientStatus = isKilled ? .lost : .complete
    #expect(server.state.allocation(id)?.clientStatus == expected)
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    #expect(Self.running("web", server) == (isKilled ? 1 : 0))
  }

  @Test(arguments: [true, false])
  func `a killed poststart task leaves sysbatch work lost unless it is a sidecar`(isSidecar: Bool) throws {
    let server = try LoneServer()
    try Self.register(server)
    let main: JSONObject = ["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]
    var follower = main
    follower["Name"] = .string("after")
    follower["Lifecycle"] = .object(["Hook": "poststart", "Sidecar": .bool(isSidecar)])
    var job = Self.job()
    job["Type"] = .string("sysbatch")
    job["TaskGroups"] = .array([["Name": "g", "Count": 1, "Tasks": [.object(main), .object(follower)]]])
    _ = try server.call(.jobRegister, ["Job": .object(job)])
    let id = try #require(server.state.allocations(of: JobKey(id: "web")).first).id
    try Self.report(server, id, "running")
    _ = try server.call(.nodeUpdateStatus, ["NodeID": .string(Self.nodeID), "Status": "down"])
    _ = try server.call(.jobEvaluate, ["JobID": "web"])
    try Self.register(server)
    let tasks: JSONValue = [
      "t": ["State": "dead", "Events": [["Type": "Terminated"]]],
      "after": ["State": "dead", "Events": [["Type": "Killing"]]],
    ]
    let report: JSONValue = ["ID": .string("\(id)"), "ClientStatus": "complete", "TaskStates": tasks]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
    let expected: ClientStatus = isSidecar ? .complete : .lost
    #expect(server.state.allocation(id)?.clientStatus == expected)
  }

  @Test func `a redacted snapshot is refused and leaves the jobs alone`() throws {
    let server = try LoneServer()
    var key = WrappedRootKey()
    key.metadata.id = "ffffffff-2222-4333-8444-555555555555 [REDACTED]"
    let rootKeyRecord: UInt8 = 30
    let state = try server.snapshotRecords() + [rootKeyRecord] + key.packed
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    #expect(try server.restore(records: state).contains("the snapshot is redacted"))
    #expect(server.state.job(JobKey(id: "web")) != nil)
  }

  @Test func `a node cannot register resources that make placements costly`() throws {
    let server = try LoneServer()
    let long = JSONValue.string(String(repeating: "a", count: 1025))
    let lists = (1...9).map { port -> JSONValue in ["Alias": "default", "ReservedPorts": .string("\(port)")] }
    #expect(throws: (any Error).self) { try Self.register(server, addresses: [["Address": long]]) }
    #expect(throws: (any Error).self) { try Self.register(server, devices: [["Name": long]]) }
    #expect(throws: (any Error).self) { try Self.register(server, addresses: lists) }
    try Self.register(server, addresses: Array(lists.dropLast()), devices: [["Name": "card"]])
  }

  @Test func `a port is found among thousands of addresses that reserve all others`() throws {
    let server = try LoneServer()
    let full: JSONValue = ["Alias": "default", "ReservedPorts": "1-65535"]
    let last: JSONValue = ["Alias": "default", "Address": "10.0.0.2", "ReservedPorts": "1-31999"]
    try Self.register(server, addresses: Array(repeating: full, count: 2000) + [last])
    let tasks: JSONValue = [["Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"]]]
    let networks: JSONValue = [["DynamicPorts": [["Label": "http"]]]]
    let groups: JSONValue = [["Name": "g", "Count": 2, "Networks": networks, "Tasks": tasks]]
    _ = try server.call(.jobRegister, registration("web", ["TaskGroups": groups]))
    let ports = server.state.allocations(of: JobKey(id: "web")).flatMap { $0.claim.ports }
    #expect(ports.map { "\($0.address):\($0.number)" } == ["10.0.0.2:32000"])
  }

  @Test func `an allocation has the totals that Nomad's command reads`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job())])
    let allocation = try server.call(.nodeGetAllocations, ["NodeID": .string(Self.nodeID)])["Allocs"]?.array?.first
    #expect(allocation?["Resources"]?["MemoryMB"]?.integer == 64)
    #expect(allocation?["Resources"]?["DiskMB"]?.integer == 300)
    #expect(allocation?["TaskResources"]?["t"]?["CPU"]?.integer == 100)
  }

  @Test func `a large plan is split with its stops first`() {
    var random = RandomSource(seed: 1)
    var plan = PlanResult()
    plan.stopped = (0..<3).map { _ in PlanResult.AllocationStop(AllocationID(using: &random)) }
    plan.updated = (0..<2).map { _ in
      Allocation(id: AllocationID(using: &random), resources: AllocatedResources(), metric: PlacementMetric())
    }
    #expect(
      plan.split(allocationsEach: 2) { [$0.stopped.count, $0.updated.count] } == [[2, 0], [1, 1], [0, 1]])
  }

  @Test func `the state survives a snapshot`() throws {
    let server = try LoneServer()
    try Self.register(server)
    _ = try server.call(.jobRegister, ["Job": .object(Self.job(3))])
    server.pass(.seconds(1))
    for allocation in server.state.allocations(of: JobKey(id: "web")) {
      try Self.report(server, allocation.id, "running")
    }
    let state = server.state
    let restored = try StateStore(snapshot: state.encodedSnapshot().bytes, index: state.lastIndex)
    #expect(restored == state && restored.digest() == state.digest())
  }
}
