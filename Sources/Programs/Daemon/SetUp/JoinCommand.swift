import Base
import Client
import Configuration
import Crypto
import Durable
import Flags
import Glibc
import Joining
import Reactor

/// `nomadd join`: makes this host a member of the cluster that the token names, whatever its previous state.
///
/// The command always asks a server, because only the cluster knows where its servers are and whether it still needs
/// this host's data. A host that holds a credential of that cluster authenticates with it, and spends no token use.
struct JoinCommand {
  /// How long a running client may be unseen before it is restarted. No server sees a client while it changes servers.
  private static let clientReconnectTimeout = Interval.seconds(2)

  private let token: JoinToken
  private var setUp: SetUp
  private let queries: JoinQueries
  /// The region of the host's existing certificate.
  private let formerRegion: String?

  /// Whether this run has redeemed the token for the host's current key, so no other host has that key.
  private var hasNewKey = false

  private var role: PeerIdentity.Role { token.terms.role }

  /// The servers have rejected the started agent, because its node ID belongs to another host or has a newer secret.
  private struct DuplicateNodeError: Error {}

  init(_ flags: Flags) throws {
    guard flags.arguments.count == 1 else {
      throw FlagError.misuse("name one token; `nomadd join-token client` on a server prints one")
    }
    try self.init(flags, token: JoinToken(argument: flags.arguments[0]))
  }

  private init(_ flags: Flags, token: JoinToken) throws {
    self.token = token
    setUp = try SetUp(flags, as: token.terms.role)
    let given = try setUp.configuration()
    if token.terms.role == .client, given.isServer {
      throw StartFailure(
        sentence: "the token is for a client, but this host is configured as a server; get a token with `nomadd "
          + "join-token server`, or remove --server, and the server block in \(setUp.directory.options)")
    }
    if token.terms.role == .client { try setUp.checkForServerSecrets() }
    try setUp.checkBeforeChanging()
    let identity = setUp.directory.credentials?.certificate.identity
    formerRegion = identity?.region(as: .server) ?? identity?.region(as: .client)
    // A region that an earlier run has saved does not count as chosen by the operator for this run.
    let namesRegion =
      try flags.isGiven("region") || setUp.configuration(without: ["region"]).region != AgentConfiguration().region
    queries = JoinQueries(
      servers: try JoinShell.addresses(in: token), given: given, region: namesRegion ? given.region : nil)
  }

  /// Returns the exit status.
  mutating func run() throws -> Int32 {
    do { return try attempt() } catch is DuplicateNodeError {
      // The client's state now records the rejection, so the second attempt registers the host as a new node.
      let keepsKey = hasNewKey
      setUp.commandLock?.unlock()
      self = try JoinCommand(setUp.flags, token: token)
      hasNewKey = keepsKey
      return try attempt()
    }
  }

  /// Asks a server for a grant (a certificate and the cluster's settings) and installs it. The host's existing
  /// credential is tried before the join token. Returns the exit status.
  private mutating func attempt() throws -> Int32 {
    guard let own = try ownCredential() else { return try adopt(queries.useToken(token, for: setUp), isMember: false) }
    let dialer = try queries.sendRequest(own.credential, key: own.key)
    guard case .failure(let failure) = dialer.outcome else {
      return try adopt(preferPeerGrant(dialer.admission(for: own.key), own.credential), isMember: true)
    }
    if dialer.isRefused, role == .client {
      // The rejected key may be banned, so do not reuse it if an interrupted run has left it as the joining key.
      let leftoverKey = SmallFile(setUp.directory.joiningKey)
      if try leftoverKey.text() == own.key.pem { try leftoverKey.remove() }
      return try adopt(queries.useToken(token, for: setUp), isMember: false)
    }
    // If no request could even be sent, a request with the token would fail too.
    guard dialer.hasSentRequest else { return try startUnconfirmed(failure) }
    // A region without a leader renews no certificate, but its first server may accept the token.
    guard role == .client || setUp.directory.credentials != nil, !SmallFile.exists(setUp.directory.joiningKey) else {
      return try adopt(queries.useToken(token, for: setUp), isMember: false)
    }
    let tokenDialer = try queries.sendRequest(.token(token), key: own.key)
    if case .failure = tokenDialer.outcome, !dialer.isRefused { return try startUnconfirmed(failure) }
    return try adopt(tokenDialer.admission(for: own.key), isMember: false)
  }

  /// This host's existing credential for the cluster that the token names; nil if it has no usable one.
  private func ownCredential() throws -> (credential: JoinDialer.Credential, key: PrivateKey)? {
    let stored = setUp.directory.credentials
    guard role == .client else {
      let secrets = try ServerSecrets(queries.given)
      let region = formerRegion ?? secrets.origin?.region ?? queries.given.region
      // A damaged file is ignored here, and later replaced by the CA in the grant.
      guard let text = try secrets.authorityFile.text(), let own = try? ClusterAuthority(pem: text, region: region),
        own.authority.certificate.publicKey.fingerprint == token.pin
      else { return nil }
      let isServerKey = stored?.certificate.identity.region(as: .server) != nil
      return (try own.ownCredential(), try (isServerKey ? stored?.key : nil) ?? .generate())
    }
    guard let stored, try hasNewKey || !mayShareKey(of: stored.certificate),
      let root = setUp.directory.trustedAuthorities.first(where: { $0.publicKey.fingerprint == token.pin })
    else { return nil }
    return (.certificate(stored.certificate, authority: root), stored.key)
  }

  /// Whether this client may be a clone. It then needs its own key, or banning either host would ban both.
  private func mayShareKey(of certificate: Certificate) throws -> Bool {
    let state = clientState
    if let state, state.needsNewNode || !state.machineID.isEmpty && state.machineID != HostSystem.machineID {
      return true
    }
    return try KeyOwnerFile(queries.given)?.namesOtherOwner(of: certificate, than: state) ?? false
  }

  /// Starts the agent although no server has confirmed that the host is still a member, since the cluster may be
  /// waiting for this agent. The missing confirmation is still reported.
  private mutating func startUnconfirmed(_ failure: JoinFailure) throws -> Int32 {
    let unconfirmed = StartFailure(
      sentence: "this host has joined before, but no server confirms that it is in the cluster; run this command "
        + "again when one answers\n\(failure)")
    guard setUp.isComplete, setUp.directory.credentials != nil else { throw failure }
    guard try !setUp.flags.bool("no-start") && !setUp.isAgentRunning() else { throw unconfirmed }
    try setUp.saveOptions()
    try setUp.saveCommandEnvironment()
    return try setUp.start(announcing: "Warning: \(unconfirmed)", hidingArguments: true) { throw unconfirmed }
  }

  // MARK: The grant

  /// Writes the files, starts the agent and waits until it has joined. `isMember` means that the token was not needed.
  private mutating func adopt(_ admission: ReceivedGrant, isMember: Bool) throws -> Int32 {
    let grant = admission.grant
    if admission.key.publicKey != setUp.directory.credentials?.key.publicKey { hasNewKey = true }
    if role == .server { try checkRegion(of: grant) }
    let root = try Certificate(der: grant.authority)
    let credential =
      role == .server
      ? try admission.authority(for: grant.region).ownCredential()
      : .certificate(try Certificate(der: grant.certificate), authority: root)
    let queries = JoinQueries(servers: [admission.server], given: queries.given)
    // An agent that is in the cluster has current addresses and keys, so its files are not changed.
    var isPresent = false
    if isMember, let details = grant.details, try setUp.isAgentRunning(), let agent = try identity() {
      let timeout = role == .client ? Self.clientReconnectTimeout : .zero
      isPresent = try queries.membershipFailure(of: agent, credential, key: admission.key, within: timeout) == nil
      if isPresent, role == .server {
        isPresent =
          try queries.localServerMismatch(from: details, credential, key: admission.key) == nil
          && hasGossipKey(of: admission, credential) && !isLocalClientUnregistered(admission, credential)
      } else if isPresent {
        isPresent = !hasStaleServers(admission)
      }
    }
    try setUp.options.set("region", grant.region)
    if !setUp.options.contains("datacenter"), !setUp.isComplete,
      queries.given.datacenter == AgentConfiguration().datacenter
    {
      try setUp.options.set("datacenter", grant.datacenter)
    }
    if !isPresent, queries.given.isClient { try checkTasks(before: grant, root: root) }
    if clientState?.needsNewNode == true { try resetNodeIdentity() }
    if role == .server {
      try adoptAsServer(admission, credential, isPresent: isPresent)
    } else {
      if !isPresent {
        if !setUp.flags.isGiven("servers") { try setUp.replaceAddresses(in: "client.servers", by: []) }
        try setUp.options.set("client.servers", ["\(admission.server)"] + grant.servers)
        let servers = [admission.server] + grant.servers.compactMap { SocketAddress($0) }
        try redirectClient(to: grant, servers: servers, hasNewKey: !isMember)
      }
      try setUp.installClient(grant, key: admission.key, root: root)
      // The first attempt may have started the new key under the node ID that the servers then refused.
      if hasNewKey { try KeyOwnerFile(queries.given)?.release() }
    }

    var text =
      isPresent
      ? "==> This host is in the cluster; the token was not needed.\n"
      : "==> Joined as a \(role.rawValue) through \(admission.server); the configuration is in "
        + "\(setUp.directory.path).\n"
    let waitsForLeader = role == .client && grant.details?.hasLeader == false
    if waitsForLeader { text += "    The servers have no leader yet; this client registers when they have one.\n" }
    if role == .server, let details = grant.details, !details.hasLeader, !details.members.isEmpty {
      text += "    The servers had no leader when it asked; if that lasts, `nomad operator quorum` says why.\n"
    }
    if grant.details == nil { text += "    That server is too old to confirm that the agent joined; see its log.\n" }
    let given = try setUp.configuration()
    return try setUp.start(announcing: text, hidingArguments: true) { [role] in
      guard grant.details != nil, !waitsForLeader else { return }
      let queries = JoinQueries(servers: queries.servers, given: given)
      try queries.confirm(credential, key: admission.key, in: role == .server ? grant.details : nil) {
        if Self.clientState(given)?.needsNewNode == true { throw DuplicateNodeError() }
        return try Self.identity(as: role, given)
      }
      guard role == .server, given.isClient, grant.details?.hasLeader == true else { return }
      try JoinQueries(ownServerOf: given).confirm(credential, key: admission.key) {
        if Self.clientState(given)?.needsNewNode == true { throw DuplicateNodeError() }
        return try Self.identity(as: .client, given)
      }
    }
  }

  private func identity() throws -> AgentIdentity? { try Self.identity(as: role, setUp.configuration()) }

  private static func identity(as role: PeerIdentity.Role, _ given: AgentConfiguration) throws -> AgentIdentity? {
    if role == .server { return try given.serverIdentity() }
    guard let state = clientState(given) else { return nil }
    var identity = AgentIdentity(id: state.nodeID)
    identity.httpAddress = "\(try ResolvedAddresses(given).advertiseHTTP)"
    identity.bootID = HostSystem.bootID ?? ""
    return identity
  }

  // MARK: Servers

  /// If the grant came from this very server, returns the grant of a peer that has a leader instead. Comparing a server
  /// with itself would never reveal a problem.
  private func preferPeerGrant(_ admission: ReceivedGrant, _ credential: JoinDialer.Credential) throws
    -> ReceivedGrant
  {
    guard role == .server, let details = admission.grant.details, let own = try identity(), details.serverID == own.id
    else { return admission }
    for address in details.members.filter({ $0.id != own.id }).compactMap({ SocketAddress($0.address) }) {
      if let grant = try queries.grant(at: address, credential, key: admission.key), grant.details?.hasLeader == true,
        grant.details?.raftCluster == details.raftCluster
      {
        return ReceivedGrant(grant: grant, server: address, key: admission.key)
      }
    }
    return admission
  }

  /// Whether this server also runs tasks, and its node is not registered although there is a leader.
  private func isLocalClientUnregistered(_ admission: ReceivedGrant, _ credential: JoinDialer.Credential) throws -> Bool
  {
    let given = try setUp.configuration()
    guard given.isClient, admission.grant.details?.hasLeader == true else { return false }
    guard let node = try Self.identity(as: .client, given) else { return true }
    return try JoinQueries(ownServerOf: given).membershipFailure(of: node, credential, key: admission.key) != nil
  }

  /// Whether the running server encrypts gossip with the cluster's key, and will after its next start. Membership alone
  /// does not prove this: Raft works without gossip, and the other servers need up to 45 seconds to count a server with
  /// another key as failed.
  private func hasGossipKey(of admission: ReceivedGrant, _ credential: JoinDialer.Credential) throws -> Bool {
    let given = try setUp.configuration()
    let secrets = try ServerSecrets(given)
    let stored = SmallFile.exists(secrets.keyringFile.path) ? secrets.gossipKeys.first : given.gossipKey
    guard stored ?? [] == admission.grant.gossipKey else { return false }
    // A server without the cluster's state returns no grant; `localServerMismatch` has already checked that case.
    let running = try queries.grant(at: JoinQueries.localServerAddress(given), credential, key: admission.key)
    return running.map { $0.gossipKey == admission.grant.gossipKey } ?? true
  }

  /// Throws if this server's region is federated with the token's. The operator most likely wants to reconnect the two
  /// regions, whereas joining would discard this server's state.
  private func checkRegion(of grant: JoinGrant) throws {
    let given = queries.given
    guard let formerRegion, formerRegion != grant.region, !setUp.flags.isGiven("region"),
      try ServerSecrets(given).hasCommitted
    else { return }
    let theirs = grant.details?.authoritativeRegion ?? ""
    guard given.acl.authoritativeRegion == (theirs.isEmpty ? grant.region : theirs) else { return }
    throw StartFailure(
      sentence: "this is a server of the region \(formerRegion.quoted), and the token is of \(grant.region.quoted). To "
        + "connect the two regions again, give the token to `nomadd init --federate-with` here. To give up this "
        + "server's state and move it, repeat this command with --region \(grant.region.forShell)")
  }

  /// Writes a server's settings and keys from the grant. `isPresent` says that the running server is already a working
  /// member, so its data is left alone.
  private mutating func adoptAsServer(_ admission: ReceivedGrant, _ credential: JoinDialer.Credential, isPresent: Bool)
    throws
  {
    let grant = admission.grant
    let authority = try admission.authority(for: grant.region)
    let secrets = try ServerSecrets(setUp.configuration())
    var key = admission.key
    if let details = grant.details {
      try setUp.replicateACLs(
        authoritativeRegion: details.authoritativeRegion, replicationToken: details.replicationToken)
    }
    if !grant.gossipKey.isEmpty, try !isPresent || setUp.configuration().gossipKey == nil {
      try setUp.useGossipKey(grant.gossipKey)
    }
    if isPresent {
      try checkName(admission, credential, unlessHeldBy: identity()?.id)
    } else {
      // A grant has a nonzero `bootstrapExpect` only while the cluster has not formed yet.
      var origin = ServerOrigin(hasFormed: grant.bootstrapExpect == 0, region: grant.region)
      origin.clientsAwaitedUntil = grant.details?.clientsAwaitedUntil ?? 0
      origin.servers = try setUp.useGossipAddresses(grant.servers)
      // With `bootstrap_expect = 1` the server would announce that it bootstraps a cluster alone.
      let size = max(grant.bootstrapExpect, grant.details?.expectedServers ?? 0)
      try setUp.expectServers(size > 1 ? size : 0)
      if !setUp.flags.isGiven("servers") { try setUp.replaceAddresses(in: "client.servers", by: []) }
      _ = try setUp.checkedConfiguration()
      try setUp.pauseAgent()
      try checkName(admission, credential)
      // A cloned server needs its own key, or it could not be told from the original.
      if try keepOrSetAsideFormerData(secrets, admission, credential).isCopy { key = try .generate() }
      // Only the cluster's first server may count token uses, so remove the file left from another CA.
      if (try? secrets.authority())?.pem != authority.pem, SmallFile.exists(secrets.usesFile.path) {
        try secrets.usesFile.remove()
      }
      try setUp.save(origin)
      // The keyring file overrides the configuration, and may lack a key that was installed while this server was
      // offline.
      if !grant.gossipKey.isEmpty, SmallFile.exists(secrets.keyringFile.path),
        secrets.gossipKeys.first != grant.gossipKey
      {
        let kept =
          secrets.gossipKeys.contains(grant.gossipKey) ? secrets.gossipKeys.filter { $0 != grant.gossipKey } : []
        try setUp.update(
          secrets.keyringFile.path, to: KeyringFile.encode([grant.gossipKey] + kept), mode: 0o600, .agent)
      }
      try redirectClient(to: grant, servers: [], hasNewKey: false)
    }
    try setUp.installServer(authority, key: key, managementSecret: managementSecret(grant, authority))
  }

  /// Throws if a running server has the same name, which this server would take over when the other server restarts.
  /// Gossip still lists servers that have moved or were replaced, and their addresses may have been reused, so the
  /// listed server is asked directly. `own` is the ID of this host's agent, unless the agent is paused.
  private func checkName(
    _ admission: ReceivedGrant, _ credential: JoinDialer.Credential, unlessHeldBy own: String? = nil
  ) throws {
    let name = queries.given.name
    guard let address = admission.grant.details?.addressesByName[name].flatMap({ SocketAddress($0) }),
      let holder = try queries.grant(at: address, credential, key: admission.key)?.details, holder.serverName == name,
      holder.serverID != own
    else { return }
    throw StartFailure(
      sentence: "the running server at \(address) has the name \(name.quoted) too; repeat this command with --name "
        + "and a name of this host's own, or switch that server off if this one is to replace it")
  }

  /// Removes a pending `peers.json`, which would make this server a separate cluster at its next start.
  private mutating func removePendingPeersFile(_ secrets: ServerSecrets, before details: RegionDetails) throws {
    let peers = SmallFile(secrets.directory + "/raft/peers.json")
    guard let text = try peers.text() else { return }
    guard details.hasLeader else {
      // The answering server is part of the same recovery, and waits for the local server.
      if text.contains(details.serverID) { return }
      throw StartFailure(
        sentence: "\(peers.path) would recover this server without the others. Remove that file and repeat this "
          + "command, or start this server and let the others join it")
    }
    try setUp.pauseAgent()
    try Salvage.confirmedIndexFile(in: secrets.directory).remove()
    try peers.remove()
    printNote("The cluster has a leader, so the recovery that \(peers.path) had prepared is withdrawn.")
  }

  /// Keeps the server's data if the cluster can use it, and otherwise moves it to `set-aside`. Returns a description of
  /// the data.
  private mutating func keepOrSetAsideFormerData(
    _ secrets: ServerSecrets, _ admission: ReceivedGrant, _ credential: JoinDialer.Credential
  ) throws -> FormerServer {
    if SmallFile.exists(setUp.setAsideStagingPath(of: secrets)) {
      try setUp.setAside(secrets, because: "an earlier run of this command had begun to do so")
      return FormerServer(id: nil, log: .empty)
    }
    if let details = admission.grant.details { try removePendingPeersFile(secrets, before: details) }
    let given = try setUp.configuration()
    let identity = try given.serverIdentity()
    var former = FormerServer(id: identity.map(given.raftID), log: try secrets.storedLog().log)
    let root = try Certificate(der: admission.grant.authority)
    let formerRoot = try? secrets.authority()?.authority.certificate
    former.hasOtherAuthority = formerRoot.map { $0.publicKey != root.publicKey } ?? false
    // Gossip cannot tell a clone from a server that has moved, so check whether the original responds at its address.
    if let listed = admission.grant.details?.members.first(where: { $0.id == former.id }),
      listed.address != identity?.address, let address = SocketAddress(listed.address)
    {
      former.isCopy = try queries.grant(at: address, credential, key: admission.key)?.details?.serverID == identity?.id
    }
    if SmallFile.exists(secrets.cloneMarkerFile.path) { former.isCopy = true }
    if former.isCopy {
      // The original's key and node go first: once the data is set aside, a repeated run cannot recognize a copy.
      if SmallFile.exists(setUp.directory.key) { try SmallFile(setUp.directory.key).remove() }
      try resetNodeIdentity()
    }
    switch former.disposition(in: admission.grant.details) {
    case .keep: break
    case .setAside(let reason): try setUp.setAside(secrets, because: reason)
    case .refuse(let sentence): throw StartFailure(sentence: sentence)
    }
    return former
  }

  /// Chooses the management token: the host's existing one if it is valid, since the operator may have put it there,
  /// else any valid one. If the cluster has none yet, returns the token that the first leader will create or replicate.
  private func managementSecret(_ grant: JoinGrant, _ authority: ClusterAuthority) throws -> String {
    let valid = grant.details?.managementTokens.map(\.secret) ?? []
    let own = setUp.directory.managementSecret
    if let first = valid.first { return valid.first { $0 == own } ?? first }
    // The file may hold a replication token that has been replaced since.
    if let own, own != queries.given.acl.replicationToken, formerRegion == grant.region,
      setUp.directory.trustedAuthorities.contains(authority.authority.certificate)
    {
      return own
    }
    if let replication = grant.details?.replicationToken, !replication.isEmpty { return replication }
    return try authority.managementSecret()
  }

  // MARK: Clients

  private var clientState: ClientPersistedState? { Self.clientState(queries.given) }

  /// Whether `options.hcl` has the address of a server that the cluster no longer has. The client would connect to that
  /// address when the other servers are down, and a lost server that is switched on again would stop the client's
  /// tasks.
  private func hasStaleServers(_ admission: ReceivedGrant) -> Bool {
    guard !setUp.flags.isGiven("servers") else { return false }
    let current = [admission.server] + admission.grant.servers.compactMap { SocketAddress($0) }
    return !setUp.options.list("client.servers").compactMap { SocketAddress($0) }.allSatisfy(current.contains)
  }

  /// The client's stored state; nil if the client has never started, or if the file is unreadable, which the agent
  /// reports at startup.
  static func clientState(_ given: AgentConfiguration) -> ClientPersistedState? {
    guard let directory = given.clientDirectory, let bytes = try? SmallFile(directory + "/client-state").readChecked()
    else { return nil }
    return try? ClientPersistedState(decoding: bytes.bytes)
  }

  /// Throws if the client has allocations of another cluster, which the token's cluster would stop and delete.
  private func checkTasks(before grant: JoinGrant, root: Certificate) throws(StartFailure) {
    guard let state = clientState, let directory = queries.given.clientDirectory,
      DiskFiles().names(in: directory + "/allocations")?.isEmpty == false, !state.cluster.isEmpty,
      state.cluster != grant.details?.stateCluster, !setUp.flags.bool("abandon-tasks")
    else { return }
    let trusted = setUp.directory.trustedAuthorities
    // An insecure cluster that is being secured has no CA yet, and its servers report no cluster ID without a leader.
    if trusted.isEmpty, grant.details?.stateCluster ?? "" == "" { return }
    if trusted.contains(where: { $0.publicKey == root.publicKey }), formerRegion ?? grant.region == grant.region {
      guard grant.details?.hasLeader == true else { return }
      return printNote(
        "The servers have restarted without this client's cluster state. Restore their snapshot within ten "
          + "minutes, and run no job before that; otherwise the client stops its tasks.")
    }
    throw StartFailure(
      sentence: "\(directory) holds allocations of another cluster than the token's, which would stop their tasks and "
        + "delete their data. If that cluster is being rebuilt, restore its state first. To move this host, save "
        + "what you need and repeat this command with --abandon-tasks; the token stays valid for that")
  }

  /// Deletes the identity of a cloned or locked-out client, so that it starts as a new node.
  private mutating func resetNodeIdentity() throws {
    guard let state = clientState, let directory = queries.given.clientDirectory else { return }
    try setUp.pauseAgent()
    try SmallFile(directory + "/client-state").remove()
    setUp.hasChanged = true
    printNote(
      state.isLockedOut
        ? "The servers have a newer secret for the node in \(directory), so this host becomes a new node."
        : "Another host uses the node ID in \(directory), so this one becomes a new node.")
  }

  /// Replaces the server list and cluster IDs that the client has stored and would otherwise keep using. With a new key
  /// the node also gets a new secret, because a thief of the former key has the former secret too.
  private mutating func redirectClient(to grant: JoinGrant, servers: [SocketAddress], hasNewKey: Bool) throws {
    guard let directory = queries.given.clientDirectory, SmallFile.exists(directory + "/client-state") else { return }
    try setUp.pauseAgent()
    let storage = try ClientStorage(directory: directory)
    var state = try storage.load(machineID: HostSystem.machineID ?? "")
    state.servers = servers
    if hasNewKey {
      guard let secret = SecureRandom.uuid() else { throw StartFailure(sentence: "cannot read random bytes") }
      state.replaceSecret(by: secret)
    }
    if let cluster = grant.details?.stateCluster, !cluster.isEmpty || setUp.flags.bool("abandon-tasks") {
      state.cluster = cluster
    }
    state.move(toRaftCluster: grant.details?.raftCluster ?? "")
    try storage.save(state)
  }
}

extension ClientPersistedState {
  /// Whether the servers reject this host under its stored node ID.
  fileprivate var needsNewNode: Bool { isRefused || isLockedOut }
}
