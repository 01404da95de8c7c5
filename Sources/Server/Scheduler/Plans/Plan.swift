import Base
import Workload

/// The result of an evaluation, ready to be written: first `followUps`, then allocations and deployment in one entry,
/// then `evaluation`.
public struct Plan: Hashable, Sendable {
  /// An allocation to stop.
  public struct Stop: Hashable, Sendable {
    public var id: AllocationID
    public var description: String
    /// Set when the server overrides the client status.
    public var clientStatus: ClientStatus?
    /// The evaluation that will replace it later; nil for none.
    public var followUpEvaluation: EvaluationID?
  }

  /// An allocation preempted by one of higher priority.
  public struct Eviction: Hashable, Sendable {
    public var id: AllocationID
    /// The allocation that preempts `id`.
    public var by: AllocationID
  }

  /// A new status for an existing deployment.
  public struct DeploymentUpdate: Hashable, Sendable {
    public var id: DeploymentID
    public var status: DeploymentStatus
    public var description: String
  }

  /// The evaluation with its outcome recorded.
  public var evaluation: Evaluation
  /// A blocked evaluation made no progress, so there is nothing to write.
  public var isNoOp = false
  /// Planning stopped early so that other jobs get a turn. `evaluation.nextEvaluation` places the rest.
  public var isPartial = false
  /// An estimate of the planning time in nanoseconds, which is the same on every host.
  public var work = 0
  /// The version of the job that was planned for; nil if there is no such job.
  public var job: Job?
  public var placed: [Allocation] = []
  /// The complete records of allocations updated in place.
  public var updated: [Allocation] = []
  public var stopped: [Stop] = []
  /// Allocations that are preempted to free capacity.
  public var evicted: [Eviction] = []
  /// A newly created deployment.
  public var deployment: Deployment?
  public var deploymentUpdates: [DeploymentUpdate] = []
  /// What the deployment of `evaluation` waits for before it changes anything.
  public var preparation: ReleasePreparation?
  /// Follow-up evaluations, blocked or delayed, and earlier ones that are canceled.
  public var followUps: [Evaluation] = []
  /// One evaluation for each job that loses allocations to preemption.
  public var preemptionEvaluations: [Evaluation] = []
  /// A one-sentence explanation of each group's placement failure.
  public var placementFailures: [PlacementFailure] = []

  init(_ evaluation: Evaluation, _ job: Job?) {
    self.evaluation = evaluation
    self.job = job
  }

  /// Whether anything but evaluations changes.
  public var hasChanges: Bool {
    !placed.isEmpty || !updated.isEmpty || !stopped.isEmpty || !evicted.isEmpty || deployment != nil
      || !deploymentUpdates.isEmpty
  }
}
