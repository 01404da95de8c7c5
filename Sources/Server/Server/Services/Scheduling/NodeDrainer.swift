import Base
import CSI
import Scheduler
import State
import Wire
import Workload

/// Migrates allocations off draining nodes, and completes the drain of each node that has become empty.
struct NodeDrainer {
  private var draining: [NodeID: NodeProfile] = [:]
  /// The deadline of each drain as it is stored, and as this leader enforces it.
  private var deadlines: [NodeID: (stored: GoTime, due: WallTime)] = [:]
  private var isStepDue = false
  private var lastStepAt = WallTime(unixNanoseconds: 0)

  /// The first drain deadline that no step has acted on yet.
  var deadline: WallTime? { draining.keys.lazy.compactMap { deadlines[$0]?.due }.filter { $0 > lastStepAt }.min() }

  func isDraining(_ id: NodeID) -> Bool { draining.keys.contains(id) }

  /// Starts or stops tracking a node. `profile` is nil if the node was deleted.
  mutating func track(_ id: NodeID, _ profile: NodeProfile?) {
    if let former = draining[id], former.status != profile?.status { isStepDue = true }
    draining[id] = profile?.drain == nil ? nil : profile
  }

  /// A node's drain has been started, changed or ended.
  mutating func drainChanged() { isStepDue = true }

  /// Makes a step due if any node is draining.
  mutating func recheck() {
    if !draining.isEmpty { isStepDue = true }
  }

  /// Shifts the deadlines after the wall clock has jumped by `step`, so that no drain changes its length.
  mutating func adjustForClockJump(step: Interval) {
    deadlines = deadlines.mapValues { ($0.stored, $0.due + step) }
    lastStepAt = lastStepAt + step
  }

  /// Asks for a scan of the draining nodes, whose result goes to `write`.
  mutating func step(at now: WallTime) -> DutyOutcome {
    guard isStepDue else { return .notDue }
    isStepDue = false
    lastStepAt = now
    let nodes = drainingNodes(at: now)
    return nodes.isEmpty ? .notDue : .needsScan(.drain(nodes))
  }

  /// Writes the migrations and the completed drains that a scan has found.
  mutating func write(_ step: DrainStep, _ core: inout ServerCore, _ effects: inout Effects) -> DutyOutcome {
    // If a drain has changed in the meantime, run the step again.
    let drains = Dictionary(drainingNodes(at: core.now.wall).map { ($0.id, $0.drain) }) { first, _ in first }
    guard step.nodes.allSatisfy({ drains[$0.id] == $0.drain }) else {
      isStepDue = true
      return .done
    }
    // A new drain that is in the log already would be ended by the completion of the old one.
    guard step.done.isEmpty || core.requests.changingNodes.isDisjoint(with: step.done) else {
      isStepDue = true
      return .awaitsWrites
    }
    let marks = step.marks
    let done = step.done
    let now = core.now.wall
    guard !marks.isEmpty || !done.isEmpty else { return .done }
    if !marks.isEmpty {
      let moved = Set(marks.compactMap { core.replica.state.allocation($0.id)?.jobKey })
      let evaluations = moved.sorted().compactMap { core.replica.state.job($0) }.map {
        EvaluationTriggers.evaluation(of: $0, Trigger.nodeDrain, at: now, using: &effects.random)
      }
      core.writeInternal(.allocationTransition, TransitionUpdate(marks, evaluations), &effects)
    }
    if !done.isEmpty {
      core.proposeInternal(
        StateMessage.drainsComplete(nodeIDs: done, at: now, write: core.leaderWriteOptions), &effects)
    }
    return .awaitsWrites
  }

  /// The draining nodes in the order of their IDs. No drain lasts longer than its deadline from the first time that
  /// this leader sees it, whatever time a wrong clock has stored.
  private mutating func drainingNodes(at now: WallTime) -> [NodeProfile] {
    deadlines = deadlines.filter { isDraining($0.key) }
    return draining.keys.sorted().compactMap { id in
      guard var node = draining[id] else { return nil }
      guard let drain = node.drain, drain.deadline > .zero, !drain.forceDeadline.isZero else { return node }
      let known = deadlines[id].flatMap { $0.stored == drain.forceDeadline ? $0.due : nil }
      let due = known ?? min(drain.forceDeadline.wall, now + drain.deadline)
      deadlines[id] = (drain.forceDeadline, due)
      node.drain?.forceDeadline = GoTime(due)
      return node
    }
  }
}

/// Which allocations leave their draining nodes next, and which of these nodes are empty.
public struct DrainStep: Sendable {
  let nodes: [NodeProfile]
  /// The desired transitions to set on the allocations that must leave now.
  private(set) var marks: [(id: AllocationID, transition: DesiredTransition)] = []
  private(set) var done: [NodeID] = []

  init(_ nodes: [NodeProfile], in state: StateStore, at now: WallTime) {
    self.nodes = nodes
    var round = DrainRound(at: now)
    let mounting = Set(state.csi.volumes.flatMap { $0.claims.values }.filter { $0.mayBeMounted }.map { $0.nodeID })
    for node in nodes {
      let allocations = state.allocations(on: NodeID(node.id))
      let hasMounts = node.status == .ready && mounting.contains("\(node.id)")
      let decision = round.decide(node, allocations: allocations, hasMounts: hasMounts) { key, group in
        state.allocations(of: key).filter { $0.groupName == group }
      }
      let mayWait = !decision.isDone
      for (id, transition) in decision.marks.sorted(by: { $0.key < $1.key }) {
        if mayWait, state.allocation(id).flatMap(Turns(state).awaited(byDrainOf:)) != nil { continue }
        marks.append((id, transition))
      }
      if decision.isDone, !Self.awaitsTasks(of: allocations, on: node) { done.append(NodeID(node.id)) }
    }
  }

  /// Whoever drains a node may reboot it next, and may not be allowed to read its allocations. So a drain lasts until
  /// the tasks have ended, unless the node cannot report that.
  private static func awaitsTasks(of allocations: [Allocation], on node: NodeProfile) -> Bool {
    guard node.status == .ready else { return false }
    return allocations.contains { allocation in
      let stays = node.drain?.ignoresSystemJobs == true && allocation.job?.specification.type.runsEverywhere == true
      return !stays && [.pending, .running].contains(allocation.clientStatus)
    }
  }
}
