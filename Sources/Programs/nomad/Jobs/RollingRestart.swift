import Flags
import HTTP

/// `nomad job restart -rolling`.
struct RollingRestart {
  let job: String
  /// Empty for all.
  let groups: [String]
  let client: APIClient

  private var path: String { "/v1/job/\(job.percentEncoded())/rolling-restart" }
  private var query: [Parameter] { groups.map { ("group", $0) } }

  func warnings() throws(ClientError) -> [String] {
    try client.get(path, query, as: RollingRestartPreviewView.self).warnings.map { $0.withoutControls() }
  }

  func begin() throws(ClientError) -> WriteReplyView {
    try client.json(client.put(path, query)).as(WriteReplyView.self)
  }

  /// The options that apply only to a restart that the CLI drives itself.
  private static let incompatibleFlags = [
    FlagName.allTasks, .batchSize, .batchWait, .task, .noShutdownDelay, .onError, .reschedule,
  ]

  static func run(_ call: Invocation) -> Int32 {
    if let option = incompatibleFlags.first(where: { call.flags.isGiven($0) }) {
      return call.failWithUsage(
        "The -\(option) option cannot be used with -rolling, which follows the job's update block")
    }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    let restart = RollingRestart(job: match.id, groups: call.flags.strings(.group), client: match.client)
    do throws(ClientError) {
      let warnings = try restart.warnings()
      guard ImpactWarnings(match.client, call).confirm({ _ in warnings }) else { return 1 }
      let reply = try restart.begin()
      call.console.print("The servers are restarting the job, and continue if this command ends.")
      guard call.flags.bool(.detach) else { return follow(reply, match, call) }
      call.console.print("Evaluation ID: \(reply.evalID)")
      return 0
    } catch {
      call.console.error("Error restarting job: \(error.text)")
      // An agent without the route treats the suffix as part of the job ID (404); a server without the RPC returns 501.
      if error.status == 404 || error.status == 501 {
        call.console.printHint("Nomad agents have no rolling restart. Leave out -rolling.")
      }
      return 1
    }
  }

  /// Returns an exit code for the result of the deployment. The evaluation's status is not used, because an evaluation
  /// completes even when it has replaced nothing.
  private static func follow(_ reply: WriteReplyView, _ match: JobLookup.Match, _ call: Invocation) -> Int32 {
    if call.command.takesApplication {
      return ReleaseMonitor.follow(job: match.id, evaluation: reply.evalID, match.client, call)
    }
    _ = EvaluationMonitor(match.client, call).follow(reply.evalID)
    let deployment: DeploymentView?
    do throws(ClientError) { deployment = try endedDeployment(of: reply, match, call) } catch {
      return call.fail("Error reading the outcome of the restart: \(error.text)")
    }
    guard deployment?.status == "successful" else {
      call.console.error("The restart has not finished: \(deployment?.statusDescription ?? "it has no deployment")")
      call.console.printHint("'nomad status' says why. Instances that it has not reached keep running.")
      return 1
    }
    call.console.print("\nJob restarted successfully!")
    return 0
  }

  /// Polls until the restart's deployment has ended. `EvaluationMonitor` alone is not enough: it stops at the first
  /// error, such as from a follower that does not have the deployment yet.
  private static func endedDeployment(
    of reply: WriteReplyView, _ match: JobLookup.Match, _ call: Invocation
  ) throws(ClientError) -> DeploymentView? {
    while true {
      let deployments = try match.client.list(match.path + "/deployments", of: DeploymentView.self)
      let deployment = deployments.first { $0.jobSpecModifyIndex == reply.jobModifyIndex }
      guard let status = deployment?.status, !["successful", "failed", "cancelled"].contains(status) else {
        return deployment
      }
      call.system.pause(1000)
    }
  }
}
