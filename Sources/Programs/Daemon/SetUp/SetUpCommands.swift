import Base
import Configuration
import Crypto
import Durable
import Flags
import Glibc
import Joining
import Reactor
import Verdicts

extension Command {
  private static let directory = Option(
    "config", .string, "<directory>",
    "Directory of the configuration. Default: /etc/nomadd.d for root, otherwise ~/.config/nomadd")
  private static let data = Option("data-dir", .string, "<directory>", "Replaces the configured data_dir.")
  private static let settingUp =
    [directory, Option("no-start", help: "Only write the files.")] + SettingsDraft.options
  private static let starting = """
    The options are saved with the other files, so `nomadd --config <directory>` \
    starts the same agent later. Where the package's service is installed and no directory is named, the service is \
    started; otherwise the agent runs in the foreground. Running the command again does no harm.
    """

  static let initialize = Command(
    "nomadd init", synopsis: "Make this machine the first server of a secure cluster",
    help: """
      Makes a CA, this server's certificate, a gossip key and a management token, turns on TLS and ACLs, starts the \
      server, and prints the commands that add other machines.

      For a cluster of three servers:
        nomadd init --bootstrap-expect 3
      For one machine that also runs tasks:
        nomadd init --client

      \(starting)
      """, dashes: "--", options: settingUp)

  static let join = Command(
    "nomadd join", synopsis: "Add this machine to a secure cluster", usage: "[options] <token>",
    help: """
      Makes this machine a server or a client, as the token says. `nomadd init` and `nomadd join-token` print tokens. \
      With - in place of the token it is read from standard input, where other users cannot see it.

      \(starting)
      """, arguments: .anywhere, dashes: "--", options: settingUp)

  static let joinToken = Command(
    "nomadd join-token", synopsis: "Print a token that lets another machine join", usage: "[options] client|server",
    help: """
      Prints a token for `nomadd join`; on a terminal, the whole command. Run it on a server, as the user who set that \
      up. A token for a server gives everything in the cluster: pass it on like a root password.
      """, arguments: .anywhere, dashes: "--",
    options: [
      directory, data,
      Option("for", .duration, "<duration>", default: "1h", "How long it is valid.", aliases: ["ttl"]),
      Option("uses", .integer(1...255), "<number>", default: "1", "How many machines it admits, at most 255."),
      Option(
        "address", .strings, "<address>",
        "Where the new machine reaches a server's RPC port. Repeatable. Default: what this server advertises"),
    ])

  static let environment = Command(
    "nomadd env", synopsis: "Print the variables that lead the nomad command to this agent",
    help: """
      Prints the agent's address, the CA and, on a server, the management token, for a shell:
        eval "$(nomadd env)"
      """, dashes: "--", options: [directory, data])
}

/// Runs `init`, `join`, `join-token` or `env`, whichever `words` begin with; returns the exit status, or nil for any
/// other command.
public func runSetUp(arguments words: ArraySlice<String>) -> Int32? {
  do {
    switch words.first {
    case "init": return try initialize(Flags(words.dropFirst(), of: .initialize))
    case "join": return try join(Flags(words.dropFirst(), of: .join))
    case "join-token": try printToken(Flags(words.dropFirst(), of: .joinToken))
    case "env": try printEnvironment(Flags(words.dropFirst(), of: .environment))
    default: return nil
    }
    return 0
  } catch FlagError.help(let text) {
    // The process ends without flushing what `print` has buffered.
    printText(text, to: STDOUT_FILENO)
    return 0
  } catch {
    return exitStatus(of: "nomadd", after: error)
  }
}

private func initialize(_ flags: Flags) throws -> Int32 {
  var setUp = try SetUp(flags, as: .server)
  let isNew = !setUp.isComplete
  if isNew, try setUp.configuration().server.region.bootstrapExpect == 0, !flags.isGiven("bootstrap-expect") {
    try setUp.options.set("server.bootstrap_expect", "1")
  }
  let given = try setUp.configuration()
  let files = try ServerSecrets(given)
  var authority = try files.authority()
  let isFounding = isNew && authority == nil
  if isNew {
    let own = try authority ?? ClusterAuthority.create(region: given.region, at: Loop.wallNow())
    try setUp.write(as: .server(own, founds: isFounding), key: .generate(), gossipKey: given.gossipKey ?? randomKey())
    authority = own
  }
  guard let authority else {
    throw StartFailure(
      sentence: "\(setUp.directory.path) belongs to a cluster whose CA is not in \(files.directory); to be a server of "
        + "that cluster use `nomadd join`, and for a new one name another directory with --config")
  }
  if !isNew { try setUp.saveOptions() }

  let configuration = try setUp.configuration()
  let joined = try files.founderUses()?.count { $0.role == "server" } ?? 0
  let expected = files.hasFormed && !isNew ? 0 : configuration.server.region.bootstrapExpect - 1 - joined
  func line(_ role: PeerIdentity.Role, uses: Int) throws -> String {
    // An open cluster that is being closed has formed, but has no leader until its servers have joined. A
    // server that is set up with a CA from a backup counts no uses itself, and has no first server to ask.
    let token = try files.token(
      of: authority, for: role, uses: uses, life: .hours(1), addresses: [],
      needsNoLeader: (!files.hasFormed && !isNew) || SmallFile.exists(files.usesFile.path))
    return "      nomadd join \(token.text.forShell)\n"
  }
  var text =
    "==> " + (isNew ? "This is the first server of a new cluster" : "This server was set up before")
    + "; its configuration is in \(setUp.directory.path).\n"
  if isNew || expected > 0 {
    let place =
      expected > 1 ? "each of the \(expected) other servers" : expected == 1 ? "the other server" : "a further server"
    text += "    Within an hour, run on \(place):\n" + (try line(.server, uses: max(1, expected)))
  }
  text += "    Within an hour, run on one client (`nomadd join-token client` prints more tokens):\n"
  text += try line(.client, uses: 1)
  let page = "https://\(try ResolvedAddresses(configuration).advertiseHTTP)/ui/"
  if isFounding {
    text += "    This link signs in to the web page, once and within an hour (`nomad ui -authenticate` makes more):\n"
    text += "      \(page)?ott=\(try authority.signInSecret())\n"
  } else {
    text += "    The web page is at \(page), and `nomad ui -authenticate` signs in.\n"
  }
  return try setUp.start(announcing: text + "    A browser has to trust the CA in \(setUp.directory.authority).\n")
}

private func randomKey() throws(StartFailure) -> [UInt8] {
  guard let key = SecureRandom.bytes(32) else { throw StartFailure(sentence: "the system gives no random bytes") }
  return key
}

private func join(_ flags: Flags) throws -> Int32 {
  guard flags.arguments.count == 1 else {
    throw FlagError.misuse("name one token; `nomadd join-token client` on a server prints one")
  }
  let token = try JoinToken(
    (flags.arguments[0] == "-" ? readLine() ?? "" : flags.arguments[0]).filter { !$0.isWhitespace })
  let role = token.terms.role
  var setUp = try SetUp(flags, as: role)
  let given = try setUp.configuration()
  if role == .client, given.isServer {
    throw StartFailure(
      sentence: "the token is for a client, but this machine is configured as a server; remove that, or get a token "
        + "with `nomadd join-token server`")
  }
  guard try setUp.needsToJoin(token) else {
    try setUp.saveOptions()
    return try setUp.startAnew(announcing: "==> This machine has joined before; the token was not needed.\n")
  }
  let key = try PrivateKey.generate()
  try setUp.checkBeforeJoining()
  let namesRegion = flags.isGiven("region") || given.region != AgentConfiguration().region
  let (grant, server) = try JoinShell.ask(with: token, key: key, as: given, region: namesRegion ? given.region : nil)
  try setUp.adopt(grant, from: server, as: role, key: key)
  return try setUp.startAnew(
    announcing: "==> Joined as a \(role.rawValue) through \(server); the configuration is in \(setUp.directory.path).\n"
  )
}

private func printToken(_ flags: Flags) throws {
  guard flags.arguments.count == 1, let role = PeerIdentity.Role(rawValue: flags.arguments[0]), role != .cli else {
    throw FlagError.misuse("say whether the token is for a client or a server: nomadd join-token client")
  }
  guard (.seconds(1) ... .hours(8760)).contains(flags.duration("for")) else {
    throw FlagError.misuse("--for must be between 1s and 8760h")
  }
  let files = try ServerSecrets(SetUpDirectory(flags).configuration(flags))
  guard let authority = try files.authority() else {
    throw StartFailure(
      sentence: "\(files.directory) holds no CA; tokens are made on a server that `nomadd init` or `nomadd join` has "
        + "set up")
  }
  let token = try files.token(
    of: authority, for: role, uses: flags.integer("uses"), life: flags.duration("for"),
    addresses: flags.strings("address"), needsNoLeader: !files.hasFormed)
  printText(isatty(STDOUT_FILENO) == 1 ? "nomadd join " + token.text.forShell : token.text, to: STDOUT_FILENO)
}

private func printEnvironment(_ flags: Flags) throws {
  let directory = try SetUpDirectory(flags)
  var variables = try directory.configuration(flags).commandEnvironment()
  if let token = try SmallFile(directory.managementToken).text() {
    variables.append(("NOMAD_TOKEN", token.filter { !$0.isWhitespace }))
  }
  printText(variables.map { "export \($0.name)=\($0.value.forShell)\n" }.joined(), to: STDOUT_FILENO)
}
