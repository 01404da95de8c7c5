import Base
import Client
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Glibc
import Joining
import Reactor

extension HostState {
  /// Reads the host's files, and its configuration as it would be with the drafts. Changes nothing.
  init(reading setUp: SetUp) throws {
    self.init()
    let given = try setUp.configuration()
    directory = setUp.directory.path
    name = given.name
    region = given.region
    isComplete = setUp.isComplete
    isRunning = try setUp.isAgentRunning()
    credentials = setUp.directory.credentials
    trusted = setUp.directory.trustedAuthorities
    hasJoiningKey = SmallFile.exists(setUp.directory.joiningKey)
    managementSecret = setUp.directory.managementSecret
    hasDatacenter =
      isComplete || setUp.options.contains("datacenter") || given.datacenter != AgentConfiguration().datacenter
    isRegionGiven = setUp.flags.isGiven("region")
    abandonsTasks = setUp.flags.bool("abandon-tasks")
    if given.isServer { server = try Self.readServer(setUp, given) }
    if given.isClient { client = try Self.readClient(setUp, given, certificate: credentials?.certificate) }
  }

  private static func readServer(_ setUp: SetUp, _ given: AgentConfiguration) throws -> HostState.Server {
    let secrets = try ServerSecrets(given)
    let others = try setUp.configuration(without: ["server.server_join.retry_join"]).serverJoin
    var server = HostState.Server()
    server.directory = secrets.directory
    server.address = try given.ownServerAddress()
    server.identity = try given.serverIdentity()
    server.authority = try? secrets.authority()
    server.origin = secrets.origin
    server.hasCommitted = secrets.hasCommitted
    server.countsTokenUses = SmallFile.exists(secrets.usesFile.path)
    if SmallFile.exists(secrets.keyringFile.path) { server.storedGossipKey = secrets.gossipKeys.first ?? [] }
    server.configuredGossipKey = given.gossipKey
    server.hasOwnJoinList = setUp.flags.isGiven("retry-join") || !others.retry.isEmpty || !others.start.isEmpty
    server.hasExpectedSize = setUp.options.contains("server.bootstrap_expect")
    server.authoritativeRegion = given.acl.authoritativeRegion
    server.replicationToken = given.acl.replicationToken
    return server
  }

  private static func readClient(_ setUp: SetUp, _ given: AgentConfiguration, certificate: Certificate?) throws
    -> HostState.Client?
  {
    guard let directory = given.clientDirectory else { return nil }
    var client = HostState.Client()
    client.directory = directory
    client.hasAllocations = DiskFiles().names(in: directory + "/allocations")?.isEmpty == false
    if !setUp.flags.isGiven("servers") {
      client.savedServers = setUp.options.list("client.servers").compactMap { SocketAddress($0) }
    }
    // A file that cannot be read is reported by the agent, with its remedy.
    let bytes = try? SmallFile(directory + "/client-state").readChecked()
    let state = bytes.flatMap { try? ClientPersistedState(decoding: $0.bytes) }
    if let state {
      var identity = AgentIdentity(id: state.nodeID)
      identity.httpAddress = "\(try ResolvedAddresses(given).advertiseHTTP)"
      identity.bootID = HostSystem.bootID ?? ""
      client.identity = identity
      client.cluster = state.cluster
      if state.isRefused { client.rejection = .duplicate }
      if state.isLockedOut { client.rejection = .outdatedSecret }
      client.mayShareKey =
        client.rejection != nil || !state.machineID.isEmpty && state.machineID != HostSystem.machineID
    }
    if let certificate, try KeyOwnerFile(given)?.namesOtherOwner(of: certificate, than: state) == true {
      client.mayShareKey = true
    }
    return client
  }
}

extension SetUp: JoiningHost {
  var now: WallTime { Loop.wallNow() }

  func newKey() throws -> PrivateKey { try .generate() }

  /// The key is saved before the request is sent. Repeats with the same key count as one use, so a command that is
  /// killed or loses the response can be retried. If the token is known to be unspent, no files are left behind.
  func redeem(_ token: JoinToken, through queries: JoinQueries, avoiding refused: PrivateKey?) throws -> ReceivedGrant {
    let file = SmallFile(directory.joiningKey)
    if let earlier = try? file.decoded(PrivateKey.init(pem:)), earlier != refused {
      return try queries.sendRequest(.token(token), key: earlier).admission(for: earlier)
    }
    var created: [String] = []
    var path = directory.tls
    while !SmallFile.exists(path) {
      created.append(path)
      path = path.parentDirectory
    }
    let key = try newKey()
    try makeConfigurationDirectories()
    try writer().write(key.pem, to: file.path, mode: 0o600, .operator)
    let dialer = try queries.sendRequest(.token(token), key: key)
    if dialer.isRefused || !dialer.hasSentRequest {
      try file.remove()
      // `rmdir` leaves a directory alone if another process has put files into it meanwhile.
      for path in created { unsafe rmdir(path) }
    }
    if case .failure(let failure) = dialer.outcome, !dialer.hasMetServer, !dialer.hasMetUntrustedPeer {
      throw failure.suspectingAddress(of: token)
    }
    return try dialer.admission(for: key)
  }

  mutating func stopServer() throws -> FormerServer {
    try pauseAgent()
    let given = try configuration()
    let secrets = try ServerSecrets(given)
    // Opening a log of which some files have been moved would make new ones in their place.
    let isPartlySetAside = SmallFile.exists(setAsideStagingPath(of: secrets))
    var former = FormerServer(
      id: try given.serverIdentity().map(given.raftID), log: isPartlySetAside ? .empty : try secrets.storedLog().log)
    former.isPartlySetAside = isPartlySetAside
    former.isCopy = SmallFile.exists(secrets.cloneMarkerFile.path)
    let peers = SmallFile(secrets.directory + "/raft/peers.json")
    if let text = try peers.text() { former.pendingRecovery = (peers.path, text) }
    return former
  }
}

extension AgentConfiguration {
  /// Where the server on this host listens for RPC.
  func ownServerAddress() throws(StartFailure) -> SocketAddress {
    let bound = try ResolvedAddresses(self).bindRPC
    return bound.host.isUnspecified ? SocketAddress(.loopback, port: bound.port) : bound
  }

  /// What the server on this host says of its region; nil if it does not answer, or lacks the cluster's state.
  func ownServerDetails(_ authority: ClusterAuthority) throws -> RegionDetails? {
    try JoinQueries(ownServerOf: self).grant(authority.ownCredential(), key: .generate())?.details
  }
}

extension JoinQueries {
  /// Creates queries that go to the server on this host.
  init(ownServerOf given: AgentConfiguration) throws {
    self.init(servers: [try given.ownServerAddress()], given: given)
  }
}
