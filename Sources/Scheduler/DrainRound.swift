import Base
import Workload

/// One pass over all draining nodes that picks the allocations to migrate now. Allocations are only marked; the
/// evaluation of their job moves them.
public struct DrainRound: Sendable {
  public struct Decision: Hashable, Sendable {
    public var marks: [AllocationID: DesiredTransition] = [:]
    /// Nothing is left to migrate.
    public var isDone = false
    public var hasReachedDeadline = false
  }

  private let now: WallTime
  /// In this round, on any node.
  private var marked: Set<AllocationID> = []

  public init(at now: WallTime) { self.now = now }

  /// `copies` are those on the node; `group` gives all allocations of a group, on any node.
  public mutating func decide(
    _ node: NodeProfile, copies: [Allocation], group: (JobKey, String) -> [Allocation]
  ) -> Decision {
    var decision = Decision()
    guard let drain = node.drain else { return decision }
    let left = copies.filter { !$0.isTerminal && !(drain.ignoresSystemJobs && $0.type.runsEverywhere) }
    let counted = left.filter { !$0.type.runsEverywhere }
    if drain.isForced(at: now) {
      for copy in left where !copy.isLeaving { mark(copy, in: &decision, isReplaced: copy.type == .service) }
      decision.isDone = true
      decision.hasReachedDeadline = drain.deadline > .zero
      return decision
    }
    // System allocations serve the others, and go last.
    if counted.isEmpty {
      for copy in left where !copy.isLeaving { mark(copy, in: &decision, isReplaced: true) }
      decision.isDone = left.isEmpty
      return decision
    }
    for copy in counted where copy.type == .service && !isLeaving(copy) {
      if mayLeave(copy, group(copy.jobKey, copy.groupName)) { mark(copy, in: &decision, isReplaced: true) }
    }
    return decision
  }

  private func isLeaving(_ copy: Allocation) -> Bool { copy.isLeaving || marked.contains(copy.id) }

  /// The number of running allocations with known health must not fall below what `migrate` requires.
  private func mayLeave(_ copy: Allocation, _ others: [Allocation]) -> Bool {
    guard let group = copy.group, copy.health?.isHealthy != nil else { return false }
    let steady = others.filter {
      !$0.isTerminal && $0.clientStatus == .running && $0.health?.isHealthy != nil && !isLeaving($0)
    }
    return steady.count > group.count - (group.migrate?.maxParallel ?? 1)
  }

  private mutating func mark(_ copy: Allocation, in decision: inout Decision, isReplaced: Bool) {
    var transition = DesiredTransition()
    transition.migrates = true
    if !isReplaced, copy.type == .batch { transition.isNotReplaced = true }
    decision.marks[copy.id] = transition
    marked.insert(copy.id)
  }
}

extension Allocation {
  fileprivate var isLeaving: Bool { transition.migrates == true }
  fileprivate var type: JobType { job?.specification.type ?? .service }
}
