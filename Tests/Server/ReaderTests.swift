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
    let allocation = try #require(server.allocation).forReaders()
    #expect(try allocation.map("SharedResources").signed("DiskMB") == 300)
    #expect(try allocation.map("Resources").signed("MemoryMaxMB") == 64)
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
    var bytes: [UInt8] = []
    server.state.evaluations(of: JobKey(id: "web")).first { $0.status == .blocked }?.pack(into: &bytes)
    let classes = try FieldMap(bytes.bytes).map("ClassEligibility")
    #expect(try classes.names.map { try classes.flag($0) } == [kernel == "linux"])
  }
}
