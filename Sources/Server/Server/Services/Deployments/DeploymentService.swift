import Base
import JobRules
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// User operations on deployments.
enum DeploymentService {
  static func promote(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    try change(request, "promote", .deploymentPromotion, &core, &effects) { body, deployment, change, state in
      // Every server searches these names once for each group, so repeated and unknown ones are dropped.
      let wanted = Set(body.groups)
      let names = body.promotesAll ? deployment.promotableGroups : deployment.groups.names.filter(wanted.contains)
      let unpromoted = deployment.groups.filter { $0.value.desiredCanaries > 0 && !$0.value.isPromoted }
      if let held = unpromoted.first, unpromoted.allSatisfy({ $0.value.isHeld }) {
        throw JobRejection(
          "task group \(held.name.quoted) has no canaries yet; it waits for \(held.value.awaitedPhrase)")
      }
      if let text = deployment.promotionError(for: names) { throw JobRejection(text) }
      if let canary = deployment.regressedCanary(in: names, allocation: state.allocation) {
        throw JobRejection(
          "the canary \(canary.id) of task group \(canary.groupName.quoted) is no longer healthy; promote it when it "
            + "has recovered, or fail the deployment")
      }
      // The conventions are opposite: in `names` nil means all groups, and in `promotedGroups` the empty list does.
      change.promotedGroups = names == [] ? nil : names ?? []
    }
  }

  static func unblock(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    try change(request, "unblock", .deploymentStatus, &core, &effects) { _, _, _, _ in
      throw JobRejection("only multiregion deployments are blocked, and nomadd has none")
    }
  }

  static func pause(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let pauses = try request.decoded(as: DeploymentRequest.self).pauses
    try change(request, pauses ? "pause" : "resume", .deploymentStatus, &core, &effects) { _, deployment, change, _ in
      change.update = DeploymentUpdate(
        deployment.id, pauses ? .paused : .running, pauses ? "Deployment is paused" : deployment.runningDescription)
      if pauses { change.evaluation = nil }
    }
  }

  static func fail(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let now = core.now.wall
    try change(request, "fail", .deploymentStatus, &core, &effects) { _, deployment, change, state in
      let versions = state.revertibleVersions(of: deployment)
      let cause = Deployment.FailureCode.markedByOperator.rawValue
      let action = DeploymentWatch.fail(cause, deployment, versions, isAllowed: state.isAllowedByNamespace)
      guard case .fail(let text, _, _) = action else { return }
      change.update = DeploymentUpdate(deployment.id, .failed, text)
      change.job = action.revertedJob(after: deployment, among: versions)
      change.job?.submitTime = now
    }
  }

  static func setHealth(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let verb = "set health of allocations for a"
    try change(request, verb, .deploymentHealth, &core, &effects) { body, deployment, change, state in
      // Every server rewrites an allocation each time that it is named.
      change.healthy = Set(body.healthy.compactMap { AllocationID($0) }).sorted()
      change.unhealthy = Set(body.unhealthy.compactMap { AllocationID($0) }).sorted()
      if change.healthy.isEmpty, change.unhealthy.isEmpty {
        throw JobRejection("must specify at least one healthy/unhealthy allocation ID")
      }
      for id in change.healthy + change.unhealthy {
        guard let allocation = state.allocation(id) else { throw JobRejection("unknown alloc \"\(id)\"") }
        guard allocation.deploymentID == deployment.id else {
          throw JobRejection("alloc \"\(id)\" is not part of deployment \"\(deployment.id)\"")
        }
      }
    }
  }

  /// Writes the change that `decide` makes to an active deployment, with an evaluation of its job.
  private static func change(
    _ request: borrowing AuthorizedRequest, _ verb: String, _ type: MessageType, _ core: inout ServerCore,
    _ effects: inout Effects,
    _ decide: (DeploymentRequest, Deployment, inout DeploymentChange, StateStore) throws -> Void
  ) throws {
    let body = try request.decoded(as: DeploymentRequest.self)
    let state = core.replica.state
    let now = core.now.wall
    guard let deployment = DeploymentID(body.id).flatMap(state.deployment) else {
      throw JobRejection("deployment not found")
    }
    if core.deferIfWritePending(request, until: [.job(deployment.jobKey)], &effects) { return }
    if deployment.status.isFinal { throw JobRejection("can't \(verb) terminal deployment") }
    var change = DeploymentChange(deployment.id)
    change.time = GoTime(now)
    if let job = state.job(deployment.jobKey) {
      var evaluation = EvaluationTriggers.evaluation(
        of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
      evaluation.deploymentID = deployment.id
      evaluation.jobModifyIndex = 0
      change.evaluation = evaluation
    }
    try decide(body, deployment, &change, state)
    let answer = DeploymentChangeReply(change.evaluation?.id, revertedVersion: change.job?.version)
    core.write(type, change, answer, request.caller, &effects)
    core.recordChange(to: [.job(deployment.jobKey)])
  }
}

extension StateStore {
  /// The versions that a failed deployment may go back to. None if the job has been changed or stopped since it began:
  /// a revert would undo that.
  func revertibleVersions(of deployment: Deployment) -> [Job] {
    job(deployment.jobKey)?.version == deployment.jobVersion ? versions(of: deployment.jobKey) : []
  }

  /// Whether the namespace allows the drivers and networks of a stored version. It may have been restricted since.
  func isAllowedByNamespace(_ job: Job) -> Bool {
    namespace(job.key.namespace)?.capabilities?.allViolations(by: job.definition).isEmpty ?? true
  }
}
