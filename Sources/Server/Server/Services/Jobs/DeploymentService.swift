import Base
import JSON
import JobRules
import RPC
import Raft
import Region
import Scheduler
import State
import Wire
import Workload

/// User operations on deployments.
struct DeploymentService {
  func answer(
    _ endpoint: DeploymentWrite, _ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let caller = request.caller
    do throws(JobRejection) {
      let body = try JobRequest(request.body)
      guard let id = DeploymentID(body.fields["DeploymentID"]?.string ?? ""),
        let deployment = core.replica.state.deployment(id)
      else { throw JobRejection("deployment not found") }
      if core.defers(request, until: [.job(deployment.jobKey)], &effects) { return }
      let verb = endpoint == .pause && !body.flag("Pause") ? "resume" : endpoint.rawValue
      if deployment.status.isFinal { throw JobRejection("can't \(verb) terminal deployment") }
      let order = try order(endpoint, body, deployment, core, &effects)
      let type: MessageType =
        endpoint == .promote ? .deploymentPromotion : endpoint == .setHealth ? .deploymentHealth : .deploymentStatus
      var answer = JobReply(evaluation: order.evaluation?.id)
      answer.isForDeployment = true
      answer.revertedVersion = order.job?.version
      core.write(type, answer, caller, &effects) { order.pack($0, into: &$1) }
      core.noteChange(to: [.job(deployment.jobKey)])
    } catch {
      core.fail(caller, error.status == 500 ? error.text : RPCErrorText.coded(error.status, error.text), &effects)
    }
  }

  private func order(
    _ endpoint: DeploymentWrite, _ body: JobRequest, _ deployment: Deployment, _ core: borrowing ServerCore,
    _ effects: inout Effects
  ) throws(JobRejection) -> DeploymentChange {
    let state = core.replica.state
    let now = core.now.wall
    var order = DeploymentChange(deployment.id)
    order.time = GoTime(now)
    if let job = state.job(deployment.jobKey) {
      var evaluation = EvaluationCauses.evaluation(of: job, Trigger.deploymentWatcher, at: now, using: &effects.random)
      (evaluation.deploymentID, evaluation.jobModifyIndex) = (deployment.id, 0)
      order.evaluation = evaluation
    }
    switch endpoint {
    case .promote:
      let names = body.flag("All") ? nil : body.fields["Groups"]?.array?.compactMap(\.string) ?? []
      if let text = deployment.promotionError(for: names) { throw JobRejection(text) }
      order.promotedGroups = names ?? []
      if names == [] { order.promotedGroups = nil }
    case .unblock: throw JobRejection("only multiregion deployments are blocked, and nomadd has none")
    case .pause:
      let isPaused = body.flag("Pause")
      order.update = DeploymentUpdate(
        deployment.id, isPaused ? .paused : .running,
        isPaused ? "Deployment is paused" : deployment.runningDescription)
      if isPaused { order.evaluation = nil }
    case .fail:
      let versions = state.revertibleVersions(of: deployment)
      guard case .fail(let text, let number) = DeploymentWatch.fail("Deployment marked as failed", deployment, versions)
      else { break }
      order.update = DeploymentUpdate(deployment.id, .failed, text)
      order.job = number.flatMap { number in versions.first { $0.version == number }?.untagged }
      order.job?.submitTime = now
    case .setHealth:
      func ids(_ name: String) -> [AllocationID] {
        body.fields[name]?.array?.compactMap { $0.string.flatMap { AllocationID($0) } } ?? []
      }
      order.healthy = ids("HealthyAllocationIDs")
      order.unhealthy = ids("UnhealthyAllocationIDs")
      if order.healthy.isEmpty, order.unhealthy.isEmpty {
        throw JobRejection("must specify at least one healthy/unhealthy allocation ID")
      }
      for id in order.healthy + order.unhealthy {
        guard let allocation = state.allocation(id) else { throw JobRejection("unknown alloc \"\(id)\"") }
        guard allocation.deploymentID == deployment.id else {
          throw JobRejection("alloc \"\(id)\" is not part of deployment \"\(deployment.id)\"")
        }
      }
    }
    return order
  }
}

extension StateStore {
  /// The versions that a failed deployment may go back to. None if the job has been changed or stopped since it began:
  /// a revert would undo that.
  func revertibleVersions(of deployment: Deployment) -> [Job] {
    job(deployment.jobKey)?.version == deployment.jobVersion ? versions(of: deployment.jobKey) : []
  }
}
