import Base
import Testing
import Workload

@testable import Client

/// Two allocations to which the servers have given port 8080, on different addresses unless a test says otherwise.
@Suite struct PortConflictTests {
  private static let secondID = "58f37e7b-474b-6b28-1f65-17cab3dfe365"
  private let now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 1_797_492_099_000_000_000))

  private func first(_ mode: String = "bridge") -> TestAllocation {
    var allocation = TestAllocation()
    allocation.group = [("Networks", [["Mode": .text(mode)]])]
    allocation.ports = [["Label": "http", "Value": 8080, "HostIP": "10.0.0.1"]]
    return allocation
  }

  private func second(_ mode: String = "bridge", address: String = "10.0.0.2") -> TestAllocation {
    var allocation = first(mode)
    allocation.id = Self.secondID
    allocation.index = 11
    allocation.ports = [["Label": "http", "Value": 8080, "HostIP": .text(address)]]
    allocation.tasks = [("main", []), ("last", [("Lifecycle", ["Hook": "poststop"])])]
    return allocation
  }

  /// Lists all these allocations, and fetches the last `fetching` of them.
  private func give(_ given: [TestAllocation], fetching: Int = 2, to table: inout AllocationTable) throws {
    var effects = Effects(seed: 1)
    let allocations = try given.map(AllocationPlayer.decode)
    let list = Dictionary(uniqueKeysWithValues: allocations.map { ($0.id, $0.allocModifyIndex) })
    _ = table.take(list: list, index: list.values.max() ?? 0)
    for allocation in allocations.suffix(fetching) { table.take(allocation, at: now, &effects) }
    _ = table.advanceAllocations(at: now, &effects)
  }

  private func report(_ reports: [TaskReport], to table: inout AllocationTable) throws {
    var effects = Effects(seed: 1)
    let task = TaskID(allocation: try #require(AllocationID(TestAllocation.id)), task: "main")
    for report in reports {
      table.handle(report, of: task, at: now, &effects)
      _ = table.advanceAllocations(at: now, &effects)
    }
  }

  private func running(_ mode: String = "bridge", isEverywhere: Bool = true) throws -> AllocationTable {
    var table = AllocationTable()
    table.host.rules.publishesPortsEverywhere = isEverywhere
    try give([first(mode)], to: &table)
    let network = GroupNetwork(path: "/ns", address: "172.26.64.2", container: "", hostname: "")
    try report(mode == "host" ? [.started] : [.network(.ready(network)), .started], to: &table)
    return table
  }

  /// What has become of the second allocation.
  private func outcome(in table: AllocationTable) throws -> String {
    let id = try #require(AllocationID(Self.secondID))
    let machine = try #require(table.machines[id])
    guard machine.hasEnded else {
      return machine.network.phase == .requested || machine.tasks[0].phase == .starting ? "begun" : "waiting"
    }
    let message = machine.tasks[1].state.decodedEvents().first { $0.type == "Setup Failure" }?.message ?? "no event"
    return machine.status.0 == .failed && message.hasPrefix("port 8080 is held by another") ? "refused" : message
  }

  @Test(arguments: [
    ("bridge", "bridge", "refused"), ("host", "bridge", "refused"), ("bridge", "host", "refused"),
    ("bridge", "cni/lab", "refused"), ("host", "host", "begun"), ("host", "none", "begun"),
  ])
  func `no allocation takes over the mapped port of another`(holder: String, mode: String, expected: String) throws {
    var table = try running(holder)
    try give([first(holder), second(mode)], to: &table)
    #expect(try outcome(in: table) == expected)
  }

  @Test(arguments: [("10.0.0.2", "begun"), ("10.0.0.1", "refused")])
  func `separate host networks can have the same port`(address: String, expected: String) throws {
    var table = try running(isEverywhere: false)
    try give([first(), second(address: address)], to: &table)
    #expect(try outcome(in: table) == expected)
  }

  @Test func `of two allocations that arrive together only one gets the port`() throws {
    var table = AllocationTable()
    try give([first(), second()], to: &table)
    #expect(try outcome(in: table) == "refused")
    #expect(table.machines.values.count { $0.network.phase == .requested } == 1)
  }

  @Test func `a restarted agent knows who holds a port`() throws {
    var effects = Effects(seed: 1)
    var table = AllocationTable()
    _ = table.restore(try running().machines.values.map { $0.encoded() }, traces: [], at: now, &effects)
    try give([first(), second()], to: &table)
    #expect(try outcome(in: table) == "refused")
  }

  @Test func `a replacement waits for the port, also if it is fetched before the stop`() throws {
    var table = try running()
    var stopped = first()
    stopped.desiredStatus = "stop"
    stopped.index = 11
    try give([stopped, second()], fetching: 1, to: &table)
    #expect(try outcome(in: table) == "waiting")
    try give([stopped, second()], to: &table)
    #expect(try outcome(in: table) == "waiting")
    try report([.exited(TaskExit(code: 0, signal: 0))], to: &table)
    #expect(try outcome(in: table) == "begun")
  }
}
