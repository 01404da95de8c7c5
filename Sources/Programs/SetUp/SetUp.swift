import Base
import Configuration
import Crypto
import Daemon
import Diagnostics
import Durable
import Flags
import Glibc
import Reactor
import State

/// The host as `init` and `join` work on it: the draft of its configuration, its files and its agent. What is to be
/// done there is decided by `InitPlan` and `JoinPlan`.
///
/// Both commands are idempotent: they compute the desired files and write only those that differ. This repairs the
/// leftovers of an earlier cluster or an interrupted run, and leaves a correct installation undisturbed.
struct SetUp {
  let directory: SetUpDirectory
  let flags: Flags
  /// The new content of `options.hcl`, held in memory until it is written.
  var options: SettingsDraft
  /// The new content of `secure.hcl`, held in memory until it is written.
  var secureDraft = SettingsDraft()
  /// Whether the package's systemd service will run the agent.
  let usesService: Bool
  /// Whether a file that the agent reads at its start has been written.
  var hasChanged = false
  /// Whether the plan's notes and the closing message are left out.
  var isQuiet = false
  /// The lock that keeps other `init` and `join` commands out of the configuration directory.
  let commandLock: SetUpCommandLock?
  /// The lock that keeps agents from running on the data directory.
  var lock: SetUpLock?
  /// Whether a running agent was paused, and is waiting for the lock before it starts again.
  var hasPausedAgent = false
  /// The backup that `init --from-backup` names, and its state once this run has installed it.
  var backup: BackupSeed?, restoredState: StateStore?

  /// Caches resolved configurations. Resolving inspects the host and reads all files, and every step needs the result.
  private let cache = ConfigurationCache()

  private final class ConfigurationCache {
    /// Keyed by the texts of the two drafts and the `last` argument.
    var configurations: [[String]: AgentConfiguration] = [:]
    /// The texts of the drafts that `checkedConfiguration` has last accepted.
    var checked: [String] = []
  }

  /// A clock that shows an earlier year is wrong, since this program did not exist then.
  private static let earliestYear = 2026

  /// For an agent that sets itself up with a secret, which has no options besides those of its own start.
  init(_ directory: SetUpDirectory, as role: PeerIdentity.Role, usesService: Bool) throws {
    try self.init(Flags(["--config", directory.path], of: .initialize), as: role, forService: usesService)
  }

  init(_ flags: Flags, as role: PeerIdentity.Role, forService: Bool = false) throws {
    self.flags = flags
    directory = try SetUpDirectory(flags, setsUp: true)
    usesService = forService || !flags.isGiven("config") && !flags.isGiven("data-dir") && PackagedService.isInstalled
    if usesService, geteuid() != 0 {
      throw StartFailure(
        sentence: "setting up the service needs root; use sudo, or name directories with --config and --data-dir")
    }
    let now = CalendarTime(clamping: Loop.wallNow().unixSeconds)
    guard now.year >= Self.earliestYear else {
      throw StartFailure(
        sentence: "this host's clock says \(now.text)Z, which is before this program was made, and certificates "
          + "depend on it; set the clock first")
    }
    commandLock = SetUpCommandLock(in: directory.path)
    try PlantedPaths.refuse(directory.path)
    for warning in flags.warnings { printText("Warning: " + warning, to: STDERR_FILENO) }
    do throws(ConfigurationError) { options = try SettingsDraft(continuing: directory.options) } catch {
      throw StartFailure(sentence: "\(error); correct that file, or remove it and give its options again")
    }
    let hasLostOptions = !options.contains("data_dir")
    try options.set(role.rawValue + ".enabled", "true")
    if options.contains("client.enabled"), flags.ifGiven("client", flags.bool) == false {
      throw StartFailure(
        sentence: "--client=false would leave this host's tasks unsupervised; drain its node, remove the client block "
          + "from \(directory.options), and restart the agent")
    }
    try options.add(flags)
    if let data = flags.ifGiven("data-dir", flags.string) { try options.set("data_dir", data.absolute) }
    if hasLostOptions, isComplete {
      printNote(
        "Warning: \(directory.options) has lost its settings. If this host was set up with options such as --name, "
          + "--dc or --node-pool, repeat this command with them.")
    }
    // A server that was a client too must stay one, or its tasks would keep running unsupervised.
    if hasLostOptions, role == .server, let data = try configuration().dataDirectory,
      SmallFile.exists(data + "/client/client-state"), !options.contains("client.enabled")
    {
      try options.set("client.enabled", "true")
    }
    // Pin `data_dir`, because its default depends on the user and the environment.
    let given = try configuration()
    if let data = given.dataDirectory { try options.set("data_dir", data) }
    if usesService, given.dataDirectory != ServiceUnit.dataDirectory {
      throw StartFailure(
        sentence:
          "the service keeps its state in \(ServiceUnit.dataDirectory), but \(directory.path) names another "
          + "data_dir; \(ServiceUnit.dataDirectoryRemedy)")
    }
    if !isComplete, given.tls.rpc || given.tls.http {
      throw StartFailure(
        sentence: "\(directory.path) already has a tls block; keep using its certificates, or remove it to let nomadd "
          + "make them")
    }
    // All of `secure.hcl` can be regenerated, so a damaged file is replaced.
    secureDraft = (try? SettingsDraft(continuing: directory.secureFilePath)) ?? SettingsDraft()
    for path in SetUpDirectory.securitySettings { try secureDraft.set(path, "true") }
    if !given.isServer {
      for path in ["server.encrypt", "acl.replication_token"] { secureDraft.remove(path) }
    }
    try secureDraft.set("tls.ca_file", directory.authority)
    try secureDraft.set("tls.cert_file", directory.certificate)
    try secureDraft.set("tls.key_file", directory.key)
    // The operator's own files may override the next values; `Settings.isSetUpDefault` lists them too. Client
    // introduction is not enforced, because a host's certificate already proves that it had a join token.
    if given.isServer, !secureDraft.contains("server.client_introduction.enforcement") {
      try secureDraft.set("server.client_introduction.enforcement", "none")
    }
    let metrics = ["telemetry.prometheus_metrics", "telemetry.publish_node_metrics"]
    for path in metrics where !secureDraft.contains(path) { try secureDraft.set(path, "true") }
  }

  /// Whether `init` or `join` has finished on this host before.
  var isComplete: Bool { directory.isComplete }

  /// Resolves the configuration directory as if the drafts were written. With `last`, the drafts override other files.
  func configuration(last: Bool = false) throws(StartFailure) -> AgentConfiguration {
    let texts = [options.text, secureDraft.text, "\(last)"]
    if let known = cache.configurations[texts] { return known }
    let drafts = [SetUpDirectory.optionsName: texts[0], SetUpDirectory.secureName: texts[1]]
    let overrides = last ? ["--config", directory.secureFilePath, "--config", directory.options] : []
    let result = try SetUpDirectory.resolve(
      directory.agentArguments + overrides, files: DraftedFiles(drafts, in: directory.path, over: DiskFiles()))
    cache.configurations[texts] = result
    return result
  }

  /// Resolves the configuration as if `options.hcl` lacked these settings.
  func configuration(without paths: [String]) throws(StartFailure) -> AgentConfiguration {
    var copy = self
    for path in paths { copy.options.remove(path) }
    return try copy.configuration()
  }

  /// The configuration with the drafts. Throws if another file of the directory would override them.
  func checkedConfiguration() throws(StartFailure) -> AgentConfiguration {
    let result = try configuration()
    let texts: [String] = [options.text, secureDraft.text]
    guard texts != cache.checked else { return result }
    // Ignore `client.servers`, the only list that grows when a file is read twice.
    let overridden = try result.differences(from: configuration(last: true)).filter { $0 != "client.servers" }
    guard overridden.isEmpty else {
      throw StartFailure(
        sentence: "another file in \(directory.path) has another value for \(overridden.joined(separator: ", ")); "
          + "remove it there")
    }
    cache.checked = texts
    return result
  }

  /// Checks the configuration, addresses and write permissions before a token is spent or anything is changed.
  func checkBeforeChanging() throws {
    let given = try checkedConfiguration()
    _ = try ResolvedAddresses(given)
    try PlantedPaths.refuse(in: given)
    for path in [directory.tls, given.serverDirectory, given.clientDirectory].compactMap({ $0 }) {
      var existing = path
      while !SmallFile.exists(existing) { existing = existing.parentDirectory }
      guard SmallFile.directoryExists(existing), unsafe access(existing, W_OK | X_OK) == 0 else {
        throw StartFailure(
          sentence: "\(existing) is not a directory that this user can write to; use sudo, or name other directories "
            + "with --config and --data-dir")
      }
    }
  }

  /// Throws if a host that joins as a client only still has secrets from its time as a server.
  func checkForServerSecrets() throws(StartFailure) {
    guard let data = try configuration().dataDirectory else { return }
    // On a host that never was a server, a management token is one that the operator has put there.
    let wasServer = directory.credentials?.certificate.identity.region(as: .server) != nil
    let backups = (DiskFiles().names(in: data + "/backups") ?? []).filter { $0 != "lost+found" }
    let hasLeftovers = wasServer && (!backups.isEmpty || SmallFile.exists(directory.managementToken))
    guard hasLeftovers || SmallFile.exists(data + "/server/ca-key.pem") else { return }
    let paths = [data + "/server", data + "/backups", directory.managementToken].filter(SmallFile.exists)
    throw StartFailure(
      sentence: "this host was a server, and a client must not keep the CA's key or a management token. Stop its "
        + "agent, run `nomad server remove` for it on another server, delete or move away "
        + "\(paths.joined(separator: ", ")), and repeat this command")
  }

  /// Names what will hurt on this host, one line each. None of it stops the command.
  func printHostFlaws() throws(StartFailure) {
    var inspection = try HostInspection(configuration())
    for flaw in inspection.flaws() { printNote("Note: " + flaw.sentence) }
    for case let note? in [inspection.runtimeNote(), inspection.untriedNote()] { printNote("Note: " + note) }
    printFirewallCommand()
  }

  // MARK: Settings that come from the cluster

  /// Sets the key that gossip is encrypted with, in place of one that an earlier run was given.
  mutating func useGossipKey(_ key: [UInt8]) throws {
    if !flags.isGiven("encrypt") { options.remove("server.encrypt") }
    try secureDraft.set("server.encrypt", Base64.encode(key.bytes))
  }

  /// Makes this server's region replicate its ACLs from `region`; an empty name makes the local region authoritative.
  mutating func replicateACLs(authoritativeRegion region: String, replicationToken: String) throws {
    secureDraft.remove("server.authoritative_region")
    secureDraft.remove("acl.replication_token")
    guard !region.isEmpty else { return }
    try secureDraft.set("server.authoritative_region", region)
    try secureDraft.set("acl.replication_token", replicationToken)
  }

  /// Replaces the `ip:port` entries of a list setting, which is the form that grants use. DNS names are kept, since
  /// they may still resolve to the servers.
  mutating func replaceAddresses(in path: String, by addresses: [String]) throws {
    let list = addresses + options.list(path).filter { SocketAddress($0) == nil }
    options.remove(path)
    if !list.isEmpty { try options.set(path, list) }
  }

  /// Sets `bootstrap_expect` in place of an earlier run's, unless the operator gives it as an option or in a file.
  mutating func expectServers(_ count: Int) throws {
    guard !flags.isGiven("bootstrap-expect") else { return }
    options.remove("server.bootstrap_expect")
    guard try configuration().server.region.bootstrapExpect == 0 else { return }
    try options.set("server.bootstrap_expect", "\(count)")
  }
}

/// Prints a note immediately, so that the operator sees it even if the command is interrupted later.
func printNote(_ sentence: String) { printText("==> " + sentence, to: STDOUT_FILENO) }
