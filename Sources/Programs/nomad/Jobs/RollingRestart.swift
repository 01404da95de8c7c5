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
      guard call.flags.bool(.detach) else {
        return ReleaseMonitor.follow(job: match.id, evaluation: reply.evalID, match.client, call)
      }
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
}
