import Base
import Workload

/// The changes that an evaluation makes to its job's deployments.
struct DeploymentPlan {
  private let job: Job
  /// The deployment for this version of the job, finished or not.
  private(set) var current: Deployment?
  private(set) var created: Deployment?
  private(set) var updates: [Plan.DeploymentUpdate] = []

  init(_ job: Job, _ latest: Deployment?, isStopped: Bool) {
    self.job = job
    guard let latest else { return }
    if latest.isFor(job), !isStopped {
      current = latest
    } else if !latest.status.isFinal {
      let text = isStopped ? "Cancelled because job is stopped" : "Cancelled due to newer version of job"
      updates.append(Plan.DeploymentUpdate(id: latest.id, status: .cancelled, description: text))
    }
  }

  /// A group's desired counts for a new deployment.
  struct GroupTarget {
    let group: JobGroup
    /// Allocations to place, replace or change.
    let total: Int
    let canaries: Int
    /// Whether allocations of an older version have to be replaced.
    let isUpdating: Bool
    var waitsFor: [String] = []
  }

  /// The progress of each group, including in a newly created deployment.
  var groups: NameMap<DeploymentGroup> { (created ?? current)?.groups ?? [:] }

  /// Creates a deployment when this version first places allocations, or has older ones to replace. Returns the
  /// deployment that allocations belong to.
  mutating func start(
    _ targets: [GroupTarget], priority: Int, at now: WallTime, using random: inout RandomSource, isFirst: Bool
  ) -> DeploymentID? {
    if let current { return current.status.isFinal ? nil : current.id }
    guard isFirst || targets.contains(where: \.isUpdating), job.type == .service || job.type == .system else {
      return nil
    }
    var groups: NameMap<DeploymentGroup> = [:]
    for target in targets {
      guard let update = target.group.update, update.maxParallel > 0 else { continue }
      var group = DeploymentGroup(update)
      group.desiredTotal = target.total
      group.desiredCanaries = target.canaries
      group.waitsFor = target.waitsFor
      // A step takes as long as it needs.
      if job.specification.order.isStep(target.group.name) { group.progressDeadline = .zero }
      if job.isRestart {
        // A restart has no new version to validate, and a revert would only stop the healthy allocations again.
        group.autoPromote = target.canaries > 0
        group.autoRevert = false
      }
      groups[target.group.name] = group
    }
    guard groups.values.contains(where: { $0.desiredTotal > 0 }) else { return nil }
    var deployment = Deployment(id: DeploymentID(using: &random), job: job)
    deployment.groups = groups
    deployment.priority = priority
    deployment.createTime = now
    deployment.modifyTime = now
    // Scripts compare this text, which never mentions promotion for a system job.
    deployment.statusDescription = job.type == .system ? "Deployment is running" : deployment.runningDescription
    created = deployment
    return deployment.id
  }

  /// Completes the deployment if this pass found nothing left to do.
  mutating func finish(isIdle: Bool, areAllHealthy: Bool = false) {
    guard isIdle, let current, current.status == .running, current.isComplete || areAllHealthy else { return }
    updates.append(
      Plan.DeploymentUpdate(id: current.id, status: .successful, description: "Deployment completed successfully"))
  }
}
