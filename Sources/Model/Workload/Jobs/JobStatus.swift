/// A job's status as shown by the CLI. Every server computes it whenever the job, its evaluations or its allocations
/// are written.
public enum JobStatus: String, Sendable {
  case pending, running, dead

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
