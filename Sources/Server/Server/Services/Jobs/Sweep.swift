import Base
import Scheduler
import State
import Wire
import Workload

/// Leader work that may have to read every allocation. If the state is large, it runs off the loop.
enum Sweep: Sendable {
  case drain([NodeProfile])
  case collect(Retention, purgeLimit: Int)

  func carryOut(on state: StateStore, at now: WallTime) -> SweepResult {
    switch self {
    case .drain(let nodes): .drain(DrainStep(nodes, in: state, at: now))
    case .collect(let retention, let limit):
      .garbage(Garbage(in: state, keeping: retention, purgeLimit: limit, at: now))
    }
  }
}

/// What a pass over the state has found: the next step of the drains, or records to delete.
public enum SweepResult: Sendable {
  case drain(DrainStep)
  case garbage(Garbage)
}

/// Which allocations leave their draining nodes next, and which of these nodes are empty.
public struct DrainStep: Sendable {
  let nodes: [NodeProfile]
  private(set) var marks: [(id: AllocationID, transition: DesiredTransition)] = []
  private(set) var done: [NodeID] = []

  init(_ nodes: [NodeProfile], in state: StateStore, at now: WallTime) {
    self.nodes = nodes
    var round = DrainRound(at: now)
    for node in nodes {
      let decision = round.decide(node, allocations: state.allocations(on: NodeID(node.id))) { key, group in
        state.allocations(of: key).filter { $0.groupName == group }
      }
      marks += decision.marks.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
      if decision.isDone { done.append(NodeID(node.id)) }
    }
  }
}
