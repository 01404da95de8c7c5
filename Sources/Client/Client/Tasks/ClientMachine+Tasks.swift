import Base
import RPC
import Wire
import Workload

/// Allocations and their tasks.
extension ClientMachine {
  /// Updates both clocks, since task events carry wall-clock time. Call it once per turn.
  public mutating func synchronise(_ now: Moment) { clock = now }

  func moment(at now: Instant) -> Moment {
    Moment(instant: now, wall: clock.wall + (now - clock.instant))
  }

  /// Restores what `.storeAllocation` wrote in the agent's previous run. Call it once, right after `init`.
  ///
  /// `traces` are all allocations that have left something on this machine. For those without a readable record, the
  /// servers decide: their tasks are either recovered or removed.
  public mutating func restore(
    allocations records: [[UInt8]], traces: Set<AllocationID> = [], at now: Moment, effects: inout Effects
  ) {
    clock = now
    allocationTable.restored.unclaimed = traces
    for record in records {
      do throws(WireError) { emit(try allocationTable.restore(record, at: now)) } catch {
        effects.log.log(.error, Self.logModule, "cannot read a stored allocation", ["error": "\(error)"])
      }
    }
    for id in unclaimedAllocations.sorted() {
      effects.log.log(
        .warn, Self.logModule,
        "an allocation has no readable record; it will be recovered if the servers still want it",
        ["alloc_id": "\(id)"])
    }
    settle(at: now.instant, effects: &effects)
  }

  /// The traces given to `restore` that have no record, and that the servers have not decided about yet.
  public var unclaimedAllocations: Set<AllocationID> { allocationTable.restored.unclaimed }

  /// Handles the outcome of a `.task` directive, or a report about a running task.
  public mutating func handleTask(_ id: TaskID, _ report: TaskReport, at now: Instant, effects: inout Effects) {
    guard !isStopped else { return }
    allocationTable.handle(report, of: id, at: moment(at: now), &effects)
    switch report {
    // A job decides how many of these come, so all of one turn are settled together.
    case .checked, .hook(.answered), .hook(.readFromConsul): renderAt = now
    default: settle(at: now, effects: &effects)
    }
  }

  /// Handles a new driver fingerprint. Re-registers the node if anything changed.
  public mutating func setDrivers(_ list: [NodeDriver], at now: Instant, effects: inout Effects) {
    guard list != drivers, !isStopped else { return }
    drivers = list
    for attribute in list.flatMap(\.attributes) { allocationTable.host.attributes[attribute.name] = attribute.value }
    nodeRevision += 1
    if status.isRegistered, round == nil { nextRound = now }
  }

  mutating func settle(at now: Instant, effects: inout Effects) {
    if configuration.skipsRestartPauses { allocationTable.skipRestartPauses(at: now) }
    emit(allocationTable.settle(at: moment(at: now), &effects))
    renderAt = allocationTable.isPostponed ? now : nil
    updatePeerQueries(at: now, effects: &effects)
    updateCatalogue(at: now, effects: &effects)
    updateWatches(at: now, effects: &effects)
    answerRestarts(at: now, effects: &effects)
    updateConsul()
    scheduleReport(at: now)
  }

  var settlingDeadline: Instant? {
    // A call can fail immediately, and its event must not wait for the next packet.
    if rpc.hasEvents { return clock.instant }
    let next = peerQueries.values.reduce(earliest(allocationTable.deadline, renderAt)) { earliest($0, $1.nextAt) }
    var due = watches.values.reduce(next) { earliest($0, $1.deadline) }
    due = restarts.reduce(due) { earliest($0, $1.answerBy) }
    return catalogue.reduce(due) { earliest($0, $1.value.retryAt) }
  }

  mutating func emit(_ outputs: [AllocationTable.Output]) {
    for output in outputs {
      switch output {
      case .store(let id, let bytes): emit(.storeAllocation(id, bytes))
      case .task(let directive): emit(.task(directive))
      }
    }
  }
}
