import Base
import Region
import State
import Workload

/// Nomad's clients before 1.11 never report that an allocation of a system job is healthy, so its deployment would stop
/// at the first of them. The leader judges in their place: healthy is what has run for `min_healthy_time` without news.
struct UnreportedHealth {
  private static let firstThatReports = BuildNumber("1.11")

  private var healthyAt: [AllocationID: WallTime] = [:]
  private(set) var deadline: WallTime?

  mutating func note(_ allocation: Allocation) {
    healthyAt[allocation.id] = nil
    guard allocation.health?.isHealthy == nil, allocation.clientStatus == .running, allocation.desiredStatus == .run,
      let update = allocation.group?.update, update.healthCheck != "manual"
    else { return }
    let time = allocation.modifyTime + update.minHealthyTime
    healthyAt[allocation.id] = time
    deadline = min(deadline ?? time, time)
  }

  mutating func takeHealthy(_ state: StateStore, at now: WallTime) -> [AllocationID] {
    guard let due = deadline, due <= now else { return [] }
    let ids = healthyAt.filter { $0.value <= now }.keys.sorted()
    for id in ids { healthyAt[id] = nil }
    // One pass a second at most, since it looks at all that wait.
    deadline = healthyAt.values.min().map { max($0, now + .seconds(1)) }
    return ids.filter { id in
      guard let allocation = state.allocation(id), let node = allocation.nodeID.flatMap({ state.node(NodeID($0)) }),
        !node.runsNomadd, let version = BuildNumber(node.version), let first = Self.firstThatReports, version < first
      else { return false }
      let tasks = allocation.taskStates()
      return (allocation.group?.tasks ?? []).allSatisfy { $0.lifecycle != nil || tasks[$0.name]?.state == .running }
    }
  }
}
