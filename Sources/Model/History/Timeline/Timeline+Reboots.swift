extension Timeline {
  /// Leaves one entry of each reboot, which names the jobs that it has interrupted or moved. Crashes stay, and so does
  /// a problem that outlasts the reboot, or a job's error in an outage.
  /// `all` are sorted by their beginning, and so is the result.
  static func foldingReboots(_ all: [TimelineEntry]) -> [TimelineEntry] {
    var entries: [TimelineEntry?] = all
    // A job's interruption stands for the reboot only where the reader does not get the host's own entry.
    // The newest come first, because one host's turn may begin in the aftermath of another's.
    let reboots = all.indices.reversed().filter { all[$0].rebootPart == .whole }
    for position in reboots.filter({ all[$0].jobID.isEmpty }) + reboots.filter({ !all[$0].jobID.isEmpty }) {
      guard var reboot = entries[position] else { continue }
      let start = all[..<position].lastIndex { $0.at < reboot.at - TimelineEntry.aftermath }.map { $0 + 1 } ?? 0
      let near = all.indices[start...].prefix { all[$0].at <= reboot.until + TimelineEntry.aftermath }
      let touched = near.compactMap { entries[$0] }.filter { reboot.explains($0, ofJobs: []) && !$0.jobID.isEmpty }
      let jobs = Set((touched + [reboot]).map(\.jobName))
      for other in near where other != position && reboot.explains(all[other], ofJobs: jobs) { entries[other] = nil }
      for (word, kinds) in [("Interrupted", [TimelineEntry.Kind.node, .problem]), ("Moved", [.move])]
      where reboot.jobID.isEmpty {
        let names = Set(touched.filter { kinds.contains($0.kind) }.map(\.jobName)).sorted()
        guard !names.isEmpty else { continue }
        let shown = names.prefix(10) + (names.count > 10 ? ["and \(names.count - 10) more"] : [])
        reboot.detail += (reboot.detail.isEmpty ? "" : " ") + "\(word): \(shown.joined(separator: ", "))."
      }
      entries[position] = reboot
    }
    return entries.compactMap { $0 }
  }
}

extension TimelineEntry {
  /// For this many milliseconds after a boot, tasks start, checks begin to pass and instances move back.
  fileprivate static let aftermath: Int64 = 120_000

  fileprivate var jobName: String { ["", "default"].contains(namespace) ? jobID : "\(jobID)@\(namespace)" }

  /// Whether `other` belongs to this reboot. `jobs` are the names of those that the reboot is known to have touched.
  fileprivate func explains(_ other: TimelineEntry, ofJobs jobs: Set<String>) -> Bool {
    guard jobID.isEmpty || other.jobName == jobName else { return false }
    if other.rebootPart == .whole { return other.key.hasPrefix(key + "/") }
    if severity == "error", other.severity == "error", !other.jobID.isEmpty { return false }
    // The only server leads again before its host is known to be back.
    if other.kind == .leader, other.subject == subject, abs(other.at - until) <= 30_000 { return true }
    guard other.rebootPart == .symptom || other.kind == .problem || other.kind == .leader, !other.isOngoing,
      other.at >= at, other.until <= until + Self.aftermath
    else { return false }
    if !other.nodeID.isEmpty { return other.nodeID == nodeID || other.formerNodeID == nodeID }
    return other.jobID.isEmpty ? other.at <= until : jobs.contains(other.jobName)
  }
}
