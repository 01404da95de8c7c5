import Base
import Metrics
import Raft
import State
import Synchronization
import Workload

/// A server's metrics, under Nomad's names.
extension ServerMachine {
  /// Adds the metrics that are cheap to compute. The returned function adds the rest from a copy of the state, on any
  /// thread. Only the leader reports on jobs, because dashboards add up all servers.
  public mutating func report(into metrics: inout Metrics, withDispatchedJobs: Bool)
    -> @Sendable (inout Metrics) -> Void
  {
    let isLeader = core.region.raft.role == .leader
    reportActivity(isLeader: isLeader, into: &metrics)
    backups.measure(core, into: &metrics)
    alerts.measure(core, into: &metrics)
    if isLeader { locks.report(core.replica.state, into: &metrics) }
    let work = WorkMetrics(state: state, planning: core.activity.planning.map { ($0.id, $0.type) }, now: core.now.wall)
    let health = HealthScan(core)
    return { metrics in
      work.report(isLeader: isLeader, withDispatchedJobs: withDispatchedJobs, into: &metrics)
      health?.measure(into: &metrics)
    }
  }

  /// Records the latency of the calls whose responses were just sent. `now` is only evaluated if a timed call was
  /// answered.
  public mutating func outputSent(at now: @autoclosure () -> Instant) {
    if core.activity.calls.hasAnswered { core.activity.calls.turnEnded(at: now()) }
  }

  private mutating func reportActivity(isLeader: Bool, into metrics: inout Metrics) {
    let now = metrics.now
    if isLeader {
      for peer in core.region.raft.peers(at: now) where peer.isVoter {
        core.activity.record("nomad.raft.leader.lastContact", peer.lastContact, at: now)
      }
      metrics.gauge("nomad.raft.leader.dispatchNumLogs", core.activity.lastDispatchCount)
      metrics.gauge("nomad.raft.commitNumLogs", core.activity.lastCommitCount)
      metrics.gauge("nomad.raft.peers", core.region.raft.configuration.servers.count)
    }
    let queues = core.region.membership.queueDepths
    for (name, length) in [("Event", queues.events), ("Intent", queues.intents), ("Query", queues.queries)] {
      core.activity.record("nomad.serf.queue." + name, length: length, at: now)
    }
    core.activity.record("nomad.memberlist.queue.broadcasts", length: core.region.membership.gossip.queueDepth, at: now)
    metrics.gauge("nomad.state.snapshotIndex", state.lastIndex)
    core.activity.report(into: &metrics)
    core.region.report(into: &metrics)
  }
}

/// The metrics that take O(jobs + evaluations) to find.
private struct WorkMetrics: Sendable {
  let state: StateStore
  /// The evaluation that is being planned.
  let planning: (id: EvaluationID, type: JobType)?
  let now: WallTime

  func report(isLeader: Bool, withDispatchedJobs: Bool, into metrics: inout Metrics) {
    var unfinished: [Evaluation] = []
    if isLeader {
      state.forEachEvaluation { if !$0.status.isFinal { unfinished.append($0) } }
      reportJobs(withDispatchedJobs, into: &metrics)
      reportReschedules(waitingFor: unfinished, into: &metrics)
    }
    reportQueue(unfinished.filter { $0.status == .pending }, into: &metrics)
    reportBlocked(unfinished.filter { $0.status == .blocked }, into: &metrics)
  }

  private func reportJobs(_ withDispatchedJobs: Bool, into metrics: inout Metrics) {
    var statuses: [String: Int] = [:]
    // Most jobs have one group, and so seven series. Two more for each job are reserved for health metrics.
    metrics.entries.reserveCapacity(metrics.entries.count + 9 * state.workCounts.jobs)
    state.forEachJob { job in
      statuses[job.status, default: 0] += 1
      guard withDispatchedJobs || !job.isDispatched, let summary = state.summary(of: job.key) else { return }
      let jobLabels = Metrics.labels(job: job.key.id, namespace: job.key.namespace, parent: job.parentID)
      for (group, counts) in summary.groups {
        let labels = jobLabels + [("task_group", group)]
        metrics.gauge("nomad.nomad.job_summary.queued", counts.queued, labels)
        metrics.gauge("nomad.nomad.job_summary.starting", counts.starting, labels)
        metrics.gauge("nomad.nomad.job_summary.running", counts.running, labels)
        metrics.gauge("nomad.nomad.job_summary.complete", counts.complete, labels)
        metrics.gauge("nomad.nomad.job_summary.failed", counts.failed, labels)
        metrics.gauge("nomad.nomad.job_summary.lost", counts.lost, labels)
        metrics.gauge("nomad.nomad.job_summary.unknown", counts.unknown, labels)
      }
    }
    for name in JobStatus.allCases.map(\.rawValue) {
      metrics.gauge("nomad.nomad.job_status." + name, statuses[name] ?? 0)
    }
  }

  /// Failed allocations whose replacement is delayed.
  private func reportReschedules(waitingFor evaluations: [Evaluation], into metrics: inout Metrics) {
    for job in Set(evaluations.filter { !$0.waitUntil.isZero }.map(\.jobKey)).sorted() {
      for allocation in state.allocations(of: job) where allocation.clientStatus == .failed {
        guard let id = allocation.followUpEvaluation, let evaluation = state.evaluation(id),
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

  private func reportQueue(_ evaluations: [Evaluation], into metrics: inout Metrics) {
    var jobs = Set(evaluations.filter { $0.id == planning?.id }.map(\.jobKey))
    var counts: [String: Int] = [:]
    if let planning { counts = ["total_unacked": 1, planning.type.rawValue + ".unacked": 1] }
    for evaluation in evaluations where evaluation.id != planning?.id {
      if !evaluation.waitUntil.isZero, evaluation.waitUntil.wall > now {
        counts["total_waiting", default: 0] += 1
      } else if jobs.insert(evaluation.jobKey).inserted {
        for name in ["total_ready", evaluation.type.rawValue + ".ready"] { counts[name, default: 0] += 1 }
      } else {
        // The evaluation is queued behind another evaluation of the same job. Older dashboards use the second name.
        for name in ["total_pending", "total_blocked"] { counts[name, default: 0] += 1 }
      }
    }
    var names = ["ready", "unacked", "pending", "blocked", "waiting", "cancelable"].map { "total_" + $0 }
    for type in ["service", "batch", "system", "sysbatch"] { names += [type + ".ready", type + ".unacked"] }
    for name in names { metrics.gauge("nomad.nomad.broker." + name, counts[name] ?? 0) }
    // A plan is written as soon as it is made.
    metrics.gauge("nomad.nomad.plan.queue_depth", 0)
  }

  /// Autoscalers add hosts according to the resources that blocked evaluations ask for.
  private func reportBlocked(_ evaluations: [Evaluation], into metrics: inout Metrics) {
    let prefix = "nomad.nomad.blocked_evals."
    metrics.gauge(prefix + "total_blocked", evaluations.count)
    metrics.gauge(prefix + "total_escaped", 0)
    metrics.gauge(prefix + "total_quota_limit", 0)
    var byJob = Shortfalls()
    var byNodeClass = Shortfalls()
    for evaluation in evaluations {
      for (_, failure) in evaluation.failedGroups {
        byJob.add(failure, to: [evaluation.jobKey.id, evaluation.jobKey.namespace])
        for datacenter in failure.nodesAvailable.names {
          for nodeClass in failure.classExhausted.isEmpty ? [""] : Array(failure.classExhausted.names) {
            byNodeClass.add(failure, to: [datacenter, nodeClass, failure.nodePool])
          }
        }
      }
    }
    byJob.report(prefix + "job.", keys: ["job", "namespace"], into: &metrics)
    byNodeClass.report(prefix, keys: ["datacenter", "node_class", "node_pool"], into: &metrics)
  }
}

/// Missing resources, added up by label values.
private struct Shortfalls {
  private var sums: [[String]: (cpu: Double, memory: Double)] = [:]

  mutating func add(_ failure: PlacementMetric, to values: [String]) {
    var sum = sums[values] ?? (0, 0)
    for (_, task) in failure.resourcesExhausted {
      sum.cpu += Double(task.cpu)
      sum.memory += Double(task.memoryMB)
    }
    sums[values] = sum
  }

  func report(_ prefix: String, keys: [String], into metrics: inout Metrics) {
    for (values, sum) in sums.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      let labels = zip(keys, values).map { (key: $0, value: $1) }
      metrics.gauge(prefix + "cpu", sum.cpu, labels)
      metrics.gauge(prefix + "memory", sum.memory, labels)
    }
  }
}
