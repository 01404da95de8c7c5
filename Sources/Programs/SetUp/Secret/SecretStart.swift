import Base
import Configuration
import Crypto
import Daemon
import Durable
import Flags
import Glibc
import Joining
import Reactor

/// Sets the host up if its agent has a cluster's secret, and returns the arguments that make the agent load the result.
/// Nil if no secret concerns this agent, which then starts as it was typed.
public func applySecret(to given: AgentConfiguration) throws -> [String]? {
  guard ServiceUnit.isConfined else { return try SecretStart(given, usesService: false)?.run() }
  // The unit has set the host up before, as root. This process can neither read the secret nor write the files.
  guard !given.tls.rpc, let file = try SecretFile.find(for: given) else { return nil }
  throw StartFailure(
    sentence: "the service cannot set itself up with \(file.path); put the secret into /etc/nomadd.d/cluster.secret")
}

/// The start of an agent that has a cluster's secret, or was set up with one. `SecretPlan` decides what is done.
struct SecretStart {
  private let directory: SetUpDirectory
  private let file: SecretFile?
  private let record: StartRecord
  private let usesService: Bool

  /// Nil if the agent has no secret, and has never had one.
  init?(_ given: AgentConfiguration, usesService: Bool) throws {
    let file: SecretFile? = try SecretFile.find(for: given)
    guard let data = given.dataDirectory ?? given.serverDirectory ?? given.clientDirectory else {
      guard let file else { return nil }
      throw StartFailure(sentence: "an agent with the secret in \(file.path) must keep its state; add --data-dir")
    }
    let paths: [String] = given.configurationPaths.map(\.absolute)
    let named: [SetUpDirectory] = paths.filter(SmallFile.directoryExists).map(SetUpDirectory.init(path:))
    let own = SetUpDirectory(path: (data + "/config").absolute)
    let usual: SetUpDirectory? = named.isEmpty ? SetUpDirectory.usual : nil
    let former: SetUpDirectory? =
      ([own] + named).first { $0.lastStart != nil } ?? usual.flatMap { $0.lastStart?.dataDirectory == data ? $0 : nil }
    guard former != nil || file != nil else { return nil }
    guard !DataDirectory.isInUse(data) else { throw StartFailure(sentence: DataDirectory.refusal(ofUsed: data)) }
    try file?.checkAccess()

    // Several agents of one host may start at the same moment, and only one of them gets the default directory.
    let lock: SetUpCommandLock? = former == nil ? usual.flatMap { SetUpCommandLock(in: $0.path) } : nil
    defer { lock?.unlock() }
    let free: SetUpDirectory? = usual.flatMap { lock != nil && $0.isFree(for: data, paths, file) ? $0 : nil }
    let writable: SetUpDirectory? = named.first { unsafe $0.isComplete || access($0.path, W_OK) == 0 }
    directory = former ?? writable ?? free ?? own
    self.file = file
    self.usesService = usesService
    let parent: String = directory.path
    // A file of the directory must not be read twice.
    let others: [String] = paths.filter { $0 != parent && !($0.parentDirectory == parent && $0.isReadWithDirectory) }
    let words: [String] = (paths.contains(parent) ? paths : [parent] + others).map { "--config=" + $0 }
    record = StartRecord(
      dataDirectory: data, arguments: words + given.optionWords + (file.map { ["--secret-file=" + $0.path] } ?? []))
    // A secret that cannot be used leaves nothing behind.
    if !directory.isComplete, former == nil { secret = try Self.read(file, for: given) }
    guard directory.lastStart != record else { return }
    let writer = SetUpWriter(service: nil)
    if directory.path == own.path {
      try writer.makeDirectory(data, mode: given.isClient && geteuid() == 0 ? 0o711 : 0o700, .operator)
    }
    try writer.makeDirectory(directory.path, mode: 0o755, .operator)
    try writer.write(record.packed, to: directory.startRecord, mode: 0o600, .operator)
  }

  /// The secret, if it has been read already. A pipe gives it only once.
  private var secret: ClusterSecret?

  private static func read(_ file: SecretFile?, for given: AgentConfiguration) throws(StartFailure) -> ClusterSecret {
    guard let file else {
      throw StartFailure(
        sentence: "this agent was started with a secret, and is not set up yet; name the secret with --secret-file")
    }
    let secret: ClusterSecret = try file.read()
    guard given.isServer, case .client = secret else { return secret }
    throw StartFailure(
      sentence: "\(file.path) holds a client's secret, and this agent is a server; give it the secret from which that "
        + "was derived")
  }

  /// Returns the agent's arguments. A client waits here until a server has admitted it.
  func run() throws -> [String] {
    let given: AgentConfiguration = try SetUpDirectory.resolve(record.arguments, files: DiskFiles())
    if given.isServer, directory.isComplete, let range = try ServerSecrets(given).regionNetworkFile.text(),
      !range.isEmpty
    {
      var setUp = try SetUp(directory, as: .server, usesService: usesService)
      try setUp.adoptRegionNetwork(range)
    }
    let secret: ClusterSecret
    do { secret = try self.secret ?? Self.read(file, for: given) } catch {
      guard directory.isComplete else { throw error }
      // The secret may be removed once the host is set up.
      if let file, SmallFile.exists(file.path) { printText("Warning: \(error)", to: STDERR_FILENO) }
      return record.arguments
    }
    let authority: ClusterAuthority? = try secret.authority(region: given.region, at: Loop.wallNow())
    let host: HostState = try directory.host(of: given)
    switch SecretPlan.verdict(on: host, pin: try authority?.pin ?? secret.clientToken(at: Loop.wallNow()).pin) {
    case .inPlace: break
    case .unused: printText("Warning: the secret in \(file?.path ?? "") \(SecretFile.unusedReason)", to: STDERR_FILENO)
    case .setUp where given.isServer:
      guard let authority else { preconditionFailure("a server has refused a client's secret") }
      try setUpServer(under: authority, given, found: host)
      announce()
    case .setUp:
      if case .server = secret {
        printText(
          "Warning: this client has the servers' secret; `nomadd secret --client` derives one that grants less.",
          to: STDERR_FILENO)
      }
      let token: JoinToken = try secret.clientToken(at: Loop.wallNow())
      if try ClientEnrolment(directory: directory, given: given, found: host, token: token).run() { announce() }
    }
    return record.arguments
  }

  private func setUpServer(under authority: ClusterAuthority, _ given: AgentConfiguration, found: HostState) throws {
    // Without this file, a start that was interrupted while it replaced another secret's files does so again.
    if directory.isComplete, !found.trusted.contains(where: { $0.publicKey.fingerprint == authority.pin }) {
      try SmallFile(directory.secureFilePath).remove()
    }
    var setUp = try SetUp(directory, as: .server, usesService: usesService)
    let acl = try setUp.configuration().acl
    guard acl.authoritativeRegion == given.region || !acl.replicationToken.isEmpty else {
      throw StartFailure(
        sentence: "a region that copies its ACLs needs a token of the other region, which no secret gives; set "
          + "acl.replication_token, or use `nomadd init --federate-with`")
    }
    try setUp.guessAddress()
    try setUp.checkBeforeChanging()
    try setUp.keepPortsOfOpenCluster()
    let guessesNetwork: Bool = try setUp.configuration().privateRange == nil
    if guessesNetwork { try setUp.choosePrivateNetwork() }
    var host = try HostState(reading: setUp)
    host.server?.host = try setUp.configuration().hostSignature
    host.server?.guessesNetwork = guessesNetwork
    host.server?.isBlankCopy = found.server?.isBlankCopy == true
    host.server?.isMemberCopy = found.server?.isMemberCopy == true
    if found.server?.isBlankCopy == true {
      printNote(
        "This server's files were made on another host, before any cluster. It takes an ID and a key of its own.")
    }
    for step in try SecretPlan.steps(for: host, under: authority) { try setUp.perform(step) }
  }

  private func announce() {
    printNote("The secret has set this host up; its certificates and settings are in \(directory.path).")
    guard directory.path != SetUpDirectory.usual?.path else { return }
    printNote("To use `nomad` here, run: eval \"$(nomadd env --config \(directory.path.shellQuoted))\"")
  }
}

extension SetUpDirectory {
  /// Whether the agent with this data directory may take the default directory, which may be that of another agent.
  fileprivate func isFree(for data: String, _ paths: [String], _ file: SecretFile?) -> Bool {
    guard lastStart == nil else { return false }
    if isComplete { return (try? Self.resolve(agentArguments, files: DiskFiles()))?.dataDirectory == data }
    let files: [String] = (DiskFiles().names(in: path) ?? []).filter(\.isReadWithDirectory).map { path + "/" + $0 }
    return files.allSatisfy(paths.contains) || file?.path.parentDirectory == path && paths.isEmpty
  }
}

extension String {
  fileprivate var isReadWithDirectory: Bool { hasSuffix(".hcl") || hasSuffix(".json") }
}
