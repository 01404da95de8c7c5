import HTTP

/// A task group that could not be placed, with the scheduler's metrics that say why.
struct FailedGroup {
  var name: String
  var metrics: AllocationMetricsView

  /// The failed groups of a plan or an evaluation, sorted by name.
  static func all(_ failures: ViewMap<AllocationMetricsView>) -> [FailedGroup] {
    failures.map { FailedGroup(name: $0.name, metrics: $0.value) }
  }

  /// `Task Group "g" (failed to place 2 allocations):`
  var title: String {
    // `coalescedFailures` counts the failed placements after the first.
    let count = metrics.coalescedFailures &+ 1
    return "Task Group \"\(name)\" (failed to place \(count) allocation\(count == 1 ? "" : "s")):"
  }

  func reasons(indentation: String) -> [String] {
    PlacementMetrics(metrics).reasons.map { indentation + "* " + $0 }
  }
}

/// Formats the scheduler's placement metrics.
struct PlacementMetrics {
  let value: AllocationMetricsView

  init(_ value: AllocationMetricsView) { self.value = value }

  /// Why placement failed, in one line.
  var summary: String { value.reason.isEmpty ? reasons.joined(separator: "; ") : value.reason }

  /// Why placement failed, one sentence per reason. The first may come from the server:
  /// nomadd explains the failure in `Reason`.
  var reasons: [String] {
    var lines: [String] = []
    let reason = value.reason
    if !reason.isEmpty { lines.append(reason) }
    if value.nodesEvaluated == 0 { lines.append("No nodes were eligible for evaluation") }
    for (datacenter, count) in value.nodesAvailable where count == 0 {
      lines.append("No nodes are available in datacenter \"\(datacenter)\"")
    }
    for (name, count) in value.classFiltered {
      lines.append("Class \"\(name)\": \(count) nodes excluded by filter")
    }
    for (name, count) in value.constraintFiltered {
      lines.append("Constraint \"\(name)\": \(count) nodes excluded by filter")
    }
    let exhausted = value.nodesExhausted
    if exhausted > 0 { lines.append("Resources exhausted on \(exhausted) nodes") }
    for (name, count) in value.classExhausted {
      lines.append("Class \"\(name)\" exhausted on \(count) nodes")
    }
    for (name, count) in value.dimensionExhausted {
      lines.append("Dimension \"\(name)\" exhausted on \(count) nodes")
    }
    return lines + value.quotaExhausted.map { "Quota limit hit \"\($0)\"" }
  }

  /// The nodes that were compared, with their scores.
  var scores: [[String]] {
    let nodes = value.scoreMetaData
    guard !nodes.isEmpty else { return [] }
    let names = Set(nodes.flatMap { $0.scores.map(\.name) }).sorted()
    return [["Node"] + names + ["final score"]]
      + nodes.map { node in
        [node.nodeID] + names.map { (node.scores[$0]?.number ?? 0).threeSignificantDigits }
          + [node.normScore.threeSignificantDigits]
      }
  }
}
