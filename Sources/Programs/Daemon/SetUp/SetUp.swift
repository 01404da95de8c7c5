import Base
import Configuration
import Crypto
import Durable
import Flags
import Glibc
import Joining
import Reactor
import Wire

/// What `init` and `join` share: drafting a configuration, checking it before anything is changed, writing it, and
/// starting the agent.
struct SetUp {
  /// What a machine is given.
  enum Membership {
    /// `founds`: the CA is new, so this is the first server.
    case server(ClusterAuthority, founds: Bool)
    case client(Certificate, authority: Certificate)
  }

  let directory: SetUpDirectory
  /// Becomes `options.hcl`.
  var options: SettingsDraft
  private let flags: Flags
  /// The package's service is to run the agent.
  private let usesService: Bool
  private var hasChanged = false

  init(_ flags: Flags, as role: PeerIdentity.Role) throws {
    self.flags = flags
    directory = try SetUpDirectory(flags)
    usesService = !flags.isGiven("config") && !flags.isGiven("data-dir") && PackagedService.isInstalled
    if usesService, geteuid() != 0 {
      throw StartFailure(
        sentence: "setting up the service needs root; use sudo, or name directories with --config and --data-dir")
    }
    for warning in flags.warnings { printText("Warning: " + warning, to: STDERR_FILENO) }
    options = try SettingsDraft(continuing: directory.options)
    try options.set(role.rawValue + ".enabled", "true")
    try options.add(flags)
    if let data = flags.ifGiven("data-dir", flags.string) { try options.set("data_dir", data.absolute) }
    // Its default depends on the user and the environment, and the agent must stay the same.
    let given = try configuration()
    if let data = given.dataDirectory { try options.set("data_dir", data) }
    if usesService, given.dataDirectory != PackagedService.dataDirectory {
      throw StartFailure(
        sentence:
          "the service keeps its state in \(PackagedService.dataDirectory), but \(directory.path) names another "
          + "data_dir; remove that")
    }
    if !isComplete, given.tls.rpc || given.tls.http {
      throw StartFailure(
        sentence: "\(directory.path) already has a tls block; keep using its certificates, or remove it to let nomadd "
          + "make them")
    }
  }

  /// `init` or `join` has finished here before.
  var isComplete: Bool { SmallFile.exists(directory.secure) }

  /// What the agent would make of the directory with the drafts in it.
  func configuration(secure: String? = nil, last: Bool = false) throws(StartFailure) -> AgentConfiguration {
    var drafts = [SetUpDirectory.optionsName: options.text]
    drafts[SetUpDirectory.secureName] = secure
    let again = last ? (secure == nil ? [] : ["--config", directory.secure]) + ["--config", directory.options] : []
    return try SetUpDirectory.resolve(
      ["--config", directory.path] + again, files: DraftedFiles(drafts, in: directory.path, over: DiskFiles()))
  }

  // MARK: Joining

  /// False if this machine already is what the token would make it. Throws if it belongs to another cluster.
  func needsToJoin(_ token: JoinToken) throws(StartFailure) -> Bool {
    let given = try configuration()
    let secrets = given.isServer ? try ServerSecrets(given) : nil
    let own = try secrets?.authority()?.authority.certificate
    let trusted = isComplete ? try SmallFile(directory.authority).certificate() : nil
    for (certificate, place) in [(trusted, directory.path), (own, secrets?.directory ?? "")] {
      guard let certificate, certificate.publicKey.fingerprint != token.pin else { continue }
      throw StartFailure(
        sentence: "\(place) belongs to another cluster than the token, or the token was changed; to leave that cluster "
          + "stop the agent and remove its configuration and its data, or name other directories")
    }
    guard trusted != nil, SmallFile.exists(directory.key),
      let certificate = try SmallFile(directory.certificate).certificate()
    else { return true }
    if token.terms.role == .server { return own == nil }
    return Loop.wallNow().unixSeconds - certificate.notAfter > Int64(ClusterAuthority.latenessMax.seconds)
  }

  /// Finds what would go wrong after the exchange, so that no token is spent on it.
  func checkBeforeJoining() throws {
    let given = try checked(secure: isComplete ? nil : secureText(isServer: configuration().isServer, gossipKey: nil))
    _ = try ResolvedAddresses(given)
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

  /// Writes what a server has granted. `server` is where it was reached.
  mutating func adopt(_ grant: JoinGrant, from server: SocketAddress, as role: PeerIdentity.Role, key: PrivateKey)
    throws
  {
    let given = try configuration()
    try options.set("region", grant.region)
    if !flags.isGiven("dc"), given.datacenter == AgentConfiguration().datacenter {
      try options.set("datacenter", grant.datacenter)
    }
    let authority = try Certificate(der: grant.authority)
    guard role == .server else {
      try options.set("client.servers", ["\(server)"] + grant.servers)
      return try write(as: .client(Certificate(der: grant.certificate), authority: authority), key: key, gossipKey: nil)
    }
    if given.serverJoin.retry.isEmpty, given.serverJoin.start.isEmpty {
      try options.set("server.server_join.retry_join", grant.servers)
    }
    if given.server.region.bootstrapExpect == 0, !flags.isGiven("bootstrap-expect") {
      try options.set("server.bootstrap_expect", "\(grant.bootstrapExpect)")
    }
    let own = try CertificateAuthority(certificate: authority, key: PrivateKey(pem: grant.authorityKey))
    try write(
      as: .server(ClusterAuthority(own, region: grant.region), founds: false), key: key,
      gossipKey: grant.gossipKey.isEmpty ? nil : grant.gossipKey)
  }

  // MARK: Writing

  /// Writes all files. If it is interrupted, the command can be repeated.
  mutating func write(as membership: Membership, key: PrivateKey, gossipKey: [UInt8]?) throws {
    let secure = try secureText(isServer: configuration().isServer, gossipKey: gossipKey)
    let given = try checked(secure: secure)
    let writer = try writer(for: given)
    try writer.makeDirectory(directory.path, mode: 0o755, .operator)
    try writer.makeDirectory(directory.tls, mode: 0o755, .agent)
    let certificate: Certificate
    let authority: Certificate
    switch membership {
    case .client(let granted, let signer): (certificate, authority) = (granted, signer)
    case .server(let own, let founds):
      authority = own.authority.certificate
      let names = try given.certificateNames(ResolvedAddresses(given))
      certificate = try own.certificate(
        for: key.publicKey, as: .server, hosts: names.hosts, addresses: names.addresses, at: Loop.wallNow())
      let secrets = try ServerSecrets(given)
      if let data = given.dataDirectory { try writer.makeDirectory(data, mode: 0o700, .agent) }
      try writer.makeDirectory(secrets.directory, mode: 0o700, .agent)
      // Two servers must never both count uses.
      if founds {
        try writer.write([TokenUse]().packed, to: secrets.usesFile.path, mode: 0o600, .agent)
      } else if !SmallFile.exists(secrets.authorityFile.path) {
        try secrets.usesFile.remove()
      }
      try writer.write(own.authority.key.pem + authority.pem, to: secrets.authorityFile.path, mode: 0o600, .agent)
      if !SmallFile.exists(directory.managementToken) || !isComplete {
        try writer.write(own.managementSecret() + "\n", to: directory.managementToken, mode: 0o600, .operator)
      }
    }
    try writer.write(authority.pem, to: directory.authority, mode: 0o644, .operator)
    try writer.write(key.pem, to: directory.key, mode: 0o600, .agent)
    try writer.write(certificate.pem, to: directory.certificate, mode: 0o644, .agent)
    try saveOptions(of: given, writer)
    try writer.write(secure, to: directory.secure, mode: 0o600, .both)
    hasChanged = true
  }

  /// For a directory that is complete: writes the options, if they have changed.
  mutating func saveOptions() throws {
    let given = try checked(secure: nil)
    try saveOptions(of: given, writer(for: given))
  }

  private mutating func saveOptions(of given: AgentConfiguration, _ writer: SetUpWriter) throws {
    if try SettingsDraft(continuing: directory.options).text != options.text {
      let head =
        "# Rewritten by `nomadd init` and `nomadd join`. Other settings belong in other files of this directory.\n"
      try writer.write(head + options.text, to: directory.options, mode: 0o600, .both)
      hasChanged = true
    }
    var variables = try given.commandEnvironment().map { "\($0.name)=\($0.value)\n" }.joined()
    // Every certificate is valid for loopback, and the management token must go to no holder of a client's.
    if given.isServer { variables += "NOMAD_TLS_SERVER_NAME=\(PeerIdentity.Role.server.name(in: given.region))\n" }
    if try SmallFile(directory.commandEnvironment).text() != variables {
      try writer.write(variables, to: directory.commandEnvironment, mode: 0o644, .operator)
    }
  }

  private func writer(for given: AgentConfiguration) throws(StartFailure) -> SetUpWriter {
    SetUpWriter(service: usesService ? try PackagedService(runsTasks: given.isClient).account() : nil)
  }

  private func secureText(isServer: Bool, gossipKey: [UInt8]?) throws(ConfigurationError) -> String {
    var draft = SettingsDraft()
    for path in ["tls.http", "tls.rpc", "tls.verify_server_hostname", "acl.enabled"] { try draft.set(path, "true") }
    try draft.set("tls.ca_file", directory.authority)
    try draft.set("tls.cert_file", directory.certificate)
    try draft.set("tls.key_file", directory.key)
    if let gossipKey { try draft.set("server.encrypt", Base64.encode(gossipKey.bytes)) }
    // Only a machine that had a token has a certificate, so that is its introduction.
    if isServer { try draft.set("server.client_introduction.enforcement", "none") }
    return "# Written by `nomadd init` or `nomadd join`. The agent renews its certificate by itself.\n" + draft.text
  }

  /// The configuration with the drafts. Throws if another file of the directory would override them.
  private func checked(secure: String?) throws(StartFailure) -> AgentConfiguration {
    let result = try configuration(secure: secure)
    // The one list that grows when a file is read twice.
    let overridden = try result.differences(from: configuration(secure: secure, last: true))
      .filter { $0 != "client.servers" }
    guard overridden.isEmpty else {
      throw StartFailure(
        sentence: "another file in \(directory.path) has another value for \(overridden.joined(separator: ", ")); "
          + "remove it there")
    }
    return result
  }

  // MARK: Starting

  /// Starts the agent, and prints the text when it listens. In the foreground this returns when the agent ends.
  func start(announcing text: String) throws -> Int32 {
    guard try startElsewhere(announcing: text) else {
      return runAgent(arguments: ["--config", directory.path], announcing: text)
    }
    return 0
  }

  /// The same, in a process whose command line no longer shows the token.
  func startAnew(announcing text: String) throws -> Int32 {
    if try startElsewhere(announcing: text) { return 0 }
    printText(text, to: STDOUT_FILENO)
    throw replaceProcess(arguments: [CommandLine.arguments[0], "--config", directory.path])
  }

  /// False if this process must run the agent.
  private func startElsewhere(announcing text: String) throws -> Bool {
    let given = try configuration()
    let last: String
    if flags.bool("no-start") {
      last = "Start the agent with: nomadd --config \(directory.path)"
    } else if usesService {
      let service = PackagedService(runsTasks: given.isClient)
      try service.start(anew: hasChanged)
      last = "The service \(service.name) is running, and starts with the machine."
    } else if given.dataDirectory.map(DataDirectory.isInUse) ?? false {
      last = "The agent is already running" + (hasChanged ? "; restart it to use the new configuration." : ".")
    } else {
      return false
    }
    printText(text + "==> " + last, to: STDOUT_FILENO)
    return true
  }
}

/// Writes files with the owners and modes that their readers need, whatever the umask is.
private struct SetUpWriter {
  enum Reader {
    /// Whoever runs the command.
    case `operator`
    /// The agent, which may also replace the file.
    case agent
    /// The agent reads it, but must not change it.
    case both
  }

  /// The service's account, if it is not the operator's.
  let service: (user: UInt32, group: UInt32)?

  func write(_ text: String, to path: String, mode: UInt32, _ reader: Reader) throws(DurableError) {
    try write(Array(text.utf8), to: path, mode: mode, reader)
  }

  func write(_ bytes: [UInt8], to path: String, mode: UInt32, _ reader: Reader) throws(DurableError) {
    switch (reader, service) {
    case (.operator, _), (_, nil): try SmallFile(path).replace(bytes, mode: mode)
    case (.agent, let service?): try SmallFile(path).replace(bytes, mode: mode, owner: service)
    case (.both, let service?): try SmallFile(path).replace(bytes, mode: mode | 0o040, owner: (0, service.group))
    }
  }

  /// A directory that exists keeps its mode.
  func makeDirectory(_ path: String, mode: UInt32, _ reader: Reader) throws(StartFailure) {
    if !SmallFile.directoryExists(path) {
      try makeDirectory(path.parentDirectory, mode: 0o755, .operator)
      guard unsafe mkdir(path, mode) == 0, unsafe chmod(path, mode) == 0 else { throw failure("create", path) }
    }
    guard reader == .agent, let service else { return }
    guard unsafe lchown(path, service.user, service.group) == 0 else { throw failure("hand over", path) }
  }

  private func failure(_ operation: String, _ path: String) -> StartFailure {
    StartFailure(
      sentence: "cannot \(operation) \(path): \(unsafe String(cString: strerror(errno))); use sudo, or name other "
        + "directories with --config and --data-dir")
  }
}

extension String {
  /// Of an absolute path.
  fileprivate var parentDirectory: String { "/" + split(separator: "/").dropLast().joined(separator: "/") }
}
