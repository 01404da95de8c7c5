import Base
import Workload

/// Plans system and sysbatch jobs: one allocation of each group on every feasible node.
struct SystemPlanner<Snapshot: SchedulerSnapshot> {
  var draft: PlanDraft<Snapshot>
  private let job: Job
  private let allocations: [Allocation]
  private let classifier: AllocationClassifier
  /// Set if the evaluation waits for capacity on one node; other nodes are left alone.
  private let onlyNode: RecordID<NodeProfile>?
  private var deployments: DeploymentPlan
  private var updates: NameMap<DesiredUpdates> = [:]
  private var queued: NameMap<Int> = [:]
  private var fullNodes: Set<RecordID<NodeProfile>> = []

  init(_ draft: PlanDraft<Snapshot>, _ job: Job) {
    self.draft = draft
    self.job = job
    allocations = draft.snapshot.allocations(of: job.key)
    deployments = DeploymentPlan(job, draft.snapshot.latestDeployment(of: job.key), isStopped: false)
    classifier = AllocationClassifier(job, allocations, deployments.current, draft)
    let evaluation = draft.plan.evaluation
    onlyNode = evaluation.isForSingleNode ? evaluation.nodeID : nil
  }

  /// The pending changes for one group.
  private struct Work {
    let group: JobGroup
    var updates = DesiredUpdates()
    /// Allocations of older versions on nodes that are still feasible.
    var changed: [Allocation] = []
    var requests: [PlacementRequest] = []
    var wantedTotal = 0
    var wantedCanaries = 0
    /// Some allocations are still waiting to be replaced.
    var isDeferring = false
  }

  mutating func run() {
    for allocation in allocations { draft.recordExisting(allocation) }
    var groupWork = job.groups.map { reconcile($0) }
    stopRemovedGroups()
    draft.deploymentID = deployments.start(
      groupWork.map {
        DeploymentPlan.GroupTarget(group: $0.group, total: $0.wantedTotal, canaries: $0.wantedCanaries)
      },
      priority: draft.plan.evaluation.priority, at: draft.now, using: &draft.random,
      isFirst: !allocations.contains(where: classifier.runsCurrentVersion))
    for index in groupWork.indices { place(&groupWork[index]) }
    deployments.finish(
      isIdle: draft.plan.placed.isEmpty && !groupWork.contains(where: \.isDeferring),
      areAllHealthy: areAllHealthy)
    draft.plan.deployment = deployments.created
    draft.plan.deploymentUpdates = deployments.updates
    draft.finish(updates, queued, groups: job.groups, blockedNodes: fullNodes.sorted())
  }

  /// A deployment counts the nodes that existed when it started. One that is lost or drained must not make it fail.
  private var areAllHealthy: Bool {
    guard let deployment = deployments.current, deployment.status == .running, onlyNode == nil,
      queued.values.allSatisfy({ $0 == 0 }),
      !allocations.contains(where: { $0.deploymentID == deployment.id && $0.clientStatus == .failed }),
      deployment.groups.values.allSatisfy({ $0.desiredCanaries == 0 || $0.isPromoted })
    else { return false }
    let stopped = Set(draft.plan.stopped.map(\.id))
    let present = allocations.filter {
      !$0.isTerminal && !stopped.contains($0.id) && deployment.groups[$0.groupName] != nil
    }
    return !present.isEmpty && present.allSatisfy { $0.deploymentID == deployment.id && $0.health?.isHealthy == true }
  }

  private mutating func stopRemovedGroups() {
    let names = Set(allocations.map(\.groupName)).subtracting(job.groups.map(\.name))
    for name in names.sorted() {
      var counts = DesiredUpdates()
      for allocation in allocations where allocation.groupName == name && !allocation.isTerminal {
        draft.stop(allocation, Reason.notNeeded)
        counts.stop += 1
      }
      updates[name] = counts
    }
  }

  // MARK: Existing allocations

  private mutating func reconcile(_ group: JobGroup) -> Work {
    var work = Work(group: group)
    let requirements = Requirements(group, of: job)
    // Fleet indexes of the nodes that need no placement.
    var taken: Set<Int> = []
    var ended: [Int: Allocation] = [:]
    for allocation in allocations.filter({ $0.groupName == group.name }).sorted(by: { $0.createIndex < $1.createIndex })
    {
      if let onlyNode, allocation.nodeID != onlyNode { continue }
      let slot = draft.slot(of: allocation)
      switch classifier.state(of: allocation) {
      case .gone, .failed, .rescheduleNow, .rescheduleLater:
        guard let slot else { break }
        if job.type == .sysbatch, allocation.desiredStatus == .run, allocation.clientStatus.hasEnded {
          if classifier.runsCurrentVersion(allocation) {
            work.updates.ignore += 1
          } else {
            work.changed.append(allocation)
          }
          taken.insert(slot)
        } else {
          ended[slot] = allocation
        }
      case .done:
        work.updates.ignore += 1
        if let slot { taken.insert(slot) }
      case .lost, .lostReplaceLater, .lostWhileStopping: draft.stop(allocation, Reason.lost, clientStatus: .lost)
      case .migrating, .stopping:
        draft.stop(allocation, Reason.tainted)
        work.updates.migrate += 1
      case .disconnecting:
        draft.disconnect(
          allocation, until: allocation.group?.disconnect.map { draft.now + $0.lostAfter }, replacement: nil)
        work.updates.disconnect += 1
      case .disconnected: work.updates.ignore += 1
      case .live, .reconnected:
        if allocation.wasUnknown { draft.reconnect(allocation) }
        if let slot { taken.insert(slot) }
        reconcileLive(allocation, at: slot, requirements, &work)
      }
    }
    request(requirements, taken, ended, &work)
    return work
  }

  private mutating func reconcileLive(
    _ allocation: Allocation, at slot: Int?, _ requirements: Requirements, _ work: inout Work
  ) {
    if classifier.runsCurrentVersion(allocation) {
      work.updates.ignore += 1
      return
    }
    guard let slot, draft.fleet.fleet.isSchedulable[slot], requirements.fits(slot, in: draft.fleet.fleet) else {
      draft.stop(allocation, Reason.notNeeded)
      work.updates.stop += 1
      return
    }
    if classifier.changes.change(of: allocation) == .inPlace {
      work.updates.inPlaceUpdate += 1
      work.wantedTotal += 1
      inPlace.append(allocation)
    } else {
      work.changed.append(allocation)
    }
  }

  /// In-place updates, deferred until their deployment is known.
  private var inPlace: [Allocation] = []

  /// New allocations for nodes that have none.
  private mutating func request(
    _ requirements: Requirements, _ taken: Set<Int>, _ ended: [Int: Allocation], _ work: inout Work
  ) {
    let fleet = draft.fleet.fleet
    for slot in 0..<fleet.count where fleet.isSchedulable[slot] && !taken.contains(slot) {
      if let onlyNode, fleet.ids[slot] != onlyNode { continue }
      guard requirements.fits(slot, in: fleet) else { continue }
      work.requests.append(
        PlacementRequest(name: "\(job.name).\(work.group.name)[0]", job: job, previous: ended[slot], slot: slot))
    }
    work.wantedTotal += work.requests.count + work.changed.count
    guard let update = work.group.update, update.maxParallel > 0, update.canary > 0, !work.changed.isEmpty
    else { return }
    let share = (work.changed.count * min(update.canary, 100) + 99) / 100
    work.wantedCanaries = min(share, update.maxParallel)
  }

  // MARK: Changes

  private mutating func place(_ work: inout Work) {
    for allocation in inPlace where allocation.groupName == work.group.name { draft.update(allocation) }
    var missing = 0
    for request in work.requests where !draft.place(request, of: work.group) {
      missing += 1
      if let slot = request.slot { fullNodes.insert(draft.fleet.fleet.ids[slot]) }
    }
    work.updates.place = work.requests.count - missing
    work.updates.destructiveUpdate = work.changed.count
    let progress = deployments.groups[work.group.name]
    let isCanaryPhase = (progress?.desiredCanaries ?? 0) > 0 && progress?.isPromoted != true
    let stopped = Set(draft.plan.stopped.map(\.id))
    let present = allocations.filter { $0.groupName == work.group.name && !$0.isTerminal && !stopped.contains($0.id) }
    let limit: Int
    if isCanaryPhase {
      let placed = present.count { $0.health?.isCanary == true && $0.deploymentID == draft.deploymentID }
      limit = max(0, (progress?.desiredCanaries ?? 0) - placed)
      work.updates.canary = min(limit, work.changed.count)
    } else {
      limit = classifier.updateLimit(of: work.group, present, placing: 0)
    }
    var replacements = 0
    for allocation in work.changed {
      guard replacements < limit else {
        work.isDeferring = true
        break
      }
      let request = PlacementRequest(
        name: allocation.name, job: job, previous: allocation, succession: .replaces(Reason.updating),
        isCanary: isCanaryPhase,
        slot: draft.slot(of: allocation))
      if draft.place(request, of: work.group) {
        replacements += 1
      } else {
        missing += 1
        if let id = allocation.nodeID { fullNodes.insert(id) }
      }
    }
    draft.finishGroup()
    if onlyNode == nil { draft.recordInfeasible(of: work.group, job) }
    updates[work.group.name] = work.updates
    // Allocations that only wait for the canaries also count as queued.
    let waiting = min(work.changed.count, work.group.update?.maxParallel ?? 0) - replacements
    queued[work.group.name] = isCanaryPhase && missing == 0 ? max(0, waiting) : missing
  }
}
