import Base
import JSON
import State
import Testing
import Wire
import Workload

/// Deployments of system jobs finish even though not every node reports health.
@Suite struct SystemDeploymentTests {
  private let server: LoneServer

  init() throws { server = try LoneServer() }

  private func deploy() throws -> JSONValue {
    let second: Int64 = 1_000_000_000
    let update: JSONValue = [
      "MaxParallel": 1, "HealthCheck": "checks", "Stagger": .integer(second), "MinHealthyTime": .integer(5 * second),
      "HealthyDeadline": .integer(60 * second), "ProgressDeadline": .integer(90 * second),
    ]
    return try server.run(group: ["Update": update], type: "system")
  }

  @Test(arguments: ["1.1.2", "1.10.5", "1.11.0"], [false, true])
  func `the leader decides a system job's health when the client does not`(version: String, isOurs: Bool) throws {
    try server.addNode(isOurs: isOurs, attributes: ["nomad.version": .string(version)])
    let id = try deploy()
    // The restart resets the timer.
    for status: JSONValue in ["running", "pending", "running"] {
      let report: JSONValue = ["ID": id, "ClientStatus": status, "TaskStates": ["t": ["State": status]]]
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
      server.pass(.seconds(3))
      #expect(server.allocation?.health?.isHealthy == nil)
    }
    server.pass(.seconds(3))
    let deployment = server.state.deployment(try #require(server.allocation?.deploymentID))
    #expect(deployment?.status == (isOurs || version == "1.11.0" ? .running : .successful))
  }

  @Test func `a node that goes down is not waited for`() throws {
    try server.addNode()
    var other = try #require(try server.call(.nodeGetNode, ["NodeID": LoneServer.nodeID])["Node"]?.object)
    other["ID"] = "22222222-2222-4333-8444-555555555555"
    other["SecretID"] = "88888888-2222-4333-8444-555555555555"
    other.members.removeAll { $0.name == "Events" }
    _ = try server.call(.nodeRegister, ["Node": .object(other)])
    let report: JSONValue = ["ID": try deploy(), "ClientStatus": "running", "DeploymentStatus": ["Healthy": true]]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
    server.pass(.seconds(1))
    let id = try #require(server.allocation?.deploymentID)
    #expect(server.state.deployment(id)?.status == .running)

    let lost = try #require(server.state.allocations(of: JobKey(id: "web")).last?.nodeID)
    _ = try server.call(.nodeUpdateStatus, ["NodeID": .string("\(lost)"), "Status": "down"])
    server.pass(.seconds(1))
    #expect(server.state.deployment(id)?.status == .successful)
  }
}
