import Base
import Wire
import Workload

/// What the scheduler asks the leader about a version that is going to replace running allocations.
public protocol ReleaseNeeds {
  /// `ReleasePreparation.nodes`, once they have the images of the deployment; nil until then.
  func preparedNodes(of deployment: DeploymentID) -> [String: RecordID<NodeProfile>]?
  /// Why a task of the group would not get its variables; nil if nothing is known to be missing.
  func missingSecret(of group: JobGroup, in job: Job) -> String?
  /// The images of the group's tasks, apart from those that are known only when a task starts.
  func images(of group: JobGroup, in job: Job, on node: RecordID<NodeProfile>) -> [TaskImage]
}

/// What must happen before a new version of a service job changes any allocation. Until then all groups are held.
public struct ReleasePreparation: Hashable, Sendable {
  /// Why the version cannot start, so that its deployment must fail.
  public var obstacle: String?
  /// What each node must fetch.
  public var images: [RecordID<NodeProfile>: [TaskImage]] = [:]
  /// By allocation name, where the new version is going to run.
  public var nodes: [String: RecordID<NodeProfile>] = [:]

  /// Nil if the release may begin. Precondition: no allocation has the new version, and
  /// `draft` has recorded the existing allocations, and decided nothing.
  init?(_ allocations: [Allocation], _ classifier: AllocationClassifier, _ draft: PlanDraft<some SchedulerSnapshot>) {
    let (job, deployment) = (classifier.job, classifier.deployment)
    guard job.type == .service else { return nil }
    let wanted = allocations.filter { $0.desiredStatus == .run && $0.nextAllocation == nil }
    // A failed release stays held, even if what it has missed has appeared since.
    if deployment?.failureCode == .preparation { return }
    guard let needs = draft.snapshot.releaseNeeds, deployment?.status != .successful,
      deployment.flatMap({ needs.preparedNodes(of: $0.id) }) == nil
    else { return nil }
    // Without a running allocation there is nothing to lose.
    if let running = wanted.filter({ $0.clientStatus == .running && draft.fetchesImages(for: $0) }).compactMap(\.job)
      .max(by: { $0.version < $1.version })
    {
      let holders = wanted.filter {
        classifier.doneIDs.contains($0.id) || ($0.health?.isCanary != true && $0.clientStatus != .complete)
      }
      let byGroup = Dictionary(grouping: holders, by: \.groupName)
      let changed = job.groups.filter { group in
        guard group.count > 0 else { return false }
        guard let own = byGroup[group.name] else {
          return classifier.order.ends(group.name)
            || GroupChange(of: group.name, from: running, to: job) == .replacement
        }
        return own.contains { !classifier.runsCurrentVersion($0) && classifier.changes.change(of: $0) == .replacement }
      }
      // Only a deployment can report a failure.
      if changed.contains(where: { $0.update?.maxParallel ?? 0 > 0 }) {
        obstacle = changed.lazy.compactMap { needs.missingSecret(of: $0, in: job) }.first
        if obstacle == nil, changed.contains(where: \.needsRehearsal) {
          inspect(draft.rehearsal(of: changed, replacing: wanted, classifier), of: changed, in: job, needs)
        }
      }
    }
    // A preparation that has begun is also ended by the leader, who then corrects the description.
    guard obstacle != nil || !images.isEmpty || deployment?.statusDescription == Deployment.preparingDescription else {
      return nil
    }
  }

  private mutating func inspect(
    _ rehearsal: PlanDraft<some SchedulerSnapshot>, of groups: [JobGroup], in job: Job, _ needs: any ReleaseNeeds
  ) {
    // Other shortages pass, and the old allocation runs until its successor has a place.
    if let failure = rehearsal.plan.placementFailures.first(where: \.reason.isMissingVolume) {
      obstacle = "group \(failure.group.quoted) \(failure.reason)"
      return
    }
    let placed = Dictionary(grouping: rehearsal.plan.placed.filter(rehearsal.fetchesImages), by: \.groupName)
    for group in groups {
      for case (let node?, let successors) in Dictionary(grouping: placed[group.name] ?? [], by: \.nodeID) {
        for var image in needs.images(of: group, in: job, on: node) {
          image.instances = successors.count
          images[node, default: []].append(image)
          for successor in successors { nodes[successor.name] = node }
        }
      }
    }
  }
}

extension PlanDraft {
  fileprivate func fetchesImages(for allocation: Allocation) -> Bool {
    slot(of: allocation).flatMap(fleet.fleet.kind)?.attributes[NodeAttribute.fetchesImages.name] != nil
  }

  /// A copy in which all steps of the groups' updates have been taken.
  fileprivate func rehearsal(of groups: [JobGroup], replacing wanted: [Allocation], _ classifier: AllocationClassifier)
    -> PlanDraft
  {
    let job = classifier.job
    let counts = Dictionary(job.groups.map { ($0.name, $0.count) }) { first, _ in first }
    var draft = self
    var holders: [String: Allocation] = [:]
    for allocation in wanted.sorted(by: { ($0.createIndex, $0.id) < ($1.createIndex, $1.id) }) {
      if allocation.health?.isCanary == true || allocation.index ?? 0 >= counts[allocation.groupName, default: 0] {
        draft.stop(allocation, Reason.notNeeded)
      } else {
        holders[allocation.name] = allocation
      }
    }
    for group in groups {
      draft.beginGroup(placing: group.count)
      for index in 0..<group.count {
        let name = "\(job.key.id).\(group.name)[\(index)]"
        let old = holders[name]
        if let old, !old.isTerminal, classifier.changes.change(of: old) != .replacement { continue }
        let request =
          old == nil || index < group.update?.canary ?? 0
          ? PlacementRequest(name: name, job: job)
          : PlacementRequest(name: name, job: job, previous: old, replacementKind: .replaces(Reason.updating))
        if !draft.place(request, of: group), old == nil { break }
      }
    }
    draft.plan.evaluation.status = .pending
    draft.finish([:], [:], groups: groups)
    return draft
  }

  /// The node that has fetched the images for a request, unless that follows a failure.
  func preparedSlot(_ request: PlacementRequest) -> Int? {
    guard !preparedNodes.isEmpty, request.tracker == nil, request.job.version == plan.job?.version else { return nil }
    return preparedNodes[request.name].flatMap(fleet.fleet.slot(of:))
  }
}

extension JobGroup {
  fileprivate var needsRehearsal: Bool {
    !self.volumes.isEmpty || self.tasks.contains { $0.driver == "docker" || $0.driver == "podman" }
  }
}

extension PlacementFailure.Reason {
  fileprivate var isMissingVolume: Bool {
    guard case .filterReason(let reason, _) = self else { return false }
    switch reason {
    case .hostVolume, .dynamicVolume(_, .otherNamespace), .dynamicVolume(_, .lacks), .storage(_, .missing): return true
    default: return false
    }
  }
}

extension Deployment {
  /// Whether the job has been submitted again since its preparation failed. What was missing is not part of the job, so
  /// the same version gets another deployment.
  func isRetried(by evaluation: Evaluation) -> Bool {
    failureCode == .preparation && evaluation.triggeredBy == Trigger.jobRegister && evaluation.createIndex > modifyIndex
  }
}
