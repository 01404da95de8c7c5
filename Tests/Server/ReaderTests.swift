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
