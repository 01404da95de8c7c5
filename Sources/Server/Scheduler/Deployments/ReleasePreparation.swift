import Base
import Wire
import Workload

/// What the scheduler asks the leader about a version that is going to replace running allocations.
public protocol ReleaseNeeds {
  /// `ReleasePreparation.nodes`, once they have the images of the deployment; nil until then.
  func preparedNodes(of deployment: DeploymentID) -> [String: RecordID<NodeProfile>]?
  /// The work on the job's volumes that has begun before its release, in words; nil if the release may begin.
  func earlierWork(than job: Job) -> String?
  /// Whether the leader saves the job's volumes before this version runs a step.
  func takesSnapshot(before job: Job) -> Bool
  /// Why a task of the group would not get its variables; nil if nothing is known to be missing.
  func missingSecret(of group: JobGroup, in job: Job) -> String?
  /// The nodes that keep all images of the group; see `KeptImage`.
  func keepers(of group: JobGroup, in job: Job) -> [RecordID<NodeProfile>]
  /// The images of the group's tasks, apart from those that are known only when a task starts.
  func images(of group: JobGroup, in job: Job, on node: RecordID<NodeProfile>) -> [TaskImage]
}

/// What must happen before a new version of a service job changes any allocation. Until then all groups are held.
public struct ReleasePreparation: Hashable, Sendable {
  /// Why the version cannot start, so that its deployment must fail.
  public var obstacle: String?
  /// See `ReleaseNeeds.earlierWork`. Nothing else is judged meanwhile, because a volume may be out of use.
  public var awaited: String?
  /// The steps that wait for a snapshot; see `ReleaseNeeds.takesSnapshot`.
  public var migrations: [String] = []
  /// What each node must fetch.
  public var images: [RecordID<NodeProfile>: [TaskImage]] = [:]
  /// By allocation name, where the new version is going to run.
  public var nodes: [String: RecordID<NodeProfile>] = [:]

  /// Nil if the release may begin. Precondition: no allocation has the new version, and
  /// `draft` has recorded the existing allocations, and decided nothing.
  init?(
    _ allocations: [Allocation], _ classifier: AllocationClassifier, _ draft: PlanDraft<some SchedulerSnapshot>,
    shape: inout ReleaseShape
  ) {
    let (job, deployment) = (classifier.job, classifier.deployment)
    guard job.type == .service else { return nil }
    // A failed release stays held, even if what it has missed has appeared since.
    if deployment?.failureCode == .preparation { return }
    let wanted = allocations.filter { $0.desiredStatus == .run && $0.nextAllocation == nil }
    // After a reboot, an instance is pending for a moment.
    let serving = wanted.filter { $0.clientStatus == .running || ($0.clientStatus == .pending && $0.hasStarted) }
    let running = serving.filter(draft.fetchesImages).compactMap(\.job)
      .max { $0.version < $1.version }
    let hasRules = job.groups.contains { $0.releaseRules != nil }
    guard running != nil || hasRules else { return nil }
    let (changed, grown) = Self.changedGroups(wanted, running: running, classifier)
    // A step has ended before its dependants start, so it takes no room from them.
    let lasting = (changed + grown).filter { !classifier.order.isStep($0.name) }
    func failures(of groups: [JobGroup], _ shape: ReleaseShape?) -> [PlacementFailure] {
      groups.isEmpty ? [] : draft.rehearsal(of: groups, replacing: wanted, classifier, shape).plan.placementFailures
    }
    // A port or a volume that an old instance holds is free later, but the room of a canary must be there at once.
    func shortages(_ shape: ReleaseShape) -> [PlacementFailure] {
      failures(of: lasting, shape).filter(\.reason.isAmount)
    }
    shape.chooseCanaries(among: changed) { shortages($0).isEmpty }
    guard let needs = draft.snapshot.releaseNeeds, deployment?.status != .successful,
      deployment.flatMap({ needs.preparedNodes(of: $0.id) }) == nil
    else { return nil }
    if !job.isStable, changed.contains(where: { $0.update?.maxParallel ?? 0 > 0 }) {
      awaited = needs.earlierWork(than: job)
      if awaited != nil { return }
      let steps = changed.map { $0.name }.filter(classifier.order.isStep)
      if !steps.isEmpty, needs.takesSnapshot(before: job) { migrations = steps }
    }
    // A scaling waits for room, as in Nomad, and so does an automatic revert, after which nobody would try again.
    // A stable version is no release, although all records of its allocations may be gone after a long outage.
    if hasRules, !job.isStable, job.origin != .scaling, job.origin != .automaticRevert {
      let steps = changed.filter { classifier.order.isStep($0.name) }
      let atEnd = failures(of: lasting, nil) + failures(of: steps, nil)
      obstacle =
        atEnd.lazy.compactMap { $0.obstacle(in: job, isTemporary: false) }.first
        ?? shortages(shape).lazy.compactMap { $0.obstacle(in: job, isTemporary: true) }.first
    }
    // Without a running allocation there is nothing to lose. Only a deployment can report a failure.
    if running != nil, changed.contains(where: { $0.update?.maxParallel ?? 0 > 0 }) {
      obstacle = obstacle ?? changed.lazy.compactMap { needs.missingSecret(of: $0, in: job) }.first
      if obstacle == nil, changed.contains(where: \.needsRehearsal) {
        inspect(draft.rehearsal(of: changed, replacing: wanted, classifier, shape), of: changed, in: job, needs)
      }
    }
    // A preparation that has begun is also ended by the leader, who then corrects the description.
    guard obstacle != nil || !images.isEmpty || !migrations.isEmpty || deployment?.phase != nil else { return nil }
  }

  /// The groups that get new allocations for their old ones, and those that only get more.
  private static func changedGroups(_ wanted: [Allocation], running: Job?, _ classifier: AllocationClassifier)
    -> (changed: [JobGroup], grown: [JobGroup])
  {
    let holders = wanted.filter {
      classifier.doneIDs.contains($0.id) || ($0.health?.isCanary != true && $0.clientStatus != .complete)
    }
    let byGroup = Dictionary(grouping: holders, by: \.groupName)
    func isChanged(_ group: JobGroup) -> Bool {
      guard let own = byGroup[group.name] else {
        guard let running, !classifier.order.ends(group.name) else { return true }
        return GroupChange(of: group.name, from: running, to: classifier.job) == .replacement
      }
      return own.contains { !classifier.runsCurrentVersion($0) && classifier.changes.change(of: $0) == .replacement }
    }
    let groups = classifier.job.groups.filter { $0.count > 0 }
    return (groups.filter(isChanged), groups.filter { !isChanged($0) && byGroup[$0.name]?.count ?? 0 < $0.count })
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

  private static var rehearsedCountMax: Int { 10_000 }

  /// A copy in which the groups have their new instances. With a `shape`, the old ones that outlast the start of their
  /// successors still run; without one, the release has ended.
  fileprivate func rehearsal(
    of groups: [JobGroup], replacing wanted: [Allocation], _ classifier: AllocationClassifier, _ shape: ReleaseShape?
  ) -> PlanDraft {
    let job = classifier.job
    let counts = Dictionary(job.groups.map { ($0.name, $0.count) }) { first, _ in first }
    var draft = self
    var holders: [String: Allocation] = [:]
    for allocation in wanted.sorted(by: { ($0.createIndex, $0.id) < ($1.createIndex, $1.id) })
    where shape?.heirs(of: allocation.groupName)?.isEmpty != true {
      if allocation.health?.isCanary == true || allocation.index ?? 0 >= counts[allocation.groupName, default: 0] {
        draft.stop(allocation, Reason.notNeeded)
      } else {
        holders[allocation.name] = allocation
      }
    }
    // All stops come first, because one group may take over the port or the volume of another.
    let requests = groups.map { group in
      let canaries = shape.map { $0.canaries[group.name] ?? group.update?.canary ?? 0 } ?? 0
      // A count can be any number, and the further instances would add nothing to what this finds out.
      return (0..<min(group.count, Self.rehearsedCountMax)).compactMap { index -> PlacementRequest? in
        let name = "\(job.key.id).\(group.name)[\(index)]"
        guard let old = holders[name] else { return PlacementRequest(name: name, job: job) }
        if classifier.doneIDs.contains(old.id) { return nil }
        if !old.isTerminal, classifier.changes.change(of: old) != .replacement { return nil }
        if index < canaries { return PlacementRequest(name: name, job: job) }
        var request = PlacementRequest(name: name, job: job, previous: old, replacementKind: .replaces(Reason.updating))
        request.slot = draft.publishedSlot(of: request, group)
        request.replacementKind = .follows
        draft.stop(old, Reason.updating)
        return request
      }
    }
    for (group, requests) in zip(groups, requests) {
      draft.beginGroup(placing: requests.count)
      for request in requests {
        if !draft.place(request, of: group), request.previous == nil { break }
      }
    }
    draft.plan.evaluation.status = .pending
    draft.finish([:], [:], groups: groups)
    return draft
  }

  /// For the first instances of a version that has run before, the nodes that still have its images. The registry may
  /// no longer give them.
  func slotsWithImages(_ request: PlacementRequest, _ group: JobGroup) -> [Int] {
    guard let kind: Release.Kind = Release(recordedIn: request.job.specification.definition)?.kind,
      [.rollback, .start, .restart].contains(kind), request.previous?.job?.version != request.job.version
    else { return [] }
    return (snapshot.releaseNeeds?.keepers(of: group, in: request.job) ?? []).compactMap(fleet.fleet.slot(of:))
  }

  /// The node that has fetched the images for a request, unless that follows a failure.
  func preparedSlot(_ request: PlacementRequest) -> Int? {
    guard !preparedNodes.isEmpty, request.tracker == nil, request.job.version == plan.job?.version else { return nil }
    return preparedNodes[request.name].flatMap(fleet.fleet.slot(of:))
  }
}

extension Allocation {
  fileprivate var hasStarted: Bool { taskStates().values.contains { !$0.startedAt.isZero } }
}

extension JobGroup {
  fileprivate var needsRehearsal: Bool {
    !self.volumes.isEmpty || self.tasks.contains { $0.driver == "docker" || $0.driver == "podman" }
  }
}

extension PlacementFailure {
  /// Why a release under `ReleaseRules` fails, with the remedy; nil if it waits instead. `isTemporary`: the room is
  /// lacking only while old instances still run.
  fileprivate func obstacle(in job: Job, isTemporary: Bool) -> String? {
    guard let definition = job.specification.group(group), definition.releaseRules != nil,
      definition.update?.maxParallel ?? 0 > 0
    else { return nil }
    var remedies: [String] = []
    switch reason {
    // A restore or a move is under way, or nothing is known.
    case .filterReason(.dynamicVolume(_, .withheld), _), .filterReason(.dynamicVolume(_, .notReady), _), .tooSlow:
      return nil
    case .amounts:
      remedies = ["reserve less", "add a host"]
      if isTemporary { remedies.append("stop old instances first (deploy: {update_config: {order: stop-first}})") }
      if !definition.volumes.isEmpty { remedies.append("take its volume to a host with room ('nomad volume move')") }
    case .filterReason(.hostVolume, _) where definition.volumes.count > 1:
      remedies = ["bring all its volumes to one host ('nomad volume move')"]
    case .filterReason(.dynamicVolume(_, .hasWriter), _): remedies = ["stop that writer, or mount the volume read-only"]
    case .filterReason(.shortage(.port), _): remedies = ["publish another port, or stop the job that has it"]
    default: remedies = ["see 'nomad node status'"]
    }
    return "\(group) fits nowhere\(isTemporary ? " beside the old instances" : ""): \(reason); "
      + remedies.joined(separator: ", or ")
  }
}

extension PlacementFailure.Reason {
  fileprivate var isAmount: Bool { if case .amounts = self { true } else { false } }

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
