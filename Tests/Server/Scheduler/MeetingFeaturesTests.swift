import Base
import JSON
import Scheduler
import Testing
import Workload

/// Single cases of what `CombinationTests` draws at random.
@Suite struct MeetingFeaturesTests {
  private static let hour = JSONValue.integer(3_600_000_000_000)
  private static let noAttempts: JSONValue = ["Attempts": 0, "Unlimited": false]
  private let player: Player
  private var live: [Allocation] { player.cluster.allocations.values.filter { !$0.isTerminal } }
  /// The version on each node, such as `A0`.
  private var versions: [String] { live.map { "\($0.nodeName)\($0.job?.version ?? 0)" }.sorted() }

  init() throws { player = try Player(["nodes": ["A": ["mem": 4000], "B": ["mem": 1000]]]) }

  private func run(
    _ type: String, _ settings: JSONValue = [:], id: String = "j", resources: JSONValue = ["CPU": 10, "MemoryMB": 10],
    isHealthy: Bool? = true
  ) throws {
    var group = settings
    group[member: "Name"] = "g"
    group[member: "Tasks"] = [["Name": "t", "Driver": "exec", "Resources": resources]]
    try player.play(["run": ["ID": .string(id), "Type": .string(type), "TaskGroups": [group]]])
    try player.play(["of": .string(id), "status": "running", "healthy": isHealthy.map(JSONValue.bool) ?? .null])
  }

  @Test(arguments: ["system", "sysbatch"]) func `a node that reconnects keeps its one allocation`(_ type: String) throws
  {
    try run(type, ["Disconnect": ["LostAfter": Self.hour]])
    let before = Set(live.map(\.id))
    try player.play(["node": "A", "status": "disconnected"])
    try player.play(["evaluate": "j"])
    try player.play(["node": "A", "status": "ready", "reports": false])
    try player.play(["evaluate": "j"])
    try player.play(["node": "A", "status": "ready"])
    #expect(Set(live.map(\.id)) == before && live.allSatisfy { $0.clientStatus == .running })
  }

  @Test func `an allocation that fails after it was healthy does not hold up its deployment`() throws {
    let group: JSONValue = [
      "Name": "g", "Count": 2, "Constraints": [["Operand": "distinct_hosts"]], "Update": ["MaxParallel": 2],
      "Tasks": [["Name": "t", "Driver": "exec", "Resources": ["CPU": 10, "MemoryMB": 10]]],
    ]
    try player.play(["run": ["ID": "j", "Type": "service", "TaskGroups": [group]]])
    try player.play(["of": "j", "node": "A", "status": "running", "healthy": true])
    try player.play(["of": "j", "node": "A", "status": "failed"])
    try player.play(["of": "j", "node": "B", "status": "running", "healthy": true])
    try player.play(["wait": 60])
    #expect(versions == ["A0", "B0"])
    #expect(player.cluster.latestDeployment(of: JobKey(id: "j"))?.status == .successful)
  }

  @Test func `a second allocation of a system group on a node is stopped`() throws {
    try run("system")
    var twin = try #require(live.first)
    twin.id = AllocationID(high: 1, low: 1)
    twin.createIndex += 1
    player.cluster.store(twin)
    try player.play(["evaluate": "j"])
    #expect(versions == ["A0", "B0"] && player.cluster.allocations[twin.id]?.desiredStatus == .stop)
  }

  @Test func `the rollback of a system job's canary needs no promotion`() throws {
    let update: JSONValue = ["Canary": 50, "AutoRevert": true]
    try run("system", ["Update": update])
    try run("system", ["Update": update, "Meta": ["new": "yes"]])
    try player.play(["fail": "j"])
    for _ in 0..<2 { try player.play(["of": "j", "status": "running", "healthy": true]) }
    #expect(versions == ["A2", "B2"] && player.cluster.latestDeployment(of: JobKey(id: "j"))?.status == .successful)
  }

  @Test(arguments: [true, false]) func `a rejected canary of a system job spreads no further`(_ crashes: Bool) throws {
    try run("system", ["Update": ["Canary": 50]])
    try run("system", ["Update": ["Canary": 50], "Meta": ["new": "yes"]])
    if crashes { try player.play(["of": "j", "version": 1, "status": "failed"]) }
    try player.play(["evaluate": "j"])
    try player.play(["fail": "j"])
    try player.play(["join": ["C": [:]]])
    try player.play(["evaluate": "j"])
    #expect(versions == ["A1", "B0", "C0"] || versions == ["A0", "B1", "C0"])
    try player.play(["stop": "j"])
    #expect(live.isEmpty)
  }

  @Test func `a new canary of a system job replaces the last one`() throws {
    for version in 0...2 { try run("system", ["Update": ["Canary": 50], "Meta": ["v": .string("\(version)")]]) }
    #expect(versions == ["A2", "B0"] || versions == ["A0", "B2"])
  }

  @Test(arguments: ["system", "sysbatch"]) func `a job on every node scales to zero and back`(_ type: String) throws {
    try run(type)
    try player.play(["scale": "j", "count": 0])
    #expect(live.isEmpty)
    #expect(player.cluster.allocations.values.allSatisfy { $0.desiredDescription.hasPrefix("alloc not needed due") })
    try player.play(["scale": "j", "count": 1])
    #expect(versions == ["A2", "B2"])
  }

  @Test func `a finished sysbatch job runs again only when its tasks change`() throws {
    try run("sysbatch")
    try player.play(["of": "j", "status": "complete"])
    try run("sysbatch", ["RestartPolicy": ["Attempts": 1]])
    #expect(live.isEmpty)
    try run("sysbatch", ["Meta": ["new": "yes"]])
    #expect(versions == ["A2", "B2"])
  }

  @Test func `a canary takes the name of an allocation that has failed for good`() throws {
    let group: JSONValue = ["Update": ["MaxParallel": 1, "Canary": 1], "ReschedulePolicy": Self.noAttempts]
    try run("service", group)
    try player.play(["of": "j", "status": "failed"])
    try run("service", group, resources: ["CPU": 20, "MemoryMB": 10])
    #expect(live.map(\.name) == ["j.g[0]"] && live.first?.health?.isCanary == true)
  }

  @Test func `a forced reschedule needs a policy with attempts`() throws {
    try run("batch", ["ReschedulePolicy": Self.noAttempts], isHealthy: nil)
    try player.play(["of": "j", "status": "failed"])
    try player.play(["evaluate": "j", "force": true])
    #expect(live.isEmpty)
  }

  @Test func `a canary that crashes uses up its attempts`() throws {
    var group: JSONValue = [
      "Update": ["Canary": 1], "ReschedulePolicy": ["Attempts": 1, "Interval": Self.hour, "Unlimited": false],
    ]
    try run("service", group)
    group[member: "Meta"] = ["new": "yes"]
    try run("service", group, isHealthy: nil)
    for _ in 0..<4 { try player.play(["of": "j", "version": 1, "status": "failed", "wait": 40]) }
    let canaries = player.cluster.allocations.values.filter { $0.job?.version == 1 }
    #expect(canaries.map { $0.health?.isCanary } == [true, true] && live.map { $0.job?.version } == [0])
    #expect(player.cluster.latestDeployment(of: JobKey(id: "j"))?.status == .failed)
  }

  @Test func `disconnected batch work is replaced only once it is lost`() throws {
    try run("batch", ["Disconnect": ["LostAfter": Self.hour]])
    try player.play(["node": .string(try #require(live.first).nodeName), "status": "disconnected", "wait": 60])
    #expect(live.map(\.clientStatus) == [.unknown])
    try player.play(["wait": 4000])
    #expect(live.map(\.clientStatus) == [.pending])
  }

  @Test(arguments: ["batch", "service"], [true, false])
  func `a new version replaces a disconnected allocation if it may be replaced`(type: String, replaces: Bool) throws {
    let group: JSONValue = [
      "Disconnect": ["LostAfter": Self.hour, "Replace": .bool(replaces)], "ReschedulePolicy": Self.noAttempts,
    ]
    try run(type, group)
    let node = try #require(live.first).nodeName
    try player.play(["node": .string(node), "status": "disconnected", "wait": 60])
    try run(type, group, resources: ["CPU": 20, "MemoryMB": 10])
    #expect(versions == [replaces ? (node == "A" ? "B1" : "A1") : node + "0"])
  }

  @Test(arguments: ["A", "B"]) func `scaling down keeps what can be reached`(away: String) throws {
    var group: JSONValue = [
      "Count": 2, "Disconnect": ["LostAfter": Self.hour, "Replace": false],
      "Constraints": [["Operand": "distinct_hosts"]],
    ]
    try run("service", group)
    try player.play(["node": .string(away), "status": "disconnected", "wait": 60])
    group[member: "Count"] = 1
    try run("service", group)
    #expect(versions == [away == "A" ? "B1" : "A1"])
  }

  @Test func `a change in place does not repeat sysbatch work that an operator has stopped`() throws {
    try run("sysbatch")
    try player.play(["stop_copy": "j.g[0]"])
    try run("sysbatch", ["RestartPolicy": ["Attempts": 7]])
    #expect(live.map { $0.job?.version } == [1])
  }

  @Test func `a stopped sysbatch allocation no longer counts once another version has followed it`() throws {
    try run("sysbatch")
    try player.play(["stop_copy": "j.g[0]"])
    try run("sysbatch", ["Meta": ["new": "yes"]])
    try run("sysbatch")
    #expect(versions == ["A2", "B2"])
  }

  @Test func `the secrets directory takes memory`() throws {
    player.cluster.settings.allowsMemoryOversubscription = true
    try run("service", ["Count": 2], resources: ["CPU": 10, "MemoryMB": 1500, "MemoryMaxMB": 2000, "SecretsMB": 1000])
    #expect(live.map { $0.resources()?.tasks["t"]?.memoryMB } == [2500])
    #expect(live.map { $0.resources()?.tasks["t"]?.memoryMaxMB } == [3000])
  }

  @Test(arguments: [0, 1]) func `a batch allocation that is stopped follows its reschedule block`(_ attempts: Int)
    throws
  {
    try run("batch", ["ReschedulePolicy": ["Attempts": .integer(Int64(attempts))]])
    try player.play(["stop_copy": "j.g[0]", "reschedule": true])
    try player.play(["evaluate": "j"])
    #expect(live.isEmpty)
    try player.play(["wait": 6])
    try player.play(["evaluate": "j"])
    #expect(live.map { $0.rescheduleTracker?.events.count } == Array(repeating: 1, count: attempts))
  }

  @Test func `stopping an allocation that is not replaced by itself replaces it`() throws {
    try run("service", ["Disconnect": ["LostAfter": Self.hour, "Replace": false]])
    try player.play(["node": .string(try #require(live.first).nodeName), "status": "down"])
    try player.play(["wait": 4000])
    #expect(live.map(\.clientStatus) == [.unknown])
    try player.play(["stop_copy": "j.g[0]"])
    #expect(live.map(\.clientStatus) == [.pending])
  }

  @Test(arguments: [["node": "A", "status": "ready"], ["stop": "j"]] as [JSONValue])
  func `nothing waits for lost_after once no allocation is unknown`(_ event: JSONValue) throws {
    try run("system", ["Disconnect": ["LostAfter": Self.hour]])
    try player.play(["node": "A", "status": "disconnected"])
    #expect(player.cluster.evaluations.values.count { $0.status == .pending } == 1)
    try player.play(event)
    #expect(player.cluster.evaluations.values.allSatisfy { $0.status.isFinal })
  }

  // MARK: Limits

  private func node(_ number: Int) -> JSONValue {
    var nodes: JSONValue = [:]
    nodes[member: "n\(number)"] = [:]
    return nodes
  }

  private var refusals: Int {
    player.cluster.evaluations.values.count { $0.statusDescription.contains("would exceed 256 MB") }
  }

  @Test func `a count beyond the budget fails alone, with the reason`() throws {
    try run("service", ["Count": .integer(.max)], id: "large")
    try run("service")
    #expect(refusals == 1 && live.map(\.jobKey.id) == ["j"])
  }

  @Test func `canaries beyond the budget leave the old version running`() throws {
    try run("service")
    try run("service", ["Update": ["Canary": 1_000_000], "Meta": ["new": "yes"]])
    #expect(refusals == 1 && live.map { $0.job?.version } == [0])
  }

  @Test(arguments: ["service", "system"]) func `a plan that is cut short is continued`(_ type: String) throws {
    player.cluster.slice = 1
    try run(type, ["Count": type == "system" ? 1 : 2])
    let plans = Set(live.compactMap(\.evaluationID)).compactMap { player.cluster.evaluations[$0] }
    #expect(plans.count == 2 && plans.allSatisfy { $0.status == .complete && $0.failedGroups.isEmpty })
    #expect(plans.contains { $0.nextEvaluation.map(plans.map(\.id).contains) == true })
  }

  @Test func `replacements that are left to the next plan know their predecessors`() throws {
    try run("service", ["Count": 40, "EphemeralDisk": ["SizeMB": 10]])
    let lost = Set(live.filter { $0.nodeName == "B" }.map(\.id))
    player.cluster.slice = 1
    try player.play(["node": "B", "status": "down"])
    let replacements = live.filter { $0.previousAllocation != nil }
    #expect(live.count == 40 && Set(replacements.compactMap(\.previousAllocation)) == lost)
    #expect(Set(replacements.map(\.evaluationID)).count > 1)
  }

  @Test(arguments: ["service", "system"]) func `constraints that take too long fail alone`(_ type: String) throws {
    try run(type)
    for number in 0..<100 { try player.play(["join": node(number)]) }
    let (before, text) = (Set(live.map(\.id)), JSONValue.string(String(repeating: "x,", count: 500_000)))
    try run(type, ["Constraints": [["LTarget": "${node.unique.id}", "Operand": "set_contains", "RTarget": text]]])
    #expect(player.cluster.evaluations.values.contains { $0.statusDescription.contains("takes too much work") })
    #expect(Set(live.map(\.id)) == before)
  }

  @Test func `long names and large records count against the budget`() throws {
    let text = String(repeating: "x", count: 10000)
    try run("batch", ["Count": 30000], id: text)
    try run("batch", ["Count": 30000, "Networks": [["DynamicPorts": [["Label": .string(text)]]]]])
    #expect(refusals == 2 && live.isEmpty)
  }
}
