import Base
import Flags
import HTTP

/// Prints a deployment each time it changes, until it finishes. Also follows a rollback.
struct DeploymentMonitor {
  enum Outcome {
    case successful
    /// The deployment failed or was cancelled, even if it was rolled back.
    case unsuccessful
    /// A request failed; the message has been printed.
    case failed
  }

  let client: APIClient
  let call: Invocation
  /// Whether this monitor runs for `deployment status -monitor`, which polls at least as often as `-wait` says.
  var isStandalone = false

  init(_ client: APIClient, _ call: Invocation, isStandalone: Bool = false) {
    self.client = client
    self.call = call
    self.isStandalone = isStandalone
  }

  func follow(_ originalID: String) -> Outcome {
    do throws(ClientError) {
      var index = isStandalone ? try client.getIndexed(path(originalID)).index : 0
      var currentID = originalID
      while true {
        let (reply, next) = try client.getIndexed(path(currentID), query(index))
        call.pushAdvice?.look()
        if call.pushAdvice != nil, next == index { continue }
        let deployment = DeploymentView(json: reply)
        index = next
        try print(deployment)
        switch deployment.status {
        case "successful" where currentID == originalID: return .successful
        // Any other deployment is the rollback, whose success must not be the last word.
        case "successful":
          if DiagnosticReport.print(job: deployment.jobID, in: deployment.namespace, client, call) != nil {
            call.console.error("The new version has failed, and the former one runs again.")
          }
          return .unsuccessful
        case "failed":
          guard deployment.taskGroups.contains(where: { $0.value.autoRevert }) else {
            return .unsuccessful
          }
          call.console.print("")
          // Give the servers time to create the deployment of the rollback.
          call.system.pause(1000)
          let latest = try client.get(
            "/v1/job/\(deployment.jobID.percentEncoded())/deployment", as: DeploymentView.self
          ).id
          guard !latest.isEmpty, latest != currentID else { return .unsuccessful }
          currentID = latest
          if !isStandalone { index = 0 }
        case "cancelled", "blocked": return .unsuccessful
        default: break
        }
      }
    } catch {
      _ = call.fail("Error fetching deployment: \(error.text)")
      return .failed
    }
  }

  private func path(_ id: String) -> String { "/v1/deployment/\(id.percentEncoded())" }

  private func query(_ index: UInt64) -> [Parameter] {
    // A failed pull does not change the deployment.
    let wait = isStandalone ? max(100, call.flags.duration(.wait).nanoseconds / 1_000_000) : 2000
    let polls = isStandalone || call.pushAdvice != nil
    return [("stale", "")] + (index > 0 ? [("index", "\(index)")] : []) + (polls ? [("wait", "\(wait)ms")] : [])
  }

  private func print(_ deployment: DeploymentView) throws(ClientError) {
    let isVerbose = call.flags.bool(.verbose)
    let now = call.system.now()
    var text = (isStandalone ? "\n" : "    \n") + Timestamp(nanoseconds: now).text + "\n"
    text += deploymentText(deployment, for: call.console, id: IDShortener(isVerbose: isVerbose))
    if isVerbose {
      let id = deployment.id.percentEncoded()
      let allocations = try client.list("/v1/deployment/allocations/\(id)", of: AllocationView.self)
      text += "\n\nAllocations\n" + allocationTable(allocations, isVerbose: true, now: now)
    }
    call.console.print(text)
  }
}
