import Base
import Client
import Glibc
import Mesh
import Reactor
import Wire
import Workload

/// Keeps this node's part of the private network in order, with one `PrivateNetworkRound` at a time: whenever something
/// changes, and every few seconds. No packet passes through the agent.
public final class PrivateNetworkShell {
  /// What the network needs to know about the client.
  public struct Node: Equatable, Sendable {
    let id: String
    let keyOwner: String
    let endpoints: [String]

    /// The tunnel gets a new key when `keyOwner` changes. `addresses` are the host's, the best first.
    public init(id: String, keyOwner: String, addresses: [IPAddress]) {
      self.id = id
      self.keyOwner = keyOwner
      endpoints = addresses.map { "\(SocketAddress($0, port: PrivateNetwork.tunnelPort))" }
    }
  }

  /// Receives the node's subnet, if tasks can use it, and its attributes after each round.
  public var report: (PrivateNetwork.Subnet?, [NodeAttribute]) -> Void = { _, _ in }
  var tasks: () -> [TaskID: TaskProcesses?] = { [:] }

  private let loop: Loop
  private var round: PrivateNetworkRound
  private var saved: SavedNetwork
  private var node: Node?
  private var waiting: [(task: TaskSpecification, resume: (Result<IPAddress?, TaskFailure>) -> Void)] = []
  private var timer: DelayedCall?
  private var isRunning = false, isStale = false, isProbeDue = false, isClosed = false

  private static let interval = Interval.seconds(5)

  /// Nil without a private network. If the last run had another one, this first removes that, and blocks meanwhile.
  init?(_ settings: RunnerSettings, on loop: Loop) throws(TaskFailure) {
    let path = SavedNetwork.path(in: settings.records)
    var saved = SavedNetwork(records: settings.records)
    if let former = PrivateNetwork(saved.range), former != settings.network.privateNetwork {
      if PrivateHost.unavailableReason == nil, PrivateHost.claim() { try PrivateHost(former).leave() }
      unsafe unlink(path)
    }
    guard let network = settings.network.privateNetwork else { return nil }
    saved.range = network.description
    self.saved = saved
    self.loop = loop
    round = PrivateNetworkRound(PrivateHost(network), path: path, agentPorts: settings.network.agentPorts)
    scheduleProbe()
  }

  /// Nothing happens before the first call.
  public func setNode(_ node: Node) {
    guard node != self.node else { return }
    let isRestart = self.node == nil && saved.key.owner == node.keyOwner
    self.node = node
    // The first registration does not wait for a round. Without the key in it, the other nodes would drop this one, and
    // without the subnet, servers that have forgotten the node would give it another.
    if isRestart { report(subnet, attributes(of: node, in: subnet)) }
    beginRound()
  }

  /// Takes the servers' list.
  public func setMembers(_ members: [PrivateNetwork.Member]) {
    guard members != saved.members else { return }
    saved.members = members
    beginRound()
  }

  /// Calls `resume` once the task's ports are closed to strangers, with an address if it needs one.
  func admit(_ task: TaskSpecification, resume: @escaping (Result<IPAddress?, TaskFailure>) -> Void) {
    waiting.append((task, resume))
    beginRound()
  }

  /// Gives a running task its lease again, if that was lost.
  func recover(_ task: TaskSpecification) {
    guard saved.leases.ports(of: task.id.leaseName) == nil, let subnet else { return }
    let ports = TaskLeases.Ports(
      task.usesHostNetwork ? task.ports.filter { $0.hostIP != "\(subnet.node)" } : task.ports,
      usesHostNetwork: task.usesHostNetwork, node: subnet.node, listeners: [])
    saved.leases.begin(task.id.leaseName, with: ports)
  }

  func release(_ id: TaskID, hasFailed: Bool) { saved.leases.end(id.leaseName, hasFailed: hasFailed) }

  func close() {
    isClosed = true
    timer?.cancel()
  }

  private var subnet: PrivateNetwork.Subnet? { node.flatMap { saved.subnet(ofNode: $0.id, in: round.host.network) } }

  private func scheduleProbe() {
    timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in
      guard let self else { return }
      saved.leases.age(running: Set(tasks().keys.map(\.leaseName)))
      isProbeDue = true
      beginRound()
      scheduleProbe()
    }
  }

  private func beginRound() {
    isStale = true
    guard !isRunning, !isClosed, let node else { return }
    let subnet = subnet
    let admitted = subnet == nil ? [] : waiting
    waiting.removeFirst(admitted.count)
    var onHost: [String: TaskProcesses] = [:]
    for (id, processes) in tasks() where saved.leases.ports(of: id.leaseName)?.usesHostNetwork == true {
      onHost[id.leaseName] = processes
    }
    // Addresses are taken before the round, which stores them.
    let addresses = admitted.map { task, _ -> IPAddress? in
      guard task.needsPrivateAddress else { return nil }
      saved.leases.begin(task.id.leaseName, with: TaskLeases.Ports())
      return saved.leases.addressNumber(of: task.id.leaseName).flatMap { subnet?.container($0) }
    }
    let input = PrivateNetworkRound.Input(
      saved: saved, node: node, starting: admitted.map(\.task), onHost: onHost, probes: isProbeDue)
    isRunning = true
    isStale = false
    isProbeDue = false
    loop.submitWork(in: .host) { [round] () -> PrivateNetworkRound in
      var round = round
      round.perform(input)
      return round
    } completion: { [self] (finished: PrivateNetworkRound) in
      guard !isClosed else { return }
      round = finished
      saved.key = round.key
      for (name, ports) in round.newPorts { saved.leases.begin(name, with: ports) }
      // A new node takes no work until it has its bridge and its rules.
      report(round.failure == nil ? subnet : nil, attributes(of: node, in: subnet))
      for ((task, resume), address) in zip(admitted, addresses) {
        let isFull = task.needsPrivateAddress && address == nil
        let reason = round.failure ?? (isFull ? "all 253 addresses for containers are in use; add a node" : nil)
        resume(
          reason.map { .failure(TaskFailure(.setup, "private network: \($0)", isFinal: false)) } ?? .success(address))
      }
      isRunning = false
      if isStale { beginRound() }
    }
  }

  private func attributes(of node: Node, in subnet: PrivateNetwork.Subnet?) -> [NodeAttribute] {
    typealias Attribute = PrivateNetwork.Attribute
    let own: [NodeAttribute] = [
      NodeAttribute(Attribute.subnet, subnet?.description ?? ""), NodeAttribute(Attribute.key, saved.key.publicKey),
      NodeAttribute(Attribute.endpoints, node.endpoints.joined(separator: ",")),
      NodeAttribute(Attribute.fault, round.failure ?? round.fault ?? ""),
    ]
    return own.filter { !$0.value.isEmpty } + round.peers.attributes
  }
}
