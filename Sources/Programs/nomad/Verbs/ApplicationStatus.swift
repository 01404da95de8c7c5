import HTTP
import Workload

/// What `nomad status` prints about a Compose application: what needs attention, and its present instances.
struct ApplicationStatus {
  let job: JobView
  let match: JobLookup.Match
  let call: Invocation

  func print() throws(ClientError) -> Int32 {
    let instances = try match.client.list(match.path + "/allocations", [("all", "false")], of: AllocationView.self)
    let release = try match.client.get(match.path + "/deployment", as: DeploymentView.self)
    let known = DiagnosticReport.print(job: job.id, in: job.namespace, match.client, call)
    let state = job.stop ? "stopped" : known ?? job.status
    let progress = release.status == "running" ? ", which is being released" : ""
    call.console.print("\(job.id.withoutControls()): \(state.withoutControls()), version \(job.version)\(progress)\n")
    let services = job.taskGroups.filter { ["", $0.name].contains(call.flags.string(.group)) }
    let header = ["Service", "Instance", "Host", "Version", "Created", "State"]
    call.console.print(table([header] + services.flatMap { rows(of: $0, among: instances) }))
    return 0
  }

  private func rows(of service: TaskGroupView, among all: [AllocationView]) -> [[String]] {
    // The runs of a step in former releases are not replaced, and only have a newer one of their name.
    var names: Set<String> = []
    let present = all.filter { $0.taskGroup == service.name }.newestFirst.filter { instance in
      let isNewest = names.insert(instance.name).inserted
      let isLast = isNewest && instance.desiredStatus == "run" && instance.nextAllocation.isEmpty
      return isLast || ["pending", "running"].contains(instance.clientStatus)
    }
    guard !present.isEmpty else {
      let idle: String =
        service.schedule?.summary(at: call.system.now()) ?? (service.count == 0 ? "stopped" : "no instance")
      return [[service.name, "-", "-", "-", "-", job.stop ? "stopped" : idle.withoutControls()]]
    }
    return present.map { instance in
      [
        service.name, String(instance.id.prefix(8)), instance.nodeName, "\(instance.jobVersion ?? job.version)",
        instance.createTime.age(at: call.system.now()), Self.state(of: instance).withoutControls(),
      ]
    }
  }

  private static func state(of instance: AllocationView) -> String {
    switch instance.clientStatus {
    case "complete": return "completed"
    case "failed": return "failed" + (instance.complaint.map { ": " + $0 } ?? "")
    case "pending", "running":
      if instance.desiredStatus != "run" { return "stopping" }
      if let check = instance.failingChecks.first(where: { $0.kind == "unhealthy" }) {
        return "unhealthy: " + check.problem
      }
      let waiting = instance.taskStates.map(\.value).filter { $0.state == "pending" }
      if waiting.contains(where: { $0.startedAt != nil }) { return "restarting" }
      if let check = instance.failingChecks.first { return "not ready: " + check.problem }
      return instance.clientStatus == "pending" ? "starting" : "running"
    default: return instance.clientStatus
    }
  }
}

extension JobView {
  /// Whether the job has the key in its `meta` that every Compose file gets, and that Nomad does not know.
  var isApplication: Bool { definition.isCompose }
}
