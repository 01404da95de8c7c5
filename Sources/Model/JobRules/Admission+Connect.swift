import Base
import JSON
import JobSchema

/// What Consul Connect adds to a job, as recorded from Nomad 1.11.3 (Tests/Model/JobRules/Corpus/connect.jsonl).
extension Admission {
  /// A service with a sidecar gets a port for it and a task that runs Envoy. An ingress gateway gets only the
  /// task, and a native service marks its own.
  func addConnectTasks(_ job: inout JobDefinition, previous: () -> JobDefinition?) {
    guard job.groups.contains(where: { group in group.services.contains { $0.has(\.connect) } }) else { return }
    let (name, id, meta) = (job.name, job.id, job.meta)
    let storedGroups = Dictionary((previous()?.groups ?? []).map { ($0.name, $0) }) { first, _ in first }
    job.changeEach(\.groups) { group in
      // Validation later rejects a sidecar in a group that does not have exactly one network.
      guard group.services.contains(where: { $0.has(\.connect) }), !group.networks.isEmpty else { return }
      let known = [
        "NOMAD_JOB_NAME": name, "NOMAD_JOB_ID": id, "NOMAD_GROUP_NAME": group.name, "NOMAD_REGION": settings.region,
        "NOMAD_ALLOC_INDEX": "0",
      ]
      let groupMeta = group.meta
      func value(of variable: Substring) -> String? {
        let key = String(variable.trimmingPrefix("NOMAD_META_"))
        let value = key == variable ? known[key] : groupMeta[key] ?? meta[key]
        // A longer value makes no valid name, and must not be copied into every service.
        return value.flatMap { $0.utf8.count <= 63 ? $0 : nil }
      }
      var services = group.services
      for index in services.indices {
        if services[index].connect?.has(\.sidecarService) == true {
          // The names of the task and the port are made of the service's, so they cannot wait for the client.
          services[index].name = NameParts.filled(into: services[index].name, with: value)
          if !settings.omitsSidecars { Self.addSidecar(of: services[index], to: &group) }
          Self.exposeChecks(of: &services[index], in: &group, previous: storedGroups[group.name])
        } else if IngressGateway(services[index]) != nil {
          services[index].name = NameParts.filled(into: services[index].name, with: value)
          Self.addGateway(of: &services[index], to: &group)
        } else if services[index].connect?.isNative == true {
          Self.markNativeTask(of: &services[index], in: &group)
        }
      }
      group.services = services
    }
  }

  /// Any `sidecar_task` block has the defaults of an ordinary task, which then replace those of the proxy.
  static func prepareSidecarTask(of service: inout ServiceBlock) {
    guard let block = service.connect?.sidecarTask.object else { return }
    var task = JobTask(block)
    task.fill(\.killTimeout, .seconds(5))
    task.fill(\.shutdownDelay, .zero)
    task.fill(\.resources, JobBlock())
    task.fill(\.logs, JobBlock())
    service.connect?.sidecarTask = .object(ConnectFields.sidecarTaskSchema.stored(task.tree, isDraft: false))
  }

  /// The port to which the proxy passes exposed checks; nil if the job does not tell it.
  static func localPort(of service: ServiceBlock, in group: JobGroup) -> Int64? {
    let label = service.port
    let port = group.networks.flatMap(\.ports).first { $0.label == label }
    return (port.map { Int64($0.value) } ?? Int64(label)).flatMap { $0 > 0 ? $0 : nil }
  }

  private static func addSidecar(of service: ServiceBlock, to group: inout JobGroup) {
    var task = envoyTask("proxy", for: service, in: group, image: "${meta.connect.sidecar_image}")
    task.lifecycle = JobBlock {
      $0.hook = .prestart
      $0.isSidecar = true
    }
    if service.connect?.sidecarService?.port.isEmpty == true { addPort(task.name, to: &group) }
    add(task, of: service, to: &group)
  }

  private static func addGateway(of service: inout ServiceBlock, to group: inout JobGroup) {
    guard let gateway = IngressGateway(service) else { return }
    let isOnHost = group.networks[0].mode == "host"
    service.connect?.gateway = gateway.stored(onHostNetwork: isOnHost)
    var task = envoyTask("ingress", for: service, in: group, image: "${meta.connect.gateway_image}")
    if isOnHost, var config = task.config.object {
      config.put("network_mode", "host")
      task.config = .object(config)
    }
    if gateway.restrictsTLS {
      task.constraints.append(Constraint(left: "${attr.consul.version}", operand: "semver", right: ">= 1.11.2"))
    }
    add(task, of: service, to: &group)
  }

  private static func add(_ fresh: JobTask, of service: ServiceBlock, to group: inout JobGroup) {
    var tasks = group.tasks
    // A job that was stored before has the task already.
    let position = tasks.firstIndex { $0.kind == fresh.kind } ?? tasks.count
    if position == tasks.count { tasks.append(fresh) }
    var task = overriding(tasks[position], with: service.connect?.sidecarTask ?? .null)
    prepareIdentity(&task.identity)
    // `stored()` fills in the defaults of all fields that are still unset.
    tasks[position] = task.stored()
    group.tasks = tasks
  }

  private static func markNativeTask(of service: inout ServiceBlock, in group: inout JobGroup) {
    if service.task.isEmpty, group.tasks.count == 1 { service.task = group.tasks[0].name }
    let (name, kind) = (service.task, "connect-native:" + service.name)
    service.changeEach(\.checks) { if $0.task.isEmpty { $0.task = name } }
    group.changeEach(\.tasks) { if $0.name == name { $0.kind = kind } }
  }

  /// A check with `expose` reaches its service through the proxy, which needs a path and a port for it.
  private static func exposeChecks(of service: inout ServiceBlock, in group: inout JobGroup, previous: JobGroup?) {
    guard service.checks.contains(where: \.needsExposedPath), let local = localPort(of: service, in: group) else {
      return
    }
    var proxy = service.connect?.sidecarService?.proxy ?? JobBlock().stored()
    var expose = proxy.expose ?? JobBlock()
    let name = service.name
    let prefix = "svc_\(name)_ck_"
    // Nomad makes up other labels, and a new label would replace the allocations. So a check keeps the one that it has.
    let stored = (previous?.services ?? []).filter { $0.name == name }.flatMap { $0.checks }
    var labelled = stored.filter { $0.port.hasPrefix(prefix) }.map { (suffix: suffix(for: $0), label: $0.port) }
    service.changeEach(\.checks) { check in
      guard check.needsExposedPath else { return }
      if check.port.isEmpty {
        let own = suffix(for: check)
        check.port = labelled.firstIndex { $0.suffix == own }.map { labelled.remove(at: $0).label } ?? prefix + own
        addPort(check.port, to: &group)
      }
      let path = JobBlock<ExposedPathFields> {
        $0.listenerPort = check.port
        $0.localPort = local
        $0.path = check.path
        $0.scheme = check.scheme
      }.stored()
      if !expose.paths.contains(path) { expose.paths.append(path) }
    }
    proxy.expose = expose
    service.connect?.sidecarService?.proxy = proxy
  }

  /// Six hexadecimal digits of FNV-1a, the same at each submission. Nomad's are other digits.
  private static func suffix(for check: CheckBlock) -> String {
    let bytes = [check.name, check.path, check.scheme].joined(separator: "\0").utf8
    let hash = FNV.hash32(bytes)
    return String(String(hash >> 8 | 1 << 24, radix: 16).dropFirst())
  }

  /// The proxy's task with the fields that a `sidecar_task` block sets.
  private static func overriding(_ proxy: JobTask, with block: JSONValue) -> JobTask {
    var task = JobTask(block.object ?? JSONObject())
    // Drop task fields that `sidecar_task` does not declare: their types were not checked when the job was read.
    task.tree.members.removeAll { TaskFields.schema.has($0.name) && !ConnectFields.sidecarTaskSchema.has($0.name) }
    // An empty string counts as unset, so that the proxy's default applies.
    for field in [\TaskFields.driver, \.killSignal, \.name, \.user] where task[dynamicMember: field].isEmpty {
      task[json: field] = .null
    }
    // Copying into an empty task drops the null members.
    var merged = JobTask().filled(from: task).filled(from: proxy)
    if merged.driver != proxy.driver {
      merged.config = task.config
    } else if let given = task.config.object, let defaults = proxy.config.object {
      let names = Set(given.members.map(\.name))
      merged.config = .object(
        JSONObject(members: given.members + defaults.members.filter { !names.contains($0.name) }).sorted)
    }
    return merged
  }

  private static func addPort(_ label: String, to group: inout JobGroup) {
    var network = group.networks[0]
    guard !network.dynamicPorts.contains(where: { $0.label == label }) else { return }
    // `to = -1` maps the port to the same number inside the network namespace.
    network.dynamicPorts.append(PortBlock { ($0.label, $0.to) = (label, -1) })
    group.networks[0] = network.stored()
  }

  private static func envoyTask(_ role: String, for service: ServiceBlock, in group: JobGroup, image: String) -> JobTask
  {
    let drivers = group.tasks.map { $0.driver }
    return JobTask { task in
      task.name = "connect-\(role)-\(service.name)"
      task.driver = drivers.contains("podman") && !drivers.contains("docker") ? "podman" : "docker"
      task.kind = "connect-\(role):\(service.name)"
      task.restartPolicy = group.restartPolicy
      task.config = [
        "args": [
          "-c", "${NOMAD_SECRETS_DIR}/envoy_bootstrap.json", "-l", "${meta.connect.log_level}", "--concurrency",
          "${meta.connect.proxy_concurrency}", "--disable-hot-restart",
        ],
        "image": .string(image),
      ]
      task.constraints = [
        Constraint(left: "${attr.consul.version}", operand: "semver", right: ">= 1.8.0"),
        Constraint(left: "${attr.consul.grpc}", operand: ">", right: "0"),
      ]
      task.logs = JobBlock {
        $0.fileMB = 2
        $0.files = 2
      }
      task.resources = RequestedResources {
        $0.cpu = 250
        $0.memoryMB = 128
      }
      task.shutdownDelay = .seconds(5)
    }
  }
}

extension JobBlock<CheckFields> {
  var needsExposedPath: Bool { self.isExposed && ["http", "grpc"].contains(self.type) && self.path.hasPrefix("/") }
}
