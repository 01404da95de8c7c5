import Base
import Glibc

/// How to find the processes of a task.
enum TaskProcesses: Sendable {
  /// This process, its session and its descendants.
  case below(Int32)
  /// The processes whose cgroup path contains this name. A rootless container may have no cgroup, only a first process.
  case inGroup(String, first: Int32?)
}

/// All processes of the host at one time. Making one blocks.
struct ProcessTable: Sendable {
  let time: UInt64 = ProcessTable.now
  private let all: [TaskUsage.Process] = FileTree.names(in: "/proc").compactMap { Int32($0) }.compactMap {
    TaskUsage.Process($0)
  }
  /// Each process's cgroups, once somebody has asked.
  private var groups: [Int32: String] = [:]

  /// Hundredths of a second since boot, which is how the kernel counts a process's times.
  static var now: UInt64 {
    var clock = timespec()
    unsafe clock_gettime(CLOCK_BOOTTIME, &clock)
    return UInt64(max(0, clock.tv_sec)) &* 100 &+ UInt64(max(0, clock.tv_nsec)) / 10_000_000
  }

  init() {}

  mutating func select(_ place: TaskProcesses?) -> [TaskUsage.Process] {
    switch place {
    case nil: return []
    case .inGroup(let name, let first):
      if groups.isEmpty { for process in all { groups[process.id] = FileBytes.read("/proc/\(process.id)/cgroup") } }
      // Exclude Podman's monitor, whose cgroup path contains the same name.
      let found = all.filter { groups[$0.id].map { $0.has(name) && !$0.has("conmon-") } ?? false }
      return found.isEmpty ? select(first.map { .below($0) }) : found
    case .below(let first):
      var ids: Set<Int32> = [first]
      var count = 0
      while count != ids.count {
        count = ids.count
        for process in all where ids.contains(process.parent) || process.session == first { ids.insert(process.id) }
      }
      return all.filter { ids.contains($0.id) }
    }
  }
}

extension String {
  fileprivate func has(_ part: String) -> Bool { withBytes { $0.firstOffset(of: part) != nil } }
}

extension TaskUsage.Process {
  /// Nil if the process has exited.
  init?(_ id: Int32) {
    guard let status = ProcessStatus(of: id) else { return nil }
    self.init(
      id: id, parent: status.parent, session: status.session, user: status.user, system: status.system,
      start: status.start, memory: status.residentPages &* UInt64(getpagesize()))
  }
}
