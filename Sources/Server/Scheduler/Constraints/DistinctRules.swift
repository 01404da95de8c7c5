import Workload

/// Enforces the `distinct_hosts` and `distinct_property` constraints. A `slot` is a node's index in `Fleet`, the
/// scheduler's table of all nodes.
struct DistinctRules {
  private struct Property {
    let target: Target
    let name: String
    let limit: Int
    /// Nil: allocations of all groups count.
    let group: String?
    var counts: [String: Int] = [:]
  }

  private let group: String
  private let jobHasDistinctHosts: Bool
  private let groupHasDistinctHosts: Bool
  private var properties: [Property] = []

  init(_ group: JobGroup, of job: Job) {
    self.group = group.name
    jobHasDistinctHosts = Self.requiresDistinctHosts(job.constraints)
    groupHasDistinctHosts = Self.requiresDistinctHosts(group.constraints + group.tasks.flatMap { $0.constraints })
    properties =
      Self.properties(job.constraints, nil)
      + Self.properties(group.constraints + group.tasks.flatMap { $0.constraints }, group.name)
  }

  private static func requiresDistinctHosts(_ constraints: [Constraint]) -> Bool {
    let falseSpellings = ["false", "0", "f", "F", "FALSE", "False"]
    return constraints.contains { $0.operand == "distinct_hosts" && !falseSpellings.contains($0.right) }
  }

  private static func properties(_ constraints: [Constraint], _ group: String?) -> [Property] {
    constraints.filter { $0.operand == "distinct_property" }.map {
      Property(target: Target($0.left), name: $0.left, limit: Int($0.right) ?? 1, group: group)
    }
  }

  var isEmpty: Bool { !jobHasDistinctHosts && !groupHasDistinctHosts && properties.isEmpty }

  /// Whether a placement also affects the feasibility of other nodes.
  var affectsOtherNodes: Bool { !properties.isEmpty }

  /// The estimated time to recount and check one node, in roughly nanoseconds; `WorkBudget` limits the total.
  var cost: Int { properties.reduce(0) { $0 + 300 + $1.name.utf8.count } }

  /// Recounts. Call before `filterReason` after adding or removing allocations.
  mutating func update(_ allocationCounts: AllocationCounts, in fleet: Fleet) {
    for index in properties.indices {
      let target = properties[index].target
      properties[index].counts = allocationCounts.counts(properties[index].group) { fleet.value(of: target, at: $0) }
    }
  }

  /// Counts one further allocation, which is cheaper than `update`.
  mutating func count(_ group: String, at slot: Int, in fleet: Fleet) {
    for index in properties.indices where properties[index].group ?? group == group {
      guard let value = fleet.value(of: properties[index].target, at: slot) else { continue }
      properties[index].counts[value, default: 0] += 1
    }
  }

  /// Why the node cannot take another allocation; nil if it can.
  func filterReason(at slot: Int, _ allocationCounts: AllocationCounts, in fleet: Fleet) -> FilterReason? {
    if jobHasDistinctHosts, allocationCounts.count(at: slot) > 0 { return .distinctHosts }
    if groupHasDistinctHosts, allocationCounts.count(group, at: slot) > 0 { return .distinctHosts }
    for property in properties {
      guard let value = fleet.value(of: property.target, at: slot) else {
        return .missingProperty(property.name)
      }
      let count = property.counts[value] ?? 0
      if count >= property.limit { return .distinctProperty(property.name, value: value, allocations: count) }
    }
    return nil
  }
}

extension Fleet {
  /// The value of a target for the node at an index.
  func value(of target: Target, at slot: Int) -> String? {
    guard slot < count, let kind = kinds[kindIndexes[slot]] else { return nil }
    return target.isUnique ? details(at: slot).value(of: target, kind.value) : kind.value.value(of: target)
  }
}
