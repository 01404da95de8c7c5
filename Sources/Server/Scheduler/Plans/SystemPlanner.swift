import Base
import Workload

/// Plans system and sysbatch jobs: one allocation of each group on every feasible node. A slot, or fleet index, is a
/// node's position in `Fleet`, the scheduler's table of nodes.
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
  private var budget = PlacementBudget()
  /// The allocations that run the current version, or are to be updated to it.
  private var updated: DistinctTally?
  /// The nodes that `distinctNodes` has chosen for the groups so far.
  private var chosen: [(group: String, slot: Int)] = []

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
    let allocations: [Allocation]
    var updates = DesiredUpdates()
    /// Allocations of older versions on nodes that are still feasible: those that wait for their turn, and those to
    /// update in place at once.
    var changed: [Allocation] = []
    var inPlace: [Allocation] = []
    /// Fleet indexes of the feasible nodes without an allocation.
    var vacant: [Int] = []
    /// By fleet index: the last allocation that has ended or is stopping there.
    var ended: [Int: Allocation] = [:]
    /// How many nodes get no placement because the plan's memory or time budget is exceeded.
    var refused = 0
    var desiredTotal = 0
    var desiredCanaries = 0
    /// Some allocations are still waiting to be replaced.
    var hasPendingUpdates = false
  }

  mutating func run() {
    for allocation in allocations { draft.recordExisting(allocation) }
    let byGroup = Dictionary(grouping: allocations.sorted { $0.createIndex < $1.createIndex }, by: \.groupName)
    let groups = job.groups.filter { $0.count > 0 }
    var groupWork = groups.map { reconcile($0, byGroup[$0.name] ?? []) }
    for name in Set(byGroup.keys).subtracting(groups.map(\.name)).sorted() { stopGroup(name, byGroup[name] ?? []) }
    draft.deploymentID = deployments.start(
      groupWork.map {
        DeploymentPlan.GroupTarget(
          group: $0.group, total: $0.desiredTotal, canaries: $0.desiredCanaries, isUpdating: !$0.changed.isEmpty)
      },
      priority: draft.plan.evaluation.priority, at: draft.now, using: &draft.random,
      isFirst: !allocations.contains(where: classifier.runsCurrentVersion))
    for index in groupWork.indices { place(&groupWork[index]) }
    deployments.finish(
      isIdle: draft.plan.placed.isEmpty && !groupWork.contains(where: \.hasPendingUpdates),
      areAllHealthy: areAllHealthy)
    draft.plan.deployment = deployments.created
    draft.plan.deploymentUpdates = deployments.updates
    for group in job.groups where group.count <= 0 { queued[group.name] = 0 }
    draft.finish(updates, queued, groups: groups, blockedNodes: fullNodes.sorted())
  }

  /// Whether the running deployment's allocations are healthy on all nodes that remain. Its desired total counts the
  /// nodes that existed when it started, and losing or draining one of those must not fail it.
  private var areAllHealthy: Bool {
    guard let deployment = deployments.current, deployment.status == .running, onlyNode == nil,
      queued.values.allSatisfy({ $0 == 0 }),
      !allocations.contains(where: { $0.deploymentID == deployment.id && $0.clientStatus == .failed }),
      deployment.groups.values.allSatisfy({ $0.desiredCanaries == 0 || $0.isPromoted })
    else { return false }
    let present = reachable(allocations).filter { !$0.isTerminal && deployment.groups[$0.groupName] != nil }
    return !present.isEmpty && present.allSatisfy { $0.deploymentID == deployment.id && $0.health?.isHealthy == true }
  }

  /// The allocations that are meant to run after this plan, on nodes that are connected.
  private func reachable(_ allocations: [Allocation]) -> [Allocation] {
    let stopped = Set(draft.plan.stopped.map(\.id))
    return allocations.filter {
      let status = classifier.status($0)
      return $0.desiredStatus == .run && !stopped.contains($0.id) && (status == .ready || status == .initializing)
    }
  }

  /// Whether the group's canaries have not been promoted.
  private func awaitsPromotion(_ group: JobGroup) -> Bool {
    deployments.groups[group.name].map { $0.desiredCanaries > 0 && !$0.isPromoted } ?? false
  }

  /// Whether the deployment is paused or has failed.
  private var isHalted: Bool { deployments.current.map { $0.status != .running && $0.status != .successful } ?? false }

  // MARK: Existing allocations

  /// Stops the allocations of a group that was removed or scaled to zero.
  private mutating func stopGroup(_ name: String, _ allocations: [Allocation]) {
    var counts = DesiredUpdates()
    for allocation in allocations where !allocation.clientStatus.hasEnded {
      switch classifier.state(of: allocation) {
      case .lost, .lostReplaceLater, .lostWhileStopping: draft.stop(allocation, Reason.lost, clientStatus: .lost)
      default:
        guard allocation.desiredStatus == .run else { continue }
        draft.stop(allocation, Reason.notNeeded)
        counts.stop += 1
      }
    }
    updates[name] = counts
  }

  /// `allocations` are the group's, oldest first.
  private mutating func reconcile(_ group: JobGroup, _ allocations: [Allocation]) -> Work {
    var work = Work(group: group, allocations: allocations)
    let requirements = FeasibilityChecker(group, of: job)
    // Fleet indexes of the nodes that need no placement.
    var taken: Set<Int> = []
    var live: [Int: Allocation] = [:]
    for allocation in allocations where onlyNode == nil || allocation.nodeID == onlyNode {
      let occupiesNode: Bool
      switch classifier.state(of: allocation) {
      case .gone, .done, .failed, .rescheduleNow, .rescheduleLater:
        occupiesNode = hasAlreadyRun(allocation)
        if occupiesNode { work.updates.ignore += 1 }
      case .lost, .lostReplaceLater, .lostWhileStopping:
        draft.stop(allocation, Reason.lost, clientStatus: .lost)
        occupiesNode = false
      case .migrating, .stopping, .stoppingUntil:
        draft.stop(allocation, Reason.tainted)
        work.updates.migrate += 1
        // A system allocation stopped by `alloc stop` is replaced at once, since the job may never be evaluated again.
        occupiesNode = job.type == .sysbatch
      case .disconnecting:
        draft.disconnect(
          allocation, until: allocation.group?.disconnect.map { draft.now + $0.lostAfter }, replacement: nil)
        work.updates.disconnect += 1
        occupiesNode = true
      case .disconnected:
        // The node may be ready again without having reported the allocation yet.
        work.updates.ignore += 1
        occupiesNode = true
      case .live, .reconnected:
        if allocation.wasUnknown { draft.reconnect(allocation) }
        if let slot = draft.slot(of: allocation) { live[slot] = keep(allocation, or: live[slot], &work) }
        occupiesNode = true
      }
      guard let slot = draft.slot(of: allocation) else { continue }
      if occupiesNode { taken.insert(slot) } else { work.ended[slot] = allocation }
    }
    let outdated = live.values.count { !classifier.runsCurrentVersion($0) }
    let unchecked = onlyNode == nil ? draft.fleet.fleet.count - taken.count : 1
    let isAdmitted = draft.work.admit((outdated + unchecked) * requirements.totalCost)
    let extraCost = isAdmitted ? lengthCost(of: requirements, taken: taken, live: live) : 0
    guard draft.work.admit(extraCost) else {
      work.refused = max(1, outdated + unchecked)
      work.hasPendingUpdates = true
      return work
    }
    for allocation in allocations {
      guard let slot = draft.slot(of: allocation), live[slot]?.id == allocation.id else { continue }
      reconcileLive(allocation, at: slot, requirements, &work)
    }
    findVacantNodes(requirements, taken, &work)
    return work
  }

  /// What long values add to the cost of checking the nodes that are vacant or run an outdated allocation.
  private func lengthCost(of requirements: FeasibilityChecker, taken: Set<Int>, live: [Int: Allocation]) -> Int {
    let fleet = draft.fleet.fleet
    let slots = (0..<fleet.count).filter { (slot: Int) -> Bool in
      if let onlyNode, fleet.ids[slot] != onlyNode { return false }
      if let allocation = live[slot] { return !classifier.runsCurrentVersion(allocation) }
      return fleet.isSchedulable[slot] && !taken.contains(slot)
    }
    return requirements.lengthCost(at: slots, in: fleet)
  }

  /// A sysbatch job runs once on each node, unless it is lost or evicted. It runs again when its tasks change, or if
  /// the job was stopped before its end and has a new version.
  private func hasAlreadyRun(_ allocation: Allocation) -> Bool {
    guard job.type == .sysbatch, allocation.clientStatus != .lost, allocation.desiredStatus != .evict else {
      return false
    }
    let wasWanted = allocation.desiredStatus == .run || allocation.transition.migrates == true
    return classifier.runsCurrentVersion(allocation)
      || (wasWanted && allocation.nextAllocation == nil && classifier.changes.change(of: allocation) == .inPlace)
  }

  /// Of two allocations on one node, keeps the one with the newer job version, or `older` if the versions are equal.
  private mutating func keep(_ allocation: Allocation, or older: Allocation?, _ work: inout Work) -> Allocation {
    guard let older else { return allocation }
    let isNewer = allocation.job?.version ?? 0 > older.job?.version ?? 0
    draft.stop(isNewer ? older : allocation, Reason.notNeeded)
    work.updates.stop += 1
    return isNewer ? allocation : older
  }

  private mutating func reconcileLive(
    _ allocation: Allocation, at slot: Int, _ requirements: FeasibilityChecker, _ work: inout Work
  ) {
    let fleet = draft.fleet.fleet
    // A node that has moved to another datacenter or pool is out of the scope of the current version too.
    if let kind = fleet.kind(at: slot), !requirements.isInScope(kind), classifier.runsCurrentVersion(allocation) {
      draft.stop(allocation, Reason.notNeeded)
      work.updates.stop += 1
      return
    }
    // A node that is initializing gets an evaluation when it is ready.
    if classifier.runsCurrentVersion(allocation) || isHalted || fleet.statuses[slot] == .initializing {
      work.updates.ignore += 1
      return
    }
    let fits = fleet.isSchedulable[slot] && requirements.fits(slot, in: fleet)
    guard let stays = fits ? isDistinct(allocation, of: work.group, at: slot) : false else {
      work.refused += 1
      work.hasPendingUpdates = true
      return
    }
    if !stays {
      guard !awaitsPromotion(work.group) else {
        work.updates.ignore += 1
        return
      }
      draft.stop(allocation, Reason.notNeeded)
      work.updates.stop += 1
    } else if classifier.changes.change(of: allocation) == .inPlace {
      work.inPlace.append(allocation)
    } else {
      work.changed.append(allocation)
    }
  }

  /// Whether `distinct_hosts` and `distinct_property` let an outdated allocation stay; nil if time has run out.
  private mutating func isDistinct(_ allocation: Allocation, of group: JobGroup, at slot: Int) -> Bool? {
    let fleet = draft.fleet.fleet
    if updated == nil { updated = classifier.tallyOfUpdated(allocations, in: fleet) }
    return updated?.keeps(allocation.id, of: group, at: slot, in: fleet, within: &draft.work)
  }

  /// The feasible, vacant nodes that `distinct_hosts` and `distinct_property` leave. The others must not be waited for
  /// like full nodes, or a sysbatch job would run on each of them in turn.
  private mutating func distinctNodes(among slots: [Int], for work: Work) -> [Int] {
    let group = work.group
    let fleet = draft.fleet.fleet
    guard !slots.isEmpty, !DistinctRules(group, of: job).isEmpty,
      draft.work.admit(500 * (allocations.count + chosen.count)),
      let search = PlacementSearch(
        group, of: job, in: draft.fleet, draft.allocationCounts, draft.snapshot.settings, within: &draft.work)
    else { return slots }
    let stopped = Set(draft.plan.stopped.map(\.id))
    let holders = allocations.filter {
      if $0.isTerminal || $0.transition.migrates == true { return hasAlreadyRun($0) }
      return classifier.staysOnNode($0) && !stopped.contains($0.id)
    }
    var tally = DistinctTally(of: job, holders: holders, in: fleet)
    for (name, slot) in chosen { tally.add(name, at: slot, in: fleet) }
    // Nodes with room come first, and among them those that may have an earlier allocation's data.
    let full = Set(search.exhaustedSlots)
    func rank(_ slot: Int) -> Int { full.contains(slot) ? 2 : work.ended[slot] == nil ? 1 : 0 }
    var allowed: [Int] = []
    for slot in slots.sorted(by: { (rank($0), $0) < (rank($1), $1) }) {
      guard tally.allows(group, at: slot, in: fleet, within: &draft.work) != false else { continue }
      allowed.append(slot)
      // A full node takes no place from the others, since any of them may be the first to have room.
      if full.contains(slot) { continue }
      tally.add(group.name, at: slot, in: fleet)
      chosen.append((group.name, slot))
    }
    // If the group would run nowhere, its placements must fail, so that the evaluation names the constraint.
    return allowed.isEmpty && !tally.hasAllocations(of: group.name) ? slots : allowed
  }

  private mutating func findVacantNodes(_ requirements: FeasibilityChecker, _ taken: Set<Int>, _ work: inout Work) {
    let fleet = draft.fleet.fleet
    var feasible: [Int] = []
    for slot in 0..<fleet.count where fleet.isSchedulable[slot] && !taken.contains(slot) {
      if let onlyNode, fleet.ids[slot] != onlyNode { continue }
      if requirements.fits(slot, in: fleet) { feasible.append(slot) }
    }
    for slot in distinctNodes(among: feasible, for: work) {
      if job.type == .sysbatch, let ended = work.ended[slot], ended.desiredStatus == .run, ended.clientStatus.hasEnded {
        work.changed.append(ended)
      } else {
        work.vacant.append(slot)
      }
    }
    work.desiredTotal = work.vacant.count + work.changed.count + work.inPlace.count
    if !budget.admit(work.vacant.count, of: work.group, job) {
      work.refused += work.vacant.count
      work.vacant = []
    }
    guard let update = work.group.update, update.maxParallel > 0, update.canary > 0, !work.changed.isEmpty
    else { return }
    // If only canaries have to be replaced, the job was reverted to the version that the other nodes still run. That
    // needs no new canaries and no promotion.
    let runsBeyondCanaries = work.inPlace.contains { $0.health?.isCanary != true }
    if runsBeyondCanaries, work.changed.allSatisfy({ $0.health?.isCanary == true }) { return }
    // For system jobs `canary` is a percentage. The count is rounded up.
    let canaryCount = (work.changed.count * min(update.canary, 100) + 99) / 100
    work.desiredCanaries = min(canaryCount, update.maxParallel)
    // Canaries of an earlier version are replaced first, or each new version would take more nodes from the stable
    // version.
    work.changed =
      work.changed.filter { $0.health?.isCanary == true } + work.changed.filter { $0.health?.isCanary != true }
  }

  // MARK: Changes

  private mutating func place(_ work: inout Work) {
    draft.beginGroup(placing: work.vacant.count + work.changed.count)
    for allocation in work.inPlace { draft.update(allocation) }
    let requests = requests(for: work)
    var missing = requests.count { !place($0, of: work.group) }
    let rolling = Set(work.changed.filter { classifier.changes.change(of: $0) == .rollingInPlace }.map(\.id))
    work.updates.inPlaceUpdate = work.inPlace.count + rolling.count
    work.updates.place = requests.count - missing
    work.updates.destructiveUpdate = work.changed.count - rolling.count
    let isCanaryPhase = awaitsPromotion(work.group) && !isHalted
    let present = reachable(work.allocations).filter { $0.nextAllocation == nil && $0.clientStatus != .complete }
    var limit = classifier.updateLimit(of: work.group, present, placing: 0)
    if isCanaryPhase {
      // A canary that has failed still counts, or a version that crashes would spread to all nodes.
      let placed = present.count { $0.health?.isCanary == true && $0.deploymentID == draft.deploymentID }
      let replacedCanaries = requests.count { $0.isCanary && $0.previous?.desiredStatus != .run }
      limit = max(0, (deployments.groups[work.group.name]?.desiredCanaries ?? 0) - placed - replacedCanaries)
      work.updates.canary = min(limit, work.changed.count)
    }
    var replacements = 0
    for allocation in job.isRestart ? work.changed.brokenFirst : work.changed.failingFirst {
      guard replacements < limit else {
        work.hasPendingUpdates = true
        draft.continueUpdate(of: work.group, after: deployments.current)
        break
      }
      if rolling.contains(allocation.id) {
        draft.update(allocation)
        replacements += 1
        continue
      }
      let request = PlacementRequest(
        name: allocation.name, job: job, previous: allocation, replacementKind: .replaces(Reason.updating),
        isCanary: isCanaryPhase, slot: draft.slot(of: allocation))
      if place(request, of: work.group) { replacements += 1 } else { missing += 1 }
    }
    if work.refused > 0 { draft.refuse(work.refused, of: work.group) }
    missing += work.refused
    if onlyNode == nil { draft.recordInfeasible(of: work.group, job) }
    updates[work.group.name] = work.updates
    // Allocations that only wait for the canaries also count as queued.
    let waiting = min(work.changed.count, work.group.update?.maxParallel ?? 0) - replacements
    queued[work.group.name] = isCanaryPhase && missing == 0 ? max(0, waiting) : missing
  }

  private mutating func place(_ request: PlacementRequest, of group: JobGroup) -> Bool {
    // An older version may define the group differently.
    let defined = request.job.version == job.version ? group : request.job.specification.group(group.name) ?? group
    if draft.place(request, of: defined) { return true }
    if let slot = request.slot, !draft.plan.isPartial, !draft.overBudgetGroups.contains(group.name) {
      fullNodes.insert(draft.fleet.fleet.ids[slot])
    }
    return false
  }

  /// The placements for the vacant nodes. An unpromoted or failed version goes only to nodes that already ran it,
  /// unless no older version fits.
  private func requests(for work: Work) -> [PlacementRequest] {
    let name = "\(job.name).\(work.group.name)[0]"
    let awaitsPromotion = awaitsPromotion(work.group)
    let fallback = awaitsPromotion || isHalted ? fallback(work) : nil
    return work.vacant.map { slot in
      let previous = work.ended[slot]
      let hadVersion = previous.map(classifier.runsCurrentVersion) == true
      if let fallback, !hadVersion, fallback.requirements.fits(slot, in: draft.fleet.fleet) {
        return PlacementRequest(name: name, job: fallback.job, previous: previous, slot: slot)
      }
      let isCanary = awaitsPromotion && hadVersion && previous?.health?.isCanary == true
      return PlacementRequest(name: name, job: job, previous: previous, isCanary: isCanary, slot: slot)
    }
  }

  /// The newest older version that is still in use and has not been rejected.
  private func fallback(_ work: Work) -> (job: Job, requirements: FeasibilityChecker)? {
    let older = work.allocations.filter { $0.offersFallback(for: job) }.compactMap(\.job)
    guard let version = older.max(by: { $0.version < $1.version }),
      classifier.mayFallBack(to: version, group: work.group.name, among: work.allocations),
      let group = version.specification.group(work.group.name)
    else { return nil }
    return (version, FeasibilityChecker(group, of: version))
  }
}
