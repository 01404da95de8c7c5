import Base
import JobRules
import State
import Wire
import Workload

extension PeriodicSchedule {
  init?(_ schedule: GroupSchedule, zones: TimeZones) {
    self.init(expression: schedule.expression, zone: schedule.zone, zones: zones)
  }
}

/// What the leader checks before it stores a `GroupSchedule`, and before it launches a run.
enum ScheduleRules {
  static func errors(in job: JobDefinition, zones: TimeZones, areSupported: Bool) -> [String] {
    job.groups.filter { $0.scheduleText != nil }.compactMap { group in
      error(in: group, of: job, zones: zones, areSupported: areSupported).map { "the schedule of \(group.name): \($0)" }
    }
  }

  private static func error(in group: JobGroup, of job: JobDefinition, zones: TimeZones, areSupported: Bool) -> String?
  {
    guard areSupported else { return "not every server knows schedules; upgrade them" }
    guard job.typeName == "service" else { return "only a job of type \"service\" can have one; use a periodic block" }
    guard group.count == 0 else {
      return "it runs only at those times, so its count must be 0; scaling to 0 pauses it, and to 1 resumes it"
    }
    guard let schedule: GroupSchedule = group.schedule else { return "it must be \(GroupSchedule.form)" }
    // A job whose zone has gone from the servers can still be paused and stopped.
    guard !schedule.isPaused, !job.isStopped else { return nil }
    return PeriodicSchedule.error(inExpression: schedule.expression, zone: schedule.zone, zones: zones)
  }

  /// Whether the current version has not proved itself. Its runs could meet a database before its migration.
  static func awaitsRelease(_ job: Job, in state: StateStore) -> Bool {
    if state.evaluations(of: job.key).contains(where: { $0.status == .pending }) { return !job.isStable }
    guard let deployment: Deployment = state.latestDeployment(of: job.key), deployment.isFor(job) else { return false }
    return !deployment.status.isFinal || deployment.status == .failed
  }

  /// The allocation of a run that may still be going on a host that does not answer.
  static func cutOffRun(of parent: JobKey, group: String, in state: StateStore, at now: WallTime) -> Allocation? {
    state.children(of: parent).filter { $0.scheduledGroup == group }.flatMap { state.allocations(of: $0.key) }.first {
      // A time in the future comes from a wrong clock, and must not keep the schedule waiting until then.
      !$0.modifyTime.isAhead(of: now) && $0.cutOffRunEndsBy.map { now < $0 } == true
    }
  }

  /// A child that has not ended, of a periodic job or of one of its groups. A child is `dead` once it is stopped or has
  /// failed, which can be well before its last task has exited.
  static func runningChild(of parent: JobKey, group: String?, in state: StateStore, at now: WallTime) -> Job? {
    state.children(of: parent).first { child in
      guard child.scheduledGroup == group else { return false }
      return child.status != JobStatus.dead.rawValue
        || state.allocations(of: child.key).contains { allocation in
          allocation.isStillStopping(at: now)
            && allocation.nodeID.flatMap { state.node(NodeID($0)) }?.status == Node.ready
        }
    }
  }
}
