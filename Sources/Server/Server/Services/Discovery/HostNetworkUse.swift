import Base
import Diagnostics
import State
import Wire
import Workload

/// What admission says about a job's tasks on the host's network, which a closed region cannot separate.
struct HostNetworkUse {
  private(set) var errors: [String] = []
  private(set) var warnings: [String] = []

  private static let linesMax = 8

  /// Both lists are empty in an open region, and for a job to which the operator has opened everything.
  init(of job: JobDefinition, by submitter: JobSubmitter?, hasNetwork: Bool, in state: StateStore) {
    guard hasNetwork else { return }
    let settings = state.separation
    guard settings.isClosed, settings.privileges(of: job.key) != Set(NetworkPrivilege.allCases) else { return }
    if submitter?.isLimitedToNamespaces == true { errors = Array(Self.refusals(of: job).prefix(Self.linesMax)) }
    // Whoever has not divided the cluster needs no reminder with each plain process.
    let own = IngressObservations.proxyJob.namespace
    guard job.namespace != own,
      JobAccess(job).isClosed || state.namespaces.contains(where: { ![own, "default"].contains($0.name) })
    else { return }
    let groups = job.groups.filter { group in group.tasks.contains { TaskAttachment($0, in: group) == .host } }
    warnings = groups.prefix(Self.linesMax).map { group in
      "group \(group.name.quoted) is on the host's network, outside the separation: it reaches all jobs, the hosts and "
        + "the metadata service; to separate it, use network { mode = \"bridge\" } and no network_mode"
    }
  }

  /// Only containers are refused, because other tasks are on the host's network without asking for it.
  private static func refusals(of job: JobDefinition) -> [String] {
    var rule = NamespaceCapabilities()
    rule.disabledModes = ["host"]
    let command = "nomad network allow -namespace \(job.namespace.forShell) \(job.id.forShell) jobs hosts metadata"
    return job.groups.flatMap { $0.tasks }.compactMap { task -> String? in
      guard ["docker", "podman"].contains(task.driver), case .map(let config) = DriverValue(task.config),
        let reason = rule.refusal(ofConfig: config, driver: task.driver)
      else { return nil }
      return "task \(task.name.quoted) may not use the host's network, because your token is limited to some "
        + "namespaces: \(reason), or ask the operator to run '\(command)'"
    }
  }
}
