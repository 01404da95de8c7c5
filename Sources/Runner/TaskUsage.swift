import Base
import Client
import Glibc
import Wire

/// How to find the processes of a task.
enum TaskProcesses: Sendable {
  /// This process, its session and its descendants.
  case below(Int32)
  /// Those whose cgroup path contains this name. A rootless container may have no cgroup, only a first process.
  case inGroup(String, first: Int32?)
}

/// The cumulative and current resource usage of one task's processes.
struct TaskUsage: Sendable {
  struct Process: Sendable {
    let id: Int32
    let parent: Int32
    let session: Int32
    /// Hundredths of a second.
    let user: UInt64
    let system: UInt64
    /// Hundredths of a second after boot.
    let start: UInt64
    let memory: UInt64
  }

  let task: String
  let processes: [Process]
  /// Hundredths of a second since boot.
  let time: UInt64

  /// Scans all processes on the machine once.
  static func measure(_ tasks: [(name: String, where: TaskProcesses?)]) -> [TaskUsage] {
    var all: [Process] = []
    for name in LogFile.names(in: "/proc") {
      if let id = Int32(name), let process = Process(id) { all.append(process) }
    }
    var clock = timespec()
    unsafe clock_gettime(CLOCK_BOOTTIME, &clock)
    let time = UInt64(max(0, clock.tv_sec)) &* 100 &+ UInt64(max(0, clock.tv_nsec)) / 10_000_000
    return tasks.map { TaskUsage(task: $0.name, processes: select($0.where, from: all), time: time) }
  }

  private static func select(_ place: TaskProcesses?, from all: [Process]) -> [Process] {
    switch place {
    case nil: return []
    case .inGroup(let name, let first):
      let found = all.filter { FileBytes.read("/proc/\($0.id)/cgroup")?.contains(name) ?? false }
      return found.isEmpty ? select(first.map { .below($0) }, from: all) : found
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

  /// Percent of one core, in user and in system mode, since the last measurement or the start of the task.
  func share(of process: Process?, since last: TaskUsage?) -> (user: Double, system: Double) {
    let now = process.map { [$0] } ?? processes
    guard let first = now.map(\.start).min() else { return (0, 0) }
    let before = last?.processes.filter { old in now.contains { $0.id == old.id && $0.start == old.start } } ?? []
    let elapsed = Double(time &- (before.isEmpty ? min(first, time) : last?.time ?? 0))
    guard elapsed > 0 else { return (0, 0) }
    let sum = { (list: [Process], value: (Process) -> UInt64) in list.reduce(0.0) { $0 + Double(value($1)) } }
    return (
      max(0, sum(now, \.user) - sum(before, \.user)) * 100 / elapsed,
      max(0, sum(now, \.system) - sum(before, \.system)) * 100 / elapsed
    )
  }
}

extension TaskUsage.Process {
  /// Nil if it has exited.
  init?(_ id: Int32) {
    guard let line = FileBytes.read("/proc/\(id)/stat"), let end = line.lastIndex(of: ")") else { return nil }
    let fields = line[line.index(after: end)...].split(separator: " ")
    guard fields.count > 21, let parent = Int32(fields[1]), let session = Int32(fields[3]),
      let user = UInt64(fields[11]), let system = UInt64(fields[12]), let start = UInt64(fields[19]),
      let pages = UInt64(fields[21])
    else { return nil }
    self.init(
      id: id, parent: parent, session: session, user: user, system: system, start: start,
      memory: pages &* UInt64(getpagesize()))
  }
}

/// The reply of `Allocations.Stats`: Nomad's `AllocResourceUsage`.
struct UsageReply {
  private(set) var bytes: [UInt8] = []
  private let megahertz: Double

  private struct Amount {
    var user = 0.0
    var system = 0.0
    var memory: UInt64 = 0
  }

  init(_ usages: [TaskUsage], since last: [String: TaskUsage], megahertz: Int64, at now: WallTime) {
    self.megahertz = Double(megahertz)
    let timestamp = now.unixNanoseconds
    var total = Amount()
    for usage in usages {
      let amount = Self.amount(usage, nil, last)
      total.user += amount.user
      total.system += amount.system
      total.memory &+= amount.memory
    }
    bytes.packMapHeader(1)
    bytes.pack("Stats" as StaticString)
    bytes.packMapHeader(3)
    bytes.pack("ResourceUsage" as StaticString)
    pack(total, isTotal: true, isMeasured: usages.contains { !$0.processes.isEmpty })
    bytes.pack("Tasks" as StaticString)
    bytes.packMapHeader(usages.count)
    for usage in usages {
      bytes.pack(usage.task)
      bytes.packMapHeader(3)
      bytes.pack("Pids" as StaticString)
      bytes.packMapHeader(usage.processes.count)
      for process in usage.processes {
        bytes.pack("\(process.id)")
        pack(Self.amount(usage, process, last))
      }
      bytes.pack("ResourceUsage" as StaticString)
      pack(Self.amount(usage, nil, last))
      bytes.pack("Timestamp" as StaticString)
      bytes.pack(signed: timestamp)
    }
    bytes.pack("Timestamp" as StaticString)
    bytes.pack(signed: timestamp)
  }

  private static func amount(
    _ usage: TaskUsage, _ process: TaskUsage.Process?, _ last: [String: TaskUsage]
  ) -> Amount {
    let share = usage.share(of: process, since: last[usage.task])
    let memory = process?.memory ?? usage.processes.reduce(0) { $0 &+ $1.memory }
    return Amount(user: share.user, system: share.system, memory: memory)
  }

  private mutating func pack(_ amount: Amount, isTotal: Bool = false, isMeasured: Bool = true) {
    bytes.packMapHeader(3)
    bytes.pack("CpuStats" as StaticString)
    bytes.packMapHeader(7)
    bytes.pack("Measured" as StaticString)
    if isMeasured { bytes.pack(["System Mode", "User Mode", "Percent"]) } else { bytes.packNil() }
    let percent = amount.user + amount.system
    for (name, value) in [
      ("Percent", percent), ("SystemMode", amount.system), ("TotalTicks", percent * megahertz / 100),
      ("UserMode", amount.user),
    ] {
      bytes.pack(name)
      bytes.pack(value)
    }
    for name in ["ThrottledPeriods", "ThrottledTime"] {
      bytes.pack(name)
      bytes.pack(unsigned: 0)
    }
    bytes.pack("DeviceStats" as StaticString)
    if isTotal { bytes.packArrayHeader(0) } else { bytes.packNil() }
    bytes.pack("MemoryStats" as StaticString)
    bytes.packMapHeader(9)
    bytes.pack("Measured" as StaticString)
    if isMeasured { bytes.pack(["RSS"]) } else { bytes.packNil() }
    bytes.pack("RSS" as StaticString)
    bytes.pack(unsigned: amount.memory)
    for name in ["Cache", "KernelMaxUsage", "KernelUsage", "MappedFile", "MaxUsage", "Swap", "Usage"] {
      bytes.pack(name)
      bytes.pack(unsigned: 0)
    }
  }
}
