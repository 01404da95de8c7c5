import Base
import History
import Region
import Scheduler
import State
import Wire
import Workload

/// Carries out the scheduler's `ReleasePreparation`s on the leader: has nodes fetch images, saves the volumes before a
/// migration, and then lets the deployment begin or fails it.
///
/// Nothing of this is stored. A new leader evaluates the deployments that have placed nothing, and so asks the nodes
/// again, whose pulls have gone on meanwhile.
struct ReleasePreparer {
  private struct Release {
    var preparation: ReleasePreparation
    var fetched: [RecordID<NodeProfile>: [TaskImage]] = [:]
    var calling: Set<RecordID<NodeProfile>> = []
    var silent: [RecordID<NodeProfile>: (since: Instant, retry: Instant)] = [:]
    var failure: String?
  }

  private var releases: [DeploymentID: Release] = [:]
  /// `ReleasePreparation.nodes` of the unfinished deployments whose images are in place.
  private var prepared: [DeploymentID: [String: RecordID<NodeProfile>]] = [:]
  var snapshots: MigrationSnapshots = MigrationSnapshots()
  /// When `step` has work.
  private(set) var deadline: Instant?

  /// How many nodes fetch for one deployment at a time, which spares the registry.
  static let nodesAtOnceMax = 16
  /// How long a node that counts as ready may fail to answer. A dead one is usually found to be down well before.
  static let silenceMax = Interval.minutes(2)
  private static let retryInterval = Interval.seconds(1)

  /// Nil while a server of Nomad could become the leader, which would leave a held deployment waiting.
  func needs(_ core: ServerCore) -> StoredReleaseNeeds? {
    guard core.region.directory.allSupport(.preparedReleases) else { return nil }
    return StoredReleaseNeeds(
      state: core.replica.state, hasACLs: core.configuration.acl.isEnabled, prepared: prepared,
      volumeActivities: core.volumeActivities)
  }

  /// The jobs that an earlier leader may have been preparing.
  static func inherited(from state: StateStore) -> Set<JobKey> {
    var jobs: Set<JobKey> = []
    state.forEachDeployment { deployment in
      guard deployment.status == .running, deployment.groups.values.allSatisfy({ $0.placed == 0 }),
        !state.allocations(of: deployment.jobKey).isEmpty
      else { return }
      jobs.insert(deployment.jobKey)
    }
    return jobs
  }

  /// Begins a preparation, or replaces that of an earlier plan.
  mutating func adopt(_ preparation: ReleasePreparation, of id: DeploymentID, at now: Instant) {
    releases[id, default: Release(preparation: preparation)].preparation = preparation
    deadline = now
  }

  mutating func deploymentChanged(_ id: DeploymentID, _ deployment: Deployment?) {
    guard deployment?.status.isFinal != false else { return }
    prepared[id] = nil
    snapshots.forget(id)
  }

  /// Calls the nodes whose turn has come, and ends the preparations that are decided.
  mutating func step(_ core: inout ServerCore, _ effects: inout Effects) -> DutyOutcome {
    guard core.isDue(deadline) else { return .notDue }
    var outcome = DutyOutcome.done
    for (id, release) in releases.sorted(by: { $0.key < $1.key }) {
      let state = core.replica.state
      guard let deployment = state.deployment(id), !deployment.status.isFinal, let job = state.job(deployment.jobKey),
        deployment.isFor(job)
      else {
        releases[id] = nil
        continue
      }
      if core.isChanging(job.key) { continue }
      let images = release.preparation.images
      let waiting = images.keys.filter { release.fetched[$0] != images[$0] }.sorted()
      var change = DeploymentChange(id)
      change.update = DeploymentUpdate(id, deployment.status, deployment.statusDescription)
      if release.preparation.awaited != nil {
        let awaited = Turns(core).awaited(byReleaseOf: job).map(DeploymentPhase.awaitingTurn)
        if awaited != nil, awaited == deployment.phase || deployment.status != .running { continue }
        if deployment.status == .running {
          change.update = DeploymentUpdate(id, .running, (awaited ?? .preparing).description)
        }
      } else if let reason = release.preparation.obstacle ?? release.failure {
        Self.fail(deployment, because: reason, in: &change, state)
      } else if images.keys.contains(where: { state.node(NodeID($0))?.takesWork != true }) {
        // The evaluation alone is needed: its plan chooses other nodes.
      } else if waiting.isEmpty {
        switch snapshot(before: release.preparation.migrations, in: deployment, of: job, &core, &effects) {
        case .pending: continue
        case .failed(let reason): Self.fail(deployment, because: reason, in: &change, state)
        case .done:
          prepared[id] = release.preparation.nodes
          if deployment.status == .running {
            change.update = DeploymentUpdate(id, .running, deployment.runningDescription)
          }
        }
      } else {
        for node in waiting.prefix(Self.nodesAtOnceMax) { call(node, for: id, of: job, &core, &effects) }
        continue
      }
      releases[id] = nil
      Self.write(change, of: job, &core, &effects)
      outcome = .awaitsWrites
    }
    deadline = releases.isEmpty ? nil : core.now.instant + Self.retryInterval
    return outcome
  }

  /// It comes last, so that little is written between the snapshot and the migration.
  private mutating func snapshot(
    before steps: [String], in deployment: Deployment, of job: Job, _ core: inout ServerCore, _ effects: inout Effects
  ) -> MigrationSnapshots.Outcome {
    guard !steps.isEmpty, let policy = MigrationSnapshots.policy(of: job, in: core.replica.state) else { return .done }
    let work = "the snapshot before " + steps.joined(separator: " and ")
    switch snapshots.outcome(for: deployment.id, of: job, core) {
    case .done: return .done
    case .failed(let reason) where policy == .required:
      return .failed("\(work) has failed (\(reason.prefix(600))); to go on without it, add -lose \(JobRisk.snapshot)")
    case .failed(let reason):
      let text = "runs the migration of version \(job.version) without a snapshot"
      TimelineService.tell(TimelineEntry(text, of: job.key, by: "", detail: reason, at: core.now.wall), &core)
      return .done
    case .pending:
      // By this phase, `Turns` lets the backup go first.
      let phase = DeploymentPhase.awaitingTurn(work: work)
      guard deployment.status == .running, deployment.phase != phase else { return .pending }
      var change = DeploymentChange(deployment.id)
      change.update = DeploymentUpdate(deployment.id, .running, phase.description)
      change.time = GoTime(core.now.wall)
      core.writeInternal(.deploymentStatus, change, &effects)
      core.recordChange(to: [.job(job.key)])
      return .pending
    }
  }

  private static func fail(
    _ deployment: Deployment, because reason: String, in change: inout DeploymentChange, _ state: StateStore
  ) {
    let line = String(decoding: reason.utf8.prefix(1000).map { $0 < 0x20 ? 0x20 : $0 }, as: UTF8.self)
    let versions = state.revertibleVersions(of: deployment)
    let action = DeploymentWatch.fail(
      "\(Deployment.FailureCode.preparation.rawValue): \(line)", deployment, versions,
      isAllowed: state.isAllowedByNamespace)
    guard case .fail(let description, _, _) = action else { return }
    change.update = DeploymentUpdate(deployment.id, .failed, description)
    change.job = action.revertedJob(after: deployment, among: versions)
  }

  /// Writes the change together with an evaluation of the job.
  private static func write(_ change: DeploymentChange, of job: Job, _ core: inout ServerCore, _ effects: inout Effects)
  {
    let now = core.now.wall
    var change = change
    var evaluation = EvaluationTriggers.evaluation(of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
    evaluation.deploymentID = change.id
    evaluation.jobModifyIndex = 0
    change.evaluation = evaluation
    change.time = GoTime(now)
    change.job?.submitTime = now
    core.writeInternal(.deploymentStatus, change, &effects)
    core.recordChange(to: [.job(job.key)])
  }

  // MARK: Calls to nodes

  private mutating func call(
    _ node: RecordID<NodeProfile>, for id: DeploymentID, of job: Job, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let images = releases[id]?.preparation.images[node],
      core.isDue(releases[id]?.silent[node]?.retry ?? core.now.instant),
      releases[id]?.calling.insert(node).inserted == true
    else { return }
    var fetch = ImageFetch()
    (fetch.job, fetch.jobIndex, fetch.images) = (job.key, job.jobModifyIndex, images)
    NodeCall.fetchImages.send(fetch, to: NodeID(node), &core, &effects) { server, answer, effects in
      server.planning.preparer.handle(answer, about: images, from: node, for: id, server.core)
      server.planning.step(&server.core, &effects)
    }
  }

  /// Notes what a node has answered. Call `step` afterwards.
  mutating func handle(
    _ answer: Result<ImageFetchProgress, NodeFailure>, about images: [TaskImage], from node: RecordID<NodeProfile>,
    for id: DeploymentID, _ core: ServerCore
  ) {
    guard var release = releases.removeValue(forKey: id) else { return }
    defer { releases[id] = release }
    let now = core.now.instant
    deadline = now
    release.calling.remove(node)
    guard release.preparation.images[node] == images else { return }
    let name = core.replica.state.node(NodeID(node))?.name ?? "\(node)"
    let since = release.silent.removeValue(forKey: node)?.since ?? now
    switch answer {
    case .success(let progress) where !progress.failure.isEmpty: release.failure = "on \(name), \(progress.failure)"
    case .success(let progress): if !progress.isBusy { release.fetched[node] = images }
    case .failure where core.hasPlantedBug(.silenceCountsAsFetched): release.fetched[node] = images
    case .failure(let failure) where now - since >= Self.silenceMax:
      release.failure = "\(name) was to fetch images, and does not answer (\(failure.text)); see 'nomad node status'"
    case .failure: release.silent[node] = (since, now + Self.retryInterval)
    }
  }
}
