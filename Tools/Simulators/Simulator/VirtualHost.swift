import Archive
import Base
import Client
import Crypto
import Joining
import Raft
import State

/// A virtual machine as `nomadd init` and `nomadd join` read and change it.
struct VirtualHost: JoiningHost {
  let agent: VirtualAgent
  let commands: SetUpCommands
  /// The options `--bootstrap-expect` and `--from-backup`.
  var bootstrapExpect: Int?
  var archive: [UInt8] = []

  private var simulation: Simulation { commands.simulation }
  var now: WallTime { simulation.moment(agent).wall }

  func state() throws -> HostState {
    var host = HostState()
    host.name = agent.plan.name
    host.region = agent.plan.region
    host.isRunning = agent.isRunning
    host.hasJoiningKey = commands.joiningKeys[agent.number] != nil
    if let own = agent.credentials {
      host.isComplete = true
      host.credentials = (own.key, try Certificate(pem: own.files[.certificate] ?? ""))
      host.trusted = try Certificate.all(inPEM: own.files[.trusted] ?? "")
    }
    if agent.plan.server != nil {
      var server = HostState.Server()
      server.address = agent.plan.rpcAddress
      if agent.life > 0 { server.identity = AgentIdentity(id: agent.serverID, address: "\(agent.plan.rpcAddress)") }
      server.authority = try agent.credentials?.authority()
      server.countsTokenUses = agent.credentials?.founderUses != nil
      host.server = server
    }
    if let plan = agent.plan.client {
      var client = HostState.Client()
      client.identity = AgentIdentity(id: agent.nodeID)
      client.cluster = agent.disk.client?.cluster ?? ""
      client.hasAllocations = !agent.disk.allocations.isEmpty
      client.savedServers = plan.servers
      host.client = client
    }
    return host
  }

  func newKey() throws -> PrivateKey { try .drawn(from: &simulation.random) }

  func redeem(_ token: JoinToken, through queries: JoinQueries, avoiding refused: PrivateKey?) throws -> ReceivedGrant {
    if commands.joiningKeys[agent.number] == refused { commands.joiningKeys[agent.number] = nil }
    let key = try commands.joiningKey(of: agent)
    return try queries.sendRequest(.token(token), key: key).admission(for: key)
  }

  func stopServer() -> FormerServer {
    simulation.crash(agent)
    let log: FormerServer.Log = agent.disk.hasLog ? .present(cluster: agent.disk.raftCluster ?? "") : .empty
    return FormerServer(id: agent.life > 0 ? agent.serverID : nil, log: log)
  }

  /// Stops the agent, and performs the steps without letting time pass.
  func perform(_ steps: [SetUpStep]) throws {
    simulation.crash(agent)
    var origin = ServerOrigin()
    var uses = agent.credentials?.founderUses
    for step in steps {
      switch step {
      case .note(let sentence): simulation.note(sentence)
      case .useGossipAddresses(let addresses): agent.plan.server?.join = addresses.compactMap { SocketAddress($0) }
      case .useServers(let addresses): agent.plan.client?.servers = addresses.compactMap { SocketAddress($0) }
      case .useGossipKey(let key): agent.plan.server?.gossipKey = key
      case .expectServers(let count): agent.plan.server?.bootstrapExpect = bootstrapExpect ?? count
      case .setServerAside:
        simulation.wipe(agent)
        uses = nil
      case .forgetServerID: simulation.wipe(agent)
      case .countTokenUses: uses = []
      case .stopCountingTokenUses: uses = nil
      case .saveOrigin(let saved): origin = saved
      case .installBackup(let saved):
        origin = saved
        try installBackup()
      case .redirectClient(let servers, let cluster, let raftCluster, let replacesSecret):
        // A real client has no state before its first start.
        guard agent.life > 0 else { break }
        agent.disk.client?.servers = servers
        if let cluster { agent.disk.client?.cluster = cluster }
        agent.disk.client?.move(toRaftCluster: raftCluster)
        if replacesSecret { agent.disk.client?.replaceSecret(by: simulation.random.uuid()) }
      case .installServer(let authority, let key, _):
        let own = try VirtualCredentials(key: key ?? newKey(), authority: authority, host: agent.plan.host, at: now)
        own.founderUses = uses
        own.hasFormed = origin.hasFormed
        if origin.clientsAwaitedUntil > 0 {
          own.clientsAwaitedUntil = WallTime(unixNanoseconds: origin.clientsAwaitedUntil * 1_000_000_000)
        }
        agent.credentials = own
        agent.plan.certificate = VirtualCertificate(.server)
      case .installClient(let key, let certificate, _, let trusted):
        agent.credentials = VirtualCredentials(key: key, certificate: certificate, trusted: trusted)
        agent.plan.certificate = VirtualCertificate(.client)
      case .removeKey where steps.contains(.forgetServerID): break
      case .setNodeAside, .removeKey: throw SetUpCommands.Failure(description: "\(agent.plan.name) counts as a copy")
      case .useRegion, .useDatacenter, .usePrivateNetwork, .replicateACLs, .checkSettings, .removeHighWaterMark,
        .updateKeyring, .releaseKey:
        // A virtual machine has no such setting or file.
        break
      }
    }
    commands.joiningKeys[agent.number] = nil
  }

  private func installBackup() throws {
    var bytes = Spool()
    let saved = try SnapshotArchive.read(Spool(archive)) { bytes.append($0) }
    var state = try StateStore(snapshot: bytes, index: saved.index.value)
    state.markNodesInitializing(in: agent.plan.region, at: now)
    let alone = RaftConfiguration([RaftServer(id: agent.serverID, address: "\(agent.plan.rpcAddress)")])
    let metadata = SnapshotMetadata(
      index: LogIndex(state.lastIndex).next, term: saved.term, configuration: alone, configurationIndex: 1,
      cluster: simulation.random.uuid())
    agent.disk.plant(metadata, state: state.encodedSnapshot())
  }
}
