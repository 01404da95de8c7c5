import Base
import Client
import Glibc
import Synchronization
import Wire

/// The cumulative and current resource usage of one task's processes.
struct TaskUsage: Sendable {
  struct Process: Sendable {
    let id: Int32
    let parent: Int32
    let session: Int32
    /// CPU time, in hundredths of a second.
    let user: UInt64
    let system: UInt64
    /// Hundredths of a second after boot.
    let start: UInt64
    let memory: UInt64
  }

  let task: String
  let processes: [Process]
  private let processesByID: [Int32: Process]
  /// Hundredths of a second since boot.
  let time: UInt64
  /// The counters of a container's cgroup, which are what its engine reports. Nil for plain processes.
  var containerCounters: [(name: String, value: Double)]?

  init(task: String, processes: [Process], time: UInt64, containerCounters: [(name: String, value: Double)]? = nil) {
    self.task = task
    self.processes = processes
    self.time = time
    self.containerCounters = containerCounters
    processesByID = Dictionary(processes.map { ($0.id, $0) }, uniquingKeysWith: { first, _ in first })
  }

  func counter(_ name: String) -> Double? { containerCounters?.first { $0.name == name }?.value }

  /// Resident bytes. Adding up a container's processes would count shared pages many times.
  var memory: UInt64 {
    counter("memory.rss").flatMap { UInt64(exactly: $0) } ?? processes.reduce(0) { $0 &+ $1.memory }
  }

  /// Scans all processes on the host once.
  static func measure(_ tasks: [(name: String, where: TaskProcesses?)]) -> [TaskUsage] {
    var table: ProcessTable = ProcessTable()
    return tasks.map { TaskUsage(of: $0, processes: table.select($0.where)) }
  }

  /// The same for a caller who asks about each of the host's allocations in turn. One scan tells for a second which
  /// processes a task has, and only those are read again.
  static func measureOneOfMany(_ tasks: [(name: String, where: TaskProcesses?)]) -> [TaskUsage] {
    recentTable.withLock { recent in
      let earlier: ProcessTable? = recent.take().flatMap { ProcessTable.now - $0.time < 100 ? $0 : nil }
      var table: ProcessTable = earlier ?? ProcessTable()
      defer { recent = table }
      return tasks.map { task in
        var found: [Process] = table.select(task.where).compactMap { Process($0.id) }
        // The task may be younger than the table.
        if found.isEmpty, task.where != nil, earlier != nil {
          table = ProcessTable()
          found = table.select(task.where)
        }
        return TaskUsage(of: task, processes: found)
      }
    }
  }

  private static let recentTable: Mutex<ProcessTable?> = Mutex(nil)

  private init(of task: (name: String, where: TaskProcesses?), processes: [Process]) {
    self.init(task: task.name, processes: processes, time: ProcessTable.now)
    guard case .inGroup(let name, _)? = task.where else { return }
    let figures = CgroupUsage.counters(of: processes, mark: name)
    if !figures.isEmpty { containerCounters = figures }
  }

  /// Kills a process and its descendants. With `group`, kills only those in the cgroup of that name. Blocks.
  static func kill(below first: Int32, in group: String? = nil) {
    // Stop all processes first, so that none starts its next command or sees a pipe end when another is killed. Each
    // round finds those that were forked during the previous one.
    var stopped: Set<Int32> = []
    for _ in 0..<4 {
      let found = measure([("", .below(first))]).flatMap(\.processes).map(\.id).filter { id in
        id > 1 && group.map { FileBytes.read("/proc/\(id)/cgroup")?.contains($0) == true } != false
      }
      if stopped.isSuperset(of: found) { break }
      for id in found { Glibc.kill(id, SIGSTOP) }
      stopped.formUnion(found)
    }
    // Children mostly have higher IDs. They go first, because the kernel continues a stopped group that is orphaned.
    for id in stopped.sorted(by: >) { Glibc.kill(id, SIGKILL) }
  }

  /// Percent of one core, in user and in system mode, since the last measurement or the start of the task.
  func cpuPercent(of process: Process?, since last: TaskUsage?) -> (user: Double, system: Double) {
    let now = process.map { [$0] } ?? processes
    guard let first = now.map(\.start).min() else { return (0, 0) }
    // The group also counts processes that have exited.
    if process == nil, let user = counter("cpu.user_time"), let system = counter("cpu.system_time") {
      let last = last.flatMap { $0.time >= first ? $0 : nil }
      let elapsed = Double(time) - Double(last?.time ?? first)
      guard elapsed > 0 else { return (0, 0) }
      return (
        max(0, user - (last?.counter("cpu.user_time") ?? 0)) * 100 / elapsed,
        max(0, system - (last?.counter("cpu.system_time") ?? 0)) * 100 / elapsed
      )
    }
    let before: [Process] = now.compactMap { current in
      last?.processesByID[current.id].flatMap { $0.start == current.start ? $0 : nil }
    }
    let elapsed = Double(time &- (before.isEmpty ? min(first, time) : last?.time ?? 0))
    guard elapsed > 0 else { return (0, 0) }
    let sum = { (list: [Process], value: (Process) -> UInt64) in list.reduce(0.0) { $0 + Double(value($1)) } }
    return (
      max(0, sum(now, \.user) - sum(before, \.user)) * 100 / elapsed,
      max(0, sum(now, \.system) - sum(before, \.system)) * 100 / elapsed
    )
  }
}

/// The reply of `Allocations.Stats`: Nomad's `AllocResourceUsage`.
struct UsageReply: Record {
  /// Nomad's `ResourceUsage`.
  private struct Amount: Record {
    var user = 0.0
    var system = 0.0
    var memory: UInt64 = 0
    /// The cgroup counters by metric name. Only containers have them.
    var figures: [String: Double] = [:]
    /// The clock speed of one core.
    var megahertz = 0.0
    var isTotal = false
    var isMeasured = true

    private static let memoryFigures: [(field: StaticString, label: String, name: String)] = [
      ("Cache", "Cache", "memory.cache"), ("Swap", "Swap", "memory.swap"),
      ("Usage", "Usage", "memory.usage"), ("MaxUsage", "Max Usage", "memory.max_usage"),
    ]
    private static let throttlingFigures: [(field: StaticString, label: String, name: String)] = [
      ("ThrottledPeriods", "Throttled Periods", "cpu.throttled_periods"),
      ("ThrottledTime", "Throttled Time", "cpu.throttled_time"),
    ]

    mutating func declare(_ field: inout Fields) {
      field.group("CpuStats") { cpu in
        let throttling = Self.throttlingFigures.filter { figures[$0.name] != nil }.map(\.label)
        cpu.derived("Measured", isMeasured ? throttling + ["System Mode", "User Mode", "Percent"] : [])
        cpu.derived("Percent", user + system)
        cpu("SystemMode", &system)
        cpu.derived("TotalTicks", (user + system) * megahertz / 100)
        cpu("UserMode", &user)
        for figure in Self.throttlingFigures { cpu.derived(figure.field, counter(figure.name)) }
      }
      field.derived("DeviceStats", [Untyped](), isTotal ? .neverNil : [])
      field.group("MemoryStats") { stats in
        let measured = Self.memoryFigures.filter { figures[$0.name] != nil }.map(\.label)
        stats.derived("Measured", isMeasured ? ["RSS"] + measured : [])
        stats("RSS", &memory)
        for figure in Self.memoryFigures { stats.derived(figure.field, counter(figure.name)) }
        for name: StaticString in ["KernelMaxUsage", "KernelUsage", "MappedFile"] { stats.derived(name, 0) }
      }
    }

    private func counter(_ name: String) -> UInt64 { UInt64(exactly: figures[name] ?? 0) ?? 0 }
  }

  private struct TaskUsageRecord: Record {
    /// By process ID; nil for a container.
    var processes: NameMap<Amount>?
    var amount = Amount()
    var time = WallTime(unixNanoseconds: 0)

    mutating func declare(_ field: inout Fields) {
      field("Pids", &processes)
      field("ResourceUsage", &amount)
      field("Timestamp", &time)
    }
  }

  private var total = Amount(isTotal: true)
  private var tasks: NameMap<TaskUsageRecord> = [:]
  private var time = WallTime(unixNanoseconds: 0)

  init() {}

  init(_ usages: [TaskUsage], since last: [String: TaskUsage], megahertz: Int64, at now: WallTime) {
    time = now
    total.megahertz = Double(megahertz)
    total.isMeasured = usages.contains { !$0.processes.isEmpty }
    for usage in usages {
      func amount(of process: TaskUsage.Process?) -> Amount {
        let share = usage.cpuPercent(of: process, since: last[usage.task])
        return Amount(
          user: share.user, system: share.system, memory: process?.memory ?? usage.memory,
          figures: Dictionary((usage.containerCounters ?? []).map { ($0.name, $0.value) }) { $1 },
          megahertz: Double(megahertz))
      }
      let own = amount(of: nil)
      let processes =
        usage.containerCounters == nil ? NameMap(usage.processes.map { ("\($0.id)", amount(of: $0)) }) : nil
      tasks[usage.task] = TaskUsageRecord(processes: processes, amount: own, time: now)
      (total.user, total.system, total.memory) = (
        total.user + own.user, total.system + own.system, total.memory &+ own.memory
      )
      total.figures.merge(own.figures) { $0 + $1 }
    }
  }

  mutating func declare(_ field: inout Fields) {
    field.group(ReplyField.stats.name) { stats in
      stats("ResourceUsage", &total)
      stats("Tasks", &tasks, .neverNil)
      stats("Timestamp", &time)
    }
  }
}
