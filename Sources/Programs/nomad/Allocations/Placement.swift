import HTTP

/// Why groups of a job could not be placed.
struct FailedGroup {
  var name: String
  var metrics: JSONValue

  /// The groups of a plan or an evaluation, by name.
  static func all(_ value: JSONValue) -> [FailedGroup] {
    value.members("FailedTGAllocs").map { FailedGroup(name: $0.name, metrics: $0.value) }
  }

  /// `Task Group "g" (failed to place 2 allocations):`
  var title: String {
    let count = metrics.integer("CoalescedFailures") &+ 1
    return "Task Group \"\(name)\" (failed to place \(count) allocation\(count == 1 ? "" : "s")):"
  }

  func reasons(indentation: String) -> [String] {
    PlacementMetrics(metrics).reasons.map { indentation + "* " + $0 }
  }
}

/// What the scheduler counted while it looked for a node.
struct PlacementMetrics {
  let value: JSONValue

  init(_ value: JSONValue) { self.value = value }

  /// One sentence each. The first may come from the server: nomadd explains the failure in `Reason`.
  var reasons: [String] {
    var lines: [String] = []
    let reason = value.text("Reason")
    if !reason.isEmpty { lines.append(reason) }
    if value.integer("NodesEvaluated") == 0 { lines.append("No nodes were eligible for evaluation") }
    for (center, count) in value.counts("NodesAvailable") where count == 0 {
      lines.append("No nodes are available in datacenter \"\(center)\"")
    }
    for (name, count) in value.counts("ClassFiltered") {
      lines.append("Class \"\(name)\": \(count) nodes excluded by filter")
    }
    for (name, count) in value.counts("ConstraintFiltered") {
      lines.append("Constraint \"\(name)\": \(count) nodes excluded by filter")
    }
    let exhausted = value.integer("NodesExhausted")
    if exhausted > 0 { lines.append("Resources exhausted on \(exhausted) nodes") }
    for (name, count) in value.counts("ClassExhausted") {
      lines.append("Class \"\(name)\" exhausted on \(count) nodes")
    }
    for (name, count) in value.counts("DimensionExhausted") {
      lines.append("Dimension \"\(name)\" exhausted on \(count) nodes")
    }
    return lines + value.texts("QuotaExhausted").map { "Quota limit hit \"\($0)\"" }
  }

  /// The nodes that were compared, with their scores.
  var scores: [[String]] {
    let nodes = value.rows("ScoreMetaData")
    guard !nodes.isEmpty else { return [] }
    let names = Set(nodes.flatMap { $0.members("Scores").map(\.name) }).sorted()
    return [["Node"] + names + ["final score"]]
      + nodes.map { node in
        [node.text("NodeID")] + names.map { (node["Scores"]?[$0]?.number ?? 0).threeDigits }
          + [(node["NormScore"]?.number ?? 0).threeDigits]
      }
  }
}
