import Base
import Wire
import Workload

/// The addresses of an allocation. Stored, so that its services do not change when the agent restarts.
struct AllocationNetwork: Record, Sendable {
  enum Phase {
    /// The I/O layer must create the namespace, or confirm that it still exists. -> requested, released
    case unknown
    /// -> answered, released
    case requested
    /// -> unknown, released
    case answered
    case released
  }

  var phase = Phase.unknown
  var group: GroupNetwork?
  /// The tasks that were started in a namespace which has been replaced since.
  var strandedTasks: [String] = []
  /// Why a container has lost its ports, by task name. Not stored, because a restarted agent detects the loss again.
  var unreachableTasks = NameMap<String>()
  var failure: TaskFailure?
  var containers: NameMap<ContainerAddress> = [:]

  mutating func declare(_ field: inout Fields) {
    field("Group", &group)
    field("Containers", &containers)
    field("StrandedTasks", &strandedTasks)
  }
}

extension AllocationMachine {
  /// The group's `network` block if it asks for a network namespace; nil for host networking.
  var ownNetwork: NetworkBlock? {
    group.networks.first.flatMap { $0.mode.isEmpty || $0.mode == "host" ? nil : $0 }
  }

  /// The network that scripts and `alloc exec` join beside a recovered task. Nil stands for the host's, so a group
  /// whose record was lost still names its namespace.
  var networkOfRecoveredTasks: GroupNetwork? {
    guard network.group == nil, ownNetwork != nil else { return network.group }
    return GroupNetwork(path: "\(GroupNetwork.directory)/\(id)", address: "", container: "", hostname: "")
  }

  /// False while tasks must wait for the group's namespace.
  mutating func prepareNetwork(_ host: TaskHost, into out: inout [TaskDirective]) -> Bool {
    guard let wanted = ownNetwork else { return true }
    guard network.phase == .unknown else { return network.phase == .answered }
    guard mayWork() else { return false }
    let meter = WorkMeter()
    defer { remainingBudget -= meter.spent + WorkMeter.processCost }
    do throws(TaskFailure) {
      out.append(.connect(try request(wanted, host, meter)))
      network.phase = .requested
    } catch {
      failNetwork(error)
    }
    return network.phase == .answered
  }

  private func request(_ wanted: NetworkBlock, _ host: TaskHost, _ meter: WorkMeter) throws(TaskFailure)
    -> NetworkRequest
  {
    var request = NetworkRequest(allocation: id, mode: wanted.mode)
    guard let task = group.tasks.first else { return request }
    let preparation = try TaskPreparation(self, task, host, meter)
    let interpolation = preparation.interpolation()
    request.hostname = interpolation.replacing(wanted.hostname)
    request.ports = preparation.resources.ports
    request.publicPorts = preparation.publicPorts
    request.publishesEverywhere = host.rules.publishesPortsEverywhere
    request.isManagedByTasks = group.tasks.contains { task in
      // The values are not interpolated yet, so any task with one of these keys is assumed to be privileged.
      task.driver == "raw_exec" || task.config["cap_add"] != nil || task.config["privileged"] != nil
    }
    request.hasContainers = group.tasks.contains { DriverCapabilities(of: $0.driver).needsPauseContainer }
    request.arguments["IgnoreUnknown"] = "true"
    for (name, value) in group.networks.first?.cni?.arguments ?? [:] {
      request.arguments[name] = interpolation.replacing(value)
    }
    try request.addAgentArguments(from: preparation.groupVariables)
    try meter.check()
    return request
  }

  /// Requests a check of the namespace before the next start. A task may have exited because the container engine
  /// restarted and destroyed it.
  mutating func recheckNetwork() {
    if network.phase == .answered, network.failure?.isFinal != true { network.phase = .unknown }
  }

  mutating func releaseNetwork(into out: inout [TaskDirective]) {
    guard network.phase != .released, hasEnded else { return }
    network.phase = .released
    if ownNetwork != nil { out.append(.disconnect(id)) }
  }

  mutating func handle(network report: NetworkReport, of task: String, at now: Moment) {
    guard network.phase != .released else { return }
    isChanged = true
    services.isStale = true
    switch report {
    case .container(let address): network.containers[task] = address
    case .portsLost:
      let reason = "The firewall has lost Podman's rules for the container"
      recordUnreachable(task, reason: reason, remedy: "podman network reload --all", at: now)
    case .detached:
      let reason = "The container's device on the host is down or has left its bridge"
      recordUnreachable(task, reason: reason, remedy: nil, at: now)
    case .disconnected:
      let reason = "The container was disconnected from its network"
      recordUnreachable(task, reason: reason, remedy: "docker network connect", at: now)
    case .ready(let ready):
      if let former = network.group { recordChange(from: former, to: ready, at: now) }
      network.phase = .answered
      network.group = ready
      network.failure = nil
    case .failed(let failure): failNetwork(failure)
    }
  }

  private mutating func failNetwork(_ failure: TaskFailure) {
    isChanged = true
    services.isStale = true
    network.phase = .answered
    network.failure = TaskFailure(
      .setup, "failed to setup alloc: pre-run hook \"network\" failed: \(failure.text)", isFinal: failure.isFinal)
    if failure.isHostFault { network.failure = network.failure?.blamingHost }
  }

  private mutating func recordChange(from former: GroupNetwork, to ready: GroupNetwork, at now: Moment) {
    let members = tasks.indices.filter { tasks[$0].isActiveInDriver && tasks[$0].joinsGroupNetwork }
    if former.generation != ready.generation {
      network.strandedTasks = members.map { tasks[$0].task.name }
    } else if former.address != ready.address {
      let text = "The address of the group has changed from \(former.address) to \(ready.address)"
      for index in members { tasks[index].addEvent(TaskEventType.networkChanged, text, ["message": text], at: now) }
    }
  }

  /// Schedules a restart, because only a new container gets new firewall rules. A run-to-completion task would lose its
  /// progress that way, so it only gets a task event.
  private mutating func recordUnreachable(_ name: String, reason: String, remedy: String?, at now: Moment) {
    guard let index = tasks.firstIndex(where: { $0.task.name == name }), tasks[index].phase == .running else { return }
    guard !tasks[index].repeats(in: job.type) else {
      network.unreachableTasks[name] = reason
      return
    }
    let text = "\(reason). Restart the task" + (remedy.map { ", or run \($0.quoted) on its node" } ?? "")
    tasks[index].addEvent(TaskEventType.networkChanged, text, ["message": text], at: now)
  }

  /// Restarts the tasks that have lost their network, since a running process cannot be moved into a new namespace.
  /// Such a restart does not count as a failure.
  mutating func restartStrandedTasks(at now: Moment, into out: inout [TaskDirective]) {
    for name in network.strandedTasks {
      _ = restart(name, reason: "The network of the group was replaced", at: now, into: &out)
    }
    for (name, reason) in network.unreachableTasks { _ = restart(name, reason: reason, at: now, into: &out) }
  }
}

extension NetworkRequest {
  fileprivate mutating func addAgentArguments(from variables: TaskPreparation.Variables) throws(TaskFailure) {
    // A plugin may choose a network policy by these arguments, so a job must not be able to set them.
    for name in ["NOMAD_REGION", "NOMAD_NAMESPACE", "NOMAD_JOB_ID", "NOMAD_GROUP_NAME", "NOMAD_ALLOC_ID"] {
      // Names are compared as the plugins get them, which is without the separators of `CNI_ARGS`.
      let isClaimed = arguments.names.contains { given in
        String(given.unicodeScalars.filter { $0 != ";" && $0 != "=" }) == name
      }
      guard !isClaimed else { throw TaskFailure(.setup, "the agent sets \(name); remove it from cni { args }") }
      arguments[name] = variables[name]
    }
    // `CNI_ARGS` would end at a NUL, before the arguments that the agent sets.
    for (name, value) in arguments where name.utf8.contains(0) || value.utf8.contains(0) {
      throw TaskFailure(.setup, "the CNI argument \(name.quoted) has a NUL; remove it")
    }
  }
}

extension TaskRun {
  /// False if the container has its own `network_mode`, unless that names another task of the group.
  fileprivate var joinsGroupNetwork: Bool {
    let mode = task.config["network_mode"].map { DriverValue($0).string } ?? ""
    return mode.isEmpty || mode.hasPrefix("task:")
  }
}

extension TaskPreparation {
  /// Docker's `port_map` does for the ports of a task what `to` does for those of a group.
  func mapping(_ ports: [AllocatedPort]) -> [AllocatedPort] {
    guard !ports.isEmpty, let maps = task.config["port_map"].map({ DriverValue($0) }) else { return ports }
    var inner: [String: Int] = [:]
    for map in [maps] + maps.elements where meter.admits(64 + 64 * map.members.count) {
      for (label, value) in map.members {
        if let number = value.wholeNumber { inner[label] = number }
      }
    }
    return ports.map { port in
      AllocatedPort(port.label, value: port.value, to: inner[port.label] ?? port.to, hostIP: port.hostIP)
    }
  }

  /// The values available for container labels.
  var labels: NameMap<String> {
    [
      "job_id": job.specification.key.id, "job_name": job.specification.name,
      "namespace": job.specification.key.namespace, "node_id": host.nodeID, "node_name": host.nodeName,
      "parent_job_id": job.specification.parentID, "task_group_name": group.name, "task_name": task.name,
    ]
  }
}

extension DriverValue {
  fileprivate var wholeNumber: Int? {
    if case .number(let number) = self { Int(exactly: number) } else { int64.map { Int($0) } ?? Int(string) }
  }
}
