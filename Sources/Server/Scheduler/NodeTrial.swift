import Base
import CSI
import Workload

/// A region of one node, in which allocations are placed on trial to learn whether they could move there.
public struct NodeTrial {
  private struct Snapshot: SchedulerSnapshot {
    let index: UInt64 = 0
    let settings: SchedulerSettings
    var fleet = Fleet()
    var residents: [Allocation]
    var claims: [VolumeClaim] = []

    func job(_ key: JobKey) -> Job? { nil }
    func versions(of job: JobKey) -> [Job] { [] }
    func allocations(of job: JobKey) -> [Allocation] { residents.filter { $0.jobKey == job } }
    func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { residents }
    func latestDeployment(of job: JobKey) -> Deployment? { nil }
    func evaluation(_ id: EvaluationID) -> Evaluation? { nil }
    func volumeClaims(of job: JobKey) -> [VolumeClaim] { claims }
    func csiOffer(_ key: ScopedName) -> CSIOffer? { nil }
  }

  private let node: NodeProfile
  private var snapshot: Snapshot
  private var random = RandomSource(seed: 0)

  /// `residents` are the allocations that stay on the node.
  public init(_ node: NodeProfile, residents: [Allocation], settings: SchedulerSettings) {
    self.node = node
    snapshot = Snapshot(settings: settings, residents: residents)
  }

  /// Places the successor of `allocation`, which later calls then find on the node. Returns why it does not fit, or nil
  /// if it does or `job` wants no successor. `claims` are those of the job.
  public mutating func replace(_ allocation: Allocation, of job: Job, claims: [VolumeClaim]) -> PlacementFailure? {
    guard !job.isStopped, let group = job.specification.group(allocation.groupName) else { return nil }
    snapshot.claims = claims
    snapshot.fleet = Fleet()
    snapshot.fleet.set(node, allocations: snapshot.residents)
    let now = allocation.modifyTime
    let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.allocationStop, at: now, using: &random)
    var draft = PlanDraft(evaluation, job, on: snapshot, at: now, slice: Scheduler.slice, using: random)
    for sibling in snapshot.allocations(of: job.key) { draft.recordExisting(sibling) }
    draft.beginGroup(placing: 1)
    _ = draft.place(PlacementRequest(name: allocation.name, job: job, previous: allocation), of: group)
    draft.finish([:], [:], groups: [group])
    random = draft.random
    let evicted = Set(draft.plan.evicted.map(\.id))
    snapshot.residents = snapshot.residents.filter { !evicted.contains($0.id) } + draft.plan.placed
    return draft.plan.placementFailures.first
  }
}
