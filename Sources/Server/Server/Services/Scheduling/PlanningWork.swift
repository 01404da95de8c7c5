import Base
import JobRules
import Scheduler
import State
import Wire
import Workload

/// Evaluations to be planned on a worker thread. Their log entries are encoded there too.
public struct PlanningWork: Sendable {
  enum Task {
    /// For different jobs, highest priority first.
    case evaluations([Evaluation], allocationsPerWrite: Int, region: String)
    /// Plans a job without storing it. The number identifies the waiting request.
    case dryRun(UInt64, Evaluation, Job, wantsDiff: Bool)
    case scan(StateScan)
  }

  let task: Task
  let snapshot: PlannerSnapshot
  let now: WallTime
  let seed: UInt64
  var issuer = ""
  var hasACLs = false
  var storesIdentities = false

  /// The plans of a batch, the plan and diff of a dry run, or the result of a scan.
  public enum Outcome: Sendable {
    case batch(PlanBatch, seed: UInt64)
    case dryRun(UInt64, Plan, JobDiff?, warnings: [String])
    case scan(ScanResult, seed: UInt64)
  }

  func begin(_ core: inout ServerCore) {
    core.offLoop("plan", in: .planning, { carryOut() }) { server, outcome, effects in
      if case .batch(let batch, _) = outcome {
        for (_, namespace, preparation) in batch.preparations {
          let readers = preparation.images.filter { $0.value.contains { !$0.pushedDigest.isEmpty } }
          server.images.allowReading(namespace, on: readers.keys.map { NodeID($0) }, server.core)
        }
      }
      server.planning.planned(outcome, &server.core, &effects)
    }
  }

  /// Does the work on the calling thread. It depends only on the snapshot, the time and the seed in this value.
  public func carryOut() -> Outcome {
    var random = RandomSource(seed: seed)
    switch task {
    case .scan(let scan): return .scan(scan.carryOut(on: snapshot.state, at: now), seed: seed)
    case .dryRun(let number, let evaluation, let job, let wantsDiff):
      let snapshot = snapshot.refreshed
      // A dry run gets a larger work budget: no later evaluation continues it, and only other dry runs wait for it.
      let trial = DryRunSnapshot(base: snapshot, job: job)
      let plan = Scheduler.plan(evaluation, on: trial, at: now, slice: 16 * Scheduler.slice, using: &random)
      let diff = wantsDiff ? JobDiff(from: snapshot.state.job(job.key)?.definition, to: job.definition) : nil
      let warnings = PublicPorts.warnings(for: plan, of: job, in: snapshot.state)
      return .dryRun(number, snapshot.addingClassEligibility(plan), diff, warnings: warnings)
    case .evaluations(let evaluations, let limit, let region):
      var batch = PlanBatch(unplanned: evaluations[...], limit: limit, request: WriteRequest(region: region))
      fill(&batch, &random)
      return .batch(batch, seed: seed)
    }
  }

  /// Fills a batch, so that small plans share one disk write. Of the earlier plans in its batch, a plan sees only the
  /// capacity that they have taken. So a plan that preempts, and thus reads and changes other jobs, is always alone.
  private func fill(_ batch: inout PlanBatch, _ random: inout RandomSource) {
    var snapshot = snapshot
    let signer = IdentitySigner(state: snapshot.state, issuer: issuer, now: now)
    while let evaluation = batch.unplanned.first {
      let plan = snapshot.addingClassEligibility(Scheduler.plan(evaluation, on: snapshot, at: now, using: &random))
      guard plan.evicted.isEmpty || batch.writes.isEmpty else { return }
      batch.unplanned.removeFirst()
      batch.add(signer.preparing(plan, hasACLs: hasACLs, storesTokens: storesIdentities), at: now)
      guard plan.evicted.isEmpty, batch.allocations < batch.limit, batch.work < Scheduler.slice,
        !batch.unplanned.isEmpty
      else { return }
      // End the batch, because the next plan would not see the volume writers that this plan adds.
      if !plan.placed.isEmpty, plan.job?.groups.contains(where: { !$0.volumes.isEmpty }) == true { return }
      for new in plan.placed { snapshot.fleet.accountFor(new, replacing: nil) }
      for new in plan.updated { snapshot.fleet.accountFor(new, replacing: snapshot.state.allocation(new.id)) }
    }
  }
}

/// Plans as log entries.
public struct PlanBatch: Sendable {
  /// Left for the next batch.
  var unplanned: ArraySlice<Evaluation>
  /// The maximum number of allocations per entry.
  let limit: Int
  let request: WriteRequest
  /// Groups of entries. Each is written when the one before it is applied, so a huge plan never holds up a turn.
  var writes: ArraySlice<[[UInt8]]> = []
  /// Whether a plan writes an allocation as lost or unknown.
  var setsClientStatus = false
  var allocations = 0
  /// The sum of `Plan.work`.
  var work = 0
  var stillBlocked: [Evaluation] = []
  var preparations: [(deployment: DeploymentID, namespace: String, preparation: ReleasePreparation)] = []
  /// Why groups could not be placed, for the server's log.
  var placementFailures: [(job: JobKey, answer: PlacementFailure)] = []

  mutating func add(_ plan: Plan, at now: WallTime) {
    work += plan.work
    if let preparation = plan.preparation, let id = plan.evaluation.deploymentID {
      preparations.append((id, plan.evaluation.jobKey.namespace, preparation))
    }
    guard !plan.isNoOp else { return stillBlocked.append(plan.evaluation) }
    if plan.stopped.contains(where: { $0.clientStatus != nil }) { setsClientStatus = true }
    if plan.updated.contains(where: { $0.clientStatus == .unknown }) { setsClientStatus = true }
    var entries = writes.popLast() ?? []
    if !plan.followUps.isEmpty { entries.append(entry(plan.followUps)) }
    let parts = plan.hasChanges ? PlanResult(plan, at: now).split(allocationsEach: limit, \.entry) : []
    for (number, part) in parts.enumerated() {
      if number > 0 {
        writes.append(entries)
        entries = []
      }
      entries.append(part)
    }
    var evaluation = plan.evaluation
    evaluation.modifyTime = now
    writes.append(entries + [entry([evaluation])])
    allocations += plan.placed.count + plan.updated.count + plan.stopped.count
    placementFailures += plan.placementFailures.map { (evaluation.jobKey, $0) }
  }

  private func entry(_ evaluations: [Evaluation]) -> [UInt8] {
    var data = [MessageType.evaluationUpdate.rawValue]
    EvaluationUpdate(evaluations).pack(request, into: &data)
    return data
  }
}

extension PlanResult {
  /// The data of the plan's log entry.
  var entry: [UInt8] {
    var data = [MessageType.plan.rawValue]
    data.reserveCapacity(updated.reduce(4096) { $0 + $1.byteCount + 512 })
    pack(into: &data)
    return data
  }

  init(_ plan: Plan, at now: WallTime) {
    self.init()
    updated = plan.updated.isEmpty ? plan.placed : plan.updated + plan.placed
    stopped = plan.stopped.map { stop in
      var ending = AllocationStop(stop.id)
      ending.description = stop.description
      ending.clientStatus = stop.clientStatus
      ending.followUpEvaluation = stop.followUpEvaluation
      ending.modifyTime = now
      return ending
    }
    preempted = plan.evicted.map { eviction in
      var ending = AllocationStop(eviction.id)
      ending.preemptedBy = eviction.by
      ending.modifyTime = now
      return ending
    }
    job = plan.job
    deployment = plan.deployment
    deploymentUpdates = plan.deploymentUpdates.map { DeploymentUpdate($0.id, $0.status, $0.description) }
    evaluationID = plan.evaluation.id
    preemptionEvaluations = plan.preemptionEvaluations
    updatedAt = now
  }
}
