import Base
import Configuration
import Crypto
import Diagnostics
import Durable
import Flags
import Glibc
import Joining
import Raft
import Reactor
import Server
import State

/// `nomadd init`: makes this host the first server of a new cluster, of an additional region, or of a cluster restored
/// from a backup. On a server that is already set up, it repairs the files and prints fresh join tokens.
struct InitCommand {
  private var setUp: SetUp
  private let flags: Flags
  /// The backup that `--from-backup` names, if any.
  private let seed: BackupSeed?
  private let secrets: ServerSecrets
  private let region: String
  /// Whether `init` or `join` had already finished on this host before this run.
  private let wasComplete: Bool
  /// Whether this server has already run on the state of this backup, in which case the keys may have been rotated
  /// since.
  private let wasRestored: Bool
  /// The CA in the data directory; nil if there is none, or if a backup replaces it.
  private let storedAuthority: ClusterAuthority?
  /// Set when this run has asked the first region to admit the local region.
  private var federation: Federation?
  /// The error to report after startup if a federated region cannot reach its authoritative region, or no longer has
  /// that region in its configuration.
  private var unconfirmed: StartFailure?
  /// The state with the whole log applied; nil unless this run had to read it.
  private var state: StateStore?
  /// How many servers must join to complete the region; nil if that follows from `bootstrap_expect`.
  private var missingServers: Int?

  init(_ flags: Flags) throws {
    self.flags = flags
    var setUp = try SetUp(flags, as: .server)
    wasComplete = setUp.isComplete
    seed = try flags.ifGiven("from-backup", flags.string).map { try BackupSeed($0.absolute) }
    let given = try setUp.configuration()
    if let own = seed?.backup?.manifest.region {
      guard !flags.isGiven("region") || given.region == own else {
        throw StartFailure(sentence: "the backup is from the region \(own.quoted); remove --region")
      }
      try setUp.options.set("region", own)
    } else if !setUp.options.contains("region"), given.region == AgentConfiguration().region,
      let own = try ServerSecrets(given).origin?.region, !own.isEmpty, own != given.region
    {
      try setUp.options.set("region", own)
    }
    try setUp.checkBeforeChanging()
    region = try setUp.configuration().region
    secrets = try ServerSecrets(setUp.configuration())
    if seed == nil { try secrets.requireNoUnfinishedRestore() }
    wasRestored = seed != nil && secrets.origin?.backup == seed?.digest && secrets.hasCommitted
    storedAuthority = seed?.backup?.authority == nil || wasRestored ? try secrets.authority() : nil
    self.setUp = setUp
  }

  /// Returns the exit status.
  mutating func run() throws -> Int32 {
    try checkTasks()
    let authority = try chooseAuthority()
    let isNewAuthority = (try? secrets.authority())?.pem != authority.pem
    // The servers in the stored Raft configuration: nil if there is no log, and empty if the log was not read. A
    // running server is not stopped just to read its log when nothing has to change.
    let servers: [RaftServer]?
    if try setUp.isAgentRunning(), secrets.hasCommitted, !isNewAuthority, !changesRegion {
      servers = []
    } else if try setUp.isAgentRunning(), !secrets.hasCommitted, seed == nil, !changesRegion, !isNewAuthority {
      servers = nil
    } else {
      try setUp.pauseAgent()
      let found = try secrets.storedLog()
      servers = found.log == .empty ? nil : found.servers
    }
    try chooseGossipKey()
    var bootstrapsCluster = false
    if let seed {
      try restore(seed, hasLog: servers != nil)
    } else {
      bootstrapsCluster = try prepare(servers: servers, isNewAuthority: isNewAuthority)
    }
    let secret = try managementSecret(
      authority, hasLog: servers != nil || seed != nil, bootstrapsCluster: bootstrapsCluster)
    if servers != nil || seed != nil { try checkReplication() }
    let own = setUp.directory.credentials
    let keepsKey = own?.certificate.identity.region(as: .server) != nil && !isNewAuthority
    let key = try federation?.receivedGrant.key ?? (keepsKey ? own?.key : nil) ?? .generate()
    try setUp.installServer(authority, key: key, managementSecret: secret)
    if var origin = secrets.origin, origin.isRestoring {
      origin.isRestoring = false
      try setUp.save(origin)
    }

    // A `bootstrapIndex` of 0 means that ACLs have not been bootstrapped in this region.
    let isFirstStart = (bootstrapsCluster || !wasComplete) && state?.bootstrapIndex ?? 0 == 0
    let text = try announcement(
      authority, bootstrapsCluster: bootstrapsCluster, signsIn: isFirstStart && !replicatesOtherRegion())
    let given = try setUp.configuration()
    let mayBeUntrusted = servers != nil && seed == nil && !isNewAuthority && !flags.bool("new-ca") && federation == nil
    // The service manager does not wait for an agent that was only paused.
    let awaitsLeader = wasRestored || seed != nil && setUp.hasPausedAgent
    return try setUp.start(announcing: text, hidingArguments: flags.isGiven("federate-with")) {
      [federation, unconfirmed] in
      if let unconfirmed { throw unconfirmed }
      if mayBeUntrusted { try Self.checkPeers(given, authority) }
      if awaitsLeader { try Self.confirmLeader(given, authority) }
      try federation?.confirm(given)
    }
  }

  /// Throws if the local client has another cluster's allocations, which it would stop on joining the restored cluster.
  private func checkTasks() throws {
    let given = try setUp.configuration()
    guard let seed, !wasRestored, !flags.bool("abandon-tasks"), given.isClient, let directory = given.clientDirectory,
      DiskFiles().names(in: directory + "/allocations")?.isEmpty == false,
      let own = JoinCommand.clientState(given)?.cluster, !own.isEmpty, try seed.state().cluster?.clusterID != own
    else { return }
    throw StartFailure(
      sentence: "\(directory) holds allocations of another cluster than the backup's, which would stop their tasks and "
        + "delete their data. Use another host, or save what you need and repeat this command with --abandon-tasks")
  }

  /// Throws if this server has no leader and its peers present untrusted certificates, in which case this server has to
  /// rejoin. Peers that are merely down are not an error: they can rejoin with the printed token.
  private static func checkPeers(_ given: AgentConfiguration, _ authority: ClusterAuthority) throws {
    let queries = try JoinQueries(ownServerOf: given)
    let key = try PrivateKey.generate()
    let credential = try authority.ownCredential()
    guard let own = try queries.grant(at: JoinQueries.localServerAddress(given), credential, key: key)?.details,
      !own.hasLeader
    else { return }
    let others = own.members.filter { $0.id != own.serverID }.compactMap { SocketAddress($0.address) }
    let dialer = try queries.sendRequest(credential, key: key, retryTimeout: .zero, at: others)
    guard case .failure = dialer.outcome, dialer.hasMetUntrustedPeer else { return }
    throw StartFailure(
      sentence: "this server has no leader, and does not trust the certificates of the others. Compare the clocks. If "
        + "it has missed a `nomadd rotate-ca`, run `nomadd join` here with a token of theirs; if they have missed one, "
        + "`nomadd join-token server` prints a token for them")
  }

  /// Throws if no leader is elected in time. A repeated restore keeps the log, whose other voters may be gone by now.
  private static func confirmLeader(_ given: AgentConfiguration, _ authority: ClusterAuthority) throws {
    let queries = try JoinQueries(ownServerOf: given)
    let key = try PrivateKey.generate()
    let hasLeader = try waitUntil(within: .seconds(30)) {
      try queries.grant(at: JoinQueries.localServerAddress(given), authority.ownCredential(), key: key)?.details?
        .hasLeader
        == true
    }
    guard !hasLeader else { return }
    throw StartFailure(
      sentence: "this server runs with what it has written since that backup, but has no leader; `nomad operator "
        + "quorum` says why. Start the other servers, or use `nomadd operator raft recover` if they are gone for good")
  }

  /// Whether the host has a server's certificate for another region.
  private var changesRegion: Bool {
    setUp.directory.credentials?.certificate.identity.region(as: .server).map { $0 != region } ?? false
  }

  private func replicatesOtherRegion() throws -> Bool { try setUp.configuration().acl.authoritativeRegion != region }

  /// Warns if ACL replication has been disconnected. A backup does not record the authoritative region, and
  /// `secure.hcl` may have been lost. A disconnected region would keep accepting tokens that the authoritative region
  /// deletes.
  private mutating func checkReplication() throws {
    guard try !replicatesOtherRegion() else { return }
    if seed != nil, federation == nil, let state, state.bootstrapIndex > 0,
      case let regions = JoinService.replicatingRegions(in: state), !regions.isEmpty
    {
      printNote(
        "Warning: these regions copied their ACLs from this one: \(regions.joined(separator: ", ")). Until `nomad "
          + "server members` shows them, they honour tokens that you delete here. To reach them, repeat this command "
          + "with --federate-with and a token for a server of theirs.")
    }
    // A region that has tokens but never bootstrapped ACLs must have replicated them from another region.
    let mustRead = try state == nil && !wasComplete && !setUp.isAgentRunning()
    guard let state = mustRead ? try secrets.storedState() : state, state.bootstrapIndex == 0,
      state.access.tokens.count > 0
    else { return }
    let sentence =
      "this region copied its ACLs from another one, and does not now. Repeat this command with --federate-with and a "
      + "token for a server of that region. If that region is gone for good, see \"A second region\" in the guide"
    printNote("Warning: \(sentence).")
    unconfirmed = StartFailure(sentence: "the server runs, but " + sentence)
  }

  // MARK: Keys

  /// Chooses the CA: the other region's with `--federate-with`, else the stored one or the backup's, else a new one.
  private mutating func chooseAuthority() throws -> ClusterAuthority {
    let own = try storedAuthority ?? seed?.authority(for: region)
    if let token = try flags.ifGiven("federate-with", flags.string).map({ try JoinToken(argument: $0) }) {
      let isFederated = try wasComplete && (seed == nil || wasRestored) && !changesRegion && replicatesOtherRegion()
      var known: ReceivedGrant?
      if let own, isFederated, own.authority.certificate.publicKey.fingerprint == token.pin {
        switch try Federation.checkCondition(with: own, at: token, setUp) {
        case .working: return own
        case .broken(let grant): known = grant
        case .unknown(let failure):
          unconfirmed = failure
          return own
        }
      }
      let hasState = seed != nil || secrets.hasCommitted && !changesRegion
      let federation = try Federation(token, known: known, region: region, hasState: hasState, &setUp)
      self.federation = federation
      return federation.authority
    }
    guard let own else {
      guard !wasComplete || seed != nil else {
        throw StartFailure(
          sentence: "\(setUp.directory.path) belongs to a cluster whose CA is not in \(secrets.directory). To be a "
            + "server of that cluster use `nomadd join`; if all its servers are lost, add --from-backup; for a new "
            + "one, move \(setUp.directory.path) away or name another directory with --config")
      }
      return try .create(region: region, at: Loop.wallNow())
    }
    let trusted = setUp.directory.trustedAuthorities.map(\.publicKey)
    if seed == nil, wasComplete, !trusted.isEmpty, !trusted.contains(own.authority.certificate.publicKey) {
      // No host can have joined under a CA that this server does not trust, so it is safe to create another CA.
      if flags.bool("new-ca") { return try .create(region: region, at: Loop.wallNow()) }
      throw StartFailure(
        sentence: "\(secrets.authorityFile.path) holds another CA than \(setUp.directory.authority), perhaps one that "
          + "`nomadd rotate-ca` has replaced. If other servers run, use `nomadd join` with a token of theirs. "
          + "Otherwise repeat this command with --new-ca, and run the `nomadd join` that it prints on every other "
          + "host")
    }
    guard flags.bool("new-ca") else {
      try own.requireValidNow(in: storedAuthority == nil ? seed?.path ?? "" : secrets.authorityFile.path)
      return own
    }
    // A repeated command must keep the CA that it has made, or it would shut out the hosts that have joined since.
    if let current = try? secrets.authority(), current.isValidNow, !own.isValidNow { return current }
    guard own.isValidNow else { return try .create(region: region, at: Loop.wallNow()) }
    printNote("The CA is valid, so it is kept.")
    return own
  }

  private mutating func chooseGossipKey() throws {
    let saved = wasRestored ? nil : seed?.backup?.gossipKeys.first
    if let key = federation?.receivedGrant.grant.gossipKey ?? saved, !key.isEmpty {
      return try setUp.useGossipKey(key)
    }
    guard try setUp.configuration().gossipKey == nil else { return }
    guard let key = secrets.gossipKeys.first ?? SecureRandom.bytes(32) else {
      throw StartFailure(sentence: "cannot read random bytes from the system")
    }
    try setUp.useGossipKey(key)
  }

  /// The secret for `management.token`: that of an existing token, or of the token that the first leader will create.
  private mutating func managementSecret(_ authority: ClusterAuthority, hasLog: Bool, bootstrapsCluster: Bool) throws
    -> String
  {
    let own = setUp.directory.managementSecret
    if let federation, !federation.isAuthoritative { return federation.managementSecret(preferring: own) }
    let isSame = setUp.directory.trustedAuthorities.contains(authority.authority.certificate) && !changesRegion
    if isSame, state == nil, let current = try currentManagementSecret(authority, preferring: own) { return current }
    let uuidLength = 36
    if let own, own.utf8.count == uuidLength, isSame, state == nil, seed == nil,
      try !bootstrapsCluster || replicatesOtherRegion()
    {
      guard hasLog, try !setUp.isAgentRunning() else { return own }
      let valid = try JoinService.managementTokens(in: secrets.storedState()).map(\.secret)
      return valid.contains(own) ? own : valid.first ?? own
    }
    if hasLog, state == nil {
      // A repeated restore does not stop a running server just to validate a token that the first run has checked.
      if let own, isSame, seed != nil, try setUp.isAgentRunning() { return own }
      try setUp.pauseAgent()
      state = try secrets.storedState()
    }
    let valid = state.map { JoinService.managementTokens(in: $0).map(\.secret) } ?? []
    if let secret = valid.first(where: { $0 == own }) ?? valid.first { return secret }
    if state?.bootstrapIndex ?? 0 > 0 {
      printNote("The state has no non-expiring management token; see \"The first token\" in the guide to make one.")
    }
    return try authority.managementSecret()
  }

  /// Asks the running server for a valid management token, since a restore or a deletion may have invalidated the token
  /// in the file. Nil if no server is running, or the server has no leader or no such token.
  private func currentManagementSecret(_ authority: ClusterAuthority, preferring own: String?) throws -> String? {
    guard setUp.lock == nil, try setUp.isAgentRunning() else { return nil }
    let given = try setUp.configuration()
    let queries = try JoinQueries(ownServerOf: given)
    let dialer = try queries.sendRequest(authority.ownCredential(), key: .generate(), retryTimeout: .zero)
    guard case .success(let grant) = dialer.outcome, let details = grant.details, details.hasLeader else { return nil }
    let valid = details.managementTokens.map(\.secret)
    // A list of maximum length may be truncated, and so omit this host's token.
    if let own, valid.contains(own) || valid.count == RegionDetails.tokensMax { return own }
    return valid.first
  }

  // MARK: The data directory

  /// Prepares the data directory when there is no backup. `servers` is nil if there is no log. Returns whether this run
  /// is the first to set the server up to bootstrap a new cluster.
  private mutating func prepare(servers: [RaftServer]?, isNewAuthority: Bool) throws -> Bool {
    if servers == nil, secrets.origin?.hasFormed == true {
      throw StartFailure(
        sentence: "this server's cluster has formed before, but \(secrets.directory) has none of its state. If other "
          + "servers run, use `nomadd join` with a token of theirs. If all are lost, add --from-backup. To begin an "
          + "empty cluster with the same CA, run `rm -f \(secrets.originFile.path.forShell) "
          + "\(secrets.usesFile.path.forShell)` and repeat this command")
    }
    if changesRegion, let servers, servers.count > 1 {
      throw StartFailure(
        sentence: "this server is one of \(servers.count) in another region than \(region.quoted), and would be lost "
          + "to them; remove --region, or name other directories with --config and --data-dir")
    }
    let hasUsesFile = SmallFile.exists(secrets.usesFile.path)
    let bootstrapsCluster = servers == nil && (isNewAuthority || secrets.origin == nil && !hasUsesFile)
    // The high-water mark of a former log would make the empty store look damaged.
    let mark = SmallFile(ServerStorage.highWaterMarkPath(in: secrets.directory))
    if bootstrapsCluster, SmallFile.exists(mark.path) { try mark.remove() }
    var origin = secrets.origin ?? ServerOrigin(hasFormed: servers != nil)
    origin.region = region
    if bootstrapsCluster || federation != nil {
      origin.servers = try setUp.useGossipAddresses(federation?.receivedGrant.grant.servers ?? [])
    }
    if bootstrapsCluster || !wasComplete && !setUp.options.contains("server.bootstrap_expect") {
      try setUp.expectServers(1)
    }
    if bootstrapsCluster || isNewAuthority {
      // Save the options first: once the other files exist, a repeated command assumes that the options are final.
      try setUp.saveOptions()
      try setUp.prepareServerDirectory()
      // Count token uses in a file. The servers of a formerly insecure cluster, or of one with a new CA, must join
      // before there is a leader to count them.
      try setUp.update(secrets.usesFile.path, to: [TokenUse]().packed, mode: 0o600, .agent)
    }
    if let servers, servers.count > 1, isNewAuthority { missingServers = servers.count - 1 }
    try adoptFederationKey()
    // A running server records by itself that its cluster has formed.
    if try !setUp.isAgentRunning() { try setUp.save(origin) }
    return bootstrapsCluster
  }

  /// Makes the other regions' gossip key the primary key in the keyring file, which overrides the configuration.
  private mutating func adoptFederationKey() throws {
    guard let key = federation?.receivedGrant.grant.gossipKey, !secrets.gossipKeys.isEmpty,
      secrets.gossipKeys.first != key
    else { return }
    // Keep the other keys if the new one is already installed: this region missed part of a key rotation, and its other
    // servers still use the former key.
    let kept = secrets.gossipKeys.contains(key) ? secrets.gossipKeys.filter { $0 != key } : []
    try setUp.update(secrets.keyringFile.path, to: KeyringFile.encode([key] + kept), mode: 0o600, .agent)
  }

  private mutating func restore(_ seed: BackupSeed, hasLog: Bool) throws {
    let isRepeated = hasLog && secrets.origin?.backup == seed.digest
    guard !hasLog || isRepeated else {
      let path = secrets.directory.forShell
      throw StartFailure(
        sentence: "\(secrets.directory) holds a server's state, which the backup would replace. If its cluster has a "
          + "leader, use `nomad operator snapshot restore`. Otherwise stop the agent, set the state aside with "
          + "`mv \(path)/raft \(path)/raft.old`, and repeat this command")
    }
    var origin = ServerOrigin(hasFormed: true, region: region, backup: seed.digest, isRestoring: true)
    origin.clientsAwaitedUntil = Loop.wallNow().unixSeconds + Int64(ServerConfiguration.clientsAwaitedFor.seconds)
    if isRepeated, let earlier = secrets.origin { origin = earlier }
    if !isRepeated || !wasComplete || federation != nil {
      origin.servers = try setUp.useGossipAddresses(federation?.receivedGrant.grant.servers ?? [])
    }
    if !isRepeated || !wasComplete {
      try setUp.expectServers(max(1, seed.voters))
      if !flags.isGiven("servers") { try setUp.replaceAddresses(in: "client.servers", by: []) }
    }
    let given = try setUp.checkedConfiguration()
    missingServers = given.server.region.bootstrapExpect - 1
    if isRepeated {
      printNote("This server was restored from that backup before, and keeps what it has written since.")
      try adoptFederationKey()
      return try setUp.save(origin)
    }
    try setUp.prepareServerDirectory()
    state = try seed.installAsFirstSnapshot(in: given) {
      // Once the origin is saved, no agent starts in this directory until the keys are installed too.
      try setUp.save(origin)
      try setUp.saveOptions()
      try secrets.usesFile.remove()
      // The markers of a copied or moved server do not apply to the restored state.
      try secrets.cloneMarkerFile.remove()
      try secrets.formerAddressFile.remove()
    }
    try adoptFederationKey()
    setUp.hasChanged = true
    var datacenters: Set<String> = []
    state?.forEachNode { datacenters.insert($0.datacenter) }
    guard let other = datacenters.min(), !datacenters.contains(given.datacenter) else { return }
    printNote(
      "Warning: this host, and new ones that join it, are in the datacenter \(given.datacenter.quoted), which no "
        + "node of the backup has. `nomadd init --dc \(other.forShell)` changes that.")
  }

  // MARK: Output

  /// The closing message, with join commands for other hosts. `signsIn` adds a one-time login link for the web UI.
  private func announcement(_ authority: ClusterAuthority, bootstrapsCluster: Bool, signsIn: Bool) throws -> String {
    let given = try setUp.configuration()
    let uses = try secrets.founderUses()
    func line(_ role: PeerIdentity.Role, uses count: Int) throws -> String {
      // The token may have to work without a leader. Before the first quorum, servers redirect the joining host to the
      // first server, which counts the uses. Later, the joining server may be the voter that the quorum lacks.
      let token = try secrets.token(
        of: authority, for: role, uses: count, life: .hours(1), addresses: [],
        needsNoLeader: uses != nil || !secrets.hasFormed || role == .server && seed == nil)
      return "      nomadd join \(token.text.forShell)\n"
    }
    let opening: String
    if let seed {
      opening = "The region \(region.quoted) is back from \(seed.path)"
    } else if federation != nil {
      opening = "This is the first server of the region \(region.quoted)"
    } else {
      let isNew = bootstrapsCluster || !wasComplete && !(storedAuthority != nil && secrets.hasFormed)
      opening = isNew ? "This is the first server of a new cluster" : "This server was set up before"
    }
    var text = "==> \(opening); its configuration is in \(setUp.directory.path).\n"
    let joined = uses?.count { $0.role == "server" }
    let expected = missingServers ?? joined.map { given.server.region.bootstrapExpect - 1 - $0 } ?? 0
    let place =
      expected > 1 ? "each of the \(expected) other servers" : expected == 1 ? "the other server" : "a further server"
    text += "    Within an hour, run on \(place):\n" + (try line(.server, uses: max(1, expected)))
    let clients = try state?.nodeCount ?? seed?.state().nodeCount ?? 0
    // A repeated command does not prolong the wait for the clients.
    let minutes = ((secrets.origin?.clientsAwaitedUntil ?? 0) - Loop.wallNow().unixSeconds + 59) / 60
    if seed != nil, minutes > 1 {
      text += "    Within \(minutes) minutes, after which its tasks count as lost, run on each client:\n"
    } else if clients > 1 {
      text += "    Within an hour, run on each client:\n"
    } else {
      text += "    Within an hour, run on one client (`nomadd join-token client` prints more tokens):\n"
    }
    text += try line(.client, uses: max(1, clients))
    if seed != nil {
      text += "    For clients that are newer than the backup, `nomadd join-token client` prints more.\n"
    }
    let page = "https://\(try ResolvedAddresses(given).advertiseHTTP)/ui/"
    if signsIn {
      text += "    This link signs in to the web UI, once and within an hour (`nomad ui -authenticate` makes more):\n"
      text += "      \(page)?ott=\(try authority.signInSecret())\n"
    } else {
      text += "    The web UI is at \(page), and `nomad ui -authenticate` signs in.\n"
    }
    return text + "    A browser has to trust the CA; `nomadd browser-ca` prints it, limited to this server.\n"
  }
}
