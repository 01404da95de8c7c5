import Base
import Workload

/// A plan under construction: what has been decided, and what the fleet looks like with it.
struct PlanDraft<Snapshot: SchedulerSnapshot> {
  let snapshot: Snapshot
  let now: WallTime
  var plan: Plan
  var fleet: DraftFleet
  var presence = Presence()
  var random: RandomSource
  /// The deployment that new and changed allocations belong to.
  var deploymentID: DeploymentID?
  /// For the current group.
  private var searches: [SearchKey: Search] = [:]
  /// Those that failed, with no capacity freed since.
  private var exhausted: Set<SearchKey> = []
  /// Where revised allocations are in the plan.
  private var revisions: [AllocationID: Int] = [:]
  /// By group: how many of its allocations the plan evicts.
  private var losses: [String: Int] = [:]
  private(set) var evictedJobs: [JobKey: Job] = [:]
  private var evictedAllocations: Set<AllocationID> = []
  var failures: NameMap<PlacementMetric> = [:]

  /// Replacements may use an older job version, and some volumes are per allocation.
  private struct SearchKey: Hashable {
    let version: UInt64
    let allocation: Int

    init(_ request: PlacementRequest, _ group: JobGroup) {
      version = request.job.version
      allocation = group.volumes.contains(where: \.isPerAllocation) ? Allocation.index(in: request.name) ?? 0 : 0
    }
  }

  init(_ evaluation: Evaluation, _ job: Job?, on snapshot: Snapshot, at now: WallTime, using random: RandomSource) {
    self.snapshot = snapshot
    self.now = now
    self.random = random
    plan = Plan(evaluation, job)
    fleet = DraftFleet(snapshot.fleet)
  }

  /// Counts an allocation of the job that is there already. One that was told to stop counts until it has ended.
  mutating func notePresent(_ allocation: Allocation) {
    if let place = place(of: allocation), !allocation.clientStatus.hasEnded {
      presence.add(allocation.groupName, at: place)
    }
  }

  func place(of allocation: Allocation) -> Int? { allocation.nodeID.flatMap(fleet.fleet.place(of:)) }

  // MARK: Existing allocations

  mutating func stop(
    _ allocation: Allocation, _ reason: String, clientStatus: ClientStatus? = nil, followUp: EvaluationID? = nil
  ) {
    noteStop(allocation, reason, clientStatus: clientStatus, followUp: followUp)
    release(allocation)
  }

  private mutating func noteStop(
    _ allocation: Allocation, _ reason: String, clientStatus: ClientStatus? = nil, followUp: EvaluationID? = nil
  ) {
    // A stop overrides any other change.
    if revisions[allocation.id] != nil {
      plan.updated.removeAll { $0.id == allocation.id }
      revisions = Dictionary(uniqueKeysWithValues: plan.updated.enumerated().map { ($1.id, $0) })
    }
    plan.stopped.append(
      Plan.Stop(
        id: allocation.id, description: reason, clientStatus: clientStatus,
        followUpEvaluation: followUp ?? allocation.followUpEvaluation))
  }

  /// Updates the record of an allocation that is kept.
  mutating func revise(_ allocation: Allocation, _ change: (inout Allocation) -> Void) {
    let place = revisions[allocation.id] ?? plan.updated.count
    if place == plan.updated.count {
      plan.updated.append(allocation)
      revisions[allocation.id] = place
    }
    change(&plan.updated[place])
    plan.updated[place].modifyTime = now
  }

  /// The plan may reuse an allocation's resources, because its replacement waits for it to stop.
  private mutating func release(_ allocation: Allocation) {
    guard !allocation.clientStatus.hasEnded, let place = place(of: allocation) else { return }
    fleet.free(allocation.claim, at: place)
    presence.remove(allocation.groupName, at: place)
  }

  private mutating func release(_ allocation: Allocation, _ search: inout Search) {
    guard !allocation.clientStatus.hasEnded, let place = place(of: allocation) else { return }
    release(allocation)
    noteAllocation(-1, at: place, &search)
  }

  private mutating func take(_ claim: ResourceClaim, _ group: String, at place: Int, _ search: inout Search) {
    fleet.take(claim, at: place)
    presence.add(group, at: place)
    noteAllocation(1, at: place, &search)
  }

  /// Notifies all searches that an allocation was added (1) or removed (-1).
  private mutating func noteAllocation(_ change: Int, at place: Int, _ search: inout Search) {
    search.noteAllocation(change, at: place, in: fleet.fleet)
    search.update(at: place, fleet, presence)
    for key in Array(searches.keys) {
      searches[key]?.noteAllocation(change, at: place, in: fleet.fleet)
      searches[key]?.update(at: place, fleet, presence)
    }
  }

  /// The allocation continues with the current version of the job.
  mutating func update(_ allocation: Allocation) {
    let (job, evaluation, deployment) = (plan.job, plan.evaluation.id, deploymentID)
    revise(allocation) {
      $0.job = job
      $0.evaluationID = evaluation
      $0.deploymentID = deployment
      $0.health = nil
    }
  }

  /// Its node is disconnected: it may come back until then.
  mutating func disconnect(_ allocation: Allocation, until end: WallTime?, replacement: WallTime?) {
    var followUp = replacement.map { self.followUp(Trigger.allocationReschedule, Reason.rescheduling, at: $0) }
    if let end { followUp = self.followUp(Trigger.disconnectTimeout, Reason.disconnectTimeout, at: end) }
    let change = StatusChange(.unknown, at: now)
    revise(allocation) {
      $0.clientStatus = .unknown
      $0.clientDescription = Reason.unknown
      $0.statusChanges.append(change)
      $0.followUpEvaluation = followUp ?? $0.followUpEvaluation
    }
  }

  mutating func welcomeBack(_ allocation: Allocation) {
    let change = StatusChange(allocation.clientStatus, at: now)
    revise(allocation) {
      $0.statusChanges.append(change)
      $0.followUpEvaluation = nil
    }
  }

  // MARK: New allocations

  /// Ends the work on a group: the next one begins with what is free then.
  mutating func finishGroup() {
    searches = [:]
    exhausted = []
  }

  /// Places an allocation and records the result. Returns false if no node has capacity.
  mutating func place(_ request: PlacementRequest, of group: JobGroup) -> Bool {
    let replaced: Allocation? = if case .replaces = request.succession { request.previous } else { nil }
    let key = SearchKey(request, group)
    if replaced == nil, request.place == nil, exhausted.contains(key) {
      failures[group.name]?.coalescedFailures += 1
      return false
    }
    // Taken out, so that changing it copies nothing.
    var search =
      searches.removeValue(forKey: key)
      ?? Search(group, of: request.job, allocation: key.allocation, in: fleet, presence, snapshot.settings)
    defer { searches[key] = search }
    if let replaced { release(replaced, &search) }
    var victims: [Allocation] = []
    let choice = choose(request, group, search) ?? evict(for: request, group, &search, &victims)
    guard let choice, let allocation = makeAllocation(request, group, choice, search, evicting: victims) else {
      noteFailure(search, group, at: request.place)
      if let replaced, !replaced.clientStatus.hasEnded, let place = place(of: replaced) {
        take(replaced.claim, group.name, at: place, &search)
      }
      if request.place == nil { exhausted.insert(key) }
      return false
    }
    if case .replaces(let reason) = request.succession, let replaced { noteStop(replaced, reason) }
    if replaced != nil || !victims.isEmpty { exhausted = [] }
    take(allocation.claim, group.name, at: choice.place, &search)
    plan.placed.append(allocation)
    return true
  }

  /// The scores of the nodes that lost are half of an allocation's size. In a large plan, the first few show them.
  private static var fullyScored: Int { 16 }

  private func choose(_ request: PlacementRequest, _ group: JobGroup, _ search: Search) -> Search.Choice? {
    if let place = request.place { return search.only(place, in: fleet) }
    return search.only(stickyPlace(request, group), in: fleet)
      ?? search.best(avoiding: failedPlaces(request), withRunnersUp: plan.placed.count < Self.fullyScored, in: fleet)
  }

  /// Preempts lower-priority allocations, if enabled.
  private mutating func evict(
    for request: PlacementRequest, _ group: JobGroup, _ search: inout Search, _ victims: inout [Allocation]
  ) -> Search.Choice? {
    guard snapshot.settings.preemptingTypes.contains(request.job.type) else { return nil }
    let preemption = Preemption(for: request.job, search.demand)
    var best: (place: Int, score: Double)?
    for place in search.exhaustedPlaces where request.place == nil || request.place == place {
      let score = search.evictionScores[place] ?? eviction(preemption, request, search, at: place)?.choice.score
      search.evictionScores[place] = score ?? -.infinity
      if let score, score > best?.score ?? -.infinity { best = (place, score) }
    }
    // Recomputed, because preemptions elsewhere may have changed the choice of victims.
    guard let best, let (choice, evicted) = eviction(preemption, request, search, at: best.place) else { return nil }
    for victim in evicted {
      fleet.free(victim.claim, at: choice.place)
      losses[victim.groupKey, default: 0] += 1
      evictedJobs[victim.jobKey] = victim.job
      evictedAllocations.insert(victim.id)
    }
    victims = evicted
    return choice
  }

  /// The allocations to preempt on a node, and the node's resulting score.
  private func eviction(
    _ preemption: Preemption, _ request: PlacementRequest, _ search: Search, at place: Int
  ) -> (choice: Search.Choice, victims: [Allocation])? {
    let allocations = snapshot.allocations(on: fleet.fleet.ids[place]).filter { !evictedAllocations.contains($0.id) }
    let eviction = preemption.choice(at: place, in: fleet, allocations: allocations) {
      max(0, losses[$0.groupKey, default: 0] + 1 - ($0.group?.migrate?.maxParallel ?? 1))
    }
    guard let eviction else { return nil }
    let choice = search.choice(of: place, evicting: eviction, in: fleet, isOnlyOne: request.place != nil)
    return (choice, eviction.victims)
  }

  /// The node that has the previous allocation's data.
  private func stickyPlace(_ request: PlacementRequest, _ group: JobGroup) -> Int? {
    guard group.disk.isSticky || group.disk.migrates else { return nil }
    return request.previous.flatMap(place(of:))
  }

  /// Nodes on which this allocation has failed.
  private func failedPlaces(_ request: PlacementRequest) -> [Int] {
    (request.tracker?.events ?? []).compactMap { $0.previousNode.flatMap(fleet.fleet.place(of:)) }
  }

  private mutating func makeAllocation(
    _ request: PlacementRequest, _ group: JobGroup, _ choice: Search.Choice, _ search: Search,
    evicting victims: [Allocation]
  ) -> Allocation? {
    guard let grant = try? search.demand.grant(at: choice.place, in: fleet, using: &random) else { return nil }
    var allocation = Allocation(id: AllocationID(using: &random), resources: grant.resources, metric: choice.metric)
    allocation.jobKey = request.job.key
    allocation.groupName = group.name
    allocation.name = request.name
    allocation.nodeID = fleet.fleet.ids[choice.place]
    allocation.nodeName = fleet.fleet.machine(at: choice.place).name
    allocation.job = request.job
    allocation.evaluationID = plan.evaluation.id
    allocation.deploymentID = request.job.version == plan.job?.version ? deploymentID : nil
    if request.isCanary { allocation.health = AllocationHealth(isCanary: true) }
    allocation.previousAllocation = request.previous?.id
    allocation.rescheduleTracker = request.tracker
    allocation.preemptedAllocations = victims.map(\.id)
    for victim in victims { plan.evicted.append(Plan.Eviction(id: victim.id, by: allocation.id)) }
    allocation.createTime = now
    allocation.modifyTime = now
    return allocation
  }
}

extension Allocation {
  fileprivate var groupKey: String { "\(jobKey.namespace)/\(jobKey.id)/\(groupName)" }
}
