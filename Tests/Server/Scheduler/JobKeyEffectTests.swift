import Base
import JSON
import Testing

/// The keys of a job that the scheduler acts on. With the recorded values it decides as Nomad did, which
/// `RecordedDecisionTests` shows. So a key has an effect if another valid value makes it decide otherwise.
@Suite struct JobKeyEffectTests {
  private static let nowhere: JSONValue = [["LTarget": "${node.class}", "Operand": "=", "RTarget": "none"]]
  private static let towardsB: JSONValue = [
    ["LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "B", "Weight": 100]
  ]
  private static let allOnB: JSONValue = [
    ["Attribute": "${node.unique.name}", "Weight": 100, "SpreadTarget": [["Value": "B", "Percent": 100]]]
  ]
  private static let hour = JSONValue.integer(3_600_000_000_000)

  /// `JobKeyTests` reads the keys from these calls.
  @Test func `another value of a key changes a recorded decision`() throws {
    try shows("job.type", in: "fit-binpack", "Type", "system")
    try shows("job.priority", in: "preempt-one", "Priority", 50)
    try shows("job.datacenters", in: "fit-binpack", "Datacenters", ["other"])
    try shows("job.node_pool", in: "where-pool", "NodePool", "default")
    try shows("job.constraint", in: "fit-binpack", "Constraints", Self.nowhere)
    try shows("job.affinity", in: "fit-binpack", "Affinities", Self.towardsB)
    try shows("job.spread", in: "fit-binpack", "Spreads", Self.allOnB)
    try shows("group.count", in: "fit-binpack", "TaskGroups.Count", 2)
    try shows("group.constraint", in: "fit-binpack", "TaskGroups.Constraints", Self.nowhere)
    try shows("group.affinity", in: "fit-binpack", "TaskGroups.Affinities", Self.towardsB)
    try shows("group.spread", in: "fit-binpack", "TaskGroups.Spreads", Self.allOnB)
    try shows("group.reschedule", in: "failed-never", "TaskGroups.ReschedulePolicy", [:])
    try shows("group.disconnect", in: "disconnect", "TaskGroups.Disconnect", .null)
    try shows("group.ephemeral_disk", in: "fit-binpack", "TaskGroups.EphemeralDisk", ["SizeMB": 900_000])
    try shows("group.update", in: "deployment-step", "TaskGroups.Update", ["MaxParallel": 2])
    try shows("group.migrate", "migrate.max_parallel", in: "drain-service", "TaskGroups.Migrate", ["MaxParallel": 2])
    try shows("task.constraint", in: "fit-binpack", "TaskGroups.Tasks.Constraints", Self.nowhere)
    try shows("task.affinity", in: "fit-binpack", "TaskGroups.Tasks.Affinities", Self.towardsB)
    try shows("task.resources", "resources.cpu", in: "fit-binpack", "TaskGroups.Tasks.Resources.CPU", 5000)
    try shows("resources.cores", in: "cores", "TaskGroups.Tasks.Resources.Cores", 64)
    try shows("constraint.attribute", in: "fit-loaded", "Constraints.LTarget", "${node.class}")
    try shows("constraint.value", in: "fit-loaded", "Constraints.RTarget", "A")
    try shows("constraint.operator", in: "fit-loaded", "Constraints.Operand", "!=")
    try shows("affinity.attribute", in: "affinity", "Affinities.LTarget", "${meta.other}")
    try shows("affinity.value", in: "affinity", "Affinities.RTarget", "other")
    try shows("affinity.operator", in: "affinity", "Affinities.Operand", "!=")
    try shows("affinity.weight", in: "affinity", "Affinities.Weight", -7)
    try shows("spread.attribute", in: "spread-targets", "Spreads.Attribute", "${meta.other}")
    try shows("spread.weight", in: "spread-two-weighted", "Spreads.Weight", 50)
    try shows("spread.target", in: "spread-targets", "Spreads.SpreadTarget", [])
    try shows("target.percent", in: "spread-targets", "Spreads.SpreadTarget.Percent", 10)
    try shows("update.max_parallel", in: "deployment-step", "Update.MaxParallel", 2)
    try shows("update.progress_deadline", in: "deployment-deadline", "Update.ProgressDeadline", Self.hour)
    try shows("update.auto_promote", in: "deployment-canary-auto", "Update.AutoPromote", false)
    try shows("reschedule.unlimited", in: "failed-due", "TaskGroups.ReschedulePolicy.Unlimited", false)
    try shows("disconnect.lost_after", in: "disconnect-expired", "TaskGroups.Disconnect.LostAfter", Self.hour)
    try shows("disconnect.replace", in: "disconnect-no-replace", "TaskGroups.Disconnect.Replace", true)
    try shows(
      "disconnect.reconcile", in: "reconnect-keep-original", "TaskGroups.Disconnect.Reconcile", "keep_replacement")
    try shows("ephemeral_disk.sticky", in: "sticky-disk", "TaskGroups.EphemeralDisk.Sticky", false)
    try shows("ephemeral_disk.size", in: "sticky-disk", "TaskGroups.EphemeralDisk.SizeMB", 900_000)
    let ports = "TaskGroups.Networks.ReservedPorts"
    try shows("port.host_network", in: "port-host-network", ports + ".HostNetwork", "other")
    try shows("port.ignore_collision", in: "port-ignore-collision", ports + ".IgnoreCollision", false)
  }

  @Test func `a key that the scheduler does not act on changes no decision`() throws {
    #expect(try difference(in: "fit-binpack", "TaskGroups.Tasks.User", "other") == nil)
  }

  @Test(arguments: [(60, 3), (3600, 2)])
  func `attempts to reschedule count for their interval`(seconds: Int64, allocations: Int) throws {
    let recorded = try #require(Scenario.all.first { $0.id == "failed-used-up" })
    let path: ArraySlice<Substring> = ["given", "run", "TaskGroups", "ReschedulePolicy", "Interval"]
    let player = try Player(setting(path, to: .integer(seconds * 1_000_000_000), in: recorded.json))
    player.cluster.wait(90)
    try player.play(["of": "web", "status": "failed", "wait": 10])
    #expect(player.cluster.allocations.values.count == allocations)
  }

  private func shows(_ keys: String..., in scenario: String, _ path: String, _ value: JSONValue) throws {
    #expect(try difference(in: scenario, path, value) != nil, "\(keys) changes nothing in \(scenario)")
  }

  /// How the decisions differ from the recording when every job of the scenario has `value` at `path`.
  private func difference(in id: String, _ path: String, _ value: JSONValue) throws -> String? {
    let recorded = try #require(Scenario.all.first { $0.id == id })
    #expect(try RecordedDecisionTests.difference(recorded) == nil)
    var json = recorded.json
    for part in ["given", "event"] {
      json = setting("\(part).run.\(path)".split(separator: ".")[...], to: value, in: json)
    }
    // A refusal would be a difference too.
    if let job = json["event"]?["run"] { #expect(throws: Never.self, "\(path)") { try Player(json).admit(job) } }
    return try RecordedDecisionTests.difference(Scenario(id: id, json: json))
  }

  /// A list stands for each of its elements. Only the last name of `path` is added where it is missing.
  private func setting(_ path: ArraySlice<Substring>, to value: JSONValue, in tree: JSONValue) -> JSONValue {
    guard let name = path.first.map(String.init) else { return value }
    if let elements = tree.array { return .array(elements.map { setting(path, to: value, in: $0) }) }
    guard path.count == 1 || tree[name] != .none else { return tree }
    var result = tree
    result[member: name] = setting(path.dropFirst(), to: value, in: tree[name] ?? .null)
    return result
  }
}
