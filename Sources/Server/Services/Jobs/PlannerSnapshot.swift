import Base
import Scheduler
import State
import Wire
import Workload

/// A copy of the state and of the fleet, for one evaluation. Both share their records with the originals.
struct PlannerSnapshot: SchedulerSnapshot, Sendable {
  let state: StateStore
  let fleet: Fleet
  let settings: SchedulerSettings

  init(_ state: StateStore, _ fleet: Fleet) {
    self.state = state
    self.fleet = fleet
    settings = SchedulerSettings(state.scheduler)
  }

  var index: UInt64 { state.lastIndex }
  func job(_ key: JobKey) -> Job? { state.job(key) }
  func allocations(of job: JobKey) -> [Allocation] { state.allocations(of: job) }
  func allocations(on node: RecordID<NodeProfile>) -> [Allocation] { state.allocations(on: NodeID(node)) }
  func latestDeployment(of job: JobKey) -> Deployment? { state.latestDeployment(of: job) }
  func evaluation(_ id: EvaluationID) -> Evaluation? { state.evaluation(id) }
}

extension SchedulerSettings {
  fileprivate init(_ configuration: SchedulerConfiguration?) {
    self.init()
    guard let configuration else { return }
    var bytes: [UInt8] = []
    configuration.pack(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) { self = try SchedulerSettings(&reader) } catch { return }
  }
}

extension NodeProfile {
  /// Nil only if the record is corrupt.
  init?(_ node: Node) {
    var bytes: [UInt8] = []
    node.pack(into: &bytes, blankingSecret: true)
    var reader = MessagePackReader(bytes.bytes)
    do throws(WireError) { try self.init(&reader) } catch { return nil }
  }
}

/// One evaluation to be planned off the loop.
public struct PlanningWork: Sendable {
  /// Identifies a dry run; nil: the plan is to be written.
  let trial: UInt64?
  let evaluation: Evaluation
  let snapshot: PlannerSnapshot
  /// The job of a dry run, which is not stored.
  let trialJob: Job?
  let now: WallTime
  let seed: UInt64
  var issuer = ""

  public struct Outcome: Sendable {
    let trial: UInt64?
    let seed: UInt64
    let plan: Plan
  }

  public func carryOut() -> Outcome {
    var random = RandomSource(seed: seed)
    guard let trialJob else {
      let plan = Scheduler.plan(evaluation, on: snapshot, at: now, using: &random)
      let signer = IdentitySigner(state: snapshot.state, issuer: issuer, now: now)
      return Outcome(trial: trial, seed: seed, plan: signer.signing(plan, using: &random))
    }
    let trialState = DryRunSnapshot(base: snapshot, job: trialJob)
    return Outcome(trial: trial, seed: seed, plan: Scheduler.plan(evaluation, on: trialState, at: now, using: &random))
  }
}
