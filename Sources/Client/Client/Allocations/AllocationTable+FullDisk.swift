import Base
import Wire
import Workload

extension AllocationTable {
  private static let diskEventType = "Disk Resources Exceeded"

  /// Stops those who are filling a disk. Nothing here deletes a volume.
  mutating func relieveDisk(_ survey: DiskSurvey, at now: Moment) {
    var ledger = (survey.isFirst ? nil : disks[survey.device]) ?? DiskLedger(survey)
    let writers = ledger.add(survey).map { (text: "\(name(of: $0.key)) grew by \($0.value) MB", user: $0.key) }
    disks[survey.device] = ledger
    for (text, user) in writers.sorted(by: { $0.text < $1.text }) {
      for (id, machine) in machines {
        let writesThere = machine.group.volumes.values.contains {
          !$0.isReadOnly && user == .volume($0.sourceName(forIndex: machine.allocation.index ?? 0))
        }
        if writesThere || id == user.allocation { stopWriter(id, because: text, at: now) }
      }
    }
    if !ledger.hasBlamed, survey.isCritical, survey.used >= survey.capacity * 98 / 100 { stopLargest(survey, at: now) }
  }

  /// For a disk that was filled too fast to see by whom. Nomad never enforces `ephemeral_disk`, so many jobs exceed it.
  /// An allocation is therefore blamed only for an excess of a tenth of the file system.
  private mutating func stopLargest(_ survey: DiskSurvey, at now: Moment) {
    // Allocations that have ended take part, so that no second one is stopped while the first awaits its removal.
    var excesses: [AllocationID: Int] = [:]
    for (user, size) in survey.users {
      if let id = user.allocation { excesses[id, default: -max(0, machines[id]?.group.disk.megabytes ?? 0)] += size }
    }
    guard let (id, excess) = excesses.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }),
      excess > survey.capacity / 10, let size = machines[id]?.group.disk.megabytes
    else { return }
    stopWriter(id, because: "this allocation is \(excess) MB over its ephemeral_disk size of \(size) MB", at: now)
  }

  /// One with a sticky disk is only told, because a failure could cost it its data.
  private mutating func stopWriter(_ id: AllocationID, because reason: String, at now: Moment) {
    guard var machine = machines[id], machine.ending == nil, !machine.tasks.contains(where: \.hasFailed),
      let index = machine.tasks.firstIndex(where: { $0.kind == .main && !$0.isDead })
    else { return }
    let text = "The node's disk is full, and \(reason)"
    if machine.group.disk.isSticky || machine.group.disk.migrates {
      guard !machine.tasks[index].state.decodedEvents().contains(where: { $0.type == Self.diskEventType }) else {
        return
      }
      machine.tasks[index].addEvent(Self.diskEventType, text, at: now)
    } else {
      machine.tasks[index].addEvent(
        Self.diskEventType, "It is not rescheduled, because it would fill the next node",
        [Allocation.filledDiskDetail: "true"], at: now)
      machine.tasks[index].fail(
        text + ". Correct the job, or make room and run 'nomad job eval -force-reschedule' for it", at: now)
    }
    machine.isChanged = true
    machines[id] = machine
    advancesAt = now.instant
  }

  fileprivate func name(of user: DiskSurvey.User) -> String {
    let job = user.allocation.flatMap { machines[$0] }.map { "the job \($0.allocation.jobKey.id)" } ?? "an ended job"
    return switch user {
    case .directory: "the directory of \(job)"
    case .containers: "a container of \(job)"
    case .logs: "the logs of \(job)"
    case .volume(let name): "the volume \(name)"
    case .image(let name): "the image \(name)"
    case .buildCache: "Docker's build cache ('docker builder prune -a' frees it)"
    case .formerCopies: "old copies of volumes (see 'nomad volume copies')"
    case .keptLogs: "the logs of past instances (see log_retention_size)"
    }
  }
}

extension ClientMachine {
  /// Up to three phrases for what took most of the fullest disk at its last survey. The shares are coarse, because each
  /// change registers the node again.
  public var diskUsers: [String] {
    let surveys = core.allocations.disks.sorted { $0.key < $1.key }.map(\.value.latest).filter { $0.capacity > 0 }
    guard let disk = surveys.max(by: { $0.used * 100 / $0.capacity < $1.used * 100 / $1.capacity }) else { return [] }
    let shares: [(Int, String)] = disk.users.filter { $0.value * 20 >= disk.capacity }.map { user, size in
      (size * 20 / disk.capacity * 5, core.allocations.name(of: user))
    }
    return shares.sorted { $0 > $1 }.prefix(3).map { "\($1) with over \($0) %" }
  }
}
