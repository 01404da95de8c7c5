import Base
import Workload

/// A plan under construction: the decisions so far, and their effect on the fleet (the scheduler's table of nodes). A
/// slot is a node's index in that table. The costs charged to `work` are estimates in nanoseconds.
struct PlanDraft<Snapshot: SchedulerSnapshot> {
  let snapshot: Snapshot
  let now: WallTime
  var plan: Plan
  var fleet: DraftFleet
  var allocationCounts = AllocationCounts()
  var random: RandomSource
  /// The deployment that new and changed allocations belong to.
  var deploymentID: DeploymentID?
  /// By allocation name, the nodes that have fetched the images of that deployment.
  var preparedNodes: [String: RecordID<NodeProfile>] = [:]
  /// The cached searches of the current group.
  private var searches: [SearchKey: PlacementSearch] = [:]
  /// The highest cost of one placement in this group. That is nearly always the first, which builds the search.
  private var setupCost = 0
  /// Searches that failed, with no capacity freed since.
  private var failedSearches: Set<SearchKey> = []
  /// The index in `plan.updated` of each allocation that the plan modifies.
  private var updatePositions: [AllocationID: Int] = [:]
  /// By group: how many of its allocations the plan evicts.
  private var preemptionCounts: [String: Int] = [:]
  private(set) var preemptedJobs: [JobKey: Job] = [:]
  private var evictedAllocations: Set<AllocationID> = []
  var failures: NameMap<PlacementMetric> = [:]
  /// The follow-up evaluations that allocations refer to, each with the `unknown` allocations that wait for it.
  private(set) var followUpWaiters: [EvaluationID: Set<AllocationID>] = [:]
  private var budget = PlacementBudget()
  /// The number of the current group's requests not yet charged to `budget`. All are charged at the first placement,
  /// which gives their size.
  private var unchargedCount = 0
  var work: WorkBudget
  private var existingCount = 0
  /// The allocations whose replacements are left to the next plan. Their stops are postponed too, or the next plan
  /// would not know which allocations it replaces.
  private(set) var postponed: Set<AllocationID> = []
  /// The groups whose allocations exceed one of the budgets.
  private(set) var overBudgetGroups: Set<String> = []

  private var volumeRules = VolumeRules()
  /// The job version for which placements without a predecessor are known to fail. A successful placement resets it.
  private var unplaceableVersion: UInt64?
  /// By group: the volume requirement of the first allocation that found no node.
  private(set) var failedVolumeRequirements: [String: VolumeRequirement] = [:]
  /// By group: the allocation that the first failed placement was to replace.
  private(set) var unreplaced: [String: Allocation] = [:]
  /// By group: the node of the first failed placement, if it was bound to one, as those of system jobs are.
  private(set) var boundSlots: [String: Int] = [:]

  /// Identifies a cached search. It includes the job version because a replacement may run an older one.
  private struct SearchKey: Hashable {
    let version: UInt64
    let volumeRequirement: VolumeRequirement
  }

  init(
    _ evaluation: Evaluation, _ job: Job?, on snapshot: Snapshot, at now: WallTime, slice: Int,
    using random: RandomSource
  ) {
    work = WorkBudget(slice: slice)
    self.snapshot = snapshot
    self.now = now
    self.random = random
    plan = Plan(evaluation, job)
    fleet = DraftFleet(snapshot.fleet)
  }

  /// Counts an existing allocation of the job. A stopped one counts until its client reports it terminal.
  mutating func recordExisting(_ allocation: Allocation) {
    existingCount += 1
    if let slot = slot(of: allocation), !allocation.clientStatus.hasEnded {
      allocationCounts.add(allocation.groupName, at: slot)
    }
    guard let id = allocation.followUpEvaluation else { return }
    followUpWaiters[id, default: []].formUnion(
      allocation.clientStatus == .unknown && !allocation.isTerminal ? [allocation.id] : [])
  }

  func slot(of allocation: Allocation) -> Int? { allocation.nodeID.flatMap(fleet.fleet.slot(of:)) }

  // MARK: Existing allocations

  mutating func stop(
    _ allocation: Allocation, _ reason: String, clientStatus: ClientStatus? = nil, followUp: EvaluationID? = nil
  ) {
    recordStop(allocation, reason, clientStatus: clientStatus, followUp: followUp)
    release(allocation)
  }

  private mutating func recordStop(
    _ allocation: Allocation, _ reason: String, clientStatus: ClientStatus? = nil, followUp: EvaluationID? = nil
  ) {
    if let id = allocation.followUpEvaluation { followUpWaiters[id]?.remove(allocation.id) }
    // A stop overrides an in-place update. Remove the update by moving the last element into its position.
    if let position = updatePositions.removeValue(forKey: allocation.id), let last = plan.updated.popLast(),
      last.id != allocation.id
    {
      plan.updated[position] = last
      updatePositions[last.id] = position
    }
    plan.stopped.append(
      Plan.Stop(
        id: allocation.id, description: reason, clientStatus: clientStatus,
        followUpEvaluation: followUp ?? allocation.followUpEvaluation))
  }

  /// Updates the record of an allocation that is kept.
  mutating func modifyAllocation(_ allocation: Allocation, _ change: (inout Allocation) -> Void) {
    let position = updatePositions[allocation.id] ?? plan.updated.count
    if position == plan.updated.count {
      plan.updated.append(allocation)
      updatePositions[allocation.id] = position
    }
    change(&plan.updated[position])
    plan.updated[position].modifyTime = now
  }

  /// The plan may reuse an allocation's resources, because its replacement waits for it to stop.
  private mutating func release(_ allocation: Allocation) {
    guard !allocation.clientStatus.hasEnded, let slot = slot(of: allocation) else { return }
    fleet.free(allocation.claim, at: slot)
    allocationCounts.remove(allocation.groupName, at: slot)
  }

  private mutating func release(_ allocation: Allocation, _ search: inout PlacementSearch) {
    guard !allocation.clientStatus.hasEnded, let slot = slot(of: allocation) else { return }
    release(allocation)
    recordAllocation(-1, at: slot, &search)
  }

  private mutating func take(_ claim: ResourceClaim, _ group: String, at slot: Int, _ search: inout PlacementSearch) {
    fleet.take(claim, at: slot)
    allocationCounts.add(group, at: slot)
    recordAllocation(1, at: slot, &search)
  }

  /// Notifies all searches that an allocation was added (1) or removed (-1).
  private mutating func recordAllocation(_ change: Int, at slot: Int, _ search: inout PlacementSearch) {
    search.recordAllocation(change, at: slot, in: fleet.fleet)
    search.update(at: slot, fleet, allocationCounts)
    for key in Array(searches.keys) {
      searches[key]?.recordAllocation(change, at: slot, in: fleet.fleet)
      searches[key]?.update(at: slot, fleet, allocationCounts)
    }
  }

  /// Updates an allocation in place to the current job version.
  mutating func update(_ allocation: Allocation) {
    let job = plan.job
    let evaluation = plan.evaluation.id
    let deployment = deploymentID
    modifyAllocation(allocation) {
      $0.job = job
      $0.evaluationID = evaluation
      $0.deploymentID = deployment
      $0.health = nil
    }
  }

  /// Marks an allocation `unknown`; its node has until `end` to reconnect. If `replacement` is given, a follow-up
  /// evaluation replaces the allocation at that time.
  mutating func disconnect(_ allocation: Allocation, until end: WallTime?, replacement: WallTime?) {
    var followUp = replacement.map { self.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: $0) }
    if let end { followUp = self.followUp(Trigger.disconnectTimeout, Reason.disconnectTimeout, at: end) }
    let change = StatusChange(.unknown, at: now)
    modifyAllocation(allocation) {
      $0.clientStatus = .unknown
      $0.clientDescription = Reason.unknown
      $0.statusChanges.append(change)
      $0.followUpEvaluation = followUp ?? $0.followUpEvaluation
    }
  }

  mutating func reconnect(_ allocation: Allocation) {
    let change = StatusChange(allocation.clientStatus, at: now)
    modifyAllocation(allocation) {
      $0.statusChanges.append(change)
      $0.followUpEvaluation = nil
    }
  }

  // MARK: New allocations

  /// Begins a group, which starts from the capacity that the earlier ones have left.
  mutating func beginGroup(placing count: Int) {
    searches = [:]
    failedSearches = []
    unplaceableVersion = nil
    setupCost = 0
    unchargedCount = count
  }

  /// Records that `count` allocations are not placed because they exceed a budget.
  mutating func refuse(_ count: Int, of group: JobGroup) {
    overBudgetGroups.insert(group.name)
    var metric = failures[group.name] ?? PlacementMetric()
    metric.coalescedFailures += failures[group.name] == nil ? count - 1 : count
    failures[group.name] = metric
  }

  /// Places an allocation and records the result. Returns false if no node has capacity, or the plan has used up its
  /// time slice.
  mutating func place(_ request: PlacementRequest, of group: JobGroup) -> Bool {
    // A further plan would have to rebuild the search and reconcile every existing allocation again.
    if work.isSpent(repeating: setupCost + 2000 * existingCount) { plan.isPartial = true }
    guard !plan.isPartial else {
      if case .follows = request.replacementKind, let previous = request.previous { postponed.insert(previous.id) }
      return false
    }
    let overhead = work.overhead
    let replaced: Allocation? = if case .replaces = request.replacementKind { request.previous } else { nil }
    let isFreshPlacement = request.previous == nil && request.slot == nil
    if (!overBudgetGroups.isEmpty && overBudgetGroups.contains(group.name))
      || (isFreshPlacement && unplaceableVersion == request.job.version)
    {
      failures[group.name]?.coalescedFailures += 1
      return false
    }
    let volumeRequirement = volumeRules.volumeRequirement(for: request, of: group, plan, on: snapshot)
    let key = SearchKey(version: request.job.version, volumeRequirement: volumeRequirement)
    guard work.admit(volumeRules.cost(nodes: fleet.fleet.count, allocations: existingCount + plan.placed.count)) else {
      refuse(1, of: group)
      return false
    }
    if replaced == nil, request.slot == nil, failedSearches.contains(key) {
      if isFreshPlacement, !volumeRules.dependsOnNameIndex { unplaceableVersion = key.version }
      failures[group.name]?.coalescedFailures += 1
      return false
    }
    // Removed from the dictionary so that mutating it does not copy it.
    guard
      var search = searches.removeValue(forKey: key)
        ?? PlacementSearch(
          group, of: request.job, volumeRequirement, in: fleet, allocationCounts, snapshot.settings, within: &work),
      work.admit(search.placementCost(scans: request.slot == nil) * (replaced == nil ? 1 : 2))
    else {
      refuse(1, of: group)
      return false
    }
    // Only the common search is cached, because a cached search must be updated after every placement.
    defer { if volumeRequirement == VolumeRequirement() { searches[key] = search } }
    if let replaced { release(replaced, &search) }
    var victims: [Allocation] = []
    let choice = choose(request, group, search) ?? evict(for: request, group, &search, &victims)
    guard let choice, let allocation = makeAllocation(request, group, choice, search, evicting: victims) else {
      if overBudgetGroups.contains(group.name) {
        refuse(1, of: group)
      } else {
        recordFailure(search, group, at: request.slot)
      }
      // The old allocation keeps running, so it takes back the resources that were released above.
      if let replaced, !replaced.clientStatus.hasEnded, let slot = slot(of: replaced) {
        take(replaced.claim, group.name, at: slot, &search)
      }
      if failedVolumeRequirements[group.name] == nil {
        failedVolumeRequirements[group.name] = volumeRequirement
        unreplaced[group.name] = replaced
        boundSlots[group.name] = request.slot
      }
      if request.slot == nil { failedSearches.insert(key) }
      return false
    }
    if case .replaces(let reason) = request.replacementKind, let replaced { recordStop(replaced, reason) }
    if replaced != nil || !victims.isEmpty { failedSearches = [] }
    unplaceableVersion = nil
    take(allocation.claim, allocation.groupName, at: choice.slot, &search)
    plan.placed.append(allocation)
    let cost = work.recordProgress(since: overhead)
    if volumeRequirement == VolumeRequirement() { setupCost = max(setupCost, cost) }
    return true
  }

  /// Runner-up scores make up half of an allocation's size, so only a plan's first few placements include them.
  private static var fullMetricsMax: Int { 16 }

  private func choose(_ request: PlacementRequest, _ group: JobGroup, _ search: PlacementSearch) -> PlacementSearch
    .Choice?
  {
    if let slot = request.slot { return search.scoreSingleNode(slot, in: fleet) }
    if let sticky = search.scoreSingleNode(stickySlot(request, group), in: fleet) { return sticky }
    let hasRunnersUp = plan.placed.count < Self.fullMetricsMax
    let keepers: [PlacementSearch.Choice] = slotsWithImages(request, group).compactMap {
      search.scoreSingleNode($0, in: fleet)
    }
    let best =
      keepers.max { $0.score < $1.score }
      ?? search.best(avoiding: failedSlots(request), withRunnersUp: hasRunnersUp, in: fleet)
    guard let prepared = preparedSlot(request), prepared != best?.slot else { return best }
    return search.scoreSingleNode(prepared, in: fleet) ?? best
  }

  /// Preempts lower-priority allocations, if enabled.
  private mutating func evict(
    for request: PlacementRequest, _ group: JobGroup, _ search: inout PlacementSearch, _ victims: inout [Allocation]
  ) -> PlacementSearch.Choice? {
    guard snapshot.settings.preemptingTypes.contains(request.job.type) else { return nil }
    let preemption = Preemption(for: request.job, search.demand)
    var best: (slot: Int, score: Double)?
    work.spend(50 * search.slots.count)
    for slot in search.exhaustedSlots where request.slot == nil || request.slot == slot {
      let score = search.preemptionScores[slot] ?? eviction(preemption, request, search, at: slot)?.choice.score
      search.preemptionScores[slot] = score ?? -.infinity
      if let score, score > best?.score ?? -.infinity { best = (slot, score) }
    }
    // Recomputed, because preemptions elsewhere may have changed the choice of victims.
    guard let best, let (choice, evicted) = eviction(preemption, request, search, at: best.slot) else { return nil }
    for victim in evicted {
      fleet.free(victim.claim, at: choice.slot)
      preemptionCounts[victim.groupKey, default: 0] += 1
      preemptedJobs[victim.jobKey] = victim.job
      evictedAllocations.insert(victim.id)
    }
    victims = evicted
    return choice
  }

  /// The allocations to preempt on a node, and the node's resulting score.
  private mutating func eviction(
    _ preemption: Preemption, _ request: PlacementRequest, _ search: PlacementSearch, at slot: Int
  ) -> (choice: PlacementSearch.Choice, victims: [Allocation])? {
    let allocations = snapshot.allocations(on: fleet.fleet.ids[slot]).filter { !evictedAllocations.contains($0.id) }
    work.spend(1000 * allocations.count + 20 * plan.placed.count)
    // A victim's penalty is how far evicting it would take its group beyond `migrate.max_parallel`.
    let eviction = preemption.choice(at: slot, in: fleet, allocations: allocations) { [preemptionCounts] in
      max(0, preemptionCounts[$0.groupKey, default: 0] + 1 - ($0.group?.migrate?.maxParallel ?? 1))
    }
    guard let eviction else { return nil }
    let choice = search.choice(of: slot, evicting: eviction, in: fleet, isOnlyOne: request.slot != nil)
    return (choice, eviction.victims)
  }

  /// The node that has the previous allocation's data, or its public address. In a restart, a Compose service takes
  /// over the files of its former container.
  private func stickySlot(_ request: PlacementRequest, _ group: JobGroup) -> Int? {
    if let former = request.previous ?? request.restarted?.value, group.releaseRules != nil, request.job.isRestart,
      former.job?.version != request.job.version
    {
      return slot(of: former)
    }
    guard let previous = request.previous, group.disk.isSticky || group.disk.migrates || group.hasPublicPort else {
      return nil
    }
    return slot(of: previous)
  }

  /// Nodes on which this allocation has failed.
  private func failedSlots(_ request: PlacementRequest) -> [Int] {
    (request.tracker?.events ?? []).compactMap { $0.previousNode.flatMap(fleet.fleet.slot(of:)) }
  }

  private mutating func makeAllocation(
    _ request: PlacementRequest, _ group: JobGroup, _ choice: PlacementSearch.Choice, _ search: PlacementSearch,
    evicting victims: [Allocation]
  ) -> Allocation? {
    guard let grant = try? search.demand.grant(at: choice.slot, in: fleet, using: &random) else { return nil }
    // Scoring the node again after this placement repeats the assignment.
    work.spend(2 * grant.cost)
    var allocation = Allocation(id: AllocationID(using: &random), resources: grant.resources, metric: choice.metric)
    allocation.jobKey = request.job.key
    allocation.groupName = group.name
    allocation.name = request.name
    allocation.nodeID = fleet.fleet.ids[choice.slot]
    allocation.nodeName = fleet.fleet.details(at: choice.slot).name
    allocation.job = request.job
    allocation.evaluationID = plan.evaluation.id
    allocation.deploymentID = request.job.version == plan.job?.version ? deploymentID : nil
    if request.isCanary { allocation.health = AllocationHealth(isCanary: true) }
    if let previous = request.previous { allocation.previousAllocation = previous.id }
    if let tracker = request.tracker { allocation.rescheduleTracker = tracker }
    if !victims.isEmpty { allocation.preemptedAllocations = victims.map(\.id) }
    if unchargedCount > 0, !budget.admit(unchargedCount, like: allocation) {
      overBudgetGroups.insert(group.name)
      for victim in victims { fleet.take(victim.claim, at: choice.slot) }
      return nil
    }
    unchargedCount = 0
    for victim in victims { plan.evicted.append(Plan.Eviction(id: victim.id, by: allocation.id)) }
    allocation.createTime = now
    allocation.modifyTime = now
    return allocation
  }
}

extension Allocation {
  fileprivate var groupKey: String { "\(jobKey.namespace)/\(jobKey.id)/\(groupName)" }
}
