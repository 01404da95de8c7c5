import Workload

/// What `ReleaseRules` add to a release: how many canaries start, and when the groups stop that it removes.
struct ReleaseShape {
  private let job: Job
  private let deployment: Deployment?
  /// By name, the groups that start all their new instances as canaries, with their counts.
  private(set) var canaries: [String: Int] = [:]
  /// By name, the removed groups that follow the rules, as they last ran.
  private let removed: [String: JobGroup]
  /// Whether an old instance of another group is still stopping, and may need a removed one until it has.
  private let hasLeavers: Bool
  /// A removed group waits only for such instances, whose end causes no evaluation.
  private(set) var awaitsLeavers = false

  init(_ allocations: [Allocation], _ classifier: AllocationClassifier) {
    job = classifier.job
    deployment = classifier.deployment
    let names = Set(classifier.job.groups.map { $0.name })
    let others = allocations.filter { !names.contains($0.groupName) && $0.desiredStatus == .run && !$0.mayEnd }
      .filter { $0.health?.isCanary != true && $0.health?.isHealthy != false && !$0.clientStatus.hasEnded }
      .compactMap(\.group).filter { $0.releaseRules != nil }
    hasLeavers = allocations.contains {
      names.contains($0.groupName) && $0.desiredStatus != .run && $0.clientStatus == .running
    }
    removed = Dictionary(others.map { ($0.name, $0) }) { first, _ in first }
  }

  /// Gives the groups that switch once a canary for each instance, if `fits` says so of them together.
  mutating func chooseCanaries(among changed: [JobGroup], fits: (ReleaseShape) -> Bool) {
    let whole = changed.filter { $0.releaseRules?.switchesOnce == true && $0.count > $0.update?.canary ?? 0 }
    for group in whole {
      let stored = deployment?.groups[group.name]?.desiredCanaries
      canaries[group.name] = stored ?? group.count
      if stored == nil, !fits(self) { canaries[group.name] = nil }
    }
  }

  /// The groups that cannot start while a removed one has its volume or port; nil unless that one stops last.
  func heirs(of name: String) -> [JobGroup]? {
    guard let old = removed[name] else { return nil }
    return job.groups.filter { group in
      !group.writtenVolumes.isDisjoint(with: old.writtenVolumes) || !group.staticPorts.isDisjoint(with: old.staticPorts)
    }
  }

  /// Whether a removed group goes on running. `others` are the reconcilers of the job's own groups.
  mutating func keeps(_ name: String, besides others: [GroupReconciler]) -> Bool {
    guard let heirs = heirs(of: name)?.map({ $0.name }) else { return false }
    if others.contains(where: { heirs.contains($0.group.name) && !$0.requests.isEmpty }) { return false }
    guard let deployment else {
      return others.contains { $0.desiredTotal > 0 && $0.group.update?.maxParallel ?? 0 > 0 }
    }
    guard deployment.status == .running, deployment.isComplete else { return deployment.status != .successful }
    awaitsLeavers = hasLeavers || others.contains { $0.group.count > 0 && $0.updates.stop > 0 }
    return awaitsLeavers
  }
}

extension JobGroup {
  fileprivate var staticPorts: Set<Int> { Set(self.networks.flatMap { $0.reservedPorts }.map { Int($0.value) }) }
}
