import Base
import Workload

/// A sticky disk moves from an allocation to its replacement. When a restore undoes that replacement, the disk has to
/// move back before the replacement's directory is removed, because it holds the only copy of the data.
extension AllocationTable {
  /// The predecessors that may have the disk that an allocation has yet to take, oldest first. A predecessor that was
  /// replaced before it ran may have left the disk with its own predecessor.
  func diskSources(for machine: AllocationMachine) -> [AllocationID] {
    guard machine.disk.phase == .undecided, machine.allocation.previousAllocation != nil, machine.hasStickyDisk else {
      return []
    }
    var holders: [AllocationID] = []
    var next = machine.allocation.previousAllocation
    while let id = next, !holders.contains(id) {
      holders.insert(id, at: 0)
      next = machines[id].flatMap {
        $0.hasBuiltDirectories || $0.disk.wasFetched ? nil : $0.allocation.previousAllocation
      }
    }
    return holders
  }

  /// How long a replacement on another node has to begin, or to repeat, the transfer of a disk.
  static let migrationTimeout = Interval.hours(1)

  /// Whether a replacement on another node is fetching the disk of this ended allocation, or may still do so.
  func awaitsMigration(of id: AllocationID, endedAt end: WallTime, at now: Moment) -> Bool {
    guard let machine = machines[id], machine.group.disk.migrates else { return false }
    if let until = machine.disk.keptUntil { return now.instant < until }
    // A replacement that is not in this node's list runs on another node.
    let isMoving = machine.allocation.nextAllocation.map { listed[$0] == nil } ?? machine.allocation.transition.migrates
    return isMoving == true && now.wall < end + Self.migrationTimeout
  }

  /// Records that a chunk of the allocation's disk was sent. Even the last chunk may be lost and requested again.
  mutating func recordDiskSent(of allocation: String, isComplete: Bool, at now: Instant) {
    guard let id = AllocationID(allocation), machines[id]?.hasEnded == true else { return }
    machines[id]?.disk.keptUntil = now + (isComplete ? Self.retentionMin : Self.migrationTimeout)
    machines[id]?.disk.servedUntil = now + (isComplete ? Self.diskFlushTime : Self.shutdownTransferTimeout)
  }

  /// How long an agent that is about to exit waits for a replacement to begin, or to continue, the transfer of a disk.
  static let shutdownTransferTimeout = Interval.minutes(1)
  /// The time for the last chunks of a disk to leave the agent's buffers. The receiver does not acknowledge them.
  static let diskFlushTime = Interval.seconds(5)

  /// Whether the agent must not exit yet, because a replacement on another node needs a disk from it.
  func isServingDisk(at now: Moment) -> Bool {
    machines.values.contains { machine in
      guard machine.group.disk.migrates, let next = machine.allocation.nextAllocation, listed[next] == nil
      else { return false }
      if let until = machine.disk.servedUntil { return now.instant < until }
      return machine.tasks.contains { now.wall < $0.state.finishedAt.wall + Self.shutdownTransferTimeout }
    }
  }

  func isDiskMissing(among holders: [AllocationID]) -> Bool { holders.first.map { machines[$0] == nil } ?? false }

  /// Whether the allocation must not start yet, because a later one that is being removed may have its disk.
  func awaitsReturnedDisk(_ machine: AllocationMachine) -> Bool {
    machine.canTakeDisk && machines.values.contains { $0.mayHaveDisk(of: machine.allocation) }
  }

  /// Returns the disk move that must precede the removal of an allocation that the servers no longer list. Returns nil
  /// while the allocation that gets the disk may still have to be fetched.
  mutating func returnDisk(of removed: AllocationMachine) -> [Output]? {
    guard removed.hasInheritedDisk else { return [] }
    guard missing.ids.isEmpty, !revived.values.contains(where: removed.mayHaveDisk) else { return nil }
    let candidates = machines.values.filter { $0.canTakeDisk && removed.mayHaveDisk(of: $0.allocation) }
    guard let receiver = candidates.min(by: { $0.id < $1.id }) else { return [] }
    // Skip the receiver's normal migration, which would bring older data from its own predecessor.
    machines[receiver.id]?.disk.phase = .done
    return [.task(.moveData(from: removed.id, to: receiver.id, tasks: receiver.tasks.map(\.task.name)))]
  }
}

extension AllocationMachine {
  /// Whether a replacement that needs this allocation's disk may still be waiting for a node, or for the delay of
  /// `reschedule`.
  func keepsDiskForReplacement(endedAt end: WallTime, at now: WallTime) -> Bool {
    // `awaitsMigration` covers disks with `migrate`, so only the other sticky disks are handled here.
    if group.disk.isSticky, !group.disk.migrates, allocation.transition.migrates == true,
      allocation.nextAllocation == nil
    {
      return now < end + AllocationTable.migrationTimeout
    }
    guard hasStickyDisk, !mustStop, status.0 == .failed, let policy = group.reschedulePolicy, policy.isEnabled
    else { return false }
    return now < end + max(policy.delay, policy.maxDelay).bounded + AllocationTable.retentionMin
  }

  /// Whether a task has ever tried to start, in which case the allocation has taken its predecessor's disk.
  fileprivate var hasBuiltDirectories: Bool {
    tasks.contains { $0.kind != .poststop && (!$0.state.startedAt.isZero || $0.state.restarts > 0) }
  }

  fileprivate var hasStickyDisk: Bool { group.disk.isSticky || group.disk.migrates }

  fileprivate var hasInheritedDisk: Bool {
    !belongsToOriginalNode && allocation.previousAllocation != nil && hasStickyDisk
  }

  fileprivate var canTakeDisk: Bool { !mustStop && tasks.allSatisfy { $0.phase == .waiting } }

  /// Whether this is a later instance of the same name that the servers no longer know.
  fileprivate func mayHaveDisk(of earlier: Allocation) -> Bool {
    isForgotten && hasInheritedDisk && allocation.jobKey == earlier.jobKey && allocation.name == earlier.name
      && allocation.job?.createIndex == earlier.job?.createIndex && allocation.createIndex > earlier.createIndex
  }
}
