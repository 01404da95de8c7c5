import Base
import Client
import Mesh
import Workload

/// One comparison of the host with what the private network needs. It blocks, and carries its memory to the next one.
struct PrivateNetworkRound: Sendable {
  struct Input: Sendable {
    var saved: SavedNetwork
    var node: PrivateNetworkShell.Node
    /// The tasks that are about to start, whose ports must be closed first.
    var starting: [TaskSpecification]
    /// The processes of the running tasks on the host's network, by the names of their leases.
    var onHost: [String: TaskProcesses]
    var probes: Bool
  }

  let host: PrivateHost
  let path: String
  /// The ports at which the agent serves tasks, besides DNS.
  let agentPorts: [Int]
  private(set) var key = TunnelKey()
  private(set) var peers = TunnelPeers()
  /// The ports of `Input.starting`, by the names of their leases.
  private(set) var newPorts: [String: TaskLeases.Ports] = [:]
  /// Why no task may start: it would have no network, or an open one.
  private(set) var failure: String?
  /// What else is wrong.
  private(set) var fault: String?

  private var endpoints: [String] = []
  private var socket: EchoSocket?
  private var written: [UInt8] = []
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
    fault = nil
    if let subnet = saved.subnet(ofNode: input.node.id, in: host.network) {
      var ruleset = ""
      do throws(TaskFailure) {
        let firewall = firewall(for: subnet, &saved.leases, input)
        ruleset = try HostNetwork.inetRuleset()
        fault = try host.apply(firewall, to: ruleset)
        try host.makeBridge(for: subnet)
      } catch {
        failure = error.text
      }
      // This goes on after a failure, so that a banned node is still removed.
      do throws(TaskFailure) { try connect(subnet, input) } catch { fault = error.text }
      // The overview would take any fault for the cause of a broken path.
      if fault == nil, !peers.hasBrokenPath { fault = adviceOnPublicPorts(saved.leases, ruleset) }
    }
    let bytes = saved.packed
    if bytes == written || FileBytes.replaceAtomically(path, with: bytes) {
      written = bytes
    } else if fault == nil {
      fault = TaskDirectory.failure("write \(path)").text + "; make room, or a reboot will need the servers"
    }
  }

  private mutating func connect(_ subnet: PrivateNetwork.Subnet, _ input: Input) throws(TaskFailure) {
    let members = key.secret.isEmpty ? [] : input.saved.members
    peers.follow(members, in: host.network, own: subnet, hasMoved: endpoints != input.node.endpoints)
    endpoints = input.node.endpoints
    guard !peers.isEmpty else {
      try host.removeTunnel()
      guard key.secret.isEmpty, input.saved.members.count > 1 else { return }
      throw TaskFailure(.setup, "the tunnel needs the program wg; install wireguard-tools")
    }
    let device = try host.makeTunnel(for: subnet, key: key, peers: &peers)
    if socket?.address != subnet.node { socket = try EchoSocket(from: subnet.node) }
    guard input.probes, let socket else { return }
    peers.probe(replies: socket.takeReplies(), device).forEach(socket.send)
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
    findListeningPorts(of: input.onHost)
    for (name, ports) in listening.ports {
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

  /// How to open the public ports of tasks on the host's network, if the host's own firewall blocks any.
  private func adviceOnPublicPorts(_ leases: TaskLeases, _ ruleset: String) -> String? {
    let tasks = listening.ports.compactMap { name, ports in
      leases.ports(of: name).map { (lease: $0, ports: ports.intersection($0.exposed.flatMap(HostPort.both))) }
    }
    guard tasks.contains(where: { !$0.ports.isEmpty }), let own = PrivateHost.ownFirewall(ruleset) else { return nil }
    let blocked = tasks.flatMap { own.overlooked($0.ports, hasPublicAddress: $0.lease.hasPublicAddress) }
    return own.advice(toOpen: Set(blocked))
  }
}

extension TaskID {
  var leaseName: String { "\(allocation)/\(task)" }
}

extension TaskSpecification {
  private var networkMode: String { (try? config["network_mode"]?.text("network_mode")) ?? "" }

  var usesHostNetwork: Bool { DriverCapabilities(of: driver).runsOnHost ? network == nil : networkMode == "host" }

  /// Whether the task is a container that would otherwise be on its engine's default bridge.
  var needsPrivateAddress: Bool {
    !DriverCapabilities(of: driver).runsOnHost
      && (networkMode.isEmpty ? network == nil : ["default", "bridge"].contains(networkMode))
  }
}
