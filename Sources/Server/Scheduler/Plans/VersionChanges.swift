import Workload

/// How a group's allocations get from one job version to another.
enum GroupChange {
  /// All are updated in place at once.
  case inPlace
  /// They are updated in place, `max_parallel` at a time.
  case rollingInPlace
  case replacement

  /// Nomad changes the services of all allocations at once, so that one wrong check takes a service down. Here such a
  /// change follows the `update` block. Canaries are new allocations, so with them it is a replacement.
  init(of name: String, from old: Job, to job: Job) {
    guard job.specification.change(of: name, since: old.specification) == .inPlace,
      let group = job.specification.group(name), let former = old.specification.group(name)
    else {
      self = .replacement
      return
    }
    guard !job.type.runsToCompletion, let update = group.update, update.maxParallel > 0, !group.hasServices(of: former)
    else {
      self = .inPlace
      return
    }
    self = update.canary > 0 && (job.type == .system || !group.ownsData) ? .replacement : .rollingInPlace
  }
}

extension JobGroup {
  /// Whether the services are equal. Precondition: the groups have the same tasks, in any order.
  fileprivate func hasServices(of other: JobGroup) -> Bool {
    func lists(_ group: JobGroup) -> [[ServiceBlock]] {
      [group.services] + group.tasks.sorted { $0.name < $1.name }.map { $0.services }
    }
    return lists(self).elementsEqual(lists(other)) { $0.elementsEqual($1) { $0.isEquivalent(to: $1) } }
  }

  /// Whether an instance has data that a canary beside it cannot share.
  fileprivate var ownsData: Bool {
    let written = self.volumes.values.filter { !$0.isReadOnly && !$0.accessMode.hasSuffix("multi-writer") }
    if written.contains(where: { $0.accessMode == HostVolume.Capability.singleWriter }) { return true }
    return self.disk.isSticky || self.disk.migrates || (self.count == 1 && !written.isEmpty)
  }
}

/// How older allocations are updated to the current job version, computed once per version.
struct VersionChanges {
  private struct GroupVersion: Hashable {
    let group: String
    let jobCreateIndex: UInt64
    let version: UInt64

    init?(_ allocation: Allocation) {
      guard let job = allocation.job else { return nil }
      group = allocation.groupName
      jobCreateIndex = job.createIndex
      version = job.version
    }
  }

  private var changes: [GroupVersion: GroupChange] = [:]

  init(to job: Job, from allocations: [Allocation]) {
    for allocation in allocations {
      guard let old = allocation.job, let origin = GroupVersion(allocation), changes[origin] == nil else { continue }
      changes[origin] = GroupChange(of: allocation.groupName, from: old, to: job)
    }
  }

  func change(of allocation: Allocation) -> GroupChange {
    GroupVersion(allocation).flatMap { changes[$0] } ?? .replacement
  }
}
