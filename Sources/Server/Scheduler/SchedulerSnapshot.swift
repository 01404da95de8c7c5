import CSI
import Workload

/// The state at one index, as an evaluation sees it. The store provides it without copying.
public protocol SchedulerSnapshot {
  /// The log index of the state.
  var index: UInt64 { get }
  var settings: SchedulerSettings { get }
  /// All nodes, with their free capacity.
  var fleet: Fleet { get }
  /// Whether the plan is only shown. It then includes the changes of groups that would have to wait.
  var isDryRun: Bool { get }

  func job(_ key: JobKey) -> Job?
  /// The versions of the job that are still stored, in any order.
  func versions(of job: JobKey) -> [Job]
  /// For all versions of the job, including terminal allocations, in any order.
  func allocations(of job: JobKey) -> [Allocation]
  /// Only called for preemption, and for volumes with a single writer.
  func allocations(on node: RecordID<NodeProfile>) -> [Allocation]
  /// The deployment with the highest create index, finished or not.
  func latestDeployment(of job: JobKey) -> Deployment?
  func evaluation(_ id: EvaluationID) -> Evaluation?
  /// The host volumes to which the job's groups are tied by `sticky = true`.
  func volumeClaims(of job: JobKey) -> [VolumeClaim]
  /// A CSI volume with its plugin; nil if such volumes are not to be checked.
  func csiOffer(_ key: ScopedName) -> CSIOffer?
  /// Nil if releases begin without preparation, as in a dry run.
  var releaseNeeds: (any ReleaseNeeds)? { get }
}

extension SchedulerSnapshot {
  /// By default a plan is carried out.
  public var isDryRun: Bool { false }
  /// By default there are no CSI volumes.
  public func csiOffer(_ key: ScopedName) -> CSIOffer? { CSIOffer() }
  /// By default nothing is prepared.
  public var releaseNeeds: (any ReleaseNeeds)? { nil }
}
