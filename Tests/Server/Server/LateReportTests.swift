import JSON
import Testing
import Wire
import Workload

@Suite struct LateReportTests {
  @Test func `a delayed report does not undo a later one`() throws {
    let server = try LoneServer()
    try server.addNode()
    let id = try server.run()
    func report(_ status: JSONValue, events count: Int64) throws -> ClientStatus? {
      let events: [JSONValue] = (1...count).map { ["Type": "Driver", "Time": .integer($0)] }
      let report: JSONValue = ["ID": id, "ClientStatus": status, "TaskStates": ["t": ["Events": .array(events)]]]
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
      return server.allocation?.clientStatus
    }
    #expect(try report("running", events: 2) == .running)
    #expect(try report("pending", events: 1) == .running)
    #expect(try report("pending", events: 3) == .pending)
    #expect(try report("complete", events: 4) == .complete)
    #expect(try report("running", events: 2) == .complete)
  }

  @Test func `a report does not undo a loss that is still being written`() throws {
    let server = try LoneServer()
    try server.addNode()
    let id = try server.run()
    try server.withBusyPlanner {
      _ = try server.call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"])
      server.pass(.seconds(1))
      server.proposeHeldPlans()
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "running"]]])
    }
    #expect(server.allocation?.clientStatus == .lost)
  }

  @Test(arguments: [false, true])
  func `a plan does not make an allocation unknown that has ended meanwhile`(isApplied: Bool) throws {
    let server = try LoneServer()
    try server.addNode()
    let id = try server.run(group: ["Disconnect": ["LostAfter": 600_000_000_000]])
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "running"]]])
    try server.withBusyPlanner {
      server.pass(.minutes(3))
      let call = server.send(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "complete"]]])
      if isApplied { _ = try server.answer(to: call) }
    }
    #expect(server.allocation?.clientStatus.hasEnded == true)
  }

  @Test(arguments: [false, true])
  func `a service stopped by its client is replaced, unless it would just complete again`(isStep: Bool) throws {
    let server = try LoneServer()
    try server.addNode()
    let id = try server.run(task: isStep ? ["Lifecycle": ["Hook": "prestart"]] : [:])
    let report: JSONValue = [
      "ID": id, "ClientStatus": "complete", "TaskStates": ["t": ["Events": [["Type": "Killing"]]]],
    ]
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": [report]])
    server.pass(.seconds(1))
    #expect(server.state.allocations(of: JobKey(id: "web")).count == (isStep ? 1 : 2))
  }

  @Test func `a client that runs an ended allocation is made to fetch it again, and its last report counts`() throws {
    let server = try LoneServer()
    try server.addNode()
    let id = try server.run()
    func report(_ status: JSONValue) throws -> Allocation {
      _ = try server.call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": status]]])
      server.pass(.seconds(1))
      return try #require(AllocationID(id.string ?? "").flatMap(server.state.allocation))
    }
    let ended = try report("complete")
    let reminded = try report("running")
    #expect(reminded.clientStatus == .complete && reminded.allocModifyIndex > ended.allocModifyIndex)
    #expect(try report("failed").clientStatus == .failed)
  }
}
