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
      var output = ReleaseOutput(reader, call.console)
      var failure: (deployment: DeploymentView, cause: String)?
      // The success of a rollback must not be the last word.
      defer {
        if let (failed, cause) = failure, let state = state(of: failed) {
          call.console.error(state.verdict(on: failed.jobVersion, cause: cause))
        }
      }
      while true {
        let (reply, next) = try client.getIndexed(path(currentID), query(index))
        call.pushAdvice?.look()
        let deployment = DeploymentView(json: reply)
        index = next
        try print(deployment)
        switch deployment.status {
        case "successful" where currentID == originalID: return .successful
        // Any other deployment is the rollback.
        case "successful":
          _ = DiagnosticReport.print(job: deployment.jobID, in: deployment.namespace, client, call)
          return .unsuccessful
        case "failed":
          printFailures(of: deployment, to: &output)
          failure = failure ?? state(of: deployment).map { (deployment, $0.cause(of: deployment)) }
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
        default:
          // Neither a crash nor a failed pull changes the deployment.
          repeat {
            printFailures(of: deployment, to: &output)
            call.pushAdvice?.look()
          } while !isStandalone && staysUnchanged(currentID, at: index)
        }
      }
    } catch {
      _ = call.fail("Error fetching deployment: \(error.text)")
      return .failed
    }
  }

  // The reads below only add to Nomad's output. If one fails, that of the deployment reports the reason.
  private var reader: APIClient { ImpactWarnings(client, call).client }

  private func staysUnchanged(_ id: String, at index: UInt64) -> Bool {
    index > 0 && (try? reader.getIndexed(path(id), query(index) + [("wait", "2s")]))?.index == index
  }

  private func printFailures(of deployment: DeploymentView, to output: inout ReleaseOutput) {
    let all = try? reader.list("/v1/deployment/allocations/" + deployment.id.percentEncoded(), of: AllocationView.self)
    output.printFailures(among: (all ?? []).filter { $0.createIndex >= deployment.createIndex })
  }

  private func state(of deployment: DeploymentView) -> ReleaseState? {
    var reader = reader
    reader.namespace = deployment.namespace
    return (try? ReleaseState(of: deployment.jobID, reader)).flatMap { $0.job.id == deployment.jobID ? $0 : nil }
  }

  private func path(_ id: String) -> String { "/v1/deployment/\(id.percentEncoded())" }

  private func query(_ index: UInt64) -> [Parameter] {
    let wait = isStandalone ? [("wait", "\(max(100, call.flags.duration(.wait).nanoseconds / 1_000_000))ms")] : []
    return [("stale", "")] + (index > 0 ? [("index", "\(index)")] : []) + wait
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
