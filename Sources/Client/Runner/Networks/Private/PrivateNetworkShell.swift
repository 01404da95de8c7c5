import Base
import Client
import Discovery
import Glibc
import Mesh
import Reactor
import Wire
import Workload

/// Keeps this node's part of the private network in order, when its tasks or members change, when the kernel announces
/// a change, and every few seconds. No packet passes through the agent.
///
/// One `PrivateNetworkRound` runs at a time, and hands on to one `TunnelRound`. The next does not wait for that.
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
  /// Whether the client has lost its servers. The tunnel may then be the first to learn where they have moved.
  public var seeksServers: () -> Bool = { false }
  /// The IDs of the nodes that do not answer this one through the tunnel. It needs no server, and is current within
  /// seconds. Their tasks may still run, so it is a reason to prefer others, and not to end connections.
  public var unreachedNodes: Set<String> { watch.unreached }
  /// The IDs of the nodes that are worth a probe each second. Only these can be among `unreachedNodes`.
  public var nodesToWatch: () -> Set<String> = { [] }
  /// Called when the host's firewall may have changed.
  var compareOtherRules: () -> Void = {}
  /// Receives after each round why no task can start, if that is so.
  var reportFailure: (NetworkFault?) -> Void = { _ in }
  /// Why the engine's containers are cut off.
  var engineFault: NetworkFault? { didSet { if engineFault != oldValue { beginRound() } } }
  /// Receives what the name server may answer after each round, before the round's tasks start.
  public var serve: (PrivateNames) -> Void = { _ in }
  var warn: (String) -> Void = { _ in }
  var tasks: () -> [TaskID: TaskProcesses?] = { [:] }
  var directLinks: DirectLinks? { didSet { directLinks?.isPeer = { [unowned self] in isPeer($0) } } }

  private let loop: Loop
  private var round: PrivateNetworkRound
  private var saved: SavedNetwork
  private var node: Node?
  private var services = ServiceRound.Input()
  /// Whether a server has sent the catalog in this run.
  private var hasCatalog = false
  private var waiting: [(task: TaskSpecification, resume: (Result<IPAddress?, TaskFailure>) -> Void)] = []
  private var recovered: [TaskSpecification] = []
  /// The connections that were aborted while their instances' nodes did not answer, by the IDs of those nodes.
  private var missedResets: [String: [FlowSweep.Flow]] = [:]
  private var tunnel: TunnelRound
  /// Nil until the rules have had their first round, which must come before the tunnel.
  private var tunnelInput: TunnelRound.Input?
  private let changes: NetworkChanges
  private let watch: PeerWatch
  private var timer: DelayedCall?, replyTimer: DelayedCall?
  private var ticks = 0
  private var due: NetworkChecks = [], tunnelDue: NetworkChecks = []
  private var isRunning = false, isStale = false, isTunnelRunning = false, isClosed = false

  private static let interval = Interval.seconds(5)
  /// After so many intervals, the devices and WireGuard are compared without a known cause.
  private static let ticksPerComparison = 6
  /// When a probe's reply is this late, WireGuard is compared at once.
  private static let replyTimeout = Interval.milliseconds(750)

  /// For each node; each takes a socket for a moment.
  private static let missedResetsMax = 1024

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
    tunnel = TunnelRound(PrivateHost(network))
    changes = NetworkChanges(on: loop)
    watch = PeerWatch(on: loop)
    watch.changed = { [weak self] in self?.beginRound() }
    changes.changed = { [weak self] in self?.beginRound(.passes) }
    scheduleTick()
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

  /// Takes the whole catalog, and the addresses of the servers.
  public func setCatalog(_ shards: [CatalogShard], servers: [IPAddress]) {
    services.catalog = (shards, servers)
    hasCatalog = true
    beginRound()
  }

  /// Calls `resume` once the task's ports are closed to strangers, with an address if it needs one.
  func admit(_ task: TaskSpecification, resume: @escaping (Result<IPAddress?, TaskFailure>) -> Void) {
    prepareNamespace(of: task, processes: nil) { [self] in
      waiting.append((task, resume))
      beginRound()
    }
  }

  /// Call it when a task has started or was found running. Only then does a container's namespace exist.
  func handleRunning(_ task: TaskSpecification, processes: TaskProcesses?) {
    prepareNamespace(of: task, processes: processes) {}
  }

  private func prepareNamespace(of task: TaskSpecification, processes: TaskProcesses?, then: @escaping () -> Void) {
    let group = task.needsPrivateAddress ? nil : task.network
    let address = group?.address ?? saved.leases.identities.first { $0.task == task.id.leaseName }?.identity.address
    guard let subnet, let address, IPAddress(address).map(subnet.contains) == true else { return then() }
    loop.submitWork(in: .host) { () -> String? in
      guard let namespace = group.map({ TaskNamespace(path: $0.path) }) ?? processes.flatMap(TaskNamespace.of) else {
        return nil
      }
      do throws(TaskFailure) {
        if group == nil { try namespace.allowHairpin() }
        try namespace.redirectNames(from: address, to: group == nil ? subnet.container(1) : subnet.node)
        return nil
      } catch {
        // A short task may have ended meanwhile.
        return NetworkNamespace.exists(namespace.path) ? error.text : nil
      }
    } completion: { [self] (failure: String?) in
      guard !isClosed else { return }
      if let failure { warn("\(task.id.leaseName) may not reach 127.0.0.11, or itself by name: \(failure)") }
      then()
    }
  }

  /// Gives a running task its lease again, if that was lost.
  func recover(_ task: TaskSpecification) {
    if task.sidecarPorts != nil { recovered.append(task) }
    guard let subnet else { return }
    defer {
      saved.leases.identify(task.id.leaseName, as: task.identity, in: subnet, isRecovered: true)
      beginRound()
    }
    guard saved.leases.ports(of: task.id.leaseName) == nil else { return }
    let ports = TaskLeases.Ports(
      task.usesHostNetwork ? task.ports.filter { $0.hostIP != "\(subnet.node)" } : task.ports,
      usesHostNetwork: task.usesHostNetwork, node: subnet.node, listeners: [])
    saved.leases.begin(task.id.leaseName, with: ports)
  }

  /// A download can begin before the catalog has arrived. Any job outside `default` may then be a tenant's.
  func downloadRights(of job: JobKey) -> (reach: Reach, isTenant: Bool) {
    let isTenant = saved.directory?.isTenant(job.namespace) ?? (job.namespace != "default")
    return (saved.directory?.reach(of: job) ?? Reach(allowed: [], isTenant: isTenant), isTenant)
  }

  func isTenant(_ namespace: String) -> Bool { saved.directory?.isTenant(namespace) == true }

  func lack(of job: JobKey, toCheck target: SocketAddress) -> NetworkPrivilege? {
    guard let directory = saved.directory else { return MetadataService.contains(target.host) ? .metadata : nil }
    let tasks = isTenant(job.namespace) ? saved.leases.identities.map(\.identity) : []
    return directory.lack(of: job, toCheck: target, in: round.host.network, tasks: tasks)
  }

  func lack(of job: JobKey, toPullFrom address: IPAddress) -> NetworkPrivilege? {
    saved.directory?.lack(of: job, toPullFrom: address, in: round.host.network)
  }

  func release(_ id: TaskID, hasFailed: Bool) {
    saved.leases.end(id.leaseName, hasFailed: hasFailed)
    // A failed start changes nothing in the catalog, and the rules would go on leading to its address.
    if hasFailed { beginRound() }
  }

  func close() {
    isClosed = true
    timer?.cancel()
    replyTimer?.cancel()
    changes.close()
    directLinks?.close()
    watch.close()
  }

  private var subnet: PrivateNetwork.Subnet? { node.flatMap { saved.subnet(ofNode: $0.id, in: round.host.network) } }

  private func isPeer(_ address: IPAddress) -> Bool {
    address != subnet?.node && saved.members.contains { round.host.network.subnet($0.subnet)?.node == address }
  }

  private func scheduleTick() {
    timer = DelayedCall(on: loop, after: Self.interval) { [weak self] in
      guard let self else { return }
      saved.leases.age(running: Set(tasks().keys.map(\.leaseName)))
      ticks = (ticks + 1) % Self.ticksPerComparison
      if ticks == 0 { due.formUnion([.devices, .peers]) }
      if seeksServers() { due.insert(.peers) }
      beginRound([.tick, .passes])
      scheduleTick()
    }
  }

  private func beginRound(_ checks: NetworkChecks = []) {
    due.formUnion(checks)
    if !checks.isEmpty, changes.takeDeviceChange() { due.insert(.devices) }
    isStale = true
    guard !isRunning, !isClosed, let node else { return }
    let subnet = subnet
    // Tasks wait for the tunnel's first round, so that they reach other nodes from their start.
    // Without the catalog, a new node cannot know whether they must be closed.
    let admitted =
      subnet == nil || (saved.directory == nil && !hasCatalog) || subnet != tunnel.input?.subnet ? [] : waiting
    waiting.removeFirst(admitted.count)
    var onHost: [String: TaskProcesses] = [:]
    for (id, processes) in tasks() where saved.leases.ports(of: id.leaseName)?.usesHostNetwork == true {
      onHost[id.leaseName] = processes
    }
    // Addresses are taken before the round, which stores them.
    let addresses = admitted.map { task, _ -> IPAddress? in
      guard let subnet, !task.usesHostNetwork else { return nil }
      saved.leases.begin(task.id.leaseName, with: TaskLeases.Ports())
      let number = task.needsPrivateAddress ? saved.leases.addressNumber(of: task.id.leaseName) : nil
      saved.leases.identify(task.id.leaseName, as: task.identity, in: subnet, isRecovered: false)
      return number.map(subnet.container)
    }
    services.unreached = unreachedNodes
    services.distances = watch.distances
    let input = PrivateNetworkRound.Input(
      saved: saved, node: node, starting: admitted.map(\.task), onHost: onHost, due: due, services: services,
      recovered: exchange(&recovered, with: []))
    if subnet != nil { services.catalog = nil }
    isRunning = true
    isStale = false
    due = []
    loop.submitWork(in: .host) { [round] () -> PrivateNetworkRound in
      var round = round
      round.perform(input)
      return round
    } completion: { [self] (finished: PrivateNetworkRound) in
      guard !isClosed else { return }
      for (path, text) in finished.sidecars.failures where round.sidecars.failures[path] == nil {
        warn("\(path): \(text)")
      }
      round = finished
      saved.key = round.key
      finishServices()
      for (name, ports) in round.newPorts { saved.leases.begin(name, with: ports) }
      // The tunnel goes on after a failure, so that a banned node is still removed.
      tunnelInput = subnet.map {
        TunnelRound.Input(subnet: $0, key: round.key, members: input.saved.members, endpoints: node.endpoints)
      }
      beginTunnelRound(input.due.subtracting(.passes))
      if input.due.contains(.passes), round.failure == nil { compareOtherRules() }
      publish()
      for ((task, resume), address) in zip(admitted, addresses) {
        let isFull = task.needsPrivateAddress && address == nil
        let fault = round.failure ?? (task.usesHostNetwork ? nil : round.services.fault)
        let reason =
          fault?.description ?? (isFull ? "all 253 addresses for containers are in use; add a node" : nil)
          ?? task.network.flatMap { round.sidecars.failures[$0.path] }
        resume(
          reason.map { .failure(TaskFailure(.setup, "private network: \($0)", isFinal: false)) } ?? .success(address))
      }
      isRunning = false
      if isStale { beginRound() }
    }
  }

  private func finishServices() {
    saved.directory = round.services.directory ?? saved.directory
    if var names = round.services.names {
      names.isFollowing = round.failure == nil && hasCatalog
      names.unreached = unreachedNodes
      serve(names)
    }
    repeatMissedResets()
    guard let sweep = round.services.sweep.take() else { return }
    loop.submitWork(in: .host) { [tasks = tasksByAddress] in
      sweep.perform(tasks: tasks)
    } completion: { [self] (outcome: (aborted: [FlowSweep.Flow], failure: TaskFailure?)) in
      guard !isClosed else { return }
      if let failure = outcome.failure {
        warn("cannot reset the connections of an instance that is gone: \(failure.text)")
      }
      for member in saved.members where sweep.unreached.contains(member.nodeID) {
        let subnet = round.host.network.subnet(member.subnet)
        let all =
          missedResets[member.nodeID, default: []] + outcome.aborted.filter { subnet?.contains($0.target) == true }
        missedResets[member.nodeID] = all.isEmpty ? nil : all.suffix(Self.missedResetsMax)
      }
    }
  }

  private func repeatMissedResets() {
    for (node, all) in missedResets where !unreachedNodes.contains(node) {
      missedResets[node] = nil
      // An instance that was given up meanwhile is stopped when its node returns.
      let flows = all.filter { round.services.loaded?.hasTask(at: $0.target) == true }
      loop.submitWork(in: .host) { [tasks = tasksByAddress] in
        FlowSweep.repeatResets(of: flows, tasks: tasks)
      } completion: { (_: Void) in
      }
    }
  }

  private var tasksByAddress: [String: TaskProcesses] {
    let running = Dictionary(tasks().compactMap { id, processes in processes.map { (id.leaseName, $0) } }) { $1 }
    var result: [String: TaskProcesses] = [:]
    for (task, identity) in saved.leases.identities where running[task] != nil {
      result[identity.address] = running[task]
    }
    return result
  }

  private func beginTunnelRound(_ checks: NetworkChecks = []) {
    tunnelDue.formUnion(checks)
    guard !isTunnelRunning, let input = tunnelInput, input != tunnel.input || !tunnelDue.isEmpty else { return }
    let due = tunnelDue
    tunnelDue = []
    isTunnelRunning = true
    let containers = tasksByAddress.sorted { $0.key < $1.key }.compactMap { text, processes in
      IPAddress(text).flatMap { input.subnet.isContainer($0) ? ($0, processes) : nil }
    }
    loop.submitWork(in: .host) { [tunnel] () -> TunnelRound in
      var tunnel = tunnel
      tunnel.perform(input, due)
      if due.contains(.tick) { tunnel.containers.probe(from: containers, to: tunnel.peers.answering) }
      return tunnel
    } completion: { [self] (finished: TunnelRound) in
      guard !isClosed else { return }
      tunnel = finished
      isTunnelRunning = false
      if due.contains(.tick), !tunnel.peers.isEmpty, tunnel.fault == nil { awaitReplies() }
      if due.contains(.tick) {
        let wanted = nodesToWatch()
        watch.follow(input.members.filter { wanted.contains($0.nodeID) }, in: round.host.network, own: input.subnet)
      }
      publish()
      if !waiting.isEmpty { beginRound() }
      beginTunnelRound()
    }
  }

  private func awaitReplies() {
    replyTimer?.cancel()
    replyTimer = DelayedCall(on: loop, after: Self.replyTimeout) { [weak self] in
      guard let self, !isTunnelRunning, tunnel.missesReply() else { return }
      beginTunnelRound(.peers)
    }
  }

  /// A new node takes no work until it has its bridge and its rules, and has tried to make its tunnel.
  private func publish() {
    let subnet = tunnelInput?.subnet
    guard let node, subnet == nil || subnet == tunnel.input?.subnet else { return }
    reportFailure(round.failure ?? round.services.fault)
    directLinks?.address = subnet?.node
    report(round.failure == nil ? subnet : nil, attributes(of: node, in: subnet))
  }

  private func attributes(of node: Node, in subnet: PrivateNetwork.Subnet?) -> [NodeAttribute] {
    typealias Attribute = PrivateNetwork.Attribute
    let own: [NodeAttribute] = [
      NodeAttribute(Attribute.subnet, subnet?.description ?? ""), NodeAttribute(Attribute.key, saved.key.publicKey),
      NodeAttribute(Attribute.endpoints, node.endpoints.joined(separator: ",")),
    ]
    // The overview would take the advice for the cause of a broken path.
    let advice = tunnel.peers.hasBrokenPath ? nil : round.advice
    let faults = [round.failure, engineFault, tunnel.fault, round.fault, tunnel.containers.fault, advice]
    let fault = faults.compactMap(\.self).first
    return own.filter { !$0.value.isEmpty } + round.services.attributes + (fault?.attributes ?? [])
      + tunnel.peers.attributes
  }
}
