import Base
import JSON
import State
import Testing
import Wire
import Workload

/// Large jobs are drafted off the loop, while the state goes on changing.
@Suite struct LargeJobTests {
  private let server: LoneServer
  private let large: JSONObject = ["Meta": ["text": .string(String(repeating: "x", count: 100_000))]]
  private var web: Job? { server.state.job(JobKey(namespace: "default", id: "web")) }

  init() throws { server = try LoneServer() }

  @Test func `a draft is made again when its job has changed`() throws {
    var creating = registration("web", large)
    creating["EnforceIndex"] = true
    let call = try server.withSlowDrafts {
      let call = server.send(.jobRegister, creating)
      _ = try server.call(.jobRegister, registration("web"))
      return call
    }
    let error = #expect(throws: (any Error).self) { try server.answer(to: call) }
    #expect("\(error as Any)".contains("job already exists"))
    #expect(web?.version == 0)
  }

  @Test func `a draft is made again when its pool is gone`() throws {
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "ops"]]])
    var job = large
    job["NodePool"] = "ops"
    let call = try server.withSlowDrafts {
      let call = server.send(.jobRegister, registration("web", job))
      _ = try server.call(.nodePoolDeleteNodePools, ["Names": ["ops"]])
      return call
    }
    #expect(throws: (any Error).self) { try server.answer(to: call) }
    #expect(web == nil)
  }

  @Test(arguments: [RPCMethod.jobRegister, .jobPlan, .jobValidate])
  func `a draft is refused when its caller has lost the namespace`(method: RPCMethod) throws {
    let secured = try LoneServer.withACLs()
    let kept = try secured.policy(#"namespace "other" { policy = "write" }"#)
    let lost = try secured.policy(#"namespace "default" { policy = "write" }"#)
    var request = registration("web", large)
    request["AuthToken"] = .string(try secured.token(policies: [kept, lost]))
    let call = try secured.withSlowDrafts {
      let call = secured.send(method, request)
      _ = try secured.call(.aclDeletePolicies, ["Names": [.string(lost)]])
      return call
    }
    let error = #expect(throws: (any Error).self) { try secured.answer(to: call) }
    #expect("\(error as Any)".contains("Permission denied"))
    #expect(secured.state.job(JobKey(id: "web")) == nil)
  }

  @Test func `large changes at the same moment follow each other`() throws {
    let answers = server.together(
      (1...3).map { (.jobRegister, registration("web", large, group: ["Count": .integer($0)])) })
    for answer in answers { _ = try answer.get() }
    #expect(web?.version == 2)
  }

  @Test(arguments: [false, true]) func `a large periodic job is launched off the loop`(isStopped: Bool) throws {
    var job = large
    job["Periodic"] = ["Specs": ["* * * * *"]]
    _ = try server.call(.jobRegister, registration("web", job))
    try server.withSlowDrafts {
      server.pass(.minutes(1))
      #expect(server.state.children(of: JobKey(id: "web")).isEmpty)
      if isStopped { _ = try server.call(.jobDeregister, ["JobID": "web"]) }
    }
    _ = try server.call(.jobList, [:])
    #expect(server.state.children(of: JobKey(id: "web")).count == (isStopped ? 0 : 1))
  }

  @Test func `of two scalings from the same index, one succeeds`() throws {
    _ = try server.call(.jobRegister, registration("web", large))
    let index = JSONValue.unsigned(try #require(web).jobModifyIndex)
    let answers = server.together(
      (2...3).map {
        (.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": .integer($0), "JobModifyIndex": index])
      }
    )
    #expect(answers.count { "\($0)".contains("conflicting job modify index") } == 1 && web?.version == 1)
  }

  @Test func `a job that is slow to place takes turns with others`() throws {
    try server.addNode()
    let long = String(repeating: "x", count: 16_000)
    let constraints: [JSONValue] = (0..<62).map {
      ["Operand": "distinct_property", "LTarget": .string("\(long)\($0)"), "RTarget": "1000"]
    }
    let group: JSONObject = [
      "Count": 300, "EphemeralDisk": ["SizeMB": 10],
      "Constraints": .array(constraints),
    ]
    let task: JSONObject = [
      "Resources": ["CPU": 1, "MemoryMB": 10], "LogConfig": ["MaxFiles": 1, "MaxFileSizeMB": 1],
    ]
    try server.withBusyPlanner {
      _ = try server.call(.jobRegister, registration("web", ["Priority": 100], group: group, task: task))
      _ = try server.call(.jobRegister, registration("small", ["Priority": 1]))
    }
    server.pass(.seconds(1))
    let small = try #require(server.state.allocations(of: JobKey(id: "small")).first)
    let slow = server.state.allocations(of: JobKey(id: "web"))
    #expect(slow.count == 300 && slow.contains { $0.createIndex > small.createIndex })
  }

  @Test func `the allocations of a large job are marked in parts`() throws {
    let server = try LoneServer { $0.allocationsPerWrite = 2 }
    try server.addNode()
    try server.run(count: 5)
    let before = server.state.lastIndex
    _ = try server.call(.jobEvaluate, ["JobID": "web", "EvalOptions": ["ForceReschedule": true]])
    #expect(server.state.lastIndex == before + 4)
    try server.withBusyPlanner {
      _ = try server.call(.jobDeregister, ["JobID": "web", "NoShutdownDelay": true])
      let all = server.state.allocations(of: JobKey(id: "web"))
      #expect(all.allSatisfy { $0.transition.skipsShutdownDelay == true } && Set(all.map(\.modifyIndex)).count == 3)
    }
    #expect(server.state.allocations(of: JobKey(id: "web")).allSatisfy { $0.desiredStatus == .stop })
  }

  @Test func `purges of many allocations are applied one after the other`() throws {
    try server.addNode()
    let small: JSONObject = ["Resources": ["CPU": 1, "MemoryMB": 10]]
    for id in ["a", "b"] {
      _ = try server.call(
        .jobRegister, registration(id, group: ["Count": 17, "EphemeralDisk": ["SizeMB": 110]], task: small))
    }
    try #require(server.state.workCounts.allocations == 34)
    let before = server.machine.region.raft.lastLogIndex
    let calls = ["a", "b"].map { server.send(.jobDeregister, ["JobID": .string($0), "Purge": true]) }
    #expect(server.machine.region.raft.lastLogIndex == before.next)
    for call in calls { _ = try server.answer(to: call) }
    #expect(server.state.workCounts.allocations == 0)
  }

  @Test func `many nodes are read in several turns, however many entries one turn applies`() throws {
    let nodes = (0..<600).map { number -> (RPCMethod, JSONObject) in
      let id = JSONValue.string("6e6f6d61-642d-4265-8e63-" + number.digits(12))
      return (
        .nodeRegister,
        ["Node": ["ID": id, "SecretID": id, "Name": "box", "Datacenter": "dc1", "Attributes": ["a": "b"]]]
      )
    }
    for answer in server.together(nodes) { _ = try answer.get() }
    func isWaiting() -> Bool { server.state.evaluations(of: JobKey(id: "a")).contains { $0.status == .pending } }
    for id in ["a", "b", "c"] { _ = try server.call(.jobRegister, registration(id)) }
    #expect(isWaiting())
    server.pass(.milliseconds(5))
    #expect(!isWaiting())
  }

  @Test func `a small request about a large job leaves the loop too`() throws {
    _ = try server.call(.jobRegister, registration("web", large))
    let call = server.withSlowDrafts {
      let call = server.send(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": 3])
      server.pass(.seconds(1))
      #expect(web?.version == 0)
      return call
    }
    _ = try server.answer(to: call)
    #expect(web?.version == 1)
  }
}
