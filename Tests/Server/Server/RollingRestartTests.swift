import Audit
import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// `Tests/Clusters/jobs/restart.py` has the restarts of real programs.
@Suite struct RollingRestartTests {
  private let server: LoneServer
  private let web = JobKey(namespace: "default", id: "web")
  private let request: JSONObject = ["JobID": "web"]

  init() throws {
    server = try .withACLs()
    try server.addNode()
  }

  private func register(_ job: JSONObject = ["Type": "service"], group: JSONObject = [:]) throws {
    _ = try server.call(.jobRegister, registration("web", job, group: group))
    server.pass(.seconds(1))
  }

  private var live: [Allocation] { server.state.allocations(of: web).filter { $0.desiredStatus == .run } }

  private func finishDeployment() throws {
    let id = try #require(server.state.latestDeployment(of: web)).id
    let healthy = JSONValue.array(live.map { .string("\($0.id)") })
    _ = try server.call(
      .deploymentSetAllocationHealth, ["DeploymentID": .string("\(id)"), "HealthyAllocationIDs": healthy])
    server.pass(.seconds(2))
  }

  private func restart() throws {
    _ = try server.call(.nomaddRestartJob, request)
    server.pass(.seconds(1))
  }

  @Test func `a restart leaves one instance to serve, and the same file is no change afterwards`() throws {
    let group: JSONObject = ["Count": 2, "Update": ["MaxParallel": 5]]
    try register(group: group)
    try finishDeployment()
    try restart()
    #expect(live.compactMap(\.job?.version).sorted() == [0, 1])
    try register(group: group)
    #expect(server.state.job(web)?.version == 1)
  }

  @Test func `restarts push no release out of the history`() throws {
    try register()
    for _ in 0..<7 {
      try finishDeployment()
      try restart()
    }
    #expect(server.state.versions(of: web).map(\.version) == [7, 6, 0])
  }

  @Test func `scalings push no release out of the history`() throws {
    try register()
    for count: JSONValue in [2, 1, 2, 1, 2, 1, 2, 1] {
      try finishDeployment()
      _ = try server.call(.jobScale, ["JobID": "web", "Target": ["Group": "g"], "Count": count])
      server.pass(.seconds(1))
    }
    #expect(server.state.versions(of: web).map(\.version) == [8, 7, 6, 5, 4, 3, 0])
  }

  @Test func `only a restart promotes its canaries and does not revert, whatever a posted job claims`() throws {
    let group: JSONObject = ["Update": ["Canary": 1, "AutoRevert": true]]
    func automatisms() throws -> [Bool] {
      let progress = try #require(server.state.latestDeployment(of: web)?.groups["g"])
      return [progress.autoPromote, progress.autoRevert]
    }
    try register(group: group)
    try finishDeployment()
    try restart()
    #expect(try automatisms() == [true, false])
    try register(["Type": "service", "Meta": ["nomadd_restart": "2", "a": "b"]], group: group)
    #expect(try automatisms() == [false, true])
  }

  @Test func `what cannot be restarted in turn is refused`() throws {
    func refusal() throws -> String { try server.refusal(.nomaddRestartJob, request) }
    #expect(try refusal().contains("not found"))
    try register()
    #expect(try refusal().contains("under way"))
    try register(group: ["Update": ["MaxParallel": 0]])
    #expect(try refusal().contains("max_parallel = 0"))
    _ = try server.call(.jobDeregister, request)
    #expect(try refusal().contains("stopped"))
    _ = try server.call(.jobRegister, registration("once"))
    #expect(try server.refusal(.nomaddRestartJob, ["JobID": "once"]).contains("Only service and system jobs"))
  }

  @Test func `a rejected version is not spread while no older instance runs`() throws {
    let group: JSONObject = ["Update": ["Canary": 1]]
    try register(group: group)
    try finishDeployment()
    try register(["Type": "service", "Meta": ["a": "b"]], group: group)
    let id = try #require(server.state.latestDeployment(of: web)).id
    _ = try server.call(.deploymentFail, ["DeploymentID": .string("\(id)")])
    server.pass(.seconds(1))
    #expect(try server.refusal(.nomaddRestartJob, request).contains("has not succeeded"))
  }

  @Test func `a restart needs alloc-lifecycle, and is audited`() throws {
    try register()
    try finishDeployment()
    let reader = try server.token(#"namespace "default" { policy = "read" }"#)
    #expect(try server.denies(.nomaddRestartJob, request, as: reader))
    let allowed = try server.token(#"namespace "default" { capabilities = ["read-job", "alloc-lifecycle"] }"#)
    _ = try server.call(.nomaddRestartJob, request, as: allowed)
    #expect(server.state.job(web)?.isRestart == true)
    #expect(RPCMethod.nomaddRestartJob.isAudited && !RPCMethod.nomaddPlanRestart.isAudited)
  }
}
