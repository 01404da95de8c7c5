import Base
import Workload

/// Reconciles a group's desired state with its existing allocations, for service and batch jobs.
///
/// The result is a list of desired changes; capacity is checked later.
struct GroupReconciler {
  /// An unconditional change to an allocation.
  enum Action {
    /// `followUp`: when to place its replacement.
    case stop(String, followUp: WallTime? = nil)
    /// The allocation's node is down: servers set the client status.
    case lose(followUp: WallTime?)
    case disconnect(until: WallTime?, replacement: WallTime?)
    case reconnect
    /// Update the allocation in place.
    case update
    /// Reschedule the allocation at that time.
    case retry(WallTime)
  }

  let group: JobGroup
  private let classifier: AllocationClassifier
  /// Nothing is placed or replaced for the new version yet. Older allocations are still rescheduled.
  private let isHeld: Bool
  /// Held, and not even updated in place or scaled down.
  private var isFrozen: Bool
  /// How many canaries a new deployment gets, if not the number in the group's `update` block.
  private let canariesWanted: Int?
  private var isStep: Bool { classifier.order.isStep(group.name) }
  private var job: Job { classifier.job }
  /// The group's state in this version's deployment, if any.
  private var progress: DeploymentGroup? { classifier.deployment?.groups[group.name] }

  private(set) var actions: [(allocation: Allocation, action: Action)] = []
  private(set) var requests: [PlacementRequest] = []
  private(set) var updates = DesiredUpdates()
  /// How many allocations do not run this version yet.
  private(set) var desiredTotal = 0
  private(set) var desiredCanaries = 0
  /// How many allocations need only an update in place, which all get at once.
  private(set) var unchangedCount = 0
  /// The group is held with more allocations than its count.
  private(set) var hasSurplus = false
  /// Some allocations are still waiting to be replaced.
  private(set) var hasPendingUpdates = false
  /// This pass takes a step of a rolling update.
  private(set) var isRolling = false
  /// How many new allocations are not among `requests`, because they exceed the budget.
  private(set) var overBudgetCount = 0
  /// The budget that is left for the job's other groups.
  private(set) var budget: PlacementBudget

  /// An allocation that occupies a name such as `job.group[0]`, and so counts towards the group's `count`.
  private struct NameHolder {
    var allocation: Allocation
    var state: AllocationState

    var isDisconnected: Bool { if case .disconnected = state { true } else { false } }
    var isLeaving: Bool {
      switch state {
      case .migrating, .stoppingUntil, .lost, .lostReplaceLater, .rescheduleNow, .rescheduleLater, .failed: true
      default: false
      }
    }
    var isLive: Bool {
      switch state {
      case .live, .reconnected: true
      default: false
      }
    }
  }

  private var holders: [NameHolder] = []
  private var canaries: [Allocation] = []
  /// The allocations that are updated in place when `max_parallel` allows it.
  private var rollingInPlace: Set<AllocationID> = []
  /// Disconnected allocations that have been replaced.
  private var replaced: [Allocation] = []
  /// The job version that replacements of older allocations run while the new one is held, unpromoted or has failed.
  private var fallback: Job?
  /// By name, the allocations whose sticky disks go to the next allocation of that name.
  private var unclaimedDisks: [String: Allocation] = [:]

  /// `isNodeFeasible`: whether the allocation's node is still feasible for the new version.
  init(
    _ group: JobGroup, _ allocations: [Allocation], _ classifier: AllocationClassifier, budget: PlacementBudget,
    isHeld: Bool, isFrozen: Bool = false, canaries: Int? = nil, isNodeFeasible: (Allocation) -> Bool
  ) {
    canariesWanted = canaries
    self.isHeld = isHeld || isFrozen
    self.isFrozen = isFrozen
    self.group = group
    self.budget = budget
    self.classifier = classifier
    classify(allocations)
    findUnclaimedDisks(among: allocations)
    reconcileReconnected()
    stopSurplus()
    let isUnpromoted = isVersionUnpromoted(isNodeFeasible)
    if isUnpromoted || self.isHeld {
      let older = allocations.filter { $0.offersFallback(for: job) }.compactMap(\.job)
      fallback = older.max { $0.version < $1.version }.flatMap { newest in
        if updatesInPlace(newest), !self.isFrozen { return job }
        return classifier.mayFallBack(to: newest, group: group.name, among: allocations) ? newest : nil
      }
    }
    desiredTotal = group.count - holders.count { classifier.runsCurrentVersion($0.allocation) || awaitsReconnect($0) }
    let outdated = reconcileHolders(isNodeFeasible)
    let changed = job.isRestart ? outdated.brokenFirst : outdated.failingFirst
    if self.isHeld || fallback != nil {
      postpone(changed, needsCanaries: isUnpromoted, among: allocations)
    } else {
      replace(changed, missing: max(0, group.count - holders.count))
    }
    deduplicateNames()
    // Half of a run may have had its effects, so it is not begun again, whatever has ended it.
    if job.scheduledGroup != nil, !allocations.isEmpty { requests = [] }
  }

  /// How many canaries the update requires.
  private var canaryCount: Int {
    guard job.type == .service, let update = group.update, update.maxParallel > 0, !isStep else { return 0 }
    return progress?.desiredCanaries ?? canariesWanted ?? update.canary
  }

  private func isVersionUnpromoted(_ isNodeFeasible: (Allocation) -> Bool) -> Bool {
    guard let deployment = classifier.deployment else {
      return canaryCount > 0
        && holders.contains {
          !classifier.runsCurrentVersion($0.allocation) && !awaitsReconnect($0)
            && needsReplacement($0.allocation, isNodeFeasible)
        }
    }
    if deployment.status == .successful { return false }
    return deployment.status != .running || (canaryCount > 0 && progress?.isPromoted == false)
  }

  /// Whether older allocations are updated in place at once, so that no canaries are needed.
  private func updatesInPlace(_ older: Job) -> Bool {
    GroupChange(of: group.name, from: older, to: job) == .inPlace
  }

  /// Whether only a new allocation can run the new version.
  private func needsReplacement(_ allocation: Allocation, _ isNodeFeasible: (Allocation) -> Bool) -> Bool {
    allocation.isTerminal || classifier.changes.change(of: allocation) == .replacement || !isNodeFeasible(allocation)
  }

  /// Whether the allocation can be neither updated nor replaced until its node reconnects or is considered lost.
  private func awaitsReconnect(_ holder: NameHolder) -> Bool {
    switch holder.state {
    case .disconnected where isReplacedByUpdate(holder.allocation): return false
    case .disconnecting, .disconnected:
      let group = holder.allocation.group
      return group?.disconnect?.replaces != true || group?.reschedulePolicy?.isEnabled != true
    default: return false
    }
  }

  /// Whether a disconnected allocation is replaced because of the new version, which needs no reschedule attempt.
  private func isReplacedByUpdate(_ allocation: Allocation) -> Bool {
    allocation.group?.disconnect?.replaces == true && !classifier.runsCurrentVersion(allocation)
      && classifier.changes.change(of: allocation) == .replacement
  }

  // MARK: Existing allocations

  private mutating func classify(_ allocations: [Allocation]) {
    for allocation in Self.sortedByIndex(allocations) {
      let state = classifier.state(of: allocation)
      if allocation.health?.isCanary == true, !allocation.isTerminal || allocation.desiredStatus == .run {
        classify(canary: allocation, state)
        continue
      }
      switch state {
      case .gone: if job.type.runsToCompletion { updates.ignore += 1 }
      case .lostWhileStopping:
        actions.append((allocation, .lose(followUp: nil)))
        let remaining = classifier.state(ofStopped: allocation)
        if case .gone = remaining { break }
        holders.append(NameHolder(allocation: allocation, state: remaining))
      default: holders.append(NameHolder(allocation: allocation, state: state))
      }
    }
  }

  /// Canaries of other deployments are stopped. A lost canary is replaced.
  private mutating func classify(canary allocation: Allocation, _ state: AllocationState) {
    guard let deployment = classifier.activeDeployment, allocation.deploymentID == deployment.id else {
      if case .done = state { return holders.append(NameHolder(allocation: allocation, state: state)) }
      return scaleDown(NameHolder(allocation: allocation, state: state))
    }
    switch state {
    case .lost, .lostReplaceLater, .disconnecting:
      actions.append((allocation, .lose(followUp: nil)))
      updates.stop += 1
    case .migrating, .stopping, .stoppingUntil:
      actions.append((allocation, .stop(Reason.migrating)))
      updates.migrate += 1
    case .rescheduleNow(let delay):
      // The replacement inherits the reschedule attempts, or a canary that crashes would be replaced without end.
      canaries.append(allocation)
      retry(allocation, delay: delay)
      requests[requests.count - 1].isCanary = true
      updates.canary += 1
    case .done where allocation.isDone: canaries.append(allocation)
    case .gone, .done, .lostWhileStopping: break
    case .live, .failed, .rescheduleLater, .disconnected, .reconnected:
      canaries.append(allocation)
      updates.ignore += 1
      if case .rescheduleLater(let time) = state { actions.append((allocation, .retry(time))) }
      if case .reconnected = state { actions.append((allocation, .reconnect)) }
    }
  }

  /// Sorted by name index, then by age.
  private static func sortedByIndex(_ allocations: [Allocation]) -> [Allocation] {
    let keys = allocations.indices.map { position in
      (
        index: allocations[position].index ?? 0, age: allocations[position].createIndex, id: allocations[position].id,
        position: position
      )
    }
    return keys.sorted { ($0.index, $0.age, $0.id) < ($1.index, $1.age, $1.id) }.map { allocations[$0.position] }
  }

  private mutating func stop(_ allocation: Allocation, _ reason: String) {
    actions.append((allocation, .stop(reason)))
    updates.stop += 1
  }

  /// Keeps either a reconnected allocation or its replacement.
  private mutating func reconcileReconnected() {
    let reconnected = holders.filter { if case .reconnected = $0.state { true } else { false } }.map(\.allocation)
    let byName = reconnected.isEmpty ? [:] : Dictionary(grouping: holders, by: \.allocation.name)
    var losers: Set<AllocationID> = []
    for original in reconnected where !losers.contains(original.id) {
      // An allocation has several replacements if one of them was disconnected too.
      let replacements = byName[original.name, default: []].filter {
        $0.allocation.id != original.id && !losers.contains($0.allocation.id)
      }
      let prefersReplacement = replacements.contains {
        ($0.isLive || $0.allocation.clientStatus == .complete)
          && !ReconnectPicker(original: original, replacement: $0.allocation).keepsOriginal
      }
      if prefersReplacement {
        stop(original, Reason.notNeeded)
        losers.insert(original.id)
        continue
      }
      actions.append((original, .reconnect))
      updates.reconnect += 1
      for replacement in replacements {
        if replacement.allocation.desiredStatus == .run { stop(replacement.allocation, Reason.reconnected) }
        losers.insert(replacement.allocation.id)
      }
    }
    if !losers.isEmpty { holders.removeAll { losers.contains($0.allocation.id) } }
    // While an allocation is disconnected, its replacement holds the name.
    guard holders.contains(where: \.isDisconnected) else { return }
    let present = Set(holders.filter { !$0.isDisconnected }.map(\.allocation.name))
    let newest = Dictionary(holders.map { ($0.allocation.name, $0.allocation.id) }) { _, later in later }
    replaced = holders.filter {
      $0.isDisconnected && (present.contains($0.allocation.name) || newest[$0.allocation.name] != $0.allocation.id)
    }.map(\.allocation)
    let ids = Set(replaced.map(\.id))
    holders.removeAll { ids.contains($0.allocation.id) }
  }

  // MARK: Count

  private mutating func stopSurplus() {
    // A promoted canary takes the place of the old allocation with its name.
    let names = Set(holders.filter { classifier.runsCurrentVersion($0.allocation) }.map(\.allocation.name))
    scaleDown(
      holders.indices.filter {
        !classifier.runsCurrentVersion(holders[$0].allocation) && names.contains(holders[$0].allocation.name)
      })
    // A batch allocation that finished while it was disconnected makes its replacement needless, whatever the count.
    if job.type.runsToCompletion, holders.contains(where: { !$0.allocation.statusChanges.isEmpty }) {
      let priorities = keepPriorities()
      scaleDown(priorities.indices.filter { priorities[$0] == .leavingDuplicate || priorities[$0] == .duplicate })
    }
    if holders.count > group.count, isHeld {
      isFrozen = true
      hasSurplus = true
    } else if holders.count > group.count {
      let priorities = keepPriorities()
      let positions = KeepPriority.allCases.flatMap { priority in
        priorities.indices.reversed().filter { priorities[$0] == priority }
      }
      scaleDown(Array(positions.prefix(holders.count - max(group.count, 0))))
    }
    let left = Set(holders.map(\.allocation.name))
    for allocation in replaced where !left.contains(allocation.name) { stop(allocation, Reason.notNeeded) }
  }

  /// The order in which allocations are stopped when scaling down; within each case, the highest indexes go first. A
  /// duplicate is an allocation whose name another allocation keeps.
  private enum KeepPriority: CaseIterable {
    case leavingDuplicate, leavingOutdated, leaving, duplicate, disconnected, failing, staying
  }

  private func keepPriorities() -> [KeepPriority] {
    let staying = holders.filter { !$0.isLeaving }.map { ($0.allocation.name, $0.allocation.id) }
    let owners = Dictionary(staying) { first, _ in first }
    return holders.map { holder in
      let owner = owners[holder.allocation.name]
      guard holder.isLeaving else {
        if owner != holder.allocation.id { return .duplicate }
        if holder.isDisconnected { return .disconnected }
        // With volumes or a sticky disk, the index decides which data stays in use.
        let keepsData = !group.volumes.isEmpty || group.disk.isSticky || group.disk.migrates
        return holder.allocation.isOutOfService && !keepsData ? .failing : .staying
      }
      if owner != nil { return .leavingDuplicate }
      return classifier.runsCurrentVersion(holder.allocation) ? .leaving : .leavingOutdated
    }
  }

  private mutating func scaleDown(_ positions: [Int]) {
    for position in positions { scaleDown(holders[position]) }
    let gone = Set(positions)
    if !gone.isEmpty { holders = holders.indices.filter { !gone.contains($0) }.map { holders[$0] } }
  }

  private mutating func scaleDown(_ holder: NameHolder) {
    if holder.allocation.desiredStatus != .run { return }
    switch holder.state {
    case .lost, .lostReplaceLater:
      actions.append((holder.allocation, .lose(followUp: nil)))
      updates.stop += 1
    case .done: updates.ignore += 1
    default: stop(holder.allocation, Reason.notNeeded)
    }
  }

  // MARK: Per-allocation decisions

  /// Makes every decision that does not depend on `max_parallel`. Returns the allocations that have to be replaced
  /// because of the new version, or updated in turn.
  private mutating func reconcileHolders(_ isNodeFeasible: (Allocation) -> Bool) -> [Allocation] {
    var changed: [Allocation] = []
    for holder in holders {
      let allocation = holder.allocation
      switch holder.state {
      case .gone, .lostWhileStopping: break
      case .done, .failed:
        if isOutdated(allocation) {
          changed.append(allocation)
        } else if allocation.desiredStatus == .run {
          updates.ignore += 1
          // The deployment has not decided yet whether to reschedule the allocation.
          if allocation.clientStatus == .failed, classifier.awaitsDeployment(allocation) { hasPendingUpdates = true }
        }
      case .live, .reconnected:
        if classifier.runsCurrentVersion(allocation) {
          updates.ignore += 1
        } else if needsReplacement(allocation, isNodeFeasible) {
          changed.append(allocation)
        } else if classifier.changes.change(of: allocation) == .rollingInPlace {
          changed.append(allocation)
          rollingInPlace.insert(allocation.id)
        } else if isFrozen {
          unchangedCount += 1
          changed.append(allocation)
        } else {
          unchangedCount += 1
          actions.append((allocation, .update))
          updates.inPlaceUpdate += 1
        }
      case .migrating:
        actions.append((allocation, .stop(Reason.migrating)))
        updates.migrate += 1
        request(after: allocation, .follows)
      case .stopping:
        actions.append((allocation, .stop(Reason.migrating)))
        updates.migrate += 1
        // The allocation only counts as done if it ran the current version.
        if isOutdated(allocation) { request(after: allocation, .follows) }
      case .stoppingUntil(let time):
        actions.append((allocation, .stop(Reason.migrating, followUp: time)))
        updates.migrate += 1
        updates.rescheduleLater += 1
      case .lost:
        actions.append((allocation, .lose(followUp: nil)))
        updates.stop += 1
        updates.place += 1
        request(after: allocation, .follows)
      case .lostReplaceLater(let time):
        actions.append((allocation, .lose(followUp: time)))
        updates.stop += 1
      case .disconnecting: disconnect(allocation)
      case .disconnected(let since):
        if rescheduleDisconnected(allocation, since: since) { break }
        if isReplacedByUpdate(allocation) { changed.append(allocation) } else { updates.ignore += 1 }
      case .rescheduleNow where isOutdated(allocation), .rescheduleLater where isOutdated(allocation):
        // The new version may fix the failure.
        changed.append(allocation)
      case .rescheduleNow(let delay):
        updates.place += 1
        retry(allocation, delay: delay)
      case .rescheduleLater(let time):
        updates.ignore += 1
        updates.rescheduleLater += 1
        actions.append((allocation, .retry(time)))
      }
    }
    return changed
  }

  /// Whether a finished allocation would be replaced by one of the new version.
  private func isOutdated(_ allocation: Allocation) -> Bool {
    allocation.desiredStatus == .run && !classifier.runsCurrentVersion(allocation) && fallback == nil
  }

  private mutating func retry(_ allocation: Allocation, delay: Interval) {
    let rules = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
    let tracker = rules?.tracker(after: allocation, at: classifier.now, delay: delay)
    let hasStopped = allocation.desiredStatus != .run
    if !hasStopped { updates.stop += 1 }
    // `.replaces` also stops the old allocation, here without a description; `.follows` is for one already stopped.
    request(after: allocation, hasStopped ? .follows : .replaces(""), tracker: tracker)
  }

  /// A disconnected batch allocation is probably still working, so it is replaced only once it is lost.
  private func isReplacedWhileDisconnected(_ allocation: Allocation) -> Bool {
    !job.type.runsToCompletion && allocation.group?.disconnect?.replaces == true
  }

  private mutating func disconnect(_ allocation: Allocation) {
    updates.disconnect += 1
    updates.ignore += 1
    guard let strategy = allocation.group?.disconnect else { return }
    let attempt = isReplacedWhileDisconnected(allocation) ? allocation.nextAttempt(at: classifier.now) : nil
    if attempt != nil { updates.rescheduleLater += 1 }
    actions.append((allocation, .disconnect(until: classifier.now + strategy.lostAfter, replacement: attempt?.due)))
  }

  /// Requests a replacement if a reschedule attempt is due, and returns whether it did.
  private mutating func rescheduleDisconnected(_ allocation: Allocation, since: WallTime) -> Bool {
    let policy = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
    guard isReplacedWhileDisconnected(allocation), let attempt = policy?.next(after: allocation, at: since),
      attempt.due <= classifier.now + AllocationClassifier.rescheduleWindow
    else { return false }
    updates.place += 1
    request(
      after: allocation, .runsAlongside,
      tracker: policy?.tracker(after: allocation, at: classifier.now, delay: attempt.delay))
    return true
  }

  private mutating func request(
    after allocation: Allocation, _ replacementKind: PlacementRequest.ReplacementKind, tracker: RescheduleTracker? = nil
  ) {
    let isCurrent = classifier.runsCurrentVersion(allocation)
    // A step runs neither out of turn nor in a former version.
    if isStep, isHeld || (!isCurrent && fallback != nil) { return }
    // If no former version may run, the place stays empty until the group's turn.
    if isHeld, !isCurrent, fallback == nil { return }
    requests.append(
      PlacementRequest(
        name: allocation.name, job: isCurrent ? job : fallback ?? job, previous: allocation,
        replacementKind: replacementKind,
        tracker: tracker ?? allocation.rescheduleTracker))
  }

  // MARK: The new version

  /// Leaves the outdated allocations in `changed` as they are, and places at most the new version's canaries.
  private mutating func postpone(_ changed: [Allocation], needsCanaries: Bool, among allocations: [Allocation]) {
    updates.ignore += changed.count
    if !changed.isEmpty || (isHeld && holders.count < group.count) { hasPendingUpdates = true }
    guard let fallback, !isStep else { return }
    if fallback.version != job.version || !isHeld {
      // The old version is kept at its count; scaling up waits for promotion.
      let count = min(group.count, fallback.specification.group(group.name)?.count ?? 0)
      let done = allocations.standing(for: fallback).count { !classifier.doneIDs.contains($0.id) }
      place(max(0, count - holders.count - done), of: fallback)
    }
    guard needsCanaries, classifier.deployment == nil || classifier.deployment?.status == .running else { return }
    desiredCanaries = canaryCount
    if !isHeld { placeCanaries(max(0, desiredCanaries - canaries.count), instead: changed) }
  }

  /// Places the `missing` allocations, and replaces the outdated ones in `changed` as far as the update strategy
  /// allows.
  private mutating func replace(_ changed: [Allocation], missing: Int) {
    place(missing, of: job)
    let staying = holders.filter { $0.isLive || $0.allocation.clientStatus == .failed }.map(\.allocation)
    let count = min(changed.count, classifier.updateLimit(of: group, staying, placing: requests.count))
    for allocation in changed.prefix(count) {
      if rollingInPlace.contains(allocation.id) {
        actions.append((allocation, .update))
        updates.inPlaceUpdate += 1
        continue
      }
      updates.destructiveUpdate += 1
      requests.append(
        PlacementRequest(
          name: allocation.name, job: job, previous: allocation, replacementKind: .replaces(Reason.updating)))
    }
    if changed.count > count { hasPendingUpdates = true }
    isRolling = count > 0
    updates.ignore += changed.count - count
  }

  /// Charges `count` placements to the budget. If they exceed it, records them as refused and returns false.
  private mutating func admit(_ count: Int) -> Bool {
    if budget.admit(count, of: group, job) { return true }
    // Later sums must not overflow.
    overBudgetCount += min(count, Int(Int32.max))
    hasPendingUpdates = true
    return false
  }

  private mutating func place(_ count: Int, of version: Job) {
    guard count > 0, admit(count) else { return }
    let disks = unclaimedDisks
    requests += freeNames(count).lazy.map { PlacementRequest(name: $0, job: version, previous: disks[$0]) }
    updates.place += count
  }

  /// Finds the sticky disks that new allocations can inherit. Only the newest allocation of a name counts, because the
  /// data of an earlier one is out of date. Nomad 1.11.3 starts with an empty disk whenever a replacement had to wait
  /// for a node.
  private mutating func findUnclaimedDisks(among allocations: [Allocation]) {
    guard group.disk.isSticky || group.disk.migrates else { return }
    let own = allocations.filter { $0.job?.createIndex == job.createIndex && $0.health?.isCanary != true }
    let newest = Dictionary(own.map { ($0.name, $0) }) { $0.createIndex < $1.createIndex ? $1 : $0 }
    unclaimedDisks = newest.filter { $0.value.hasUnclaimedDisk }
  }

  private mutating func placeCanaries(_ count: Int, instead changed: [Allocation]) {
    guard count > 0, admit(count) else { return }
    let taken = Set(canaries.map(\.name))
    // A failed allocation of an older version also gives up its name at the promotion.
    let failed = holders.map(\.allocation).filter { $0.clientStatus == .failed && !classifier.runsCurrentVersion($0) }
    let names = (changed + failed).map(\.name).filter { !taken.contains($0) }.prefix(count)
    let others = freeNames(count - names.count, avoiding: taken.union(names))
    for name in names + others {
      var request = PlacementRequest(name: name, job: job, isCanary: true)
      if job.isRestart { request.restarted = changed.first { $0.name == name }.map(Box.init) }
      requests.append(request)
    }
    updates.canary += count
  }

  /// Old allocations can share a name, for example after canaries; their replacements must not.
  private mutating func deduplicateNames() {
    let replaced = Set(requests.compactMap(\.previous?.id))
    var taken = Set(holders.filter { !replaced.contains($0.allocation.id) }.map(\.allocation.name))
    let duplicates = requests.indices.filter { !requests[$0].isCanary && !taken.insert(requests[$0].name).inserted }
    guard !duplicates.isEmpty else { return }
    for (position, name) in zip(duplicates, freeNames(duplicates.count, avoiding: taken.union(requests.map(\.name)))) {
      requests[position].name = name
    }
  }

  /// The lowest unused names, beyond the count if necessary.
  private func freeNames(_ count: Int, avoiding others: Set<String> = []) -> [String] {
    let taken = others.union(holders.map(\.allocation.name))
    var names: [String] = []
    var number = 0
    let prefix = "\(job.key.id).\(group.name)["
    while names.count < count {
      let name = prefix + String(number) + "]"
      if !taken.contains(name) { names.append(name) }
      number += 1
    }
    return names
  }
}

extension Allocation {
  /// Whether the allocation has a sticky disk, and was drained, evicted or lost without a replacement so far.
  public var hasUnclaimedDisk: Bool {
    guard nextAllocation == nil, desiredStatus != .run,
      transition.migrates == true || desiredStatus == .evict || wasLost, let disk = group?.disk
    else { return false }
    return disk.isSticky || disk.migrates
  }

  /// A client that returns reports its lost allocations as complete, so only the reason for the stop remains.
  private var wasLost: Bool { clientStatus == .lost || desiredDescription == Reason.lost }
}
