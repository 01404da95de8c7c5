import Base
import Diagnostics
import JSON
import JobRules
import Metrics
import State
import Testing
import Wire
import Workload

@testable import Server

/// One ledger follows a server, and is compared at each step with a survey of all records.
@Suite final class HealthCacheTests {
  private let server: LoneServer
  private let zones = TimeZones { _ in nil }
  private var ledger = HealthCache()

  init() throws {
    server = try LoneServer()
    try server.addNode()
  }

  @Test func `a problem appears with time alone, and goes when the clock is set back`() throws {
    try server.run()
    #expect(compare().isEmpty)
    for _ in 0..<60 {
      server.stepClock(by: .seconds(1))
      compare()
    }
    #expect(compare() == [.stalled])
    server.stepClock(by: .seconds(-60))
    #expect(compare().isEmpty)
  }

  @Test func `it follows the writes to a job and to its node`() throws {
    let id = try server.run()
    compare()
    try write(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "running"]]])
    try write(.nodeUpdateEligibility, ["NodeID": LoneServer.nodeID, "Eligibility": "ineligible"])
    #expect(compare() == [.nodeIneligible])
    try write(.nodeUpdateAllocation, ["Alloc": [["ID": id, "ClientStatus": "failed"]]])
    #expect(compare().contains(.crashing))
    try write(.jobDeregister, ["JobID": "web", "Purge": true])
    try write(.nodeDeregister, ["NodeID": LoneServer.nodeID])
    #expect(compare() == [.noNodes])
  }

  @Test func `it finds the trouble of a node that is not the first`() throws {
    let id: JSONValue = "22222222-2222-4333-8444-555555555555"
    let secret: JSONValue = "88888888-2222-4333-8444-555555555555"
    let node: JSONValue = [
      "ID": id, "SecretID": secret, "Name": "other", "Datacenter": "dc1", "Status": "ready",
      "Attributes": ["kernel.name": "linux", "nomad.version": "2.0.5"],
    ]
    try write(.nodeRegister, ["Node": node])
    try write(.nodeUpdateEligibility, ["NodeID": id, "Eligibility": "ineligible"])
    #expect(compare() == [.nodeIneligible])
  }

  @Test func `a parent follows its runs, and they outlive it`() throws {
    try registerParent()
    try write(.jobDispatch, ["JobID": "report"])
    #expect(compare() == [.unplaced])
    let run = try #require(server.state.children(of: JobKey(id: "report")).first)
    try write(.jobDeregister, ["JobID": .string(run.specification.key.id), "Purge": true])
    #expect(compare().isEmpty)
    try write(.jobDispatch, ["JobID": "report"])
    try write(.jobDeregister, ["JobID": "report", "Purge": true])
  }

  @Test func `only the job that has changed is surveyed again`() throws {
    try registerParent()
    try server.run()
    #expect(update() == 1)
    server.stepClock(by: .hours(1))
    compare()
    server.stepClock(by: .hours(1))
    #expect(update() == 0)
  }

  @Test func `another state with the same history is surveyed anew`() throws {
    try server.run()
    compare()
    let other = try LoneServer()
    try other.addNode()
    try other.run()
    let count = ledger.update(from: other.state, zones: zones, at: server.now.wall)
    #expect(count == 1)
  }

  /// Its runs fit on no node.
  private func registerParent() throws {
    let task: JSONValue = [
      "Name": "t", "Driver": "raw_exec", "Config": ["command": "/bin/true"], "Resources": ["MemoryMB": 100_000],
    ]
    let group: JSONValue = ["Name": "g", "Count": 1, "Tasks": [task]]
    let job: JSONValue = [
      "ID": "report", "Name": "report", "Type": "batch", "ParameterizedJob": [:], "TaskGroups": [group],
    ]
    try write(.jobRegister, ["Job": job])
  }

  private func write(_ method: RPCMethod, _ fields: JSONObject) throws {
    _ = try server.call(method, fields)
    compare()
    server.pass(.seconds(1))
    compare()
  }

  private func update() -> Int { ledger.update(from: server.state, zones: zones, at: server.now.wall) }

  /// Returns the kinds of the problems of jobs and nodes.
  @discardableResult
  private func compare() -> [Diagnostic.Kind] {
    let cluster = Overview.Cluster()
    var whole = DiagnosticScan(rights: .management, at: server.now.wall)
    whole.addRecords(of: server.state, zones: zones, at: server.now.wall)
    let expected = whole.healthReport(cluster, backups: [])

    _ = update()
    var nodes = DiagnosticScan(rights: .management, at: server.now.wall)
    ledger.addNodes(of: server.state, to: &nodes)
    let found = nodes.healthReport(cluster, backups: []).diagnostics.map(\.labels) + ledger.jobs.flatMap(\.problems)
    #expect(found.map { "\($0)" }.sorted() == expected.diagnostics.map { "\($0.labels)" }.sorted())
    var core = server.machine.core
    core.advance(to: server.now)
    let told = HealthScan(core)?.diagnostics().filter { !$0.jobID.isEmpty || !$0.nodeID.isEmpty }
    #expect(told == expected.diagnostics.filter { !$0.jobID.isEmpty || !$0.nodeID.isEmpty })
    #expect(ledger.jobs.compactMap(\.runs).map { "\($0)" } == expected.runs.map { "\($0)" })
    return expected.diagnostics.filter { !$0.jobID.isEmpty || !$0.nodeID.isEmpty || $0.kind == .noNodes }.map(\.kind)
  }
}
