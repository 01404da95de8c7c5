import Base
import CSI
import Scheduler
import State
import Wire
import Workload

/// A copy of the state and of the fleet (the scheduler's view of the nodes). Both share their records with the
/// originals.
struct PlannerSnapshot: SchedulerSnapshot, Sendable {
  let state: StateStore
  var fleet: Fleet
  let settings: SchedulerSettings
  var needs: StoredReleaseNeeds?
  /// Nodes whose changes are not in `fleet`.
  private let staleNodes: Set<NodeID>

  init(_ state: StateStore, _ fleet: Fleet, staleNodes: Set<NodeID> = []) {
    self.staleNodes = staleNodes
    self.state = state
    self.fleet = fleet
    settings = SchedulerSettings(state.scheduler)
  }

  /// A copy whose fleet includes the changes of the stale nodes. Reads all their allocations.
  var refreshed: PlannerSnapshot {
    var fleet = fleet
    for id in staleNodes.sorted() { fleet.refresh(id, from: state) }
    return PlannerSnapshot(state, fleet)
  }

  var index: UInt64 { state.lastIndex }
  var releaseNeeds: (any ReleaseNeeds)? { needs }
  func job(_ key: JobKey) -> Job? { state.job(key) }
  func versions(of job: JobKey) -> [Job] { state.versions(of: job) }
  func allocations(of job: JobKey) -> [Allocation] { state.allocations(of: job) }
  func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { state.allocations(on: NodeID(node)) }
  func latestDeployment(of job: JobKey) -> Deployment? { state.latestDeployment(of: job) }
  func evaluation(_ id: EvaluationID) -> Evaluation? { state.evaluation(id) }
  func volumeClaims(of job: JobKey) -> [VolumeClaim] { state.volumeClaims(of: job) }
  func csiOffer(_ key: ScopedName) -> CSIOffer? { CSIReads.offer(key, in: state) }
}

extension Fleet {
  /// Adds, updates or removes a node, and returns its profile.
  @discardableResult
  mutating func refresh(_ id: NodeID, from state: StateStore, withholding: Set<String> = []) -> NodeProfile? {
    let profile = state.profile(of: id, withholding: withholding)
    if let profile { set(profile, allocations: state.allocations(on: id)) } else { remove(id.record) }
    return profile
  }
}

extension PlannerSnapshot {
  /// Records in a new blocked evaluation which computed node classes could run the job. This is for API users and Nomad
  /// leaders; nomadd leaders retry whenever capacity is freed.
  func addingClassEligibility(_ plan: Plan) -> Plan {
    guard let job = plan.job,
      let position = plan.followUps.firstIndex(where: { $0.id == plan.evaluation.blockedEvaluation })
    else { return plan }
    var plan = plan
    let examples = fleet.eligibility(for: job)
    plan.followUps[position].escapesClasses = examples == nil
    for (id, isEligible) in examples ?? [] {
      guard let name = state.node(NodeID(id))?.computedClass else { continue }
      if isEligible || plan.followUps[position].classEligibility[name] == nil {
        plan.followUps[position].classEligibility[name] = isEligible
      }
    }
    return plan
  }
}
