import Base
import Region
import State
import Wire
import Workload

/// Nomad clients before 1.11 never report system allocations as healthy, so a deployment would stall at the first one.
/// The leader decides instead: an allocation is healthy once it has run for `min_healthy_time` without an update.
struct UnreportedHealth {
  private static let firstReportingVersion = BuildNumber("1.11")

  private var healthyAt: [AllocationID: WallTime] = [:]
  private(set) var deadline: WallTime?

  mutating func track(_ allocation: Allocation, at now: WallTime) {
    healthyAt[allocation.id] = nil
    guard allocation.health?.isHealthy == nil, allocation.clientStatus == .running, allocation.desiredStatus == .run,
      let update = allocation.group?.update, update.healthCheck != "manual"
    else { return }
    let time = min(allocation.modifyTime, now) + update.minHealthyTime
    healthyAt[allocation.id] = time
    deadline = min(deadline ?? time, time)
  }

  mutating func shift(by step: Interval) {
    healthyAt = healthyAt.mapValues { $0 + step }
    deadline = deadline.map { $0 + step }
  }

  mutating func takeHealthy(_ state: StateStore, at now: WallTime) -> [AllocationID] {
    guard let due = deadline, due <= now else { return [] }
    let ids = healthyAt.filter { $0.value <= now }.keys.sorted()
    for id in ids { healthyAt[id] = nil }
    // At most one pass per second, since each pass scans all waiting allocations.
    deadline = healthyAt.values.min().map { max($0, now + .seconds(1)) }
    return ids.filter { id in
      guard let allocation = state.allocation(id), let node = allocation.nodeID.flatMap({ state.node(NodeID($0)) }),
        !node.runsNomadd, let version = BuildNumber(node.version), let first = Self.firstReportingVersion,
        version < first
      else { return false }
      let tasks = allocation.taskStates()
      return (allocation.group?.tasks ?? []).allSatisfy { $0.lifecycle != nil || tasks[$0.name]?.state == .running }
    }
  }
}
