import JSON
import Scheduler
import Testing
import Workload

/// `distinct_hosts` and `distinct_property` in updates and in system jobs. Nomad 1.11.3 also moves an allocation that
/// breaks a new constraint, and runs a system or sysbatch job once for each value.
@Suite struct DistinctTests {
  private static let perRack: JSONValue = ["Operand": "distinct_property", "LTarget": "${meta.rack}"]
  private let player: Player
  private var all: [Allocation] { Array(player.cluster.allocations.values) }
  private var nodes: [String] { all.filter { !$0.isTerminal }.map(\.nodeName).sorted() }
  private var isDeployed: Bool { player.cluster.latestDeployment(of: JobKey(id: "j"))?.status == .successful }
  private var isBlocked: Bool { player.cluster.evaluations.values.contains { $0.status == .blocked } }

  init() throws {
    let small: JSONValue = ["mem": 1000, "meta": ["rack": "1"]]
    player = try Player(["nodes": ["A": small, "B": ["meta": ["rack": "1"]], "C": ["meta": ["rack": "2"]]]])
  }

  private func node(_ operand: JSONValue, _ name: JSONValue) -> JSONValue {
    ["LTarget": "${node.unique.name}", "Operand": operand, "RTarget": name]
  }

  private func run(
    _ type: JSONValue, _ constraints: JSONValue, counts: [JSONValue] = [1], memory: JSONValue = 10
  ) throws {
    let task: JSONValue = ["Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": memory]]
    let groups: [JSONValue] = counts.enumerated().map { ["Name": .string("g\($0)"), "Count": $1, "Tasks": [task]] }
    var job: JSONValue = ["ID": "j", "Type": type, "Constraints": constraints, "TaskGroups": .array(groups)]
    if type != "sysbatch" { job[member: "Update"] = ["MaxParallel": 1] }
    try player.play(["run": job])
    for _ in 0..<3 {
      try player.play(["of": "j", "status": "complete", "stopping": true])
      try player.play(["of": "j", "status": "running", "healthy": true])
    }
  }

  @Test(arguments: [["Operand": "distinct_hosts"], perRack], [[2], [1, 1]] as [[JSONValue]])
  func `a new constraint moves only the allocation that breaks it`(rule: JSONValue, counts: [JSONValue]) throws {
    try run("service", [node("=", "A")], counts: counts)
    try run("service", [node("!=", "B"), rule], counts: counts)
    #expect(nodes == ["A", "C"] && all.count == 3 && isDeployed)
    try run("service", [rule], counts: counts)
    #expect(all.count == 3 && isDeployed)
  }

  @Test func `a new constraint that cannot be met stops nothing and does not succeed`() throws {
    try run("service", [node("=", "A")], counts: [2])
    try run("service", [node("=", "A"), Self.perRack], counts: [2])
    #expect(nodes == ["A", "A"] && !isDeployed && isBlocked)
  }

  @Test func `a sysbatch job runs once for each value`() throws {
    try run("sysbatch", [Self.perRack])
    try player.play(["of": "j", "status": "complete"])
    try player.play(["evaluate": "j"])
    #expect(all.map(\.nodeName).sorted() == ["A", "C"] && !isBlocked)
  }

  @Test(arguments: [false, true])
  func `a system job runs once for each value, also after an update or a lost node`(isUpdate: Bool) throws {
    if isUpdate { try run("system", []) }
    try run("system", [Self.perRack])
    try #require(nodes.count == 2)
    #expect(nodes[1] == "C" && isDeployed && !isBlocked)
    let lost = nodes[0]
    try player.play(["node": .string(lost), "status": "down"])
    #expect(nodes == ["A", "B", "C"].filter { $0 != lost })
  }

  @Test func `a system job passes over a full node with the same value`() throws {
    try run("system", [Self.perRack], memory: 2000)
    #expect(nodes == ["B", "C"] && isDeployed && !isBlocked)
  }

  @Test func `a system job moves to another node with the same value`() throws {
    try run("system", [Self.perRack])
    try run("system", [Self.perRack, node("!=", "A")])
    #expect(nodes == ["B", "C"] && isDeployed)
  }

  @Test func `a property that no node has is a placement failure`() throws {
    try run("system", [["Operand": "distinct_property", "LTarget": "${meta.row}"]])
    #expect(nodes == [] && player.cluster.evaluations.values.contains { !$0.failedGroups.isEmpty })
  }

  /// Seen with Nomad 1.11.3.
  @Test func `two missing attributes do not differ`() throws {
    try run("service", [["LTarget": "${meta.x}", "Operand": "!=", "RTarget": "${meta.y}"]])
    #expect(nodes == [] && isBlocked)
  }
}
