import Base
import Wire
import Workload

/// All allocations on this node: those the servers list, and those whose tasks have not stopped yet.
struct AllocationTable: Sendable {
  enum Output: Hashable {
    /// Nil deletes the record.
    case store(AllocationID, [UInt8]?)
    case task(TaskDirective)
  }

  var host = TaskHost()
  var machines: [AllocationID: AllocationMachine] = [:]
  /// The last valid list: the index at which each allocation last changed for its client.
  private(set) var listed: [AllocationID: UInt64] = [:]
  /// The index of that list, or the highest index of a stored allocation.
  private(set) var highestIndex: UInt64 = 0
  /// After the servers have lost their data, tasks keep running until this time, in case a snapshot is restored.
  private var restoreExpectedBy: Instant?
  /// Stopped allocations that should run according to a restored backup. They restart once their tasks have exited.
  private(set) var revived: [AllocationID: Allocation] = [:]
  /// Allocations that cannot run here or must not run again, with their index and the final status to report.
  private(set) var refused: [AllocationID: (index: UInt64, report: AllocationReport)] = [:]
  private(set) var hasServerAnswered = false
  var lastContact = Instant.start
  /// When the next heartbeat is overdue.
  var nextContact = Instant.start
  /// Allocations that may have a service registered with the servers.
  var inCatalog: Set<AllocationID> = []
  /// Changes not yet reported to the servers.
  private(set) var unreported: Set<AllocationID> = []

  /// Allocations in which a task has just ended for good. Until the record is synced to disk they take no step and are
  /// not reported, or a power cut could make the task run again after something has relied on its end.
  /// `needsSync` means that a sync has yet to be requested, and `pending` counts those in flight.
  private var recordSyncs: [AllocationID: (needsSync: Bool, pending: Int)] = [:]
  /// The steps that wait for such a sync, because they start a scheduled run, which no power cut may make start again.
  private var heldSteps: [AllocationID: [TaskDirective]] = [:]

  /// Garbage-collected allocations, with their index at the time. Their logs can still be read.
  var collected: [AllocationID: (index: UInt64, namespace: String)] = [:]
  /// The allocations that must never run again. Unlike `collected`, this survives agent restarts and removal from the
  /// servers' list.
  var finished = FinishedAllocations()
  /// Allocations that are fetched again although their index has not changed.
  private var outdated: Set<AllocationID> = []
  /// Another agent may have this node's ID, so no task starts until the servers have accepted this agent.
  var isIdentityUnconfirmed = false
  /// Another agent has registered as this node, so the tasks here are stopped.
  var isNodeIDTaken = false
  /// The host shuts down, so all tasks are stopped and none starts.
  var isHostShuttingDown = false
  /// The next garbage collection; nil while no allocation is terminal.
  var collectsAt: Instant?
  var isDiskFull = false
  /// The file systems that have been tight, by device.
  var disks: [UInt64: DiskLedger] = [:]
  var restored = RestoredAllocations()

  /// The remaining `WorkMeter` budget of this event loop turn. `postponed` is the first allocation that got none.
  var remainingBudget = WorkMeter.turnLimit
  private var postponed: AllocationID?
  /// Set when allocations have steps to take in the next turn.
  var advancesAt: Instant?
  /// No allocation has an earlier `deadline`. It is stored because every turn of the loop asks for it.
  private var stepsAt: Instant?
  var checks = CheckSchedule()
  /// The templates' dependencies have changed, so the watches must be updated.
  var haveQueriesChanged = false

  static let countMax = 10_000
  static let restoreTime = Interval.minutes(10)

  // MARK: Lists

  /// Whether the list contradicts an earlier one. A server may lag behind, so only the leader is trusted in that case.
  func isContradicted(by list: [AllocationID: UInt64], index: UInt64) -> Bool {
    index < highestIndex || list.contains { $0.value < knownIndex(of: $0.key) }
      || machines.contains { list[$0.key] == nil && !$0.value.isForgotten }
      || restored.unclaimed.contains { list[$0] == nil }
  }

  /// Whether the leader's list shows that the servers have lost their data, and the operator still has time to restore
  /// a backup before the tasks are stopped.
  mutating func awaitsRestore(_ list: [AllocationID: UInt64], index: UInt64, at now: Instant) -> Bool {
    guard index < highestIndex, list.isEmpty,
      machines.values.contains(where: {
        $0.belongsToOriginalNode ? $0.tasks.contains(where: \.isActiveInDriver) : !$0.hasEnded
      })
    else { return false }
    let end = restoreExpectedBy ?? now + Self.restoreTime
    restoreExpectedBy = end
    return now < end
  }

  /// Returns true if the servers' state has been rolled back. Their current allocations are then fetched again.
  mutating func take(list: [AllocationID: UInt64], index: UInt64) -> Bool {
    var isRolledBack = index < highestIndex
    for (id, index) in list where index < knownIndex(of: id) || machines[id]?.isForgotten == true {
      // With index 0, whatever version the servers have counts as newer, and is fetched.
      machines[id]?.allocation.allocModifyIndex = 0
      refused[id] = nil
      collected[id] = nil
      revived[id] = nil
      isRolledBack = true
    }
    // Nomad's servers send no digest, so only a fetch shows whether they still know that these allocations ended.
    if isRolledBack { outdated.formUnion(collected.keys) }
    outdated = outdated.filter { list[$0] != nil }
    restoreExpectedBy = nil
    highestIndex = index
    hasServerAnswered = true
    listed = list
    restored.take(list: list)
    for id in machines.keys where list[id] == nil { machines[id]?.isForgotten = true }
    for id in refused.keys where list[id] == nil { refused[id] = nil }
    for id in collected.keys where list[id] == nil { collected[id] = nil }
    for id in revived.keys where list[id] == nil { revived[id] = nil }
    return isRolledBack
  }

  /// The allocations to fetch, sorted, and their highest index.
  var missing: (ids: [AllocationID], index: UInt64) {
    var ids: [AllocationID] = []
    var highest: UInt64 = 0
    for (id, index) in listed
    where index > knownIndex(of: id) || restored.unconfirmed.contains(id) || outdated.contains(id) {
      ids.append(id)
      highest = max(highest, index)
    }
    return (ids.sorted(), highest)
  }

  private func knownIndex(of id: AllocationID) -> UInt64 {
    (revived[id] ?? machines[id]?.allocation)?.allocModifyIndex ?? refused[id]?.index ?? collected[id]?.index ?? 0
  }

  mutating func take(_ fresh: Allocation, at now: Moment, _ effects: inout Effects) {
    confirm(fresh, at: now)
    let wasOutdated = outdated.remove(fresh.id) != nil
    if wasOutdated { machines[fresh.id]?.takeIdentities(of: fresh) }
    guard let index = listed[fresh.id],
      fresh.allocModifyIndex > knownIndex(of: fresh.id) || (wasOutdated && collected[fresh.id] != nil)
    else { return }
    defer { claim(fresh, at: now) }
    if let isStopping = machines[fresh.id]?.mustStop {
      revived[fresh.id] = isStopping && !fresh.isTerminal ? fresh : nil
      guard revived[fresh.id] == nil else { return }
      machines[fresh.id]?.isForgotten = false
      machines[fresh.id]?.handleUpdate(fresh, at: now)
      // This node was disconnected, and the servers are waiting for the allocation's status.
      if fresh.clientStatus == .unknown { unreported.insert(fresh.id) }
      return
    }
    let finalStatus = finished.status(of: fresh.id) ?? (finished.hasCompletedWork(of: fresh) ? .complete : nil)
    if fresh.clientStatus.hasEnded || collected[fresh.id] != nil || finalStatus != nil {
      let version = max(index, fresh.allocModifyIndex)
      collected[fresh.id] = (version, fresh.jobKey.namespace)
      refused[fresh.id] = nil
      // A report would overwrite the final states of the allocation's tasks, so it is only sent if the servers have
      // lost those.
      guard !fresh.clientStatus.hasEnded else { return }
      var report = AllocationReport(ending: fresh, as: finalStatus ?? .complete, nodeID: host.nodeID, at: now.wall)
      if finalStatus == .complete, fresh.mayEnd { report.description = Allocation.doneDescription }
      refused[fresh.id] = (version, report)
      unreported.insert(fresh.id)
      return
    }
    guard machines.count < Self.countMax else { return }
    do throws(TaskFailure) { machines[fresh.id] = try AllocationMachine(fresh, at: now) } catch {
      refuse(fresh.id, error.text, version: fresh.allocModifyIndex, &effects)
    }
  }

  /// Reports a listed allocation as failed without running it. Does not fail an allocation that runs or has run.
  mutating func refuse(_ id: AllocationID, _ reason: String, version: UInt64 = 0, _ effects: inout Effects) {
    outdated.remove(id)
    // Without the servers' copy, the local record is trusted. An allocation without a record cannot be recovered.
    if restored.unconfirmed.remove(id) != nil { unreported.insert(id) }
    if restored.unclaimed.remove(id) != nil { restored.abandoned.append(id) }
    guard let index = listed[id], machines[id] == nil, collected[id] == nil else { return }
    var report = AllocationReport(id: id, nodeID: host.nodeID)
    report.status = .failed
    report.description = "Unable to add allocation due to error: \(reason)"
    refused[id] = (max(index, version), report)
    unreported.insert(id)
    effects.log.log(.error, "client", "cannot run allocation", ["alloc_id": "\(id)", "error": reason])
  }

  // MARK: Tasks

  mutating func handle(_ report: TaskReport, of task: TaskID, at now: Moment, _ effects: inout Effects) {
    if case .hook(.diskMeasured(let bytes, let inodes)) = report {
      isDiskFull = bytes > host.rules.gcDiskPercent || inodes > host.rules.gcInodePercent
    }
    if case .hook(.diskSurveyed(let survey)) = report { return relieveDisk(survey, at: now) }
    let id = task.allocation
    if case .hook(.calledConsul(let request, let reply)) = report {
      let settings = host.rules.consul
      machines[id]?.services.consul.logins.handle(
        reply, for: request, settings, at: now.instant, using: &effects.random)
      return
    }
    // The allocation continues once no sync of its record is needed or in flight.
    if report == .hook(.synchronised) {
      recordSyncs[id]?.pending -= 1
      guard let state = recordSyncs[id], state == (false, 0) else { return }
      machines[id]?.isChanged = true
      recordSyncs[id] = nil
      return
    }
    let ended = machines[id]?.tasks.count(where: \.isDead)
    machines[id]?.handle(report, of: task.task, at: now, &effects)
    if machines[id]?.tasks.count(where: \.isDead) != ended { recordSyncs[id, default: (true, 0)].needsSync = true }
  }

  /// Defers advancing after the kinds of report that a job can cause in any number, so that those of one turn are
  /// handled together. Returns false for other kinds.
  mutating func deferAdvancing(after report: TaskReport, of id: AllocationID, at now: Instant) -> Bool {
    switch report {
    case .checked, .openPorts, .probed, .consulStatuses: checks.wake(id, at: now)
    case .hook(.calledConsul): advancesAt = now
    case .hook(.answered), .hook(.readFromConsul), .hook(.synchronised), .hook(.calledVault), .hook(.rendered):
      advancesAt = now
    default: return false
    }
    return true
  }

  mutating func change<Result>(_ id: AllocationID, _ body: (inout AllocationMachine) -> Result) -> Result? {
    guard var machine = machines.removeValue(forKey: id) else { return nil }
    defer { machines[id] = machine }
    return body(&machine)
  }

  /// Advances every allocation, or `only` one. Disk writes come before the actions that depend on them.
  mutating func advanceAllocations(only: AllocationID? = nil, at now: Moment, _ effects: inout Effects) -> [Output] {
    // Only a full pass may end `restored.waitsUntil`, because the allocations it holds back have no other deadline.
    var outputs = only == nil ? restored.advanceAllocations(at: now.instant) : []
    if only == nil { advancesAt = nil }
    for id in only.map({ [$0] }) ?? nextRoundRobinOrder() {
      if step(id, isAlone: only != nil, at: now, &effects, into: &outputs) { advancesAt = now.instant }
    }
    stepsAt = machines.values.reduce(nil) { earliest($0, deadline(of: $1)) }
    return only == nil || isDiskFull ? outputs + collectGarbage(at: now) : outputs
  }

  /// Advances the allocations that `checks` has due, within the turn's budget, and returns them. Visits no others.
  mutating func advanceChecks(at now: Moment, _ effects: inout Effects, into outputs: inout [Output]) -> [AllocationID]
  {
    var ids: [AllocationID] = []
    // Checks get only an eighth of the turn's budget. Those that start together also end together, and handling their
    // results cannot be postponed.
    let reserve = max(0, remainingBudget - WorkMeter.turnLimit / 8)
    while remainingBudget > reserve, let id = checks.popDue(at: now.instant) {
      // If the step needs a new query about other allocations, a full pass must follow to start it.
      let subject = machines[id]?.peerSubject
      if step(id, isAlone: true, at: now, &effects, into: &outputs) { checks.wake(id, at: now.instant) }
      if machines[id]?.peerSubject != subject { advancesAt = now.instant }
      if let machine = machines[id] { stepsAt = earliest(stepsAt, deadline(of: machine)) }
      remainingBudget -= WorkMeter.connectionCost
      ids.append(id)
    }
    return ids
  }

  /// Advances one allocation and returns whether it postponed a step. `isAlone` is true outside a full pass.
  private mutating func step(
    _ id: AllocationID, isAlone: Bool, at now: Moment, _ effects: inout Effects, into outputs: inout [Output]
  ) -> Bool {
    guard var machine = machines[id] else { return false }
    if let (needsSync, pending) = recordSyncs[id] {
      if needsSync {
        recordSyncs[id] = (false, pending + 1)
        outputs += [.store(id, machine.encoded()), .task(.hook(TaskID(allocation: id, task: ""), .synchronise))]
      }
      return false
    }
    // The value is moved out of the dictionary to avoid copy-on-write.
    machines[id] = nil
    outputs += (heldSteps.removeValue(forKey: id) ?? []).map { .task($0) }
    var directives: [TaskDirective] = []
    let hadEnded = machine.hasEnded
    if machine.recovery == .adopting { machine.recover(context(of: machine), at: now, into: &directives) }
    if !restored.delaysStart(machine) { advance(&machine, at: now, &effects, into: &directives) }
    if machine.hasEnded, let fresh = revived.removeValue(forKey: id) {
      if machine.isFinished || finished.hasCompletedWork(of: fresh) {
        machine.isForgotten = false
        machine.handleUpdate(fresh, at: now)
      } else if let next = try? AllocationMachine(fresh, at: now) {
        machine = next
        // Another allocation may be waiting to return the sticky disk to this one.
        advancesAt = now.instant
        advance(&machine, at: now, &effects, into: &directives)
      }
    }
    // Other allocations may be waiting for this one to end.
    if isAlone || !hadEnded, machine.hasEnded { advancesAt = now.instant }
    if machine.isForgotten, machine.hasEnded, let returned = returnDisk(of: machine) {
      if !returned.isEmpty { advancesAt = now.instant }
      unreported.remove(id)
      finished.add(machine)
      // The removal deletes the tasks' exit statuses, and the agent may die before the record is deleted too.
      if machine.isChanged { outputs.append(.store(id, machine.encoded())) }
      outputs += directives.map { .task($0) } + returned + Self.removal(of: machine)
      return false
    }
    if machine.isChanged {
      machine.isChanged = false
      if !restored.unconfirmed.contains(id) { unreported.insert(id) }
      // Move the data before storing the record that says it has moved. Moving it twice does no harm.
      while case .moveData? = directives.first { outputs.append(.task(directives.removeFirst())) }
      outputs.append(.store(id, machine.encoded()))
    }
    if machine.job.scheduledGroup != nil, directives.contains(where: { if case .start = $0 { true } else { false } }) {
      heldSteps[id] = exchange(&directives, with: [.hook(TaskID(allocation: id, task: ""), .synchronise)])
      recordSyncs[id] = (false, 1)
    }
    outputs += directives.map { .task($0) }
    machines[id] = machine
    return machine.isPostponed && !restored.delaysStart(machine)
  }

  /// Returns all IDs, beginning with the first allocation that got no budget last time, so that none is starved.
  private mutating func nextRoundRobinOrder() -> [AllocationID] {
    let ids = machines.keys.sorted()
    guard let first = postponed.take() else { return ids }
    return ids.filter { $0 >= first } + ids.filter { $0 < first }
  }

  private mutating func advance(
    _ machine: inout AllocationMachine, at now: Moment, _ effects: inout Effects, into directives: inout [TaskDirective]
  ) {
    let freeSlots = host.rules.runningChecksMax - checks.recount(machine)
    let hasBudget = remainingBudget > 0
    machine.remainingBudget = remainingBudget
    machine.services.freeCheckSlots = freeSlots
    machine.services.withdrawsNomadServices = host.rules.withdrawsFailingServices
    reportFormerWriter(to: &machine, at: now)
    reportDeviceHolder(to: &machine, at: now)
    machine.advance(context(of: machine), at: now, &effects, into: &directives)
    remainingBudget = machine.remainingBudget - (machine.isChanged ? machine.storingCost : 0)
    checks.update(machine, limit: host.rules.runningChecksMax, at: now.instant)
    if machine.haveQueriesChanged {
      haveQueriesChanged = true
      machine.haveQueriesChanged = false
    }
    if machine.isPostponed, !hasBudget, postponed == nil { postponed = machine.id }
  }

  private func context(of machine: AllocationMachine) -> AllocationMachine.Context {
    let holders = diskSources(for: machine)
    let previous = [machine.allocation.previousAllocation].compactMap(\.self)
    let former = previous + holders + machine.allocation.preemptedAllocations
    // A change that is listed but not yet fetched may be a stop, so a lost task must wait for it before restarting.
    return AllocationMachine.Context(
      host: host, hasServerAnswered: hasServerAnswered && isCurrent(machine), lastContact: lastContact,
      isUnblocked: former.allSatisfy { machines[$0]?.hasEnded ?? true } && !awaitsPort(machine)
        && formerWriters(before: machine).isEmpty && !awaitsReturnedDisk(machine)
        && deviceHolder(before: machine) == nil,
      isPreviousLocal: machine.allocation.previousAllocation.map { listed[$0] != nil || machines[$0] != nil } ?? false,
      isInCatalog: inCatalog.contains(machine.id), nextContact: nextContact,
      isIdentityUnconfirmed: isIdentityUnconfirmed, isNodeIDTaken: isNodeIDTaken,
      isHostShuttingDown: isHostShuttingDown, isNeededAsPlugin: isNeededAsPlugin(machine),
      hasDependantsAtShutdown: isHostShuttingDown && !runningDependants(of: machine).isEmpty,
      portConflict: portConflict(of: machine), diskSources: holders, isDiskMissing: isDiskMissing(among: holders),
      predecessors: predecessors(of: machine))
  }

  /// Whether a stopping allocation still holds one of this one's ports. The servers reassign ports while tasks are
  /// still shutting down. The address is ignored, since most programs listen on all addresses.
  private func awaitsPort(_ machine: AllocationMachine) -> Bool {
    guard machine.tasks.allSatisfy({ $0.phase == .waiting }) else { return false }
    return machine.allocation.claim.ports.contains { port in
      !port.ignoresCollision
        && machines.values.contains { other in
          (other.mustStop || other.ending != nil) && !other.hasEnded
            && other.allocation.claim.ports.contains { $0.number == port.number }
        }
    }
  }

  /// Whether the allocation is known to be as the servers have it.
  func isCurrent(_ machine: AllocationMachine) -> Bool {
    listed[machine.id] ?? 0 <= machine.allocation.allocModifyIndex && !restored.unconfirmed.contains(machine.id)
  }

  /// When `advanceAllocations` is due. `advanceChecks` is due at the deadline of `checks`.
  var deadline: Instant? { earliest(stepsAt, earliest(collectsAt, advancesAt)) }

  private func deadline(of machine: AllocationMachine) -> Instant? {
    if isSyncingRecord(machine.id) { return nil }
    return restored.delaysStart(machine) ? restored.waitsUntil : machine.deadline
  }

  func isSyncingRecord(_ id: AllocationID) -> Bool { recordSyncs[id] != nil }

  // MARK: Reports

  /// Reports all allocations again: after a registration, servers may have marked them as lost. That includes `refused`
  /// allocations, whose final status a restored backup lacks and which nothing else would report again.
  mutating func reportAll() { unreported = Set(machines.keys).subtracting(restored.unconfirmed).union(refused.keys) }

  /// Resends each report that differs from the server's digest. An allocation whose index in `list` has changed is
  /// fetched first, and reported afterwards.
  mutating func compareReports(with digest: NodeDigest, list: [AllocationID: UInt64]) {
    for entry in digest.allocations
    where list[entry.id] == knownIndex(of: entry.id) && !restored.unconfirmed.contains(entry.id) {
      if let report = machines[entry.id].map({ AllocationReport($0, on: host) }) ?? refused[entry.id]?.report {
        if report.checksum != entry.report { unreported.insert(entry.id) }
      } else {
        outdated.insert(entry.id)
      }
    }
  }

  /// Whether a restored backup has undone the allocation's stop. Reporting its end would then make the stop final.
  private func isStopUndone(_ id: AllocationID) -> Bool {
    // `take(list:index:)` sets the index to 0 when it detects a rollback.
    revived[id] != nil || machines[id].map { $0.mustStop && $0.allocation.allocModifyIndex == 0 } == true
  }

  mutating func takeReports(maximum: Int) -> [AllocationReport] {
    let ids = unreported.sorted().prefix(maximum)
    unreported.subtract(ids)
    return ids.filter { !isSyncingRecord($0) && !isStopUndone($0) }.compactMap {
      machines[$0].map { machine in AllocationReport(machine, on: host) } ?? refused[$0]?.report
    }
  }

  /// Queues reports that were not delivered. They are resent with any later changes.
  mutating func requeueReports(_ ids: [AllocationID]) {
    unreported.formUnion(ids.filter { machines[$0] != nil || refused[$0] != nil })
  }

  // MARK: Identities

  /// Fetches the allocation again because the servers rejected a workload identity. If the identity's root key was
  /// removed, they sign a new identity.
  mutating func renewIdentities(of id: AllocationID) {
    if listed[id] != nil { outdated.insert(id) }
  }

  /// Call this when the servers reject this agent because another agent has registered as its node. That agent may
  /// finish any allocation, so all live ones must be confirmed again.
  mutating func suspend(stoppingTasks: Bool) {
    hasServerAnswered = false
    isIdentityUnconfirmed = true
    isNodeIDTaken = stoppingTasks
    restored.unconfirmed.formUnion(machines.filter { !$0.value.hasEnded }.keys)
    unreported = []
  }

  /// Marks all allocations as belonging to the original node, after this agent has taken a new node ID.
  mutating func disownAll() {
    for id in machines.keys { machines[id]?.belongsToOriginalNode = true }
    highestIndex = 0
  }

  // MARK: Restoring

  /// Restores what `.store` wrote. Call it before anything else.
  /// `traces` are the allocations that have left files or tasks on this host.
  mutating func restore(_ records: [[UInt8]], traces: Set<AllocationID>, at now: Moment, _ effects: inout Effects)
    -> [Output]
  {
    var outputs: [Output] = []
    restored.unclaimed = traces
    for record in records {
      do throws(WireError) { outputs += try restore(record, at: now) } catch {
        effects.log.log(.error, ClientCore.logModule, "cannot read a stored allocation", ["error": "\(error)"])
      }
    }
    for id in restored.unclaimed.sorted() {
      let text = "an allocation has no readable record; it will be recovered if the servers still want it"
      effects.log.log(.warn, ClientCore.logModule, text, ["alloc_id": "\(id)"])
    }
    return outputs
  }

  mutating func restore(_ record: [UInt8], at now: Moment) throws(WireError) -> [Output] {
    var machine = try AllocationMachine(decoding: record, rules: host.rules, at: now)
    if let owner = machine.allocation.nodeID, !host.nodeID.isEmpty {
      machine.belongsToOriginalNode = "\(owner)" != host.nodeID.lowercased()
    }
    // A new node's list is empty, which must not be mistaken for data loss on the servers.
    if !machine.belongsToOriginalNode { highestIndex = max(highestIndex, machine.allocation.allocModifyIndex) }
    var directives: [TaskDirective] = []
    machine.recover(context(of: machine), at: now, into: &directives)
    machines[machine.id] = machine
    restored.unclaimed.remove(machine.id)
    if !machine.hasEnded { restored.unconfirmed.insert(machine.id) }
    restored.waitsUntil = now.instant + AllocationMachine.resumeDelay
    return directives.map { .task($0) }
  }
}
