import Base
import State
import Wire
import Workload

/// Deletes terminal jobs, evaluations, allocations and deployments that are older than their thresholds.
struct GarbageCollector {
  /// When the next collection is due; nil unless this server leads.
  private(set) var deadline: Instant?
  private var isForced = false

  /// Schedules the next collection one interval from now.
  mutating func schedule(_ core: ServerCore) {
    deadline = core.now.instant + core.configuration.retention.interval
  }

  /// Makes a collection due that ignores the thresholds.
  mutating func force(at now: Instant) {
    deadline = now
    isForced = true
  }

  /// Asks for a scan, whose result goes to `beginDeleting` and then to `deleteDeploymentsAndJobs`.
  mutating func step(_ clock: ClockJumpDetector, _ core: ServerCore) -> DutyOutcome {
    guard let due = deadline, due <= core.now.instant else { return .notDue }
    schedule(core)
    let retention = isForced ? .nothing : core.configuration.retention
    let steadyTime = clock.steadyTime(at: core.now.instant)
    return .needsScan(.collect(retention, purgeLimit: core.configuration.allocationsPerWrite, steadyTime: steadyTime))
  }

  /// Returns the log entries that delete evaluations and allocations. After a partial scan, the next is due at once.
  mutating func beginDeleting(_ garbage: Garbage, _ core: ServerCore) -> [[UInt8]] {
    if garbage.isPartial { deadline = core.now.instant }
    if let deadline, deadline > core.now.instant { isForced = false }
    let limit = core.configuration.allocationsPerWrite
    var allocations = garbage.allocations
    if core.hasPlantedBug(.finishedStepCollected) {
      core.replica.state.forEachAllocation { if $0.isDone { allocations.append($0.id) } }
    }
    var entries: [[UInt8]] = []
    for start in stride(from: 0, to: max(garbage.evaluations.count, allocations.count), by: limit) {
      let deletion = WorkDeletion(
        evaluations: Array(garbage.evaluations.dropFirst(start).prefix(limit)),
        allocations: Array(allocations.dropFirst(start).prefix(limit)))
      entries.append(core.workEntry(.evaluationDelete, deletion))
    }
    return entries
  }

  func deleteDeploymentsAndJobs(of garbage: Garbage, _ core: inout ServerCore, _ effects: inout Effects) {
    if !garbage.deployments.isEmpty {
      core.writeInternal(.deploymentDelete, DeploymentDeletion(garbage.deployments), &effects)
    }
    // Skip jobs that were registered again in the meantime, or are about to be.
    for (job, purges) in garbage.jobs
    where core.replica.state.job(job.key)?.modifyIndex == job.modifyIndex && !core.isChanging(job.key)
      && core.replica.state.versions(of: job.key).allSatisfy({ $0.tagName == nil })
    {
      // A batch deregistration is used because the entry type determines the event type, `JobBatchDeregistered`.
      core.writeInternal(.jobBatchDeregister, JobBatchDeregistration(job.key, purges: purges), &effects)
      core.recordChange(to: [.job(job.key)])
    }
  }
}
