import Base
import Wire
import Workload

/// Enforces a namespace's network modes where no `network` block names the mode. Nomad 1.11.3 checks only those blocks,
/// so there a job can reach the host's network by omitting the block or by setting a container's `network_mode`.
extension NamespaceCapabilities {
  /// One error for each task that would get a network which the namespace does not allow.
  func violations(byTasksOf job: JobDefinition, in namespace: String) -> [String] {
    guard !enabledModes.isEmpty || !disabledModes.isEmpty else { return [] }
    return job.groups.flatMap { group in
      let ofChecks = allows("host") ? [] : Self.violations(byChecksOf: group, in: namespace)
      return ofChecks
        + group.tasks.compactMap { task in
          let isContainer = ["docker", "podman"].contains(task.driver)
          var config: NameMap<DriverValue> = [:]
          if isContainer, case .map(let given) = DriverValue(task.config) { config = given }
          let reason =
            refusal(ofConfig: config, driver: task.driver)
            ?? refusal(ofDefault: group, config, isContainer: isContainer)
          return reason.map {
            "the network of task \(task.name.quoted) in group \(group.name.quoted) is not allowed in namespace "
              + "\(namespace.quoted): \($0)"
          }
        }
    }
  }

  /// Checks connect from the host's network, so they may go only to the allocation's own address or ports.
  private static func violations(byChecksOf group: JobGroup, in namespace: String) -> [String] {
    // Whether the allocation has its own IP address; nil if the group has no network block.
    let hasAddress = group.networks.first.map { $0.mode == "bridge" || $0.mode.hasPrefix("cni/") }
    let cniNetwork = group.networks.first.flatMap { $0.mode.hasPrefix("cni/") ? $0 : nil }
    let choosesAddress = group.tasks.contains { $0.config["ipv4_address"] != nil || $0.config["ipv6_address"] != nil }
    let unmapped = unmappedLabels(of: group)
    // A task's port is mapped only while that task runs, and the group's checks go on without it.
    let taskNetworks = group.tasks.flatMap { $0.resources.networks }
    let taskLabels = Set(taskNetworks.flatMap { network in network.ports.map { $0.label } })
    // Each tuple holds a service, whether its task has no network, and the port labels that may be unmapped.
    let ofGroup = group.services.map { ($0, false, taskLabels) }
    let ofTasks = group.tasks.flatMap { task in task.services.map { ($0, networkMode(of: task) == "none", unmapped) } }
    return (ofGroup + ofTasks).flatMap { service, isTaskCutOff, unmapped in
      service.checks.filter { $0.type != "script" }.compactMap { check -> String? in
        let port = check.port.isEmpty ? service.port : check.port
        let refusal =
          "the target of check \(check.name.quoted) of service \(service.name.quoted) is not allowed in namespace "
          + "\(namespace.quoted), which forbids the host's network: "
        let targetsAllocation = ["alloc", "driver"].contains(check.addressMode)
        // Where nothing is mapped, a label stands for the host's own port, and an empty address for its loopback.
        if isTaskCutOff || group.networks.first?.mode == "none" {
          return refusal + "nothing can connect to the network mode \"none\"; use a script check, or another mode"
        }
        if cniNetwork?.cni?.arguments.isEmpty == false {
          return refusal + "cni { args } can give the allocation any address; remove them, or use a script check"
        }
        if check.addressMode == "driver", choosesAddress {
          return refusal + "ipv4_address and ipv6_address can name any address; use address_mode = \"host\""
        }
        if cniNetwork != nil, !targetsAllocation {
          return refusal + "a CNI network may map no ports; give the check address_mode = \"alloc\""
        }
        if targetsAllocation, hasAddress == true { return nil }
        if unmapped.contains(port) {
          return refusal + "its port \(port.quoted) is not mapped; declare it in the group's bridge network"
        }
        let isLabel = Int(port) == nil && !port.utf8.contains(UInt8(ascii: "{"))
        let hasOtherAddress = check.addressMode.isEmpty && !service.address.isEmpty
        if isLabel, !hasOtherAddress, !targetsAllocation || hasAddress == nil { return nil }
        return refusal + "give the check a port's label and address_mode = \"host\", or address_mode = \"alloc\" in a "
          + "bridge network"
      }
    }
  }

  /// The ports in the `resources` of a task are mapped only for a container in one of the engine's networks.
  private static func unmappedLabels(of group: JobGroup) -> Set<String> {
    var labels: Set<String> = []
    for task in group.tasks {
      let isMapped =
        switch networkMode(of: task) {
        case nil, "none"?: false
        case ""?: group.networks.isEmpty
        case let mode?: !["container:", "task:", "ns:"].contains { mode.utf8.starts(with: $0.utf8) }
        }
      for network in task.resources.networks where !isMapped || network.mode == "none" {
        labels.formUnion(network.ports.map { $0.label })
      }
    }
    return labels
  }

  /// The `network_mode` of a container, which is empty if it names none. Nil for a task that is not a container.
  private static func networkMode(of task: JobTask) -> String? {
    guard ["docker", "podman"].contains(task.driver) else { return nil }
    guard case .map(let config) = DriverValue(task.config), case .text(let mode)? = config["network_mode"] else {
      return ""
    }
    return mode
  }

  private func allows(_ mode: String) -> Bool {
    !disabledModes.contains(mode) && (enabledModes.isEmpty || enabledModes.contains(mode))
  }

  /// A group without a block has the mode `host`, in which a container gets the engine's bridge.
  private func refusal(ofDefault group: JobGroup, _ config: NameMap<DriverValue>, isContainer: Bool) -> String? {
    guard group.networks.isEmpty, [nil, .null, .text("")].contains(config["network_mode"]) else { return nil }
    if allows("host") || (isContainer && allows("bridge")) { return nil }
    return "a group without a network block has the mode \"host\"; add a block with a mode that is allowed"
  }

  /// Why the `config` of a container could give it a network that is not allowed, with a remedy; nil if it cannot.
  func refusal(ofConfig config: NameMap<DriverValue>, driver: String) -> String? {
    // The client interpolates keys and values, so one that contains a variable can evaluate to anything.
    let isTemplate = { (text: String) in text.utf8.contains(UInt8(ascii: "{")) }
    if let key = config.names.first(where: isTemplate) {
      return "the key \(key.quoted) of its config could stand for network_mode; write the key out"
    }
    guard let value = config["network_mode"], value != .null, value != .text("") else { return nil }
    guard case .text(let mode) = value else { return "its network_mode must be a string" }
    // The other container is either a task that is checked separately, or one that the client's operator has allowed.
    if mode == "none" || mode.utf8.starts(with: "container:".utf8) { return nil }
    // The client turns this into `container:`, with a task of the same allocation.
    if driver == "podman", mode.hasPrefix("task:") { return nil }
    if isTemplate(mode) { return "its network_mode has a variable, which could stand for any mode; write the mode out" }
    // The engine also finds a network by the beginning of its ID, which the servers do not know.
    if mode.allSatisfy(\.isHexDigit), !enabledModes.contains(mode) {
      return "its network_mode \(mode.quoted) could be the ID of any network; use the network's name, or list this one "
        + "in enabled_network_modes"
    }
    let effectiveMode = mode == "default" ? "bridge" : mode
    return allows(effectiveMode)
      ? nil : "its network_mode \(mode.quoted) counts as the mode \(effectiveMode.quoted); remove that key"
  }
}

extension NamespaceCapabilities {
  /// One error for each driver, network or check of the job that its namespace does not allow.
  func allViolations(by job: JobDefinition) -> [String] {
    let namespace = job.key.namespace
    return violations(to: job, in: namespace) + violations(byContainersOf: job, in: namespace)
      + violations(byTasksOf: job, in: namespace)
  }

  /// On nomadd's clients `docker` and `podman` use the same container engine. So disabling one disables the other,
  /// unless the namespace lists the drivers that it enables.
  func violations(byContainersOf job: JobDefinition, in namespace: String) -> [String] {
    let used = Set(job.groups.flatMap(\.tasks).map(\.driver)).subtracting(disabledDrivers)
    return [("docker", "podman"), ("podman", "docker")].compactMap { driver, other -> String? in
      guard enabledDrivers.isEmpty, used.contains(driver), disabledDrivers.contains(other) else { return nil }
      return "used task driver \(driver.quoted) is not allowed in namespace \(namespace.quoted), which disables "
        + "\(other.quoted): both use the same engine; to allow only one, name it in enabled_task_drivers"
    }
  }
}
