/// The kernel's counters for a task's cgroup, with cgroups v1 or v2.
enum GroupUsage {
  /// Keyed by Nomad's metric names; counters that this kernel lacks are omitted. `groups` is `/proc/PID/cgroup` of one
  /// of the task's processes. Only a cgroup with `mark` in its path belongs to the task.
  static func figures(groups: String, mark: String, read: (String) -> String?) -> [(name: String, value: Double)] {
    func file(_ controller: Substring, _ name: String) -> [Substring] {
      let lines = groups.split(separator: "\n").filter { $0.contains(mark) }
        .map { $0.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false) }.filter { $0.count == 3 }
      let line = lines.first { $0[1].split(separator: ",").contains(controller) } ?? lines.first { $0[1].isEmpty }
      guard let line else { return [] }
      let root = line[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
      return read("\(root)\(line[2])/\(controller).\(name)")?.split(whereSeparator: \.isWhitespace) ?? []
    }
    func bytes(_ name: String) -> Double? { file("memory", name).first.flatMap { Double($0) } }
    func value(_ name: Substring, _ words: [Substring]) -> Double? {
      words.drop { $0 != name }.dropFirst().first.flatMap { Double($0) }
    }
    let (memory, cpu) = (file("memory", "stat"), file("cpu", "stat"))
    let throttled: Double? = value("throttled_usec", cpu).map { $0 * 1000 }
    let figures: [(String, Double?)] = [
      ("memory.usage", bytes("current") ?? bytes("usage_in_bytes")),
      ("memory.max_usage", bytes("peak") ?? bytes("max_usage_in_bytes")),
      ("memory.cache", value("file", memory) ?? value("total_cache", memory)),
      ("memory.swap", bytes("swap.current") ?? value("total_swap", memory)),
      ("cpu.throttled_periods", value("nr_throttled", cpu)),
      ("cpu.throttled_time", throttled ?? value("throttled_time", cpu)),
    ]
    return figures.compactMap { name, value in value.map { (name, $0) } }
  }

  /// Empty for a task without its own cgroup. The first process may be a launcher that stays outside.
  static func figures(of usage: TaskUsage, mark: String) -> [(name: String, value: Double)] {
    for process in usage.processes {
      guard let groups = FileBytes.read("/proc/\(process.id)/cgroup"), groups.contains(mark) else { continue }
      return figures(groups: groups, mark: mark) { FileBytes.read($0) }
    }
    return []
  }
}
