import Base
import Workload

/// Decides where work runs: a pure function from the state, an evaluation and the time to a plan with its reasons.
public enum Scheduler {
  /// `random` generates IDs and picks dynamic ports; the same arguments produce the same plan.
  public static func plan(
    _ evaluation: Evaluation, on snapshot: some SchedulerSnapshot, at now: WallTime, using random: inout RandomSource
  ) -> Plan {
    let job = snapshot.job(evaluation.jobKey)
    let draft = PlanDraft(evaluation, job, on: snapshot, at: now, using: random)
    if let job, job.type.runsEverywhere, !job.isStopped {
      var planner = SystemPlanner(draft, job)
      planner.run()
      random = planner.draft.random
      return planner.draft.plan
    }
    var planner = CountedPlanner(draft)
    planner.run()
    random = planner.draft.random
    return planner.draft.plan
  }
}
