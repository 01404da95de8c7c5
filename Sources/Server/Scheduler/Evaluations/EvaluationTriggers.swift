import Base
import Workload

/// Decides which jobs to re-evaluate after an event.
public enum EvaluationTriggers {
  /// Creates an evaluation for a job without writing it.
  public static func evaluation(
    of job: Job, _ trigger: String, at now: WallTime, using random: inout RandomSource
  ) -> Evaluation {
    var evaluation = Evaluation(id: EvaluationID(using: &random), jobKey: job.key, triggeredBy: trigger)
    evaluation.type = job.type
    evaluation.priority = job.priority
    evaluation.jobModifyIndex = job.modifyIndex
    evaluation.createTime = now
    evaluation.modifyTime = now
    return evaluation
  }

  /// A node joined, left, or became eligible. `allocations` are those on the node.
  public static func nodeChanged(
    _ node: NodeProfile, index: UInt64, allocations: [Allocation], systemJobs: [Job], at now: WallTime,
    using random: inout RandomSource
  ) -> [Evaluation] {
    var jobs: [JobKey: Job] = [:]
    for allocation in allocations {
      guard let job = allocation.job, job.type != .sysbatch else { continue }
      let isOver =
        job.type == .batch
        ? allocation.clientStatus.hasEnded : allocation.isTerminal && allocation.clientStatus.hasEnded
      if !isOver { jobs[allocation.jobKey] = job }
    }
    let kind = NodeKind(node)
    for job in systemJobs where job.type == .system && !job.isStopped && node.status == .ready {
      if FeasibilityChecker.isInScope(kind, pool: job.nodePool, datacenters: job.datacenters) { jobs[job.key] = job }
    }
    return jobs.sorted { $0.key < $1.key }.map { _, job in
      var evaluation = evaluation(of: job, Trigger.nodeUpdate, at: now, using: &random)
      evaluation.nodeID = node.id
      evaluation.nodeModifyIndex = index
      return evaluation
    }
  }

  /// The evaluation trigger for a client's allocation update, if any. `old` and `new` are the stored record before and
  /// after it.
  public static func trigger(of new: Allocation, replacing old: Allocation, jobExists: Bool) -> String? {
    if !jobExists { return new.clientStatus.hasEnded ? Trigger.jobDeregister : nil }
    if old.clientStatus == .unknown, new.clientStatus != .unknown { return Trigger.reconnect }
    // A newer version may be waiting for the end of this run, which no deployment watches any more.
    if new.clientStatus.hasEnded, !old.clientStatus.hasEnded, new.isStep { return Trigger.deploymentWatcher }
    // The client killed the allocation on its own: no server was reachable, or a snapshot restore undid its stop.
    if new.clientStatus == .complete, !old.clientStatus.hasEnded, new.desiredStatus == .run,
      new.job?.type.runsToCompletion == false, new.group?.exitsOnItsOwn == false, !new.isDone,
      new.taskStates().values.contains(where: { $0.decodedEvents().contains { $0.type == TaskEventType.killing } })
    {
      return Trigger.nodeUpdate
    }
    guard new.clientStatus == .failed, old.clientStatus != .failed, new.desiredStatus == .run,
      new.followUpEvaluation == nil, let policy = new.group?.reschedulePolicy
    else { return nil }
    return RescheduleRules(policy: policy).next(after: new) == nil ? nil : Trigger.allocationFailure
  }
}

extension JobGroup {
  /// Whether the group exits on its own even in a service job, as every replacement would.
  fileprivate var exitsOnItsOwn: Bool {
    let tasks = self.tasks
    let lifecycleTasks = tasks.filter { ($0.lifecycle?.hook ?? .none) != .none }
    return lifecycleTasks.count == tasks.count || lifecycleTasks.contains(where: \.isLeader)
  }
}
