import CSI
import Workload

/// The state as it would be with another version of one job: for `job plan`, which must not write.
public struct DryRunSnapshot<Base: SchedulerSnapshot>: SchedulerSnapshot {
  private let base: Base
  private let job: Job

  public init(base: Base, job: Job) {
    self.base = base
    self.job = job
  }

  public var index: UInt64 { base.index }
  public var settings: SchedulerSettings { base.settings }
  public var fleet: Fleet { base.fleet }
  /// Always true.
  public var isDryRun: Bool { true }

  /// The substituted job for its own key, and the stored job for any other.
  public func job(_ key: JobKey) -> Job? { key == job.key ? job : base.job(key) }
  /// The stored versions, unaffected by the substitution.
  public func versions(of job: JobKey) -> [Job] { base.versions(of: job) }
  /// The stored allocations, unaffected by the substitution.
  public func allocations(of job: JobKey) -> [Allocation] { base.allocations(of: job) }
  /// The stored allocations, unaffected by the substitution.
  public func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { base.allocations(on: node) }
  /// The stored deployment, unaffected by the substitution.
  public func latestDeployment(of job: JobKey) -> Deployment? { base.latestDeployment(of: job) }
  /// The stored evaluation, unaffected by the substitution.
  public func evaluation(_ id: EvaluationID) -> Evaluation? { base.evaluation(id) }
  /// The stored claims, unaffected by the substitution.
  public func volumeClaims(of job: JobKey) -> [VolumeClaim] { base.volumeClaims(of: job) }
  /// The stored volume, unaffected by the substitution.
  public func csiOffer(_ key: ScopedName) -> CSIOffer? { base.csiOffer(key) }
}
