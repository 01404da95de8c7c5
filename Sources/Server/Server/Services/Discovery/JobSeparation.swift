import Base
import Diagnostics
import State
import Wire
import Workload

/// What admission says about the settings of a job that a closed region cannot separate.
struct JobSeparation {
  /// A setting that nothing confines.
  struct Finding {
    /// Such as `the driver "raw_exec" in task "web"`.
    let setting: String
    /// What the job can have instead.
    let advice: String
    /// What the operator would have to allow.
    let needs: Set<NetworkPrivilege>
  }

  private(set) var errors: [String] = []
  private(set) var warnings: [String] = []

  private static let linesMax = 8
  /// The other drivers make the engine connect to an address, or with credentials, from the host.
  private static let localLogDrivers = ["", "json-file", "local", "k8s-file", "journald", "none", "nomad"]

  /// Both lists are empty in an open region.
  init(of job: JobDefinition, by submitter: JobSubmitter?, hasNetwork: Bool, in state: StateStore) {
    guard hasNetwork else { return }
    let settings = state.separation
    guard settings.isClosed else { return }
    let allowed = settings.privileges(of: JobAccess(job).key)
    let isLimited = submitter?.isLimitedToNamespaces == true
    var findings: [Finding] = []
    // The leader may not yet have recorded the tenant that a new policy makes.
    if settings.tenants.contains(job.namespace) || (isLimited && !Self.operatorNamespaces.contains(job.namespace)) {
      findings = Self.findings(in: job)
    } else if isLimited {
      findings = Self.hostContainers(in: job)
    }
    errors = findings.filter { !allowed.isSuperset(of: $0.needs) }.prefix(Self.linesMax).map {
      "\($0.setting) is not separated from other namespaces: \($0.advice), or ask the operator to run "
        + "'\(Self.command(allowing: $0.needs, to: job.key))'"
    }
    // Whoever has not divided the cluster needs no reminder with each plain process.
    guard !allowed.isSuperset(of: NetworkPrivilege.network), job.namespace != IngressObservations.proxyJob.namespace,
      JobAccess(job).isClosed || state.namespaces.contains(where: { !Self.operatorNamespaces.contains($0.name) })
    else { return }
    let groups = job.groups.filter { group in group.tasks.contains { TaskAttachment($0, in: group) == .host } }
    warnings = groups.prefix(Self.linesMax).map { group in
      "group \(group.name.quoted) is on the host's network, outside the separation: it reaches all jobs, the hosts and "
        + "the metadata service; to separate it, use network { mode = \"bridge\" } and no network_mode"
    }
  }

  /// These are never tenants.
  static let operatorNamespaces = ["default", IngressObservations.proxyJob.namespace]

  static func command(allowing privileges: Set<NetworkPrivilege>, to job: JobKey) -> String {
    let words = NetworkPrivilege.allCases.reversed().filter(privileges.contains).map(\.rawValue)
    return "nomad network allow -namespace \(job.namespace.forShell) \(job.id.forShell) " + words.joined(separator: " ")
  }

  /// What would keep a stored version from being admitted now.
  static func unallowed(in job: Job, _ settings: SeparationSettings) -> [Finding] {
    guard settings.tenants.contains(job.key.namespace) else { return [] }
    let allowed = settings.privileges(of: job.accessKey)
    return findings(in: job.definition).filter { !allowed.isSuperset(of: $0.needs) }
  }

  /// All that a tenant's job may not have by itself. A node interpolates variables, so one counts as the worst value.
  private static func findings(in job: JobDefinition) -> [Finding] {
    job.groups.flatMap { group in
      findings(ofNetworksIn: group) + group.allServices.flatMap(findings(in:))
        + group.tasks.flatMap { findings(in: $0, of: group) }
    }
  }

  private static func findings(ofNetworksIn group: JobGroup) -> [Finding] {
    var found: [Finding] = []
    for network in group.networks + group.tasks.flatMap({ $0.resources.networks }) {
      if !["", "host", "bridge", "none"].contains(network.mode) {
        let setting = "the network mode \(network.mode.quoted) of group \(group.name.quoted)"
        found.append(Finding(setting: setting, advice: "use mode = \"bridge\"", needs: NetworkPrivilege.network))
      }
      // The port would count as this job's, although another job serves it.
      for port in network.ports where port.ignoresCollision {
        let setting = "ignore_collision in port \(port.label.quoted)"
        found.append(Finding(setting: setting, advice: "remove it", needs: [.jobs]))
      }
    }
    return found
  }

  /// The proxy and the agent also ask `Reach` when they connect, which covers tags that variables complete.
  private static func findings(in service: ServiceBlock) -> [Finding] {
    var found: [Finding] = []
    let place = "service \(service.name.quoted)"
    if !service.address.isEmpty {
      let advice = "remove it, so that the service leads to its own task"
      found.append(Finding(setting: "the address of \(place)", advice: advice, needs: [.jobs, .hosts]))
    }
    let keys = (service.tags + service.canaryTags).map { $0.prefix { $0 != "=" }.lowercased() }
    if keys.contains(where: { $0.hasPrefix("traefik.") && $0.hasSuffix(".forwardauth.address") }) {
      let advice = "check the visitors in the application, or with basicauth"
      found.append(Finding(setting: "forwardauth in \(place)", advice: advice, needs: NetworkPrivilege.network))
    }
    return found
  }

  private static func findings(in task: JobTask, of group: JobGroup) -> [Finding] {
    var found: [Finding] = []
    func add(_ setting: String, _ advice: String, _ needs: Set<NetworkPrivilege> = NetworkPrivilege.network) {
      found.append(Finding(setting: "\(setting) in task \(task.name.quoted)", advice: advice, needs: needs))
    }
    guard let config = task.containerConfig else {
      if !["exec", "java"].contains(task.driver) {
        add("the driver \(task.driver.quoted)", "use docker or exec", [.root])
      }
      if TaskAttachment(task, in: group) == .host {
        add("the host's network", "give its group network { mode = \"bridge\" }")
      }
      return found
    }
    for (key, value) in config where ![.null, .text(""), .bool(false)].contains(value) {
      switch key {
      case _ where key.hasVariable: add("the key \(key.quoted)", "write it out", Set(NetworkPrivilege.allCases))
      case "network_mode" where !isSeparated(mode: value): add(key, "remove it")
      case "ipv4_address", "ipv6_address": add(key, "remove it", [.jobs])
      case "logging" where !isLocal(logging: value): add(key, "remove it, and use 'nomad logs'")
      case "privileged": add(key, "remove it", [.root])
      // An archive names its images itself.
      case "load": add(key, "use 'nomad image push'", [.root])
      case "image" where task.driver == "podman" && mayBeArchive(value):
        add("an image that may be an archive", "write its name out, and use 'nomad image push'", [.root])
      default: break
      }
    }
    return found
  }

  /// Another container is one of the same allocation, unless the client's operator has allowed more.
  private static func isSeparated(mode: DriverValue) -> Bool {
    guard case .text(let text) = mode else { return false }
    return ["bridge", "default", "none"].contains(text)
      || ["container:", "task:"].contains { text.utf8.starts(with: $0.utf8) }
  }

  private static func isLocal(logging: DriverValue) -> Bool {
    switch logging {
    case .list(let blocks): blocks.allSatisfy(isLocal)
    // Without a type, the options go to the engine's default driver.
    case .map(let block):
      block.allSatisfy { key, value in
        ["config", "options"].contains(key) ? !namesAddress(value) : localLogDrivers.contains { value == .text($0) }
      }
    default: false
    }
  }

  private static func namesAddress(_ options: DriverValue) -> Bool {
    switch options {
    case .list(let blocks): blocks.contains(where: namesAddress)
    case .map(let block): block.names.contains { $0.hasVariable || $0.hasSuffix("-address") || $0.hasSuffix("-url") }
    default: options != .null
    }
  }

  private static func mayBeArchive(_ image: DriverValue) -> Bool {
    guard case .text(let text) = image else { return true }
    let fixed = Array(text.utf8.prefix { $0 != UInt8(ascii: "$") })
    return ["docker-archive:", "oci-archive:"].contains { scheme in
      fixed.starts(with: scheme.utf8) || (text.hasVariable && scheme.utf8.starts(with: fixed))
    }
  }

  /// For a limited token in the operator's namespaces, whose other tasks are on the host's network without asking.
  private static func hostContainers(in job: JobDefinition) -> [Finding] {
    var rule = NamespaceCapabilities()
    rule.disabledModes = ["host"]
    return job.groups.flatMap { $0.tasks }.compactMap { task -> Finding? in
      guard let reason = task.containerConfig.flatMap({ rule.refusal(ofConfig: $0, driver: task.driver) }) else {
        return nil
      }
      let setting = "the host's network in task \(task.name.quoted)"
      return Finding(setting: setting, advice: reason, needs: NetworkPrivilege.network)
    }
  }
}

extension JobTask {
  /// Nil unless the task is a container.
  fileprivate var containerConfig: NameMap<DriverValue>? {
    guard ["docker", "podman"].contains(self.driver) else { return nil }
    if case .map(let given) = DriverValue(self.config) { return given }
    return [:]
  }
}

extension String {
  fileprivate var hasVariable: Bool { utf8.contains(UInt8(ascii: "{")) }
}
