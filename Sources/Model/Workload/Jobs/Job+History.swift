import JSON
import Wire

extension Job {
  /// Whether this version asks for allocations of the group.
  public func runs(group name: String) -> Bool { !self.isStopped && specification.group(name)?.count ?? 0 > 0 }

  /// The version to go back to if this one fails: the latest of `others` that is stable and not stopped.
  ///
  /// If that version has scaled groups to zero which this one runs again, going back would take them down. The stable
  /// version from before the scaling is then preferred. It may differ only in its counts, so that a revert restores no
  /// older tasks and needs no further rights.
  public func revertTarget(among others: [Job]) -> Job? {
    let stable = others.filter { $0.isStable && !$0.isStopped }.sorted { $0.version > $1.version }
    guard let latest = stable.first else { return nil }
    guard latest.groups.contains(where: { $0.count == 0 && runs(group: $0.name) }) else { return latest }
    let unscaled = stable.first { candidate in
      latest.groups.allSatisfy { candidate.runs(group: $0.name) == ($0.count > 0 || runs(group: $0.name)) }
    }
    guard let unscaled, let before = unscaled.withoutCounts, latest.withoutCounts?.isSame(as: before) == true else {
      return latest
    }
    return unscaled
  }

  /// The specification without what scaling, restarting and tagging change; nil if it cannot be encoded.
  private var withoutCounts: JobSpecification? {
    var copy = untagged.definition
    copy.copyRestartMarks(from: nil)
    copy.changeEach(\.groups) { group in group[json: \.count] = .integer(0) }
    return (try? Job(copy))?.specification
  }
}
