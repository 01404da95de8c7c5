import Base
import CSI
import Workload

/// One pass over all draining nodes that picks the allocations to migrate now. Allocations are only marked; the
/// evaluation of their job moves them.
public struct DrainRound: Sendable {
  /// What the round decided for one node.
  public struct Decision: Hashable, Sendable {
    /// The transitions to write, by allocation.
    public var marks: [AllocationID: DesiredTransition] = [:]
    /// Nothing is left to migrate.
    public var isDone = false
  }

  private let now: WallTime
  /// Allocations marked in this round, on any node.
  private var marked: Set<AllocationID> = []
  /// By job and group: the running allocations with known health that stay. Cached, since large groups are slow to
  /// read.
  private var stableAllocations: [JobKey: [String: Set<AllocationID>]] = [:]
  /// The unpromoted canaries of each group, which are kept apart from `stableAllocations`.
  private var stableCanaries: [JobKey: [String: Set<AllocationID>]] = [:]

  public init(at now: WallTime) { self.now = now }

  /// `allocations` are those on the node; `group` returns all allocations of a group, on any node. `hasMounts`
  /// says whether CSI volumes may still be mounted on the node.
  public mutating func decide(
    _ node: NodeProfile, allocations: [Allocation], hasMounts: Bool = false, group: (JobKey, String) -> [Allocation]
  ) -> Decision {
    var decision = Decision()
    guard let drain = node.drain else { return decision }
    var left = allocations.filter { !$0.isTerminal && !(drain.ignoresSystemJobs && $0.type.runsEverywhere) }
    let isEmpty = left.isEmpty
    // CSI plugins stay to unmount the volumes. After the deadline, they stay only until the others are told to stop.
    if hasMounts, !drain.isForced(at: now) || left.contains(where: { $0.nodePluginIDs.isEmpty }) {
      left.removeAll { !$0.nodePluginIDs.isEmpty }
    }
    let nonSystem = left.filter { !$0.type.runsEverywhere }
    if drain.isForced(at: now) {
      for allocation in left where !allocation.isLeaving {
        mark(allocation, in: &decision, isReplaced: allocation.type == .service)
      }
      decision.isDone = true
      return decision
    }
    // System allocations support the others, so they are drained last.
    if nonSystem.isEmpty {
      for allocation in left where !allocation.isLeaving { mark(allocation, in: &decision, isReplaced: true) }
      decision.isDone = isEmpty
      return decision
    }
    for allocation in nonSystem where allocation.type == .service && !isLeaving(allocation) {
      if mayMigrate(allocation, group) {
        mark(allocation, in: &decision, isReplaced: true)
      }
    }
    return decision
  }

  private func isLeaving(_ allocation: Allocation) -> Bool { allocation.isLeaving || marked.contains(allocation.id) }

  /// The number of running allocations with known health must not fall below what `migrate` requires. An allocation
  /// with failing checks does not count, and may always migrate.
  private mutating func mayMigrate(_ allocation: Allocation, _ members: (JobKey, String) -> [Allocation]) -> Bool {
    guard let group = allocation.group, allocation.health?.isHealthy != nil else { return false }
    if allocation.failsChecks { return true }
    let job = allocation.jobKey
    let name = allocation.groupName
    if stableAllocations[job]?[name] == nil {
      let staying = members(job, name).filter {
        !$0.isTerminal && $0.clientStatus == .running && $0.health?.isHealthy != nil && !$0.failsChecks
          && !isLeaving($0)
      }
      stableAllocations[job, default: [:]][name] = Set(staying.filter { !$0.isUnpromoted }.map(\.id))
      stableCanaries[job, default: [:]][name] = Set(staying.filter(\.isUnpromoted).map(\.id))
    }
    var stable = stableAllocations[job]?[name]?.count ?? 0
    // With `canary_tags`, canaries get none of the old version's traffic, so they cannot stand in for it.
    if allocation.isUnpromoted { stable += stableCanaries[job]?[name]?.count ?? 0 }
    return stable > group.count - (group.migrate?.maxParallel ?? 1)
  }

  private mutating func mark(_ allocation: Allocation, in decision: inout Decision, isReplaced: Bool) {
    var transition = DesiredTransition()
    transition.migrates = true
    if !isReplaced, allocation.type == .batch { transition.isNotReplaced = true }
    decision.marks[allocation.id] = transition
    marked.insert(allocation.id)
    stableAllocations[allocation.jobKey]?[allocation.groupName]?.remove(allocation.id)
    stableCanaries[allocation.jobKey]?[allocation.groupName]?.remove(allocation.id)
  }
}

extension Allocation {
  fileprivate var isLeaving: Bool { transition.migrates == true }
  fileprivate var isUnpromoted: Bool { health?.isCanary == true }
  fileprivate var type: JobType { job?.specification.type ?? .service }
}
