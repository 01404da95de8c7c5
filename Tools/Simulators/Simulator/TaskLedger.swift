import Base
import Client
import State
import Workload

/// Checks every start and stop of a task against what has happened before, on any machine.
final class TaskLedger {
  /// No node is ever silent for long enough to lose its allocations, so nothing may stop a bystander.
  var protectsBystanders = false
  /// How often each task was started, on any machine.
  private(set) var startCounts: [TaskID: Int] = [:]
  private unowned let simulation: Simulation
  private var homes: [AllocationID: Int] = [:]
  /// Tasks that have done their work.
  private var finished: Set<TaskID> = []
  /// Allocations that an operator has asked to restart, which may run a finished task again.
  private var restarted: Set<AllocationID> = []
  /// Allocations whose end their client has reported.
  private var ended: Set<AllocationID> = []
  private var lastStops: [TaskID: Instant] = [:]

  init(_ simulation: Simulation) { self.simulation = simulation }

  /// `isUnderWay`: the machine is starting or running this task already.
  func starts(_ id: TaskID, on agent: VirtualAgent, isUnderWay: Bool) {
    let name = agent.plan.name
    simulation.note("\(name) starts \(id)")
    startCounts[id, default: 0] += 1
    if isUnderWay { simulation.checker.violation("\(name) starts \(id) twice") }
    if homes.updateValue(agent.number, forKey: id.allocation) ?? agent.number != agent.number {
      simulation.checker.violation("\(id.allocation) runs on two machines")
    }
    if finished.contains(id), !restarted.contains(id.allocation) {
      simulation.checker.violation("\(name) starts \(id) again, which has finished")
    }
    // An allocation has failed as soon as one task has, and its `poststop` tasks follow.
    if ended.contains(id.allocation), id.task != TaskRole.poststop.rawValue {
      simulation.checker.violation("\(name) starts \(id) after it has reported the end of the allocation")
    }
  }

  func stops(_ id: TaskID) {
    simulation.note("\(id) is told to stop")
    lastStops[id] = simulation.now
    if protectsBystanders, id.task == TaskRole.bystander.rawValue {
      simulation.checker.violation("the bystander \(id) is stopped")
    }
  }

  func succeeded(_ id: TaskID) {
    if TaskRole(rawValue: id.task)?.finishes == true { finished.insert(id) }
  }

  /// A power cut has taken the record of its exit. It may run again, unless the servers have heard of the end.
  func lostEnd(of id: TaskID) {
    if simulation.leaderState?.allocation(id.allocation)?.taskStates()[id.task]?.state != .dead { finished.remove(id) }
  }

  func allowRestart(of id: AllocationID) { restarted.insert(id) }

  func wasStopped(_ id: TaskID, since: Instant) -> Bool { lastStops[id].map { $0 >= since } ?? false }

  /// Takes note of the ends that a leader knows. An end is never taken back.
  func observe(_ state: StateStore) {
    state.forEachAllocation { allocation in
      if allocation.clientStatus == .complete || allocation.clientStatus == .failed {
        ended.insert(allocation.id)
      } else if ended.contains(allocation.id), !allocation.clientStatus.hasEnded {
        simulation.checker.violation("\(allocation.id) had ended and is \(allocation.clientStatus) again")
      }
    }
  }
}
