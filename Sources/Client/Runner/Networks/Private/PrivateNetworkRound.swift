import Base
import Client
import Mesh
import Workload

/// What a round looks at, beside what has changed in its input.
struct NetworkChecks: OptionSet, Sendable {
  let rawValue: UInt8

  /// What the kernel does not announce: the sockets of tasks, and the paths to peers. It comes at a steady pace.
  static let tick = NetworkChecks(rawValue: 1)
  /// Links, addresses and routes.
  static let devices = NetworkChecks(rawValue: 2)
  /// The rules that let the network pass the host's own firewall.
  static let passes = NetworkChecks(rawValue: 4)
  /// WireGuard's own settings.
  static let peers = NetworkChecks(rawValue: 8)
}

/// One comparison of the host's rules and bridge with what the tasks need. It blocks, and carries its memory to the
/// next one. With no checks due, it only loads the table if that differs.
struct PrivateNetworkRound: Sendable {
  struct Input: Sendable {
    var saved: SavedNetwork
    var node: PrivateNetworkShell.Node
    /// The tasks that are about to start, whose ports must be closed first.
    var starting: [TaskSpecification]
    /// The processes of the running tasks on the host's network, by the names of their leases.
    var onHost: [String: TaskProcesses]
    var due: NetworkChecks
    var services = ServiceRound.Input()
    /// The tasks with `sidecarPorts` that were found running since the last round.
    var recovered: [TaskSpecification] = []
  }

  let host: PrivateHost
  let path: String
  /// The ports at which the agent serves tasks, besides DNS.
  let agentPorts: [Int]
  private(set) var key = TunnelKey()
  /// The ports of `Input.starting`, by the names of their leases.
  private(set) var newPorts: [String: TaskLeases.Ports] = [:]
  /// Why no task may start: it would have no network, or an open one.
  private(set) var failure: NetworkFault?
  /// What else is wrong.
  var fault: NetworkFault? { services.fault ?? rules.fault ?? saveFault }
  /// How to open the public ports of tasks on the host's network, if the host's own firewall blocks any.
  private(set) var advice: NetworkFault?
  var services = ServiceRound()
  private(set) var sidecars = SidecarRound()

  private var rules = LoadedFirewall()
  /// The subnet for which the last round has succeeded.
  private var built: PrivateNetwork.Subnet?
  private var stored: SavedNetwork?
  private var written: [UInt8] = []
  private var saveFault: NetworkFault?
  private var listening = ListeningPorts()

  init(_ host: PrivateHost, path: String, agentPorts: [Int]) {
    self.host = host
    self.path = path
    self.agentPorts = agentPorts
  }

  mutating func perform(_ input: Input) {
    var saved = input.saved
    let owner = input.node.keyOwner
    if saved.key.owner != owner { saved.key = TunnelKey.generate(for: owner) ?? TunnelKey() }
    key = saved.key
    newPorts = [:]
    failure = nil
    for task in input.recovered + input.starting { sidecars.add(task) }
    if let subnet = saved.subnet(ofNode: input.node.id, in: host.network) {
      let due = built.take() == subnet && input.starting.isEmpty ? input.due : [.tick, .devices, .passes]
      if due.contains(.tick) { findListeningPorts(of: input.onHost) }
      var firewall = firewall(for: subnet, &saved.leases, input)
      firewall.services = services.rules(input.services, &saved, in: host.network, subnet, agentPorts: agentPorts)
      do throws(TaskFailure) {
        try rules.load(firewall)
        if due.contains(.passes) { rules.pass(host) }
        if due.contains(.tick) { try host.enableForwarding() }
        if due.contains(.devices) { try host.makeBridge(for: subnet) }
        try services.handleLoaded(checksDevices: due.contains(.devices))
        if let plan = services.loaded { sidecars.follow(plan) }
        built = subnet
      } catch {
        failure = NetworkFault(.hostError, error.text)
      }
      advice = adviceOnPublicPorts(saved.leases)
    }
    if saved != stored || saveFault != nil { store(saved) }
  }

  private mutating func store(_ saved: SavedNetwork) {
    // Not every difference is one in the file.
    let bytes = saved.packed
    if bytes == written || FileBytes.replaceAtomically(path, with: bytes) {
      (stored, written, saveFault) = (saved, bytes, nil)
    } else {
      saveFault = NetworkFault(.cannotSave, TaskDirectory.failure("write \(path)").text)
    }
  }

  private mutating func firewall(for subnet: PrivateNetwork.Subnet, _ leases: inout TaskLeases, _ input: Input)
    -> PrivateFirewall
  {
    let listeners = input.starting.isEmpty ? [] : PortHolder.listeners().map(\.address)
    for task in input.starting {
      let ports = TaskLeases.Ports(
        task.ports + task.ownPorts, usesHostNetwork: task.usesHostNetwork, node: subnet.node, listeners: listeners)
      newPorts[task.id.leaseName] = ports
      leases.begin(task.id.leaseName, with: ports)
    }
    var firewall = PrivateFirewall(host.network, subnet)
    firewall.admitted.formUnion((agentPorts + leases.ports.flatMap(\.admitted)).flatMap(HostPort.both))
    firewall.hidden.formUnion(leases.ports.flatMap(\.hidden).flatMap(HostPort.both))
    firewall.published = Set(leases.ports.flatMap(\.published).compactMap { SocketAddress($0) })
    for (name, ports) in listening.ports where input.onHost[name] != nil {
      firewall.admitted.formUnion(ports)
      firewall.hidden.formUnion(ports.subtracting(leases.ports(of: name)?.exposed.flatMap(HostPort.both) ?? []))
    }
    return firewall
  }

  private mutating func findListeningPorts(of tasks: [String: TaskProcesses]) {
    var sockets = ListeningPorts.Sockets()
    for transport in HostPort.Transport.allCases where !tasks.isEmpty {
      for listener in PortHolder.listeners(of: transport) where !listener.address.host.isLoopback {
        // The agent's own name server must not keep port 53 of a task open.
        if listener.address.port == 53, host.network.contains(listener.address.host) { continue }
        sockets[listener.file] = HostPort(Int(listener.address.port), transport)
      }
    }
    listening.update(sockets, tasks: Set(tasks.keys)) {
      var files: [String: Set<String>] = [:]
      for usage in TaskUsage.measure(tasks.map { ($0.key, $0.value) }) {
        files[usage.task] = Set(usage.processes.flatMap { PortHolder.openFiles(of: $0.id) })
      }
      return files
    }
  }

  private func adviceOnPublicPorts(_ leases: TaskLeases) -> NetworkFault? {
    guard let own = rules.own else { return nil }
    let tasks = listening.ports.compactMap { name, ports in
      leases.ports(of: name).map { (lease: $0, ports: ports.intersection($0.exposed.flatMap(HostPort.both))) }
    }
    let blocked = tasks.flatMap { own.overlooked($0.ports, hasPublicAddress: $0.lease.hasPublicAddress) }
    return own.advice(toOpen: Set(blocked))
  }
}

extension TaskID {
  var leaseName: String { "\(allocation)/\(task)" }
}

extension TaskSpecification {
  private var networkMode: String { (try? config["network_mode"]?.text("network_mode")) ?? "" }

  /// The job whose services the task's short names mean. For the run of a schedule, that is the parent.
  var namingJob: JobKey {
    let id: String = labels["job_id"] ?? ""
    let parent: String = labels["parent_job_id"] ?? ""
    let isRun: Bool = id.hasPrefix(GroupSchedule.runPrefix(job: parent, group: labels["task_group_name"] ?? ""))
    return JobKey(namespace: labels["namespace"] ?? "", id: isRun && !parent.isEmpty ? parent : id)
  }

  /// The address is empty unless the task is in the network of its group.
  var identity: TaskLeases.Identity {
    var identity = TaskLeases.Identity()
    identity.address = needsPrivateAddress || usesHostNetwork ? "" : network?.address ?? ""
    identity.job = namingJob
    identity.owner = identity.job
    if let parent = labels["parent_job_id"], !parent.isEmpty { identity.owner.id = parent }
    identity.runsOnce = runsOnce
    return identity
  }

  var usesHostNetwork: Bool { DriverCapabilities(of: driver).runsOnHost ? network == nil : networkMode == "host" }

  /// Whether the task is a container that would otherwise be on its engine's default bridge.
  var needsPrivateAddress: Bool {
    !DriverCapabilities(of: driver).runsOnHost
      && (networkMode.isEmpty ? network == nil : ["default", "bridge"].contains(networkMode))
  }
}
