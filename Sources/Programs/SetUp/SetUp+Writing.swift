import Base
import Configuration
import Crypto
import Daemon
import Durable
import Glibc
import Joining
import Reactor

/// Writing the configuration files and the server's secrets.
extension SetUp {
  func writer() throws(StartFailure) -> SetUpWriter {
    SetUpWriter(service: usesService ? try PackagedService(runsTasks: configuration().isClient).account() : nil)
  }

  /// Writes a server's files, and issues a certificate for `key` unless the existing certificate is still suitable.
  mutating func installServer(_ authority: ClusterAuthority, key: PrivateKey, managementSecret: String) throws {
    let given = try checkedConfiguration()
    let secrets = try ServerSecrets(given)
    let root = authority.authority.certificate
    var certificate = directory.credentials?.certificate
    if certificate?.publicKey != key.publicKey || certificate?.isSigned(by: root) != true
      || certificate?.identity.isNamed(.server, of: authority.region) != true
    {
      let names = try given.certificateNames(ResolvedAddresses(given))
      certificate = try authority.certificate(
        for: key.publicKey, as: .server, hosts: names.hosts, addresses: names.addresses, at: Loop.wallNow())
    }
    let former = try? secrets.authority()
    let replacesKey =
      SmallFile.exists(secrets.authorityFile.path) && former?.authority.key.pem != authority.authority.key.pem
    let replacesToken = directory.managementSecret.map { $0 != managementSecret } ?? false
    try preserveFormerFiles(
      before: root,
      and: (replacesKey ? [secrets.authorityFile.path] : []) + (replacesToken ? [directory.managementToken] : []))
    try prepareServerDirectory()
    try update(secrets.authorityFile.path, to: authority.pem, mode: 0o600, .agent)
    try makeConfigurationDirectories()
    if directory.managementSecret != managementSecret {
      // The agent replaces a token that ends with the secret.
      let reader: SetUpWriter.Reader = authority.isFromSecret ? .agent : .operator
      try writer().write(managementSecret + "\n", to: directory.managementToken, mode: 0o600, reader)
    }
    if let certificate { try install(key: key, certificate: certificate, trusting: authority.trusted) }
    // The agent was paused, so this command may have created files in its directory as root.
    if lock != nil { try writer().chownToService(secrets.directory) }
  }

  /// Writes a client's files. The existing certificate is kept if it matches the granted one and is not due for
  /// renewal.
  mutating func installClient(_ granted: Certificate, key: PrivateKey, root: Certificate, trusting: [Certificate])
    throws
  {
    _ = try checkedConfiguration()
    var certificate = granted
    if let own = directory.credentials?.certificate, own.publicKey == granted.publicKey, own.isSigned(by: root),
      own.dnsNames == granted.dnsNames, own.addresses == granted.addresses, !own.isDue(at: Loop.wallNow())
    {
      certificate = own
    }
    let isOtherCluster = try preserveFormerFiles(before: root, and: [])
    if isOtherCluster, SmallFile.exists(directory.managementToken) { try SmallFile(directory.managementToken).remove() }
    try makeConfigurationDirectories()
    try install(key: key, certificate: certificate, trusting: trusting)
  }

  private mutating func install(key: PrivateKey, certificate: Certificate, trusting roots: [Certificate]) throws {
    try update(directory.key, to: key.pem, mode: 0o600, .agent)
    try update(directory.certificate, to: certificate.pem, mode: 0o644, .agent)
    try saveOptions()
    // Write the CA file after the others: while it holds the old CA, a repeated run knows that the other files may
    // belong to another cluster. A host that was excluded in the middle of a rotation has both CAs, and must drop the
    // former one.
    if directory.trustedAuthorities.filter(\.isClusterAuthority) != roots {
      try update(directory.authority, to: roots.map(\.pem).joined(), mode: 0o644, .operator)
    }
    try saveCommandEnvironment()
    let isReadable = try writer().hasOwnerAndMode(directory.secureFilePath, to: .both)
    if (try? SettingsDraft(continuing: directory.secureFilePath))?.text != secureDraft.text || !isReadable {
      let head = "# Written by `nomadd init` or `nomadd join`. The agent renews its certificate by itself.\n"
      try update(directory.secureFilePath, to: head + secureDraft.text, mode: 0o600, .both)
    }
    if SmallFile.exists(directory.joiningKey) { try SmallFile(directory.joiningKey).remove() }
  }

  /// Writes `options.hcl` if its settings have changed.
  mutating func saveOptions() throws {
    _ = try checkedConfiguration()
    let isReadable = try writer().hasOwnerAndMode(directory.options, to: .both)
    guard try SettingsDraft(continuing: directory.options).text != options.text || !isReadable else { return }
    try makeConfigurationDirectories()
    let head =
      "# Rewritten by `nomadd init` and `nomadd join`. Other settings belong in other files of this directory.\n"
    try update(directory.options, to: head + options.text, mode: 0o600, .both)
  }

  func saveCommandEnvironment() throws {
    let given = try configuration()
    let variables = try given.commandEnvironment().map { "\($0.name)=\($0.value)\n" }.joined()
    if try SmallFile(directory.commandEnvironment).text() != variables {
      try writer().write(variables, to: directory.commandEnvironment, mode: 0o644, .operator)
    }
  }

  /// Writes `server/origin` if it would change.
  mutating func save(_ origin: ServerOrigin) throws {
    let secrets = try ServerSecrets(configuration())
    guard secrets.origin != origin else { return }
    try pauseAgent()
    try prepareServerDirectory()
    try secrets.originFile.replaceChecked(origin.packed)
    try writer().chownToService(secrets.originFile.path)
  }

  /// Replaces a file that the agent reads when it starts, unless it has this content and the agent can read it.
  mutating func update(_ path: String, to bytes: [UInt8], mode: UInt32, _ reader: SetUpWriter.Reader) throws {
    guard try SmallFile(path).read() != bytes || !writer().hasOwnerAndMode(path, to: reader) else { return }
    try pauseAgent()
    try writer().write(bytes, to: path, mode: mode, reader)
    hasChanged = true
  }

  private mutating func update(_ path: String, to text: String, mode: UInt32, _ reader: SetUpWriter.Reader) throws {
    try update(path, to: Array(text.utf8), mode: mode, reader)
  }

  func makeConfigurationDirectories() throws(StartFailure) {
    try writer().makeDirectory(directory.path, mode: 0o755, .operator)
    try writer().makeDirectory(directory.tls, mode: 0o755, .agent)
  }

  func prepareDataDirectory() throws(StartFailure) {
    let given = try configuration()
    guard let data = given.dataDirectory else { return }
    // Tasks that run as other users must be able to traverse the data directory to reach their directories.
    try writer().makeDirectory(data, mode: given.isClient && geteuid() == 0 ? 0o711 : 0o700, .agent)
    try PlantedPaths.refuse(data)
  }

  func prepareServerDirectory() throws(StartFailure) {
    try prepareDataDirectory()
    try writer().makeDirectory(ServerSecrets(configuration()).directory, mode: 0o700, .agent)
  }

  // MARK: Setting aside

  /// Copies `paths` to a new directory. If the host trusts a different CA than `root`, also copies all configuration
  /// files and returns true.
  @discardableResult
  private func preserveFormerFiles(before root: Certificate, and paths: [String]) throws -> Bool {
    let trusted = directory.trustedAuthorities
    let isOtherAuthority = !trusted.isEmpty && !trusted.contains { $0.publicKey == root.publicKey }
    let all = [
      directory.authority, directory.certificate, directory.key, directory.managementToken, directory.options,
      directory.secureFilePath,
    ]
    let existing = Set(paths + (isOtherAuthority ? all : [])).sorted().filter(SmallFile.exists)
    guard !existing.isEmpty else { return false }
    let place = Self.unusedName(in: directory.path + "/" + Self.asideName)
    try writer().makeDirectory(place, mode: 0o700, .operator)
    var names: [String] = []
    for path in existing {
      names.append(String(path.dropFirst(path.parentDirectory.count + 1)))
      try writer().write(SmallFile(path).read() ?? [], to: place + "/" + names[names.count - 1], mode: 0o600, .operator)
    }
    printNote("Replacing \(names.joined(separator: ", ")); the former ones are set aside in \(place).")
    return isOtherAuthority
  }

  /// Where a server's data is collected while it is being set aside.
  func setAsideStagingPath(of secrets: ServerSecrets) -> String { "\(secrets.directory)/\(Self.asideName)/unfinished" }

  /// Moves all of a server's data into a subdirectory, which works even if the server's directory is a mount point. The
  /// CA's key is moved first: without it no agent starts on the rest, and the next run finishes an interrupted move.
  mutating func setAside(_ secrets: ServerSecrets, because reason: String) throws {
    try pauseAgent()
    let serverLock = try DirectoryLock(secrets.directory)
    defer { withExtendedLifetime(serverLock) {} }
    let writer = try writer()
    let unfinished = setAsideStagingPath(of: secrets)
    try writer.makeDirectory(unfinished.parentDirectory, mode: 0o700, .agent)
    try writer.makeDirectory(unfinished, mode: 0o700, .agent)
    let names = (DiskFiles().names(in: secrets.directory) ?? []).filter {
      ![Self.asideName, "in-use", "lost+found"].contains($0)
    }
    let paths = names.sorted().map { secrets.directory + "/" + $0 }
    let key = secrets.authorityFile.path
    for path in paths.filter({ $0 == key }) + paths.filter({ $0 != key }) {
      try writer.move(path, to: unfinished + path.dropFirst(secrets.directory.count))
    }
    let place = Self.unusedName(in: unfinished.parentDirectory)
    printNote(
      "The server's former data is set aside in \(place), because \(reason). It holds secrets; delete it when you are "
        + "sure that you do not need it.")
    try writer.move(unfinished, to: place)
    hasChanged = true
  }

  /// Moves the client's identity into a subdirectory. Its tasks, their records and its volumes stay where they are.
  mutating func setNodeAside(because reason: String) throws {
    guard let client = try configuration().clientDirectory, SmallFile.exists(client + "/client-state") else { return }
    try pauseAgent()
    let place = Self.unusedName(in: client + "/" + Self.asideName)
    for path in [place.parentDirectory, place] { try writer().makeDirectory(path, mode: 0o700, .agent) }
    try writer().move(client + "/client-state", to: place + "/client-state")
    hasChanged = true
    printNote("This host becomes a new node. The former one is set aside in \(place), because \(reason).")
  }

  private static let asideName = "set-aside"

  /// An unused path in `parent`, named after the current time.
  private static func unusedName(in parent: String) -> String {
    let path = parent + "/" + CalendarTime(clamping: Loop.wallNow().unixSeconds).text.filter { $0 != ":" } + "Z"
    var candidate = path
    var number = 1
    while SmallFile.exists(candidate) {
      number += 1
      candidate = "\(path)-\(number)"
    }
    return candidate
  }
}
