import Base
import Metrics
import State
import Workload

/// What a leader is waiting for.
extension ServerCore {
  /// Failed allocations whose replacement is delayed.
  func reportReschedules(waitingFor evaluations: [Evaluation], into metrics: inout Metrics) {
    for job in Set(evaluations.filter { !$0.waitUntil.isZero }.map(\.jobKey)).sorted() {
      for allocation in replica.state.allocations(of: job) where allocation.clientStatus == .failed {
        guard let id = allocation.followUpEvaluation, let evaluation = replica.state.evaluation(id),
          evaluation.status == .pending, let policy = allocation.group?.reschedulePolicy
        else { continue }
        let labels: Metrics.Labels = [
          ("alloc_id", allocation.id.description), ("followup_eval_id", id.description), ("job", job.id),
          ("namespace", job.namespace), ("task_group", allocation.groupName),
        ]
        let since = allocation.modifyTime - policy.interval
        let attempts = allocation.rescheduleTracker?.events.count { $0.time > since } ?? 0
        let prefix = "nomad.scheduler.allocs.reschedule."
        metrics.gauge(prefix + "attempted", attempts, labels)
        metrics.gauge(prefix + "limit", policy.attempts, labels)
        metrics.gauge(prefix + "wait_until", evaluation.waitUntil.wall.unixNanoseconds / 1_000_000_000, labels)
      }
    }
  }
}
