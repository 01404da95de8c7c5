import Workload

/// Decides which groups of a job are held, because their new version must wait for others (`GroupOrder`).
///
/// A version's first pass works out what each group waits for, and stores that in the deployment. From then on the
/// servers strike out what has been met, and the scheduler only reads the result.
struct ReleaseOrder {
  private let classifier: AllocationClassifier
  private let isFirstPass: Bool
  /// For each group that this release leaves as it is: what it would have waited for, which passes to its dependants.
  private var settled: [String: [GroupOrder.Dependency]] = [:]

  init(_ classifier: AllocationClassifier, isFirstPass: Bool) {
    self.classifier = classifier
    self.isFirstPass = isFirstPass && classifier.deployment == nil && !classifier.order.isEmpty
  }

  /// Precondition: the groups that this one waits for have been recorded.
  func holds(_ group: String) -> Bool {
    classifier.deployment?.groups[group]?.isHeld ?? !awaited(by: group).isEmpty
  }

  /// Notes whether the release has anything to do or to await in a group, whose allocations are given.
  mutating func record(_ reconciler: GroupReconciler, _ allocations: [Allocation]) {
    guard isFirstPass else { return }
    let name = reconciler.group.name
    let isUnchanged = reconciler.unchangedCount >= reconciler.desiredTotal && !reconciler.hasSurplus
    let works = allocations.allSatisfy { $0.isTerminal || ($0.health?.isHealthy == true && !$0.hasRegressed) }
    guard reconciler.desiredTotal <= 0 || (isUnchanged && works && !classifier.order.isStep(name)) else { return }
    settled[name] = awaited(by: name)
  }

  /// The `waitsFor` of a group in a new deployment.
  func waitsFor(_ group: String) -> [String] { settled[group] == nil ? awaited(by: group).map(\.text) : [] }

  private func awaited(by group: String) -> [GroupOrder.Dependency] {
    guard isFirstPass else { return [] }
    // Servers that do not know the keys have not validated them.
    let direct = classifier.order.dependencies(of: group).filter {
      classifier.job.specification.group($0.group)?.update?.maxParallel ?? 0 > 0
    }
    var seen: Set<GroupOrder.Dependency> = []
    return direct.flatMap { settled[$0.group] ?? [$0] }.filter { seen.insert($0).inserted }
  }

  /// Whether the allocation is a step of another version that still runs. It is left to finish, because half a
  /// migration is worse than either version, and the group's next run waits for it.
  func isFinishing(_ allocation: Allocation) -> Bool {
    guard allocation.clientStatus == .running, !classifier.runsCurrentVersion(allocation), allocation.isStep,
      allocation.job?.createIndex == classifier.job.createIndex, case .live = classifier.state(of: allocation),
      classifier.job.specification.group(allocation.groupName)?.count != 0
    else { return false }
    return classifier.changes.change(of: allocation) != .inPlace || !allocation.standsFor(classifier.job)
  }
}

extension AllocationClassifier {
  /// The allocations that have ended well, and that `job` does not run again.
  static func done(among allocations: [Allocation], for job: Job, _ deployment: Deployment?) -> Set<AllocationID> {
    guard !job.specification.order.isEmpty else { return [] }
    let done = allocations.standing(for: job).filter { allocation in
      guard let deployment, !deployment.status.isFinal, allocation.deploymentID != deployment.id else { return true }
      // If it ended only after the deployment had counted on a new run, the deployment would wait for that forever.
      let name = allocation.groupName
      return deployment.groups[name]?.desiredTotal != job.specification.group(name)?.count
    }
    return Set(done.map(\.id))
  }
}
