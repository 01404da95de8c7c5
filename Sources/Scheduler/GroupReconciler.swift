import Base
import Workload

/// Reconciles a group's desired state with its existing allocations, for service and batch jobs.
///
/// The result is a list of desired changes; capacity is checked later.
struct GroupReconciler {
  /// An unconditional change to an allocation.
  enum Order {
    case stop(String)
    /// Its node is gone: servers set the client status.
    case lose(followUp: WallTime?)
    case disconnect(until: WallTime?, replacement: WallTime?)
    case welcomeBack
    /// It continues with the new version.
    case update
    /// Another attempt at that time.
    case retry(WallTime)
  }

  let group: JobGroup
  private let fates: FateFinder
  private var job: Job { fates.job }
  /// The group's state in this version's deployment, if any.
  private var progress: DeploymentGroup? { fates.deployment?.groups[group.name] }

  private(set) var orders: [(allocation: Allocation, order: Order)] = []
  private(set) var requests: [PlacementRequest] = []
  private(set) var updates = DesiredUpdates()
  /// Allocations that do not run this version yet.
  private(set) var wantedTotal = 0
  private(set) var wantedCanaries = 0
  /// Some allocations wait for their turn to be replaced.
  private(set) var isDeferring = false

  /// An allocation that holds one of the group's names.
  private struct Holder {
    var allocation: Allocation
    var fate: AllocationFate

    var isAway: Bool { if case .away = fate { true } else { false } }
    var isLeaving: Bool {
      switch fate {
      case .moves, .lost, .lostForLater, .due, .dueLater, .failed: true
      default: false
      }
    }
    var isSteady: Bool { if case .steady = fate { true } else { false } }
  }

  private var holders: [Holder] = []
  private var canaries: [Allocation] = []
  /// Disconnected allocations that have been replaced.
  private var replaced: [Allocation] = []
  /// Set while the new version is unpromoted or has failed: older allocations are replaced by allocations of this
  /// version.
  private var fallback: Job?

  /// `mayStay`: whether the allocation's node is still feasible for the new version.
  init(_ group: JobGroup, _ allocations: [Allocation], _ fates: FateFinder, mayStay: (Allocation) -> Bool) {
    self.group = group
    self.fates = fates
    sort(allocations)
    settleReturned()
    stopSurplus()
    if isOnTrial(mayStay) {
      // A version that never got past its canaries is nothing to fall back on.
      let versions = allocations.filter { $0.health?.isCanary != true }.compactMap(\.job)
      let older = versions.filter { $0.createIndex == job.createIndex && $0.version < job.version }
      fallback = older.max { $0.version < $1.version }.map { isTakenOver($0) ? job : $0 }
    }
    wantedTotal = group.count - holders.count { fates.runsCurrentVersion($0.allocation) }
    let changed = settleHolders(mayStay)
    replace(changed, missing: max(0, group.count - holders.count))
    separateNames()
  }

  /// Canary allocations.
  private var canaryCount: Int {
    guard job.type == .service, let update = group.update, update.maxParallel > 0 else { return 0 }
    return progress?.desiredCanaries ?? update.canary
  }

  private func isOnTrial(_ mayStay: (Allocation) -> Bool) -> Bool {
    guard let deployment = fates.deployment else {
      return canaryCount > 0
        && holders.contains { !fates.runsCurrentVersion($0.allocation) && needsSuccessor($0.allocation, mayStay) }
    }
    if deployment.status == .successful { return false }
    return deployment.status != .running || (canaryCount > 0 && progress?.isPromoted == false)
  }

  /// Whether older allocations are updated in place, so that no canaries are needed.
  private func isTakenOver(_ older: Job) -> Bool {
    job.specification.change(of: group.name, since: older.specification) == .inPlace
  }

  /// Whether only a new allocation can run the new version.
  private func needsSuccessor(_ allocation: Allocation, _ mayStay: (Allocation) -> Bool) -> Bool {
    allocation.isTerminal || fates.changes.change(of: allocation) == .replacement || !mayStay(allocation)
  }

  // MARK: Existing allocations

  private mutating func sort(_ allocations: [Allocation]) {
    for allocation in Self.inOrder(allocations) {
      let fate = fates.fate(of: allocation)
      if allocation.health?.isCanary == true, !allocation.isTerminal || allocation.desiredStatus == .run {
        sort(canary: allocation, fate)
        continue
      }
      switch fate {
      case .gone: if job.type.ends { updates.ignore += 1 }
      case .lostWhileStopping:
        orders.append((allocation, .lose(followUp: nil)))
        if fates.isDone(allocation) { holders.append(Holder(allocation: allocation, fate: .done)) }
      default: holders.append(Holder(allocation: allocation, fate: fate))
      }
    }
  }

  /// Canaries of other deployments are stopped. A lost canary is replaced.
  private mutating func sort(canary allocation: Allocation, _ fate: AllocationFate) {
    guard allocation.deploymentID == fates.activeDeployment?.id else { return stop(allocation, Reason.notNeeded) }
    switch fate {
    case .lost, .lostForLater, .disconnects:
      orders.append((allocation, .lose(followUp: nil)))
      updates.stop += 1
    case .moves, .ends:
      orders.append((allocation, .stop(Reason.migrating)))
      updates.migrate += 1
    case .due: stop(allocation, "")
    case .gone, .done, .lostWhileStopping: break
    case .steady, .failed, .dueLater, .away, .returned:
      canaries.append(allocation)
      updates.ignore += 1
      if case .dueLater(let time) = fate { orders.append((allocation, .retry(time))) }
    }
  }

  /// By the numbers in their names, then by age.
  private static func inOrder(_ allocations: [Allocation]) -> [Allocation] {
    let keys = allocations.indices.map { place in
      (
        index: allocations[place].index ?? 0, age: allocations[place].createIndex, id: allocations[place].id,
        place: place
      )
    }
    return keys.sorted { ($0.index, $0.age, $0.id) < ($1.index, $1.age, $1.id) }.map { allocations[$0.place] }
  }

  private mutating func stop(_ allocation: Allocation, _ reason: String) {
    orders.append((allocation, .stop(reason)))
    updates.stop += 1
  }

  /// Keeps either a reconnected allocation or its replacement.
  private mutating func settleReturned() {
    let returned = holders.filter { if case .returned = $0.fate { true } else { false } }.map(\.allocation)
    let rivals = returned.isEmpty ? [:] : Dictionary(grouping: holders.map(\.allocation), by: \.name)
    var losers: Set<AllocationID> = []
    for original in returned where !losers.contains(original.id) {
      let rival = rivals[original.name]?.first { $0.id != original.id && !losers.contains($0.id) }
      if rival.map({ Reconnection(original: original, replacement: $0).keepsOriginal }) ?? true {
        orders.append((original, .welcomeBack))
        updates.reconnect += 1
        guard let rival else { continue }
        stop(rival, Reason.reconnected)
        losers.insert(rival.id)
      } else {
        stop(original, Reason.notNeeded)
        losers.insert(original.id)
      }
    }
    if !losers.isEmpty { holders.removeAll { losers.contains($0.allocation.id) } }
    // While an allocation is disconnected, its replacement holds the name.
    let present = Set(holders.filter { !$0.isAway }.map(\.allocation.name))
    replaced = holders.filter { $0.isAway && present.contains($0.allocation.name) }.map(\.allocation)
    let ids = Set(replaced.map(\.id))
    holders.removeAll { ids.contains($0.allocation.id) }
  }

  // MARK: Count

  private mutating func stopSurplus() {
    // A promoted canary takes the place of the old allocation with its name.
    let names = Set(holders.filter { fates.runsCurrentVersion($0.allocation) }.map(\.allocation.name))
    dismiss(
      holders.indices.filter {
        !fates.runsCurrentVersion(holders[$0].allocation) && names.contains(holders[$0].allocation.name)
      })
    if holders.count > group.count {
      let worths = holders.map(worth)
      let places = (0...2).flatMap { worth in worths.indices.reversed().filter { worths[$0] == worth } }
      dismiss(Array(places.prefix(holders.count - max(group.count, 0))))
    }
    let left = Set(holders.map(\.allocation.name))
    for allocation in replaced where !left.contains(allocation.name) { stop(allocation, Reason.notNeeded) }
  }

  /// The order for scaling down: allocations that must stop anyway, then the highest indexes.
  private func worth(_ holder: Holder) -> Int {
    !holder.isLeaving ? 2 : fates.runsCurrentVersion(holder.allocation) ? 1 : 0
  }

  private mutating func dismiss(_ places: [Int]) {
    for place in places { dismiss(holders[place]) }
    let gone = Set(places)
    if !gone.isEmpty { holders = holders.indices.filter { !gone.contains($0) }.map { holders[$0] } }
  }

  private mutating func dismiss(_ holder: Holder) {
    if holder.allocation.desiredStatus != .run { return }
    switch holder.fate {
    case .lost, .lostForLater:
      orders.append((holder.allocation, .lose(followUp: nil)))
      updates.stop += 1
    case .done: updates.ignore += 1
    default: stop(holder.allocation, Reason.notNeeded)
    }
  }

  // MARK: Per-allocation decisions

  /// Settles all that does not depend on the pace of an update. Returns the allocations that have to be replaced
  /// because of the new version.
  private mutating func settleHolders(_ mayStay: (Allocation) -> Bool) -> [Allocation] {
    var changed: [Allocation] = []
    for holder in holders {
      let allocation = holder.allocation
      switch holder.fate {
      case .gone, .lostWhileStopping: break
      case .done, .failed:
        if isOutdated(allocation) {
          changed.append(allocation)
        } else if allocation.desiredStatus == .run {
          updates.ignore += 1
          // Its deployment has yet to say what becomes of it.
          if let id = allocation.deploymentID, id == fates.activeDeployment?.id, allocation.clientStatus == .failed {
            isDeferring = true
          }
        }
      case .steady, .returned:
        if fates.runsCurrentVersion(allocation) {
          updates.ignore += 1
        } else if needsSuccessor(allocation, mayStay) {
          changed.append(allocation)
        } else {
          orders.append((allocation, .update))
          updates.inPlaceUpdate += 1
        }
      case .moves:
        orders.append((allocation, .stop(Reason.migrating)))
        updates.migrate += 1
        request(after: allocation, .follows)
      case .ends:
        orders.append((allocation, .stop(Reason.migrating)))
        updates.migrate += 1
        // It only counts as done if it ran the current version.
        if isOutdated(allocation) { request(after: allocation, .follows) }
      case .lost:
        orders.append((allocation, .lose(followUp: nil)))
        updates.stop += 1
        updates.place += 1
        request(after: allocation, .follows)
      case .lostForLater(let time):
        orders.append((allocation, .lose(followUp: time)))
        updates.stop += 1
      case .disconnects: disconnect(allocation)
      case .away(let since): settleAway(allocation, since: since)
      case .due where isOutdated(allocation), .dueLater where isOutdated(allocation):
        // The new version may fix the failure.
        changed.append(allocation)
      case .due(let delay):
        updates.place += 1
        retry(allocation, delay: delay)
      case .dueLater(let time):
        updates.ignore += 1
        updates.rescheduleLater += 1
        orders.append((allocation, .retry(time)))
      }
    }
    return changed
  }

  /// An allocation that has ended, and would be followed by one of the new version.
  private func isOutdated(_ allocation: Allocation) -> Bool {
    allocation.desiredStatus == .run && !fates.runsCurrentVersion(allocation) && fallback == nil
  }

  private mutating func retry(_ allocation: Allocation, delay: Interval) {
    let rules = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
    let tracker = rules?.tracker(after: allocation, at: fates.now, delay: delay)
    let hasStopped = allocation.desiredStatus != .run
    if !hasStopped { updates.stop += 1 }
    request(after: allocation, hasStopped ? .follows : .replaces(""), tracker: tracker)
  }

  private mutating func disconnect(_ allocation: Allocation) {
    updates.disconnect += 1
    updates.ignore += 1
    guard let strategy = allocation.group?.disconnect else { return }
    let policy = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
    let attempt = strategy.replaces ? policy?.next(after: allocation, at: fates.now) : nil
    if attempt != nil { updates.rescheduleLater += 1 }
    orders.append((allocation, .disconnect(until: fates.now + strategy.lostAfter, replacement: attempt?.due)))
  }

  private mutating func settleAway(_ allocation: Allocation, since: WallTime) {
    let policy = allocation.group?.reschedulePolicy.map(RescheduleRules.init)
    guard allocation.group?.disconnect?.replaces == true, let attempt = policy?.next(after: allocation, at: since),
      attempt.due <= fates.now + FateFinder.patience
    else {
      updates.ignore += 1
      return
    }
    updates.place += 1
    request(
      after: allocation, .doubles, tracker: policy?.tracker(after: allocation, at: fates.now, delay: attempt.delay))
  }

  private mutating func request(
    after allocation: Allocation, _ succession: PlacementRequest.Succession, tracker: RescheduleTracker? = nil
  ) {
    let isCurrent = fates.runsCurrentVersion(allocation)
    requests.append(
      PlacementRequest(
        name: allocation.name, job: isCurrent ? job : fallback ?? job, previous: allocation, succession: succession,
        tracker: tracker ?? allocation.rescheduleTracker))
  }

  // MARK: The new version

  private mutating func replace(_ changed: [Allocation], missing: Int) {
    if let fallback {
      updates.ignore += changed.count
      if !changed.isEmpty { isDeferring = true }
      // The old version is kept at its count; more come when the new one has proved itself.
      let count = min(group.count, fallback.specification.group(group.name)?.count ?? 0)
      place(max(0, count - holders.count), of: fallback)
      if fates.deployment == nil || fates.deployment?.status == .running {
        wantedCanaries = canaryCount
        placeCanaries(max(0, wantedCanaries - canaries.count), instead: changed)
      }
      return
    }
    place(missing, of: job)
    let staying = holders.filter { $0.isSteady || $0.allocation.clientStatus == .failed }.map(\.allocation)
    let count = min(changed.count, fates.pace(of: group, staying, placing: requests.count))
    for allocation in changed.prefix(count) {
      requests.append(
        PlacementRequest(
          name: allocation.name, job: job, previous: allocation, succession: .replaces(Reason.updating)))
    }
    if changed.count > count { isDeferring = true }
    updates.destructiveUpdate += count
    updates.ignore += changed.count - count
  }

  private mutating func place(_ count: Int, of version: Job) {
    requests += freeNames(count).lazy.map { PlacementRequest(name: $0, job: version) }
    updates.place += count
  }

  private mutating func placeCanaries(_ count: Int, instead changed: [Allocation]) {
    guard count > 0 else { return }
    let taken = Set(canaries.map(\.name))
    let names = changed.map(\.name).filter { !taken.contains($0) }.prefix(count)
    let others = freeNames(count - names.count, avoiding: taken.union(names))
    for name in names + others { requests.append(PlacementRequest(name: name, job: job, isCanary: true)) }
    updates.canary += count
  }

  /// Old allocations can share a name, for example after canaries; their replacements must not.
  private mutating func separateNames() {
    let replaced = Set(requests.compactMap(\.previous?.id))
    var taken = Set(holders.filter { !replaced.contains($0.allocation.id) }.map(\.allocation.name))
    for place in requests.indices where !requests[place].isCanary {
      if taken.contains(requests[place].name) {
        requests[place].name = freeNames(1, avoiding: taken.union(requests.map(\.name)))[0]
      }
      taken.insert(requests[place].name)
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
