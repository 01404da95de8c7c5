import Base
import JSON
import Raft
import Server
import State
import Testing
import Wire
import Workload

/// Writes that arrive before the first of them is applied must give the result of one after the other.
@Suite struct ConcurrentWriteTests {
  private let server: LoneServer
  private let web = JobKey(id: "web")

  init() throws { server = try LoneServer() }

  private func successes(_ calls: (RPCMethod, JSONObject)...) -> [Bool] {
    server.together(calls).map { if case .success = $0 { true } else { false } }
  }

  @Test func `one idempotency token makes one child`() throws {
    _ = try server.call(.jobRegister, registration("web", ["ParameterizedJob": [:]]))
    let calls = (0..<20).map { number -> (RPCMethod, JSONObject) in
      (.jobDispatch, ["JobID": "web", "IdempotencyToken": number % 2 == 0 ? "x" : "y"])
    }
    let named = try server.together(calls).map { try $0.get()["DispatchedJobID"]?.string }
    #expect(server.state.children(of: web).count == 2)
    #expect(Set(named) == Set(server.state.children(of: web).map { Optional($0.key.id) }))
  }

  @Test func `unrelated writes do not wait for each other`() throws {
    _ = try server.call(.jobRegister, registration("web", ["ParameterizedJob": [:]]))
    let before = server.machine.region.raft.lastLogIndex
    for number in 0..<5 {
      _ = server.send(.jobRegister, registration("job\(number)"))
      _ = server.send(.jobDispatch, ["JobID": "web"])
    }
    let written = server.machine.region.raft.lastLogIndex - before
    #expect(written == 10)
  }

  @Test func `the same job twice is one version, and another type is refused`() throws {
    let other = registration("web", ["Type": "service"])
    let results = successes((.jobRegister, registration()), (.jobRegister, registration()), (.jobRegister, other))
    #expect(results == [true, true, false])
    #expect(server.state.versions(of: web).count == 1)
  }

  @Test func `scaling keeps the version that was registered just before`() throws {
    _ = try server.call(.jobRegister, registration())
    let scale: JSONObject = ["JobID": "web", "Target": ["Group": "g"], "Count": 3]
    #expect(successes((.jobRegister, registration("web", ["Priority": 70])), (.jobScale, scale)) == [true, true])
    #expect(server.state.job(web)?.priority == 70 && server.state.job(web)?.groups.first?.count == 3)
  }

  @Test(arguments: [false, true]) func `a job that is run again right after its stop runs`(purges: Bool) throws {
    _ = try server.call(.jobRegister, registration())
    let stop: JSONObject = ["JobID": "web", "Purge": .bool(purges)]
    #expect(successes((.jobDeregister, stop), (.jobRegister, registration())) == [true, true])
    #expect(server.state.job(web)?.isStopped == false)
  }

  @Test func `a check index sees a stop`() throws {
    _ = try server.call(.jobRegister, registration())
    var checked = registration("web", ["Priority": 70])
    checked["EnforceIndex"] = true
    checked["JobModifyIndex"] = .unsigned(try #require(server.state.job(web)).jobModifyIndex)
    #expect(successes((.jobDeregister, ["JobID": "web"]), (.jobRegister, checked)) == [true, false])
  }

  @Test func `a revert enforces the version that is on its way`() throws {
    for priority: JSONValue in [10, 20] {
      _ = try server.call(.jobRegister, registration("web", ["Priority": priority]))
    }
    let revert: JSONObject = ["JobID": "web", "JobVersion": 0, "EnforcePriorVersion": 1]
    #expect(successes((.jobRegister, registration()), (.jobRevert, revert)) == [true, false])
  }

  @Test(arguments: [false, true], [false, true])
  func `a job and the deletion of its place exclude each other`(isPool: Bool, deletesFirst: Bool) throws {
    _ = try server.call(.namespaceUpsertNamespaces, ["Namespaces": [["Name": "ops"]]])
    _ = try server.call(.nodePoolUpsertNodePools, ["NodePools": [["Name": "ops"]]])
    let register: (RPCMethod, JSONObject) = (
      .jobRegister, registration("web", ["Namespace": "ops", "NodePool": "ops", "ParameterizedJob": [:]])
    )
    let delete: (RPCMethod, JSONObject) =
      isPool ? (.nodePoolDeleteNodePools, ["Names": ["ops"]]) : (.namespaceDeleteNamespaces, ["Namespaces": ["ops"]])
    #expect((deletesFirst ? successes(delete, register) : successes(register, delete)) == [true, false])
  }

  @Test func `a job that is run again while it is being collected stays`() throws {
    try server.addNode()
    _ = try server.call(.jobRegister, registration())
    let id = JSONValue.string(try #require(server.allocation).id.description)
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "complete"]]])
    #expect(successes((.systemGarbageCollect, [:]), (.jobRegister, registration())) == [true, true])
    #expect(server.state.job(web) != nil)
  }

  @Test func `a service is not left behind by an allocation that ends`() throws {
    try server.addNode()
    let id = try server.run()
    let service: JSONValue = [
      "ID": "s", "ServiceName": "db", "Namespace": "default", "JobID": "web", "AllocID": id,
      "NodeID": LoneServer.nodeID,
    ]
    let report: JSONObject = ["Alloc": [["ID": id, "ClientStatus": "failed"]]]
    #expect(
      successes((.nodeUpdateAllocation, report), (.serviceRegistrationUpsert, ["Services": [service]])) == [true, true])
    #expect(server.state.services.isEmpty)
  }

  /// Version 0 is stable, and version 1 is being deployed. Returns the request that fails the deployment.
  private func deploy() throws -> JSONObject {
    try server.addNode()
    let update: JSONObject = ["Update": ["AutoRevert": true]]
    try server.run(group: update, source: "a")
    _ = try server.call(.jobStable, ["JobID": "web", "JobVersion": 0, "Stable": true])
    try server.run(group: update, source: "b")
    return ["DeploymentID": .string(try #require(server.state.latestDeployment(of: web)).id.description)]
  }

  @Test func `a deployment fails and reverts once`() throws {
    let fail = try deploy()
    #expect(successes((.deploymentFail, fail), (.deploymentFail, fail)) == [true, false])
    #expect(server.state.job(web)?.version == 2)
  }

  @Test func `a failed deployment does not bring back a stopped job`() throws {
    let fail = try deploy()
    _ = successes((.jobDeregister, ["JobID": "web"]), (.deploymentFail, fail))
    #expect(server.state.job(web)?.isStopped == true)
  }
}
