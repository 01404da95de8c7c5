import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// Work on many allocations is written in batches and planned off the loop. Here two allocations count as many.
@Suite struct LargeJobTests {
  private let server: LoneServer
  private let web = JobKey(id: "web")

  init() throws {
    server = try LoneServer { $0.allocationsPerWrite = 2 }
    try server.addNode()
  }

  private func run(_ type: JSONValue, until status: JSONValue) throws {
    try server.run(count: 12, type: type)
    let ids = server.state.allocations(of: web).map { JSONValue.string("\($0.id)") }
    try #require(ids.count == 12)
    _ = try server.call(.nodeUpdateAllocation, ["Alloc": .array(ids.map { ["ID": $0, "ClientStatus": status] })])
    server.pass(.seconds(1))
  }

  private func drain(_ strategy: JSONValue) throws {
    _ = try server.call(.nodeUpdateDrain, ["NodeID": LoneServer.nodeID, "DrainStrategy": strategy])
  }

  @Test func `a purge is written in batches and answered when it is complete`() throws {
    try run("service", until: "running")
    let before = server.state.lastIndex
    try server.withBusyPlanner {
      _ = try server.call(.jobDeregister, ["JobID": "web", "Purge": true])
      #expect(server.state.lastIndex - before >= 6)
      #expect(server.state.job(web) == nil && server.allocation == nil)
    }
    #expect(server.state.job(web) == nil && server.allocation == nil)
  }

  @Test func `a finished batch job is collected without running again`() throws {
    try run("batch", until: "complete")
    #expect(server.state.job(web)?.status == "dead")
    _ = try server.call(.systemGarbageCollect, [:])
    #expect(server.state.workCounts == (0, 0, 0, 0))
  }

  @Test func `a job that is run again during garbage collection is kept`() throws {
    try run("batch", until: "complete")
    try server.withBusyPlanner {
      _ = try server.call(.systemGarbageCollect, [:])
      try server.run(count: 12, source: "again", type: "batch")
    }
    #expect(server.state.job(web)?.isStopped == false)
  }

  @Test(arguments: [false, true]) func `a cancelled drain migrates nothing more`(isCalledOff: Bool) throws {
    try run("service", until: "running")
    try server.withBusyPlanner {
      try drain(["Deadline": -1])
      if isCalledOff { try drain(.null) }
    }
    #expect(server.state.allocations(of: web).count { !$0.isTerminal } == (isCalledOff ? 12 : 0))
  }
}
