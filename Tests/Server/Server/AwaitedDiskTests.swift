import Base
import JSON
import State
import Testing
import Wire
import Workload

/// The only node goes down, so the replacement of an allocation with a sticky disk has to wait.
@Suite struct AwaitedDiskTests {
  private let server: LoneServer
  private static let disk: JSONValue = ["Sticky": true, "SizeMB": 300]
  private var allocations: [Allocation] { server.state.allocations(of: JobKey(id: "web")) }

  init() throws {
    server = try LoneServer()
    try server.addNode()
  }

  private func call(_ method: RPCMethod, _ request: JSONObject) throws {
    _ = try server.call(method, request)
    server.pass(.seconds(1))
  }

  @Test(arguments: [false, true]) func `a node that returns ineligible keeps the disk`(isSystem: Bool) throws {
    let id = try server.run(group: ["EphemeralDisk": Self.disk], type: isSystem ? "system" : "service")
    let first = try #require(server.allocation?.id)
    try call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "ineligible"])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"])
    try call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "complete"]]])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"])
    try call(.systemGarbageCollect, [:])
    #expect(allocations.map(\.clientStatus) == [.complete])
    try call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "eligible"])
    #expect(allocations.compactMap(\.previousAllocation) == [first])
  }

  @Test(arguments: [false, true])
  func `a system job's disk is collected once no replacement would take it`(isScaledToZero: Bool) throws {
    let id = try server.run(group: ["EphemeralDisk": Self.disk], type: "system")
    try call(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "ineligible"])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"])
    try call(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "complete"]]])
    if isScaledToZero {
      _ = try server.run(count: 0, group: ["EphemeralDisk": Self.disk], type: "system")
    } else {
      _ = try server.run(type: "system")
    }
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "ready"])
    #expect(allocations.count == 1)
    try call(.systemGarbageCollect, [:])
    #expect(allocations.isEmpty)
  }

  @Test(arguments: [false, true]) func `a delayed replacement keeps only a sticky disk`(isSticky: Bool) throws {
    let disk: JSONValue = ["Sticky": .bool(isSticky), "SizeMB": 300]
    _ = try server.run(group: ["EphemeralDisk": disk, "Disconnect": ["StopOnClientAfter": 600_000_000_000]])
    try call(.nodeUpdateStatus, ["NodeID": LoneServer.nodeID, "Status": "down"])
    try call(.systemGarbageCollect, [:])
    #expect(allocations.count == (isSticky ? 1 : 0))
  }
}
