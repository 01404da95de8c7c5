import Base
import Client
import Glibc
import Reactor

/// Has the kernel kill the task that is furthest beyond its reservation first, when the host's memory ends.
///
/// The kernel would choose the largest process, and so kill a database for a neighbor's many small workers. Only tasks
/// that may exceed their reservation are looked at, with one read each. It also limits all tasks together, so that
/// their memory ends before the agent's.
final class MemoryRanks {
  private struct Entry {
    let processes: TaskProcesses
    /// A part of the path of its cgroup.
    let mark: String
    let reservedMB: Int64
    /// Nil until it was looked for, and empty if the task has no cgroup.
    var cgroup: String?
    /// Nil at first, because the previous agent may have set one.
    var score: Int64?
  }

  private let loop: Loop
  private var entries: [TaskID: Entry] = [:]
  /// Of all running tasks, in MB.
  private var reservations: [TaskID: Int64] = [:]
  private var isUpdating = false
  private let weights: ProcessorWeights

  init(on loop: Loop) {
    self.loop = loop
    weights = ProcessorWeights(on: loop)
  }

  /// Nil `processes` remove the task. One with a score of its own keeps that.
  func set(_ task: TaskSpecification, processes: TaskProcesses?) {
    weights.set(task, processes: processes)
    entries[task.id] = nil
    reservations[task.id] = processes == nil ? nil : task.memoryMB
    if processes != nil { ControlGroup.keepControllers() }
    limitAll()
    let mayExceed = task.memoryMaxMB < 0 || task.memoryMaxMB > task.memoryMB || task.config["memory_hard_limit"] != nil
    guard let processes, mayExceed, task.config["oom_score_adj"] == nil else { return }
    let mark = if case .inGroup(let name, _) = processes { name } else { "\(task.id.allocation).\(task.id.task)" }
    entries[task.id] = Entry(processes: processes, mark: mark, reservedMB: task.memoryMB)
  }

  /// A point of `oom_score_adj` weighs as much as a thousandth of the host's memory. The least score must outweigh a
  /// single process that fills the largest reservation.
  static func score(excessMB: Int64, largestReservationMB: Int64, hostMB: Int64) -> Int64 {
    guard excessMB > 0 else { return 0 }
    let outweighedMB = min(hostMB, max(hostMB / 2, largestReservationMB))
    return min(1000, (outweighedMB + excessMB) * 1000 / max(1, hostMB))
  }

  /// Call it every few seconds.
  func update() {
    limitAll()
    weights.update()
    guard !entries.isEmpty, !isUpdating else { return }
    isUpdating = true
    let largest = reservations.values.max() ?? 0
    loop.submitWork(in: .disk) { [entries] () -> [TaskID: Entry] in
      var entries = entries
      let new = Array(entries.filter { $0.value.cgroup == nil })
      for ((id, entry), usage) in zip(new, new.isEmpty ? [] : TaskUsage.measure(new.map { ("", $1.processes) }))
      where !usage.processes.isEmpty {
        entries[id]?.cgroup = usage.processes.lazy.compactMap { Self.cgroup(of: $0.id, mark: entry.mark) }.first ?? ""
      }
      return entries.mapValues { Self.ranked($0, largestReservationMB: largest) }
    } completion: { [self] ranked in
      isUpdating = false
      for (id, entry) in ranked where entries[id]?.mark == entry.mark { entries[id] = entry }
    }
  }

  private func limitAll() {
    guard !reservations.isEmpty else { return }
    let reservedMB = reservations.values.reduce(0) { $0 + min($1, Self.hostMB) }
    ControlGroup.limitParent(toMB: ControlGroup.sharedLimitMB(hostMB: Self.hostMB, reservedMB: reservedMB))
  }

  private static var hostMB: Int64 { (Int64(sysconf(Int32(_SC_PHYS_PAGES))) * Int64(getpagesize())) >> 20 }

  /// The directory of the process's cgroup, if its path has the mark.
  static func cgroup(of process: Int32, mark: String) -> String? {
    let start = ControlGroup.isUnified ? "0::" : ":memory:"
    let lines = FileBytes.read("/proc/\(process)/cgroup")?.split(separator: "\n") ?? []
    guard let line = lines.first(where: { $0.contains(start) && $0.contains(mark) }) else { return nil }
    return "/sys/fs/cgroup" + (ControlGroup.isUnified ? "" : "/memory") + line.drop { $0 != "/" }
  }

  private static func ranked(_ entry: Entry, largestReservationMB: Int64) -> Entry {
    guard let cgroup = entry.cgroup, !cgroup.isEmpty, let text = FileBytes.read(cgroup + "/memory.stat") else {
      return entry
    }
    // The kernel takes cached files back before it kills.
    let names = ControlGroup.isUnified ? ["anon ", "shmem "] : ["total_rss ", "total_shmem "]
    let sizes = text.split(separator: "\n").filter { line in names.contains { line.hasPrefix($0) } }
      .compactMap { Int64($0.drop { $0 != " " }.dropFirst()) }
    let excessMB = (sizes.reduce(0, +) >> 20) - entry.reservedMB
    let score = score(excessMB: excessMB, largestReservationMB: largestReservationMB, hostMB: hostMB)
    if let last = entry.score, abs(score - last) < 10 { return entry }
    // New processes inherit the score. A write fails for one that has ended, or that the agent may not change.
    for process in FileBytes.read(cgroup + "/cgroup.procs")?.split(separator: "\n") ?? [] {
      _ = FileBytes.overwriteInPlace("/proc/\(process)/oom_score_adj", with: Array("\(score)".utf8))
    }
    var entry = entry
    entry.score = score
    return entry
  }
}

extension TaskExit {
  /// Blames the host if the last kill in the cgroup whose path has `mark` was not for that cgroup's own limit. Only the
  /// kernel's log tells that, so nothing changes for an agent that may not read it.
  mutating func blameHostMemory(forCgroup mark: String, kills: [String] = Self.loggedKills()) {
    let reports = kills.map { $0.split(separator: ",") }
    let names = { (fields: [Substring], key: String) in fields.contains { $0.hasPrefix(key) && $0.contains(mark) } }
    guard let last = reports.last(where: { names($0, "task_memcg=") }), !names(last, "oom_memcg=") else { return }
    isOutOfMemory = true
    isCausedByHostMemory = true
    message = "the host ran out of memory"
  }

  static func loggedKills() -> [String] {
    let log = unsafe open("/dev/kmsg", O_RDONLY | O_NONBLOCK | O_CLOEXEC)
    guard log >= 0 else { return [] }
    defer { close(log) }
    var kills: [String] = []
    var record = [UInt8](repeating: 0, count: 8192)
    for _ in 0..<32_768 {
      let count = unsafe read(log, &record, 8192)
      guard count > 0 else { break }
      let text = record[..<count].drop { $0 != UInt8(ascii: ";") }
      if text.starts(with: ";oom-kill:".utf8) { kills.append(String(decoding: text, as: UTF8.self)) }
    }
    return kills
  }
}
