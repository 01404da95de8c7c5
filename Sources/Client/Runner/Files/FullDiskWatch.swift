import Base
import Client
import Glibc
import Reactor
import Workload

/// Measures the allocations' directories, but only while their file system is all but full, because that is costly.
final class FullDiskWatch {
  private let directory: String
  private let loop: Loop
  private let report: (TaskID, TaskReport) -> Void
  private var allowedAt = Instant.start

  private static let fullShare = 0.98
  private static let pauseMin = Interval.seconds(10)

  init(_ directory: String, on loop: Loop, report: @escaping (TaskID, TaskReport) -> Void) {
    self.directory = directory
    self.loop = loop
    self.report = report
  }

  func check() {
    let start = loop.now
    guard start >= allowedAt, Self.capacityMB(ifFull: directory) != nil else { return }
    allowedAt = .distantFuture
    loop.submitWork(in: .bulk) { [directory] in
      Self.usedMB(in: directory)
    } completion: { [weak self] used in
      guard let self else { return }
      // A disk can stay full for days, so measuring gets a tenth of the time at most.
      allowedAt = loop.now + max(Self.pauseMin, (loop.now - start) * 10)
      // Space may have been freed meanwhile. The outcome concerns no task, but needs some `TaskID`.
      guard let capacity = Self.capacityMB(ifFull: directory), let id = used.keys.min() else { return }
      report(TaskID(allocation: id, task: ""), .hook(.diskFilled(capacityMB: capacity, usedMB: used)))
    }
  }

  private static func capacityMB(ifFull directory: String) -> Int? {
    var usage = statvfs()
    guard unsafe statvfs(directory, &usage) == 0 else { return nil }
    let used = Double(usage.f_blocks) - Double(usage.f_bfree)
    let capacity = used + Double(usage.f_bavail)
    guard used > capacity * fullShare else { return nil }
    return Int(exactly: (capacity * Double(usage.f_frsize) / 1_048_576).rounded())
  }

  private static func usedMB(in directory: String) -> [AllocationID: Int] {
    // Without the table of mounts, a volume could be taken for an allocation's own data.
    guard let mounts = MountPoint.all else { return [:] }
    var used: [AllocationID: Int] = [:]
    for name in FileTree.names(in: directory) {
      guard let id = AllocationID(name) else { continue }
      // The kernel's paths have their links resolved, so they may begin otherwise than `directory`.
      let inner = mounts.compactMap { mount in
        mount.path.firstRange(of: "/\(name)/").map { BytePath(directory + mount.path[$0.lowerBound...]) }
      }
      used[id] = FileTree.occupiedBytes(BytePath("\(directory)/\(name)"), without: inner) >> 20
    }
    return used
  }
}
