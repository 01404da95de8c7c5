import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// What only readers of the API need.
@Suite struct ReaderTests {
  private let server: LoneServer

  init() throws {
    server = try LoneServer()
    try server.addNode()
  }

  @Test func `an allocation has its resources in the old layout too`() throws {
    try server.run(task: ["Resources": ["MemoryMB": 64]])
    let id = try #require(server.allocation).id
    let allocation = try server.call(.allocationGetAllocation, ["AllocID": .string("\(id)")])
    #expect(allocation["Alloc"]?["SharedResources"]?["DiskMB"] == 300)
    #expect(allocation["Alloc"]?["Resources"]?["MemoryMaxMB"] == 64)
  }

  private func listed(_ fields: JSONObject) throws -> [String] {
    (try server.call(.allocationList, fields)["Allocations"]?.array ?? []).compactMap { $0["ID"]?.string }
  }

  @Test func `a prefix finds what a scan would find, the oldest first`() throws {
    for id in ["a", "b"] {
      _ = try server.call(
        .jobRegister,
        registration(
          id, group: ["Count": 12, "EphemeralDisk": ["SizeMB": 110]], task: ["Resources": ["CPU": 1, "MemoryMB": 10]]))
    }
    var all: [Allocation] = []
    server.state.forEachAllocation { all.append($0) }
    let ids = all.sorted { ($0.createIndex, $0.id) < ($1.createIndex, $1.id) }.map(\.id.description)
    try #require(ids.count == 24)
    let prefixes = (0...36).map { String(ids[17].prefix($0)) } + "0123456789abcdef-z".map { String($0) }
    for prefix in prefixes + [ids[3] + "0", ids[3].filter { $0 != "-" }] {
      let expected = ids.filter { $0.hasPrefix(prefix) }
      #expect(try listed(["Prefix": .string(prefix)]) == expected)
      let found = try server.call(.searchPrefixSearch, ["Prefix": .string(prefix), "Context": "allocs"])
      #expect((found["Matches"]?["allocs"]?.array ?? []).compactMap(\.string) == Array(expected.sorted().prefix(20)))
    }
  }

  /// The second filter also names a field that lists do not show, so it sees another encoding of the allocation.
  @Test(arguments: [
    ("ClientStatus == pending and TaskGroup == g", 1), ("TaskStates is empty and DeploymentStatus is nil", 1),
    ("AllocatedResources.Shared.DiskMB == 300", 1), ("FollowupEvalID is not empty", 0), ("CreateIndex == 0", 0),
  ])
  func `a filter gives the same whichever fields it reads`(filter: String, count: Int) throws {
    try server.run(task: [:])
    #expect(try listed(["Filter": .string(filter)]).count == count)
    #expect(try listed(["Filter": .string("\(filter) and PreviousAllocation is empty")]).count == count)
  }

  @Test func `a variable is read with its own index`() throws {
    let first = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "a", "Items": ["k": "v"]]])
    let second = try server.call(.variablesApply, ["Op": "set", "Var": ["Path": "b", "Items": ["k": "v"]]])
    #expect(try server.call(.variablesRead, ["Path": "a"])["Index"] == first["Index"])
    #expect(try server.call(.variablesRead, ["Path": "c"])["Index"] == second["Index"])
  }

  @Test(arguments: ["linux", "plan9"]) func `a blocked evaluation names the classes that could fit`(kernel: String)
    throws
  {
    let constraint: JSONValue = ["LTarget": "${attr.kernel.name}", "Operand": "=", "RTarget": .string(kernel)]
    try server.run(task: ["Resources": ["MemoryMB": 9000], "Constraints": [constraint]])
    let blocked = try #require(server.state.evaluations(of: JobKey(id: "web")).first { $0.status == .blocked })
    #expect(blocked.classEligibility.values == [kernel == "linux"])
  }
}
