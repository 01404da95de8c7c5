import Base
import Configuration
import Crypto
import Daemon
import Diagnostics
import Durable
import Flags
import Glibc
import Joining
import Reactor
import Server
import State

/// `nomadd init`: makes this host the first server of a new cluster, of an additional region, or of a cluster restored
/// from a backup. On a server that is already set up, it repairs the files and prints fresh join tokens.
final class InitCommand {
  private var setUp: SetUp
  private let flags: Flags
  /// The backup that `--from-backup` names, if any.
  private var seed: BackupSeed? { setUp.backup }
  private let secrets: ServerSecrets
  /// The host as this run has found it, and the decisions that follow from that.
  private let host: HostState
  private let plan: InitPlan
  /// Set when this run has asked the first region to admit the local region.
  private var federation: Federation?
  /// The error to report after startup if a federated region cannot reach its authoritative region, or no longer has
  /// that region in its configuration.
  private var unconfirmed: StartFailure?
  /// The state with the whole log applied; nil unless this run had to read it.
  private var state: StateStore?

  /// `nomadd rebuild` names the backup itself, adds settings by their paths, and has its own closing message.
  init(_ flags: Flags, backup: String? = nil, settings: [(String, String)] = [], isQuiet: Bool = false) throws {
    self.flags = flags
    var setUp = try SetUp(flags, as: .server)
    setUp.isQuiet = isQuiet
    for (path, value) in settings { try setUp.options.set(path, value) }
    let seed = try (backup ?? flags.ifGiven("from-backup", flags.string)).map { try BackupSeed($0.absolute) }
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
    try setUp.guessAddress()
    try setUp.checkBeforeChanging()
    secrets = try ServerSecrets(setUp.configuration())
    if seed == nil { try secrets.requireNoUnfinishedRestore() }
    host = try HostState(reading: setUp)
    plan = InitPlan(host, backup: try seed?.summary(for: host.region))
    // There is no cluster to replace a damaged CA, so it must not count as missing.
    if plan.usesStoredAuthority { _ = try secrets.authority() }
    setUp.backup = seed
    if seed == nil { try setUp.keepPortsOfOpenCluster() }
    try setUp.choosePrivateNetwork()
    self.setUp = setUp
  }

  /// Returns the exit status.
  func run() throws -> Int32 {
    try checkTasks()
    let authority = try chooseAuthority()
    // A rebuild runs this twice, and the second time the host has all its roles.
    if try !setUp.isQuiet || setUp.configuration().isClient { try setUp.printHostFlaws() }
    let log = try plan.knownLog(under: authority) ?? readLog()
    // The agent may have been stopped, and federating may have changed the settings.
    let current = InitPlan(try HostState(reading: setUp), backup: try seed?.summary(for: host.region))
    guard let spareKey = SecureRandom.bytes(32) else { throw StartFailure(sentence: "cannot read random bytes") }
    let received = federation?.receivedGrant
    for step in try current.steps(under: authority, log, federation: received?.grant, spareGossipKey: spareKey) {
      try setUp.perform(step)
    }
    state = setUp.restoredState
    let bootstrapsCluster = current.bootstraps(under: authority, log)
    let hasLog = log != .missing || seed != nil
    let secret = try managementSecret(authority, hasLog: hasLog, bootstrapsCluster: bootstrapsCluster)
    if hasLog { try checkReplication() }
    let key = received?.key ?? plan.key(under: authority)
    try setUp.perform(.installServer(authority, key: key, managementSecret: secret))
    if var origin = secrets.origin, origin.isRestoring {
      origin.isRestoring = false
      try setUp.perform(.saveOrigin(origin))
    }

    let given = try setUp.configuration()
    // A `bootstrapIndex` of 0 means that ACLs have not been bootstrapped in this region.
    let isFirstStart = (bootstrapsCluster || !host.isComplete) && state?.bootstrapIndex ?? 0 == 0
    let text = try announcement(
      authority, log, bootstrapsCluster: bootstrapsCluster, signsIn: isFirstStart && !replicatesOtherRegion())
    let mayBeUntrusted = hasLog && seed == nil && !plan.isNew(authority) && !flags.bool("new-ca") && federation == nil
    // The service manager does not wait for an agent that was only paused.
    let awaitsLeader = plan.wasRestored || seed != nil && setUp.hasPausedAgent
    return try setUp.start(announcing: text, hidingArguments: flags.isGiven("federate-with")) {
      [federation, unconfirmed] setUp in
      if let unconfirmed { throw unconfirmed }
      if mayBeUntrusted { try Self.checkPeers(given, authority) }
      if awaitsLeader { try Self.confirmLeader(given, authority) }
      try federation?.confirm(setUp, accepts: secret)
    }
  }

  private func readLog() throws -> InitPlan.Log {
    try setUp.pauseAgent()
    let found = try secrets.storedLog()
    switch found.log {
    case .empty: return .missing
    case .unreadable: return .unread
    case .present: return .servers(found.servers.count)
    }
  }

  /// Throws if the local client has another cluster's allocations, which it would stop on joining the restored cluster.
  private func checkTasks() throws {
    guard let seed, !plan.wasRestored, !host.abandonsTasks, let client = host.client, client.hasAllocations,
      !client.cluster.isEmpty, try seed.state().cluster?.clusterID != client.cluster
    else { return }
    throw StartFailure(
      sentence: "\(client.directory) holds allocations of another cluster than the backup's, which would stop their "
        + "tasks and delete their data. Use another host, or save what you need and repeat this command with "
        + "--abandon-tasks")
  }

  /// Throws if this server has no leader and its peers present untrusted certificates, in which case this server has to
  /// rejoin. Peers that are merely down are not an error: they can rejoin with the printed token.
  private static func checkPeers(_ given: AgentConfiguration, _ authority: ClusterAuthority) throws {
    guard let own = try given.ownServerDetails(authority), !own.hasLeader else { return }
    let others = own.members.filter { $0.id != own.serverID }.compactMap { SocketAddress($0.address) }
    let queries = JoinQueries(servers: others, given: given)
    let dialer = try queries.sendRequest(authority.ownCredential(), key: .generate(), retryTimeout: .zero)
    guard case .failure = dialer.outcome, dialer.hasMetUntrustedPeer else { return }
    throw StartFailure(
      sentence: "this server has no leader, and does not trust the certificates of the others. Compare the clocks. If "
        + "it has missed a `nomadd rotate-ca`, run `nomadd join` here with a token of theirs; if they have missed one, "
        + "`nomadd join-token server` prints a token for them")
  }

  /// Throws if no leader is elected in time. A repeated restore keeps the log, whose other voters may be gone by now.
  private static func confirmLeader(_ given: AgentConfiguration, _ authority: ClusterAuthority) throws {
    let hasLeader = try waitUntil(within: .seconds(30)) { try given.ownServerDetails(authority)?.hasLeader == true }
    guard !hasLeader else { return }
    throw StartFailure(
      sentence: "this server runs with what it has written since that backup, but has no leader; `nomad operator "
        + "quorum` says why. Start the other servers, or use `nomadd operator raft recover` if they are gone for good")
  }

  private func replicatesOtherRegion() throws -> Bool {
    try setUp.configuration().acl.authoritativeRegion != host.region
  }

  /// Warns if ACL replication has been disconnected. A backup does not record the authoritative region, and
  /// `secure.hcl` may have been lost. A disconnected region would keep accepting tokens that the authoritative region
  /// deletes.
  private func checkReplication() throws {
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
    let mustRead = try state == nil && !host.isComplete && !setUp.isAgentRunning()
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
  private func chooseAuthority() throws -> ClusterAuthority {
    guard let token = try flags.ifGiven("federate-with", flags.string).map({ try JoinToken(argument: $0) }) else {
      let kept = try plan.authority(wantsNew: flags.bool("new-ca"), at: Loop.wallNow())
      if flags.bool("new-ca"), kept != nil, kept == plan.ownAuthority { printNote("The CA is valid, so it is kept.") }
      return try kept ?? .create(region: host.region, at: Loop.wallNow())
    }
    let isFederated =
      try host.isComplete && (seed == nil || plan.wasRestored) && !plan.changesRegion && replicatesOtherRegion()
    var known: ReceivedGrant?
    if let own = plan.ownAuthority, isFederated, own.authority.certificate.publicKey.fingerprint == token.pin {
      switch try Federation.checkCondition(with: own, at: token, setUp) {
      case .working: return own
      case .broken(let grant): known = grant
      case .unknown(let failure):
        unconfirmed = failure
        return own
      }
    }
    let hasState = seed != nil || secrets.hasCommitted && !plan.changesRegion
    let federation = try Federation(token, known: known, region: host.region, hasState: hasState, &setUp)
    self.federation = federation
    return federation.authority
  }

  /// The secret for `management.token`: that of an existing token, or of the token that the first leader will create.
  private func managementSecret(_ authority: ClusterAuthority, hasLog: Bool, bootstrapsCluster: Bool) throws
    -> String
  {
    let own = setUp.directory.managementSecret
    if let federation, !federation.isAuthoritative { return federation.managementSecret(preferring: own) }
    let isSame = setUp.directory.trustedAuthorities.contains(authority.authority.certificate) && !plan.changesRegion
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
    let queries = try JoinQueries(ownServerOf: setUp.configuration())
    let dialer = try queries.sendRequest(authority.ownCredential(), key: .generate(), retryTimeout: .zero)
    guard case .success(let grant) = dialer.outcome, grant.details.hasLeader else { return nil }
    let valid = grant.details.managementTokens.map(\.secret)
    // A list of maximum length may be truncated, and so omit this host's token.
    if let own, valid.contains(own) || valid.count == RegionDetails.tokensMax { return own }
    return valid.first
  }

  // MARK: Output

  /// The closing message, with join commands for other hosts. `signsIn` adds a one-time login link for the web UI.
  private func announcement(_ authority: ClusterAuthority, _ log: InitPlan.Log, bootstrapsCluster: Bool, signsIn: Bool)
    throws -> String
  {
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
      opening = "The region \(host.region.quoted) is back from \(seed.path)"
    } else if federation != nil {
      opening = "This is the first server of the region \(host.region.quoted)"
    } else {
      let isNew = bootstrapsCluster || !host.isComplete && !(plan.ownAuthority != nil && secrets.hasFormed)
      opening = isNew ? "This is the first server of a new cluster" : "This server was set up before"
    }
    var text = "==> \(opening); its configuration is in \(setUp.directory.path).\n"
    text += try setUp.addressChoice()
    let joined = seed == nil ? uses?.count(where: { $0.role == "server" }) : 0
    var expected = joined.map { given.server.region.bootstrapExpect - 1 - $0 } ?? 0
    // Under a new CA, all other servers of the log have to join again.
    if seed == nil, plan.isNew(authority), case .servers(let count) = log, count > 1 { expected = count - 1 }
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
    let local = try given.localHTTPAddress()
    text += "    Behind a firewall, run `ssh -L \(local.port):\(local) THIS-HOST`, and put localhost into the link.\n"
    text += "    A browser has to trust the CA; `nomadd browser-ca` prints it, limited to this server.\n"
    guard signsIn else { return text }
    guard given.isClient else {
      return text + "    This host runs no applications. If it should, run `nomadd init --client` now.\n"
    }
    return text + "    To start an application, run `nomad deploy` in the folder of its Compose file or job file.\n"
  }
}
