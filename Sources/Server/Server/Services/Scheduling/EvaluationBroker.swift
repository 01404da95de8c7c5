import Base
import Scheduler
import State
import Wire
import Workload

/// Holds the pending and the blocked evaluations, and hands them to the scheduler one batch at a time.
///
/// Calling order for a batch: `dequeueBatch`, `batchPlanned`, and `acknowledgeBatch` once its plans are applied.
struct EvaluationBroker {
  private var queue = EvaluationQueue()
  private var blocked = BlockedEvaluations()
  /// The jobs of the open batch.
  private var busyJobs: [JobKey] = []
  private var batchCount: UInt64 = 0
  /// Capacity was freed after the open batch got its copy of the state.
  private var hasMissedCapacity = false

  private static let evaluationsPerBatch = 64

  /// The number of the batch that is being planned or written; nil if there is none.
  var openBatch: UInt64? { busyJobs.isEmpty ? nil : batchCount }

  var hasBlocked: Bool { !blocked.isEmpty }

  /// When the next evaluation is ready; nil if none is queued, or if scheduling is paused.
  func deadline(_ core: ServerCore) -> WallTime? {
    guard let first = queue.deadline, !core.replica.state.isSchedulingPaused else { return nil }
    return first
  }

  // MARK: Following the state

  /// Loads the evaluations of a new leader. Returns the duplicate blocked evaluations, which must be written.
  mutating func restore(from state: StateStore, at now: WallTime) -> [Evaluation] {
    var duplicates: [Evaluation] = []
    state.forEachEvaluation { evaluation in
      switch evaluation.status {
      case .pending: queue.add(evaluation)
      case .blocked: if let older = blocked.add(evaluation) { duplicates.append(older) }
      case .complete, .failed, .canceled: break
      }
    }
    queue.adjustForClockJump(at: now)
    return duplicates
  }

  /// Returns the blocked evaluation that has become a duplicate, if any, which must be written.
  mutating func evaluationChanged(_ evaluation: Evaluation) -> [Evaluation] {
    queue.remove(evaluation.id, of: evaluation.jobKey)
    switch evaluation.status {
    case .pending: queue.add(evaluation)
    case .blocked: if let older = blocked.add(evaluation) { return [older] }
    case .complete, .failed, .canceled: blocked.remove(evaluation)
    }
    return []
  }

  mutating func evaluationDeleted(_ evaluation: Evaluation) { queue.remove(evaluation.id, of: evaluation.jobKey) }

  mutating func allocationChanged(from old: Allocation?, to new: Allocation?) {
    let hasEnded = new?.clientStatus.hasEnded ?? true
    if hasEnded, old?.clientStatus.hasEnded == false { unblock() }
  }

  /// Queues the blocked evaluations, because capacity may have been freed.
  mutating func unblock() {
    hasMissedCapacity = true
    for evaluation in blocked.wake() { queue.add(evaluation) }
  }

  /// Recomputes the delays after the wall clock has jumped to `now`.
  mutating func adjustForClockJump(at now: WallTime) { queue.adjustForClockJump(at: now) }

  // MARK: Batches

  /// Opens a batch of ready evaluations, and cancels those that they make redundant. Nil if none is ready.
  mutating func dequeueBatch(_ core: inout ServerCore, _ effects: inout Effects) -> [Evaluation]? {
    var evaluations: [Evaluation] = []
    var redundant: [Evaluation] = []
    while evaluations.count < Self.evaluationsPerBatch, let (evaluation, others) = queue.next(at: core.now.wall) {
      evaluations.append(evaluation)
      for var other in others {
        other.status = .canceled
        other.statusDescription = "canceled after more recent eval was processed"
        other.modifyTime = core.now.wall
        redundant.append(other)
      }
    }
    guard !evaluations.isEmpty else { return nil }
    batchCount += 1
    Self.write(redundant, &core, &effects)
    for evaluation in evaluations.reversed() { core.activity.planBegan(evaluation, at: core.now) }
    busyJobs = evaluations.map(\.jobKey)
    hasMissedCapacity = false
    return evaluations
  }

  /// Requeues the evaluations that the scheduler has left blocked or has not reached, and logs placement failures.
  mutating func batchPlanned(_ batch: PlanBatch, _ core: inout ServerCore, _ effects: inout Effects) {
    core.activity.planMade(at: core.now.instant)
    for evaluation in batch.stillBlocked { _ = blocked.add(evaluation) }
    for evaluation in batch.unplanned {
      // `evaluationChanged` has already handled an evaluation that changed in the meantime.
      if core.replica.state.evaluation(evaluation.id)?.status == evaluation.status { queue.add(evaluation) }
    }
    // `Scheduler.slice` is the work budget of one batch.
    if batch.work >= Scheduler.slice { queue.beginRound() }
    for (job, answer) in batch.placementFailures {
      effects.log.log(.info, "nomad.scheduler", "\(answer)", ["job": job.id, "group": answer.group])
    }
  }

  /// Closes the open batch, if there is one, so that its jobs can be planned again.
  mutating func acknowledgeBatch() {
    guard !busyJobs.isEmpty else { return }
    for job in busyJobs { queue.finish(job) }
    busyJobs = []
    if hasMissedCapacity { unblock() }
  }

  /// Writes evaluations to the log. They reach the broker when the entry is applied.
  static func write(_ evaluations: [Evaluation], _ core: inout ServerCore, _ effects: inout Effects) {
    guard !evaluations.isEmpty else { return }
    core.writeInternal(.evaluationUpdate, EvaluationUpdate(evaluations), &effects)
  }
}
