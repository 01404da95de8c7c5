import Base
import Wire
import Workload

extension AllocationTable {
  private static let diskEventType = "Disk Resources Exceeded"

  /// Fails the allocation that is furthest beyond its `ephemeral_disk` size, so that garbage collection frees the disk.
  ///
  /// Nomad never enforces that size, so many jobs exceed it. An allocation is therefore blamed only for an excess of a
  /// tenth of the file system. One with a sticky disk is only told, because a failure could cost it its data.
  mutating func relieveDisk(capacityMB: Int, usedMB: [AllocationID: Int], at now: Moment) {
    // Allocations that have ended take part, so that no second one is stopped while the first awaits its removal.
    let excesses: [(megabytes: Int, id: AllocationID)] = usedMB.map { id, used in
      (used - max(0, machines[id]?.group.disk.megabytes ?? 0), id)
    }
    guard let (excess, id) = excesses.max(by: { $0 < $1 }), excess > capacityMB / 10,
      var machine = machines[id], machine.ending == nil, !machine.tasks.contains(where: \.hasFailed),
      let index = machine.tasks.firstIndex(where: { $0.kind == .main && !$0.isDead })
    else { return }
    let disk = machine.group.disk
    let text =
      "The node's disk is full, and this allocation is \(excess) MB over its ephemeral_disk size of "
      + "\(disk.megabytes) MB. Write less, raise that size, or use a volume"
    if disk.isSticky || disk.migrates {
      guard !machine.tasks[index].state.decodedEvents().contains(where: { $0.type == Self.diskEventType }) else {
        return
      }
      machine.tasks[index].addEvent(Self.diskEventType, text, at: now)
    } else {
      machine.tasks[index].fail(text, at: now)
    }
    machine.isChanged = true
    machines[id] = machine
    advancesAt = now.instant
  }
}
