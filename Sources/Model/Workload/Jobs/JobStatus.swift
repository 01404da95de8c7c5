/// A job's status as shown by the CLI. Every server computes it whenever the job, its evaluations or its allocations
/// are written.
public enum JobStatus: String, CaseIterable, Sendable {
  case pending, running, dead

  /// Derives the status from the job's own records. System and parent jobs run unless they are stopped. Others run
  /// while an allocation or a deployment has not ended, and are pending while an evaluation has not, or before the
  /// first one unless they are stopped. Otherwise they are dead.
  public init(
    _ job: Job, allocations: some Sequence<Allocation>, evaluations: some Sequence<Evaluation>,
    deployments: some Sequence<Deployment>
  ) {
    if job.type == .system || job.isParent {
      self = job.isStopped ? .dead : .running
      return
    }
    if deployments.contains(where: { !$0.status.isFinal }) || allocations.contains(where: { !$0.isTerminal }) {
      self = .running
      return
    }
    var hasEvaluations = false
    for evaluation in evaluations {
      if !evaluation.status.isFinal {
        self = .pending
        return
      }
      hasEvaluations = true
    }
    self = hasEvaluations || job.isStopped ? .dead : .pending
  }
}
