import Base
import Wire
import Workload

/// The allocations that have finished on this node and whose records are gone, oldest first. A restored backup may have
/// them as running, and they must not run again.
struct FinishedAllocations: Record, Hashable, Sendable {
  private var complete: [AllocationID] = []
  private var failed: [AllocationID] = []

  /// Of each kind. The lists are written with the client's identity, which takes 38 bytes for each allocation.
  static let maximumCount = 2048

  mutating func declare(_ field: inout Fields) {
    field("Complete", &complete)
    field("Failed", &failed)
  }

  /// Nil if the allocation has not finished here, or too long ago.
  func status(of id: AllocationID) -> ClientStatus? {
    complete.contains(id) ? .complete : failed.contains(id) ? .failed : nil
  }

  /// Remembers a machine that is about to be removed, if it has finished.
  mutating func add(_ machine: AllocationMachine) {
    guard machine.isFinished, status(of: machine.id) == nil else { return }
    if machine.status.0 == .failed {
      failed = failed.suffix(Self.maximumCount - 1) + [machine.id]
    } else {
      complete = complete.suffix(Self.maximumCount - 1) + [machine.id]
    }
  }
}

extension AllocationReport {
  /// The end of an allocation of which this node knows nothing more than its final status.
  init(ending allocation: Allocation, as status: ClientStatus, nodeID: String, at now: WallTime) {
    self.init(id: allocation.id, nodeID: nodeID)
    self.status = status
    description = "Ended on its node, which has collected it since"
    let known = allocation.taskStates()
    for task in allocation.group?.tasks ?? [] {
      var state = known[task.name] ?? TaskState()
      if state.state != .dead {
        state.state = .dead
        state.hasFailed = status == .failed
        state.finishedAt = GoTime(now)
      }
      tasks[task.name] = state
    }
  }
}
