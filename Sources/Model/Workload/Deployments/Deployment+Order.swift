import Base
import Wire

extension DeploymentGroup {
  /// Whether the group's new version waits for other groups.
  public var isHeld: Bool { !waitsFor.isEmpty }

  /// What follows "waits for" in a sentence; empty if the group is not held.
  public var awaitedPhrase: String {
    waitsFor.compactMap { GroupOrder.Dependency($0)?.phrase }.joined(separator: " and ")
  }

  /// Whether the desired number of allocations is healthy, and no promotion is outstanding.
  public var isRolledOut: Bool { healthy >= max(desiredTotal, desiredCanaries) && (desiredCanaries == 0 || isPromoted) }
}

extension Deployment {
  /// Whether any group waits for another.
  public var hasHeldGroups: Bool { groups.contains { $0.value.isHeld } }

  /// The groups that a promotion of all covers, or nil if that is every group. A held group has no canaries yet, and
  /// may be waiting for this very promotion.
  public var promotableGroups: [String]? { hasHeldGroups ? groups.filter { !$0.value.isHeld }.map(\.name) : nil }

  /// Strikes out the dependencies on a group that it now meets. `reached` is what one of its allocations shows before
  /// the counts do. A dependency is met for good, so a later fault does not interrupt a rollout halfway.
  mutating func releaseDependants(of name: String, reached: GroupOrder.Condition?, at time: WallTime, index: UInt64) {
    guard let awaited = groups[name], !awaited.isHeld, !status.isFinal, hasHeldGroups,
      let reached = awaited.isRolledOut ? .completed : reached
    else { return }
    let conditions = GroupOrder.Condition.allCases.prefix { $0 != reached } + [reached]
    let met = conditions.map { GroupOrder.Dependency(group: name, condition: $0).text }
    for other in groups.names {
      guard var group = groups[other], group.waitsFor.contains(where: met.contains) else { continue }
      group.waitsFor.removeAll(where: met.contains)
      group.isReleased = !group.isHeld
      if !group.requireProgressBy.isZero { group.requireProgressBy = GoTime(time + group.progressDeadline) }
      groups[other] = group
      modifyIndex = index
      releaseDependants(of: other, reached: nil, at: time, index: index)
    }
  }
}
