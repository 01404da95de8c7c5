import Base
import Client
import History

/// Measures one running task. Once its cgroup is found, a sample reads three small files.
struct TaskGauge: Sendable {
  private enum Source: Sendable {
    case unknown
    case cgroup(memory: String, cpu: String)
    /// The task has no cgroup, so each sample scans the host's processes.
    case processes(last: TaskUsage)
  }

  let owner: UsageOwner
  let run: UInt64
  let memoryLimit: Int64
  let memoryReserved: Int64
  let cpuReserved: Double
  private let processes: TaskProcesses
  private var source = Source.unknown
  /// The processor time at the last sample. Nil for a recovered task, whose time so far belongs to no known minute.
  private var last: (at: Instant, seconds: Double)?
  /// Nil until the task has been measured.
  private(set) var sample: UsagePoint?
  /// The processes that the kernel had killed for lack of memory before the last sample, while the task went on. They
  /// come one sample late, because a kill that ends the task is counted at its exit.
  private(set) var workerKills: (count: Int64, cause: TaskExit)?
  /// The kernel's count at the last sample, and by how much it had grown. Nil for a recovered task.
  private var kills: (total: Int64, new: Int64)?

  /// Over a shorter time, the kernel's ticks would make up a peak.
  private static let spanMin = Interval.seconds(2)

  /// `startedAt` is nil for a recovered task.
  init(_ task: TaskSpecification, processes: TaskProcesses, coreMegahertz: Int64, startedAt: Instant?) {
    owner = UsageOwner(
      namespace: task.labels["namespace"] ?? "", job: task.labels["job_id"] ?? "",
      parentJob: task.labels["parent_job_id"] ?? "", group: task.labels["task_group_name"] ?? "", task: task.id.task,
      allocation: "\(task.id.allocation)")
    run = task.run
    // A value that is no number has kept the task from starting.
    let hardMB = (try? task.config["memory_hard_limit"]?.integer("")) ?? 0
    let limitMB = hardMB > 0 ? hardMB : task.memoryMaxMB < 0 ? 0 : max(task.memoryMB, task.memoryMaxMB)
    memoryLimit = min(limitMB, 1 << 32) << 20
    memoryReserved = min(task.memoryMB, 1 << 32) << 20
    cpuReserved = coreMegahertz > 0 ? Double(task.cpu) / Double(coreMegahertz) : 0
    self.processes = processes
    last = startedAt.map { ($0, 0) }
    kills = startedAt.map { _ in (0, 0) }
  }

  /// Takes a sample of each. It blocks, and scans the host's processes once if some cgroup is not known.
  static func measure(_ gauges: [TaskGauge], at now: Moment) -> [TaskGauge] {
    var gauges = gauges
    let searched = gauges.indices.filter { if case .cgroup = gauges[$0].source { false } else { true } }
    let found = searched.isEmpty ? [] : TaskUsage.measure(searched.map { ("", gauges[$0].processes) })
    let usages = Dictionary(uniqueKeysWithValues: zip(searched, found))
    for place in gauges.indices { gauges[place].measure(usages[place], at: now) }
    return gauges
  }

  private mutating func measure(_ usage: TaskUsage?, at now: Moment) {
    sample = nil
    workerKills = nil
    guard last.map({ now.instant - $0.at >= Self.spanMin }) ?? true, let reading = read(usage, at: now.instant)
    else { return }
    countKills()
    defer { last = (now.instant, reading.seconds) }
    guard let last else { return }
    let span = (now.instant - last.at).seconds
    var point = UsagePoint(
      sampledAt: now.wall, cpu: max(0, reading.seconds - last.seconds) / span, memory: reading.bytes)
    point.seconds = Int64(min(span, 60).rounded())
    (point.cpuReserved, point.memoryReserved, point.memoryLimit) = (cpuReserved, memoryReserved, memoryLimit)
    sample = point
  }

  private mutating func countKills() {
    guard case .cgroup(let memory, _) = source,
      let total = Self.sum(["oom_kill "], in: memory.dropLast(4) + (ControlGroup.isUnified ? "events" : "oom_control"))
    else { return }
    if let count = kills?.new, count > 0 {
      var cause = TaskExit(code: 137, signal: 9)
      cause.isOutOfMemory = true
      cause.blameHostMemory(forCgroup: mark)
      workerKills = (count, cause)
    }
    kills = (total, kills.map { total - $0.total } ?? 0)
  }

  /// A part of the path of the task's cgroup.
  private var mark: String {
    if case .inGroup(let name, _) = processes { name } else { "\(owner.allocation).\(owner.task)" }
  }

  /// The processor time so far, and the memory that the kernel could not take back. Nil if the task has ended.
  private mutating func read(_ usage: TaskUsage?, at now: Instant) -> (seconds: Double, bytes: Int64)? {
    if let usage, let found = cgroup(of: usage) { source = found }
    if case .cgroup(let memory, let cpu) = source {
      let names = ControlGroup.isUnified ? ["anon ", "shmem "] : ["total_rss ", "total_shmem "]
      let time = Self.sum(ControlGroup.isUnified ? ["usage_usec "] : ["user ", "system "], in: cpu)
      guard let bytes = Self.sum(names, in: memory), let time else { return nil }
      return (Double(time) / (ControlGroup.isUnified ? 1e6 : 100), bytes)
    }
    guard let usage, !usage.processes.isEmpty else { return nil }
    let before: TaskUsage? = if case .processes(let known) = source { known } else { nil }
    source = .processes(last: usage)
    let percent = usage.cpuPercent(of: nil, since: before)
    let added = last.map { (percent.user + percent.system) / 100 * (now - $0.at).seconds + $0.seconds }
    return (added ?? 0, Int64(clamping: usage.memory))
  }

  /// Nil unless the task has a cgroup that counts both memory and processor time.
  private func cgroup(of usage: TaskUsage) -> Source? {
    // The first process may be a launcher that stays outside.
    let all = usage.processes.prefix(4).lazy.compactMap { FileBytes.read("/proc/\($0.id)/cgroup") }
    guard let groups = all.first(where: { $0.contains(mark) }) else { return nil }
    func file(_ controller: Substring) -> String? {
      CgroupUsage.directory(of: controller, groups: groups, mark: mark).map { "\($0)/\(controller).stat" }
        .flatMap { FileTree.status($0) == nil ? nil : $0 }
    }
    guard let memory = file("memory") else { return nil }
    return file(ControlGroup.isUnified ? "cpu" : "cpuacct").map { .cgroup(memory: memory, cpu: $0) }
  }

  /// Adds the numbers of the lines that begin with `names`; nil if the file cannot be read.
  private static func sum(_ names: [String], in path: String) -> Int64? {
    FileBytes.readAll(path)?.split(separator: UInt8(ascii: "\n")).reduce(0) { sum, line in
      guard let name = names.first(where: { line.starts(with: $0.utf8) }) else { return sum }
      return sum &+ (Int64(String(decoding: line.dropFirst(name.utf8.count), as: UTF8.self)) ?? 0)
    }
  }
}

extension UsagePoint {
  /// One sample, of `cpu` cores and `memory` bytes.
  public init(sampledAt time: WallTime, cpu: Double, memory: Int64) {
    self.init()
    at = max(1, time.unixNanoseconds / 1_000_000)
    (self.cpu, cpuPeak, cpuPeakAt) = (cpu, cpu, at)
    (self.memory, memoryPeak, memoryPeakAt) = (Double(memory), memory, at)
  }
}
