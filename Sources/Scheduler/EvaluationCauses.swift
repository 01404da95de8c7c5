import Base
import Workload

/// Decides which jobs to re-evaluate after an event.
public enum EvaluationCauses {
  /// An evaluation for a job, not yet written.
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

  /// A node joined, left, or became eligible. `copies` are those on it; `systemJobs` all jobs that run everywhere.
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
      if Requirements(JobGroup(name: ""), of: job).concerns(kind) { jobs[job.key] = job }
    }
    return jobs.sorted { $0.key < $1.key }.map { _, job in
      var evaluation = evaluation(of: job, Trigger.nodeUpdate, at: now, using: &random)
      evaluation.nodeID = node.id
      evaluation.nodeModifyIndex = index
      return evaluation
    }
  }

  /// What a client's report on an allocation calls for; nil: nothing. `old` is what was stored, `new` what is stored
  /// now.
  public static func trigger(of new: Allocation, insteadOf old: Allocation, jobExists: Bool) -> String? {
    if !jobExists { return new.clientStatus.hasEnded ? Trigger.jobDeregister : nil }
    if old.clientStatus == .unknown, new.clientStatus != .unknown { return Trigger.reconnect }
    // Its client has killed it unasked: no server was in reach, or a restored backup has undone its stop.
    if new.clientStatus == .complete, !old.clientStatus.hasEnded, new.desiredStatus == .run,
      new.job?.type.ends == false, new.group?.endsByItself == false,
      new.taskStates().values.contains(where: { $0.decodedEvents().contains { $0.type == "Killing" } })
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
  /// Even as part of a service, so that each replacement would end too.
  fileprivate var endsByItself: Bool {
    let steps = tasks.filter { ($0.lifecycle?.hook ?? .none) != .none }
    return steps.count == tasks.count || steps.contains(where: \.isLeader)
  }
}
