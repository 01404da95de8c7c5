import Agent
import Base
import Client
import Configuration
import Discovery
import Mesh
import Reactor
import Region
import Runner
import Server
import State
import Wire
import Workload

/// Connects the runner's private network with the agent: hands it the members from the catalog's feed, and puts what
/// the network reports into the node's registration. While the feed does not list this node, a blocking query gets
/// the members or the reason.
final class PrivateNetworkLink {
  private unowned let shell: AgentShell
  private let network: PrivateNetworkShell
  private var membersRevision: UInt64?
  private var call: LocalCallID?
  private var index: UInt64 = 0
  /// When the next query is due, or the running one is given up; nil while the feed serves.
  private(set) var deadline: Instant? = .start
  private var catalogRevision: UInt64?
  private var catalogAllowedAt = Instant.start
  /// The leader at the time of the last query.
  private var leader = ""
  private var failures = 0
  private var refusal = ""
  private var loggedFault: String?
  private var watched: (revision: UInt64, nodes: Set<String>) = (0, [])

  private static let wait = Interval.seconds(30)
  /// The first queries of a node can come before its registration has been applied.
  private static let failuresToReport = 8

  init?(_ shell: AgentShell) {
    guard let network = shell.runner?.privateNetwork else { return nil }
    self.shell = shell
    self.network = network
    network.nodesToWatch = { [unowned self] in nodesToWatch() }
    network.report = { [unowned self] in publish($0, $1) }
    network.serve = { [unowned shell] names in
      guard let discovery = shell.discovery, names != discovery.machine.privateNames else { return }
      discovery.setPrivateNames(names)
      shell.discoveryProgress.savedRevision = nil
    }
    network.seeksServers = { [unowned shell] in shell.agent.client?.needsServers == true }
    describeNode()
  }

  /// Call it when the host's addresses have changed.
  func describeNode() {
    guard let client = shell.agent.client else { return }
    let advertised = SocketAddress(client.configuration.node.httpAddress)?.host
    let others = HostFacts.current.interfaces.map(\.address).filter { $0.isPublic && $0 != advertised }
    let onePerFamily = [4, 16].map { size in others.first { $0.networkBytes.count == size } }
    let owner = Array((client.persisted.secretID + client.configuration.machineID).utf8)
    network.setNode(
      PrivateNetworkShell.Node(
        id: client.persisted.nodeID, keyOwner: "\(CRC32.checksum(owner.bytes))",
        addresses: ([advertised] + onePerFamily).compactMap(\.self)))
  }

  func endTurn() {
    // The catalog comes first, so that the first rules of a node that has lost its file are not open ones.
    takeCatalog()
    takeMembersFromFeed()
    guard let due = deadline, due <= shell.loop.now, let client = shell.agent.client else { return }
    if let former = call.take() { shell.agent.cancelOwnCall(former, at: shell.loop.moment) }
    guard client.status.isRegistered else {
      deadline = shell.loop.now + .milliseconds(100)
      return
    }
    shell.discovery?.follow()
    leader = client.status.leaderAddress
    // Only the leader answers, because a server that lags would let a banned node in again.
    var options = QueryOptions(region: shell.configuration.region, allowStale: false)
    options.authToken = client.ownToken
    options.minQueryIndex = index
    options.maxQueryTime = Self.wait
    var body: [UInt8] = []
    EncodedFields().pack(with: options, into: &body)
    deadline = shell.loop.now + Self.wait + .seconds(10)
    call = shell.agent.call(.nomaddNetworkMembers, body, at: shell.loop.moment)
  }

  /// When the network gets the catalog; nil unless that has changed. A restored copy may be older than the rules.
  var catalogDeadline: Instant? {
    guard let discovery = shell.discovery, discovery.machine.isCurrent else { return nil }
    return discovery.machine.revision == catalogRevision ? nil : catalogAllowedAt
  }

  private func takeCatalog() {
    guard let due = catalogDeadline, due <= shell.loop.now, let discovery = shell.discovery else { return }
    catalogRevision = discovery.machine.revision
    // The whole plan is made anew, so the changes of a large catalog come together.
    catalogAllowedAt = shell.loop.now + min(Interval.microseconds(200) * discovery.machine.rowCount, .seconds(1))
    network.setCatalog(discovery.machine.shards ?? [], servers: shell.agent.client?.status.servers.map(\.host) ?? [])
  }

  private func takeMembersFromFeed() {
    guard let discovery = shell.discovery, discovery.machine.membersRevision != membersRevision else { return }
    membersRevision = discovery.machine.membersRevision
    let members = membersRevision == nil ? [] : discovery.machine.members
    let own = shell.agent.client?.persisted.nodeID
    guard members.contains(where: { $0.nodeID == own }) else {
      deadline = deadline ?? shell.loop.now
      return
    }
    if let former = call.take() { shell.agent.cancelOwnCall(former, at: shell.loop.moment) }
    deadline = nil
    index = 0
    failures = 0
    describeNode()
    network.setMembers(members)
  }

  private func nodesToWatch() -> Set<String> {
    if let machine = shell.discovery?.machine, machine.revision != watched.revision {
      watched = (machine.revision, machine.nodesToWatch)
    }
    return watched.nodes
  }

  func finish(_ answered: LocalCallID, _ result: Result<[UInt8], RPCErrorMessage>) {
    guard answered == call else { return }
    call = nil
    describeNode()
    do {
      let reply = try result.get()
      let members = try reply.bytes.field("Members", or: [PrivateNetwork.Member]())
      let own = shell.agent.client?.persisted.nodeID
      guard members.contains(where: { $0.nodeID == own }) else {
        throw RPCErrorMessage("their range is full, or is not this node's")
      }
      index = max(1, try reply.bytes.field("Index", or: UInt64(0)))
      network.setMembers(members)
      failures = 0
      // Each change wakes every node, so the nodes of a large network ask less often.
      deadline = shell.loop.now + .milliseconds(Int64(10 * members.count))
    } catch {
      refusal = (error as? RPCErrorMessage)?.text ?? "\(error)"
      index = 0
      failures = min(failures + 1, Self.failuresToReport)
      deadline = shell.loop.now + .milliseconds(10 << Int64(failures))
    }
  }

  /// When the only server gets a new address, nobody can tell its clients. But its tunnel sends from there, and TLS
  /// shows whether a server answers.
  private func suggestServers(from attributes: [NodeAttribute]) {
    guard !shell.configuration.isServer,
      let observed = attributes.first(where: { $0.name == PrivateNetwork.Attribute.observed })
    else { return }
    let hosts = observed.value.split { $0 == "," || $0 == "=" }.compactMap { SocketAddress($0)?.host }
    let addresses = hosts.map { SocketAddress($0, port: AgentConfiguration.defaultRPCPort) }
    shell.agent.suggestServers(addresses, at: shell.loop.moment)
  }

  private func publish(_ subnet: PrivateNetwork.Subnet?, _ reported: [NodeAttribute]) {
    // A leader that has lost its power never ends the query.
    if call != nil, shell.agent.client?.status.leaderAddress != leader { deadline = shell.loop.now }
    suggestServers(from: reported)
    var attributes = reported
    if subnet == nil, failures == Self.failuresToReport {
      attributes.removeAll { $0.name.hasPrefix(PrivateNetwork.Attribute.fault) }
      attributes += NetworkFault(.noSubnet, refusal).attributes
    }
    let fault = attributes.first { $0.name == PrivateNetwork.Attribute.fault }?.value
    if let fault, fault != loggedFault { shell.agent.effects.log.log(.warn, "network", fault) }
    loggedFault = fault
    shell.agent.setAttributes(attributes, of: .network, at: shell.loop.moment)
    guard let subnet, subnet != shell.configuration.groupNetworks.privateSubnet else { return }
    shell.agent.effects.log.log(.info, "network", "joined the private network", ["subnet": "\(subnet)"])
    shell.configuration.groupNetworks.privateSubnet = subnet
    shell.runner?.use(subnet)
    shell.lastHostFacts = nil
    shell.checkHost()
  }
}

extension AgentConfiguration {
  /// Decides whether the client takes part in the region's private network, and returns the node attribute that says
  /// so, or why not.
  mutating func enterPrivateNetwork(records: String, nodeID: String, _ effects: inout Effects) -> NodeAttribute? {
    guard let network = server.privateNetwork else { return nil }
    let rival = "another agent on its host has the private network; run one client on each host"
    if let reason = PrivateHost.unavailableReason ?? (PrivateHost.claim() ? nil : rival) {
      effects.log.log(.warn, "network", "tasks use the host's addresses", ["reason": reason])
      return NodeAttribute(PrivateNetwork.Attribute.fault, reason)
    }
    use(network, subnet: SavedNetwork(records: records).subnet(ofNode: nodeID, in: network))
    return NodeAttribute(PrivateNetwork.Attribute.range, network.description)
  }

  /// Replaces the settings of the bridge.
  mutating func use(_ network: PrivateNetwork, subnet: PrivateNetwork.Subnet?) {
    client.rules.publishesPortsEverywhere = false
    client.rules.publishesOverIPv6 = !node.networks.contains { $0.name == PrivateNetwork.publicHostNetwork }
    client.rules.shutdownDelayMin = .seconds(2)
    groupNetworks.privateNetwork = network
    groupNetworks.privateSubnet = subnet
    groupNetworks.bridgeName = PrivateDevice.groups
    // DNS may give a task its own published port.
    groupNetworks.usesHairpin = true
    if discovery.servesCatalog { groupNetworks.agentPorts = [Int(discovery.catalogPort)] }
  }

  /// Moves the ports of tasks to the node's private address, unless `network_interface` names their place, and offers
  /// the host's own address as the host network `public`.
  func applyPrivateNetwork(to description: inout NodeDescription, on host: HostFacts) {
    guard server.privateNetwork != nil else { return }
    var network = description.network ?? NodeNetwork(device: "")
    if !node.networks.contains(where: { $0.name == PrivateNetwork.publicHostNetwork }) {
      // Behind a provider's NAT or a router, visitors arrive at a private address.
      let facing = host.interfaces.first { $0.address.isPublic && $0.address.networkBytes.count == 4 }
      var outside = NodeNetwork(device: facing?.name ?? network.device)
      outside.addresses = facing.map { [$0.address] } ?? Array(network.addresses.prefix(1))
      var named = NamedNetwork(
        name: PrivateNetwork.publicHostNetwork, range: "", interface: outside.device, reservedPorts: "")
      named.matches = [outside]
      network.hostNetworks.append(named)
    }
    if groupNetworks.privateNetwork != nil {
      description.awaitsSubnet = groupNetworks.privateSubnet == nil
      if node.interface == nil {
        network.device = PrivateDevice.groups
        network.hardwareAddress = ""
        network.addresses = groupNetworks.privateSubnet.map { [$0.node] } ?? []
      }
    }
    description.network = network
  }
}
