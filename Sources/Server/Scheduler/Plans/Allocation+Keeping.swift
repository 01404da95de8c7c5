import Base
import Workload

/// Takes back the loss of an allocation whose node has returned before anything has replaced it.
extension Allocation {
  /// Whether this allocation was stopped only for the loss of its node, and `job` would place one like it again.
  /// `siblings` are the job's allocations that could have taken its name.
  public func isStillWanted(by job: Job, among siblings: [Allocation]) -> Bool {
    guard clientStatus == .lost, desiredDescription == Reason.lost, nextAllocation == nil, transition.migrates != true,
      let own = self.job, own.createIndex == job.createIndex, !job.isStopped,
      let group = job.specification.group(groupName), job.type == .system || index ?? 0 < group.count
    else { return false }
    // These have rules of their own for a host that is cut off.
    guard job.type != .sysbatch, job.scheduledGroup == nil, !isStep, health?.isCanary != true,
      group.disconnect?.stopOnClientAfter == nil
    else { return false }
    guard own.version == job.version || GroupChange(of: groupName, from: own, to: job) != .replacement else {
      return false
    }
    return !siblings.contains { $0.name == name && $0.id != id && ($0.createIndex > createIndex || !$0.isTerminal) }
  }

  /// Wants the allocation to run again. Its status is unknown, which makes its client report it.
  public mutating func keep(at now: WallTime) {
    desiredStatus = .run
    desiredDescription = ""
    clientStatus = .unknown
    clientDescription = Reason.kept
    followUpEvaluation = nil
    modifyTime = now
  }
}
