import Base
import JSON
import State
import Testing
import Wire
import Workload

/// Scheduler decisions as they reach the state through the log.
@Suite struct DailyUseTests {
  private let server: LoneServer
  private let key = JobKey(id: "web")

  init() throws {
    server = try LoneServer()
    try server.addNode()
  }

  private var live: [Allocation] {
    server.state.allocations(of: key).filter { !$0.isTerminal }.sorted { $0.createIndex < $1.createIndex }
  }

  /// Registers a version with one canary, and reports all allocations healthy.
  private func deploy(_ version: String) throws {
    let update: JSONValue = [
      "Canary": 1, "MaxParallel": 1, "HealthCheck": "checks", "Stagger": 1, "HealthyDeadline": 60_000_000_000,
    ]
    try server.run(group: ["Update": update], source: version)
    let reports = live.map { one -> JSONValue in
      [
        "ID": .string("\(one.id)"), "NodeID": LoneServer.nodeID, "ClientStatus": "running",
        "DeploymentStatus": ["Healthy": true],
      ]
    }
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": .array(reports), "AuthToken": LoneServer.secret])
    server.pass(.seconds(1))
  }

  @Test func `until promotion an allocation is replaced with its own version`() throws {
    for version in ["good", "abandoned", "on trial"] { try deploy(version) }
    let old = try #require(live.first)
    _ = try server.call(.allocationStop, ["AllocID": .string("\(old.id)")])
    server.pass(.seconds(1))
    #expect(live.map(\.job?.version) == [2, 0])
  }

  @Test func `a canary's client is notified of its promotion`() throws {
    for version in ["old", "new"] { try deploy(version) }
    let canary = try #require(live.last)
    let deployment = try #require(canary.deploymentID)
    _ = try server.call(.deploymentPromote, ["DeploymentID": .string("\(deployment)"), "All": true])
    let promoted = try #require(server.state.allocation(canary.id))
    #expect(promoted.health?.isCanary == false && promoted.allocModifyIndex > canary.allocModifyIndex)
  }

  @Test func `a promotion ignores unknown and repeated groups`() throws {
    for version in ["old", "new"] { try deploy(version) }
    let canary = try #require(live.last)
    let deployment = try #require(canary.deploymentID)
    let id = JSONValue.string("\(deployment)")
    let name = JSONValue.string(canary.groupName)
    _ = try server.call(.deploymentPromote, ["DeploymentID": id, "Groups": ["unknown"]])
    #expect(server.state.allocation(canary.id)?.health?.isCanary == true)
    _ = try server.call(.deploymentPromote, ["DeploymentID": id, "Groups": ["unknown", name, name]])
    #expect(server.state.allocation(canary.id)?.health?.isCanary == false)
  }

  @Test func `a stopped allocation of a system job is replaced`() throws {
    try server.run(type: "system")
    let old = try #require(live.first)
    _ = try server.call(.allocationStop, ["AllocID": .string("\(old.id)")])
    server.pass(.seconds(1))
    #expect(live.map(\.previousAllocation) == [old.id])
  }

  @Test func `a system job is placed on a node that becomes feasible`() throws {
    try server.run(
      group: ["Constraints": [["LTarget": "${attr.late}", "Operand": "=", "RTarget": "1"]]], type: "system")
    #expect(live.isEmpty)
    try server.addNode(attributes: ["late": "1"])
    server.pass(.seconds(1))
    #expect(live.count == 1)
  }

  @Test func `making a node eligible returns the resulting evaluations`() throws {
    try server.run(type: "system")
    func evaluations(_ eligibility: JSONValue) throws -> [Evaluation] {
      let reply = try server.call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": eligibility])
      return (reply["EvalIDs"]?.array ?? []).compactMap {
        EvaluationID($0.string ?? "").flatMap(server.state.evaluation)
      }
    }
    #expect(try evaluations("ineligible").isEmpty)
    #expect(try evaluations("eligible").map(\.jobKey) == [key])
  }
}
