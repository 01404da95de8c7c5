import HTTP
import Workload

/// The services of a Compose application that had ended with exit code 0 before a deploy, and that it leaves as they
/// are. Nothing in the file tells a task for one time from a server that somebody has stopped.
struct EndedServices {
  /// Those that others depend on, and that were still running when their release had succeeded.
  private(set) var servers: [String] = []
  private(set) var others: [String] = []

  init(_ plan: DeployPlan) {
    guard plan.application.isCompose else { return }
    let order = plan.job.order
    let changed = plan.diff.taskGroups.filter { $0.type != "None" }.map(\.name)
    for group in plan.job.taskGroups where !order.isStep(group.name) && !changed.contains(group.name) {
      let instances = plan.running.instances.filter { $0.taskGroup == group.name }
      guard group.count != 0, let last = instances.first, instances.allSatisfy({ $0.clientStatus == "complete" }) else {
        continue
      }
      let healthyAt = last.deploymentStatus.json.timestamp("Timestamp")?.nanoseconds ?? .max
      let hasServed = healthyAt < last.taskStates[group.name]?.finishedAt?.nanoseconds ?? .min
      if hasServed, !order.allDependants(of: group.name).isEmpty {
        servers.append(group.name)
      } else {
        others.append(group.name)
      }
    }
  }

  /// Starts the `servers` again, as Compose does, and names the `others`. Returns the exit code.
  func mend(in job: String, _ client: APIClient, _ call: Invocation) throws -> Int32 {
    for name in others {
      call.console.print("\(name) has ended, and stays so until it changes. 'nomad restart \(job) \(name)' starts it.")
    }
    guard !servers.isEmpty else { return 0 }
    call.console.print(
      "==> Starting again what has ended, since others depend on it: " + servers.joined(separator: ", "))
    let reply = try RollingRestart(job: job, groups: servers, client: client).begin()
    return ReleaseMonitor.follow(job: job, evaluation: reply.evalID, client, call)
  }
}
