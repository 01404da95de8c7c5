import Base
import CSI
import Workload

/// Migrates allocations on trial, to learn where the scheduler would put them. It never preempts.
public struct MoveTrial {
  private struct Snapshot: SchedulerSnapshot {
    let base: any SchedulerSnapshot
    var settings: SchedulerSettings
    var fleet: Fleet
    var arrived: [Allocation] = []
    var left: Set<AllocationID> = []

    var index: UInt64 { base.index }
    func job(_ key: JobKey) -> Job? { base.job(key) }
    func versions(of job: JobKey) -> [Job] { base.versions(of: job) }
    func allocations(of job: JobKey) -> [Allocation] {
      base.allocations(of: job).filter { !left.contains($0.id) } + arrived.filter { $0.jobKey == job }
    }
    func allocations(on node: RecordID<NodeProfile>) -> [Allocation] {
      base.allocations(on: node).filter { !left.contains($0.id) } + arrived.filter { $0.nodeID == node }
    }
    func latestDeployment(of job: JobKey) -> Deployment? { nil }
    func evaluation(_ id: EvaluationID) -> Evaluation? { nil }
    func volumeClaims(of job: JobKey) -> [VolumeClaim] { base.volumeClaims(of: job) }
    func csiOffer(_ key: ScopedName) -> CSIOffer? { base.csiOffer(key) }
  }

  /// The result of one migration.
  public enum Outcome: Sendable {
    case placed(on: RecordID<NodeProfile>)
    /// Why no node takes the successor, as in `needs 4096 MB of memory, the emptiest host nas1 has 2900 MB free`.
    case unplaced(String)
  }

  private var snapshot: Snapshot
  private var random = RandomSource(seed: 0)

  /// Nothing is placed on the node `excluded`.
  public init(_ base: any SchedulerSnapshot, without excluded: RecordID<NodeProfile>? = nil) {
    snapshot = Snapshot(base: base, settings: base.settings, fleet: base.fleet)
    snapshot.settings.preemptingTypes = []
    if let excluded { snapshot.fleet.remove(excluded) }
  }

  /// Stops `allocation` and places its successor, which later calls then find on its node. Nothing changes if there is
  /// no place for it.
  public mutating func move(_ allocation: Allocation, of job: Job) -> Outcome {
    guard snapshot.fleet.count > 0 else { return .unplaced("there is no other host") }
    guard let group = job.specification.group(allocation.groupName) else { return .unplaced("its group is removed") }
    let now = allocation.modifyTime
    let evaluation = EvaluationTriggers.evaluation(of: job, Trigger.allocationStop, at: now, using: &random)
    var draft = PlanDraft(evaluation, job, on: snapshot, at: now, slice: Scheduler.slice, using: random)
    for sibling in snapshot.allocations(of: job.key) { draft.recordExisting(sibling) }
    draft.stop(allocation, Reason.migrating)
    draft.beginGroup(placing: 1)
    _ = draft.place(PlacementRequest(name: allocation.name, job: job, previous: allocation), of: group)
    draft.finish([:], [:], groups: [group])
    random = draft.random
    guard let successor = draft.plan.placed.first, let node = successor.nodeID else {
      return .unplaced(draft.plan.placementFailures.first.map { "\($0.reason)" } ?? "no other host takes it")
    }
    snapshot.fleet.accountFor(successor, replacing: allocation)
    snapshot.left.insert(allocation.id)
    snapshot.arrived.append(successor)
    return .placed(on: node)
  }
}

extension JobGroup {
  /// What an instance would leave behind on its host, as in `its volume data`; nil if it may move.
  public var tieToHost: String? {
    // Even where another host has a volume of the same name, it has other data.
    if let volume = self.volumes.values.first(where: { $0.type != "csi" && !$0.isReadOnly }) {
      return "its volume \(volume.source)"
    }
    for task in self.tasks where task.driver == "docker" || task.driver == "podman" {
      let binds = task.config["volumes"]?.array?.compactMap(\.string) ?? []
      if let bind = binds.first(where: { $0.hasPrefix("/") && !$0.hasSuffix(":ro") }) {
        return "its directory \(bind.prefix { $0 != ":" })"
      }
    }
    if self.disk.isSticky, !self.disk.migrates { return "its sticky disk" }
    return hasPublicPort ? "its public port" : nil
  }
}
