/// The kernel's counters for a task's cgroup, with cgroups v1 or v2.
enum CgroupUsage {
  /// Returns the counters under Nomad's metric names, without those that this kernel lacks. `groups` is the text of
  /// `/proc/PID/cgroup` for one of the task's processes. The task's cgroup is the one whose path contains `mark`.
  ///
  /// Also returns `cpu.user_time` and `cpu.system_time`, in hundredths of a second, which are not published as metrics.
  static func counters(groups: String, mark: String, read: (String) -> String?) -> [(name: String, value: Double)] {
    func file(_ controller: Substring, _ name: String) -> [Substring] {
      directory(of: controller, groups: groups, mark: mark).flatMap { read("\($0)/\(controller).\(name)") }?
        .split(whereSeparator: \.isWhitespace) ?? []
    }
    func bytes(_ name: String) -> Double? { file("memory", name).first.flatMap { Double($0) } }
    func value(_ name: Substring, _ words: [Substring]) -> Double? {
      words.drop { $0 != name }.dropFirst().first.flatMap { Double($0) }
    }
    let memory = file("memory", "stat")
    let cpu = file("cpu", "stat")
    let throttled: Double? = value("throttled_usec", cpu).map { $0 * 1000 }
    let ticks = file("cpuacct", "stat")
    let figures: [(String, Double?)] = [
      ("cpu.user_time", value("user_usec", cpu).map { $0 / 10_000 } ?? value("user", ticks)),
      ("cpu.system_time", value("system_usec", cpu).map { $0 / 10_000 } ?? value("system", ticks)),
      ("memory.rss", value("anon", memory) ?? value("total_rss", memory)),
      ("memory.usage", bytes("current") ?? bytes("usage_in_bytes")),
      ("memory.max_usage", bytes("peak") ?? bytes("max_usage_in_bytes")),
      ("memory.cache", value("file", memory) ?? value("total_cache", memory)),
      ("memory.swap", bytes("swap.current") ?? value("total_swap", memory)),
      ("cpu.throttled_periods", value("nr_throttled", cpu)),
      ("cpu.throttled_time", throttled ?? value("throttled_time", cpu)),
    ]
    return figures.compactMap { name, value in value.map { (name, $0) } }
  }

  /// The directory with a controller's files for the cgroup whose path contains `mark`; nil if `groups` names none.
  static func directory(of controller: Substring, groups: String, mark: String) -> String? {
    // Each line is `ID:CONTROLLERS:PATH`. The line for cgroups v2 lists no controllers.
    let lines = groups.split(separator: "\n").filter { $0.contains(mark) }
      .map { $0.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false) }.filter { $0.count == 3 }
    let line = lines.first { $0[1].split(separator: ",").contains(controller) } ?? lines.first { $0[1].isEmpty }
    guard let line else { return nil }
    let root = line[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
    // The process may be in a child cgroup, so the path is cut after the task's own cgroup.
    let parts = String(line[2]).pathParts
    return root + "/" + parts.prefix((parts.firstIndex { $0.contains(mark) } ?? 0) + 1).joined(separator: "/")
  }

  /// Empty for a task without its own cgroup. The first process may be a launcher that stays outside.
  static func counters(of processes: [TaskUsage.Process], mark: String) -> [(name: String, value: Double)] {
    for process in processes {
      guard let groups = FileBytes.read("/proc/\(process.id)/cgroup"), groups.contains(mark) else { continue }
      return counters(groups: groups, mark: mark) { FileBytes.read($0) }
    }
    return []
  }
}
