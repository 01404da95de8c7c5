import APIClient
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
import Workload

extension Command {
  static let directory = Option(
    "config", .string, "<directory>",
    "Directory of the configuration. Default: /etc/nomadd.d for root, otherwise ~/.config/nomadd")
  static let data = Option("data-dir", .string, "<directory>", "Replaces the configured data_dir.")
  private static let sharedOptions =
    [directory, Option("no-start", help: "Only write the files.")] + SettingsDraft.options
  private static let startupHelp = """
    The options are saved with the other files, so `nomadd --config <directory>` \
    starts the same agent later. Where the package's service is installed and no directory is named, the service is \
    started; otherwise the agent runs in the foreground.
    """

  static let initialize = Command(
    "nomadd init", synopsis: "Make this host the first server of a secure cluster",
    help: """
      On one host that also runs the tasks:
        nomadd init --client
      On the first of three such hosts:
        nomadd init --client --bootstrap-expect 3

      Turns on TLS and ACLs, starts the server, and prints the `nomadd join` commands that add other hosts. Running it \
      again does no harm.
      """,
    details: """
      It creates a CA, this server's certificate, a gossip key and a management token. \(startupHelp)

      After all servers were lost, without a repository for `nomadd rebuild`:
        nomadd init --from-backup <file>
      For another region, with a server join token from the first region:
        nomadd init --region west --federate-with <token>
      """, dashes: "--", essentials: ["client", "bootstrap-expect", "advertise"],
    options: [
      Option(
        "from-backup", .string, "<file>",
        "Restore a lost cluster from a server's backup, or from a file of `nomad operator snapshot save`."),
      Option(
        "federate-with", .string, "<token>",
        "Create a new region in the cluster that issued this server join token. Use - for standard input."),
      Option(
        "private-network", .string, "<range>",
        "The addresses of the tasks' private network, or off. Default: \(PrivateNetwork.standardRange)"),
      Option("new-ca", help: "If the CA is not valid now, or its key is an old one, make a new CA and keep the state."),
      Option("abandon-tasks", help: "With --from-backup: give up the tasks that another cluster has on this host."),
    ] + sharedOptions)

  static let join = Command(
    "nomadd join", synopsis: "Add this host to a secure cluster", usage: "[options] <token>",
    help: """
      With the token that `nomadd init` or `nomadd join-token` has printed:
        nomadd join nj1.c.<...>
      As a server that also runs tasks:
        nomadd join nj1.s.<...> --client

      Joins as a server or a client, depending on the token, and starts the agent. Running it again does no harm.
      """,
    details: """
      With - in place of the token it is read from standard input, where other users cannot see it.

      Any entry of retry_join can follow the token's @, or --retry-join. It is kept for later starts:
        nomadd join 'nj1.c.<...>@provider=aws tag_key=role tag_value=server'

      On a host that was set up before, data that does not match the cluster is set aside, and the host joins as \
      new. A running agent restarts without stopping its tasks, and volumes stay as they are.

      \(startupHelp)
      """, arguments: .anywhere, dashes: "--", essentials: ["client", "advertise", "name"],
    options: [
      Option("abandon-tasks", help: "Move a client to another cluster, which stops its tasks and deletes their data.")
    ] + sharedOptions)

  static let joinToken = Command(
    "nomadd join-token", synopsis: "Print a token that lets another host join", usage: "[options] client|server",
    help: """
      Prints a token for `nomadd join`; on a terminal, the whole command. Run it on a server, as the user who set that \
      up. A server join token grants full access to the cluster: protect it like a root password.
      """, arguments: .anywhere, dashes: "--",
    options: [
      directory, data,
      Option("for", .duration, "<duration>", default: "1h", "How long the token is valid.", aliases: ["ttl"]),
      Option("uses", .integer(1...255), "<number>", default: "1", "How many hosts may join, at most 255; see --group."),
      Option("group", help: "Admit any number of clients, by default for a year."),
      Option(
        "revoke", .string, "<token>", "Revoke a group's token, given whole, by its ID, or as - on standard input."),
      Option(
        "address", .strings, "<address>",
        "A server's RPC address, or any entry of retry_join. Repeatable. Default: what this server advertises"),
    ])

  static let environment = Command(
    "nomadd env", synopsis: "Print the environment variables that point the nomad CLI at this agent",
    help: """
      Prints the agent's address, the CA and, on a server, the management token, for a shell:
        eval "$(nomadd env)"
      """, dashes: "--", options: [directory, data])
}

/// Runs `init`, `join`, `rebuild`, `secret`, `join-token`, `rotate-ca`, `browser-ca` or `env`, whichever `words` begin
/// with; returns the exit status, or nil for any other command.
public func runSetUp(arguments words: ArraySlice<String>) -> Int32? {
  do {
    switch words.first {
    case "init":
      let command = try InitCommand(Flags(words.dropFirst(), of: .initialize))
      return try command.run()
    case "join":
      var command = try JoinCommand(Flags(words.dropFirst(), of: .join))
      return try command.run()
    case "rebuild": return try RebuildCommand(Flags(words.dropFirst(), of: .rebuild)).run()
    case "secret": try printSecret(Flags(words.dropFirst(), of: .secret))
    case "join-token": try printToken(Flags(words.dropFirst(), of: .joinToken))
    case "rotate-ca": try rotateAuthority(Flags(words.dropFirst(), of: .rotateAuthority))
    case "browser-ca": try printBrowserAuthority(Flags(words.dropFirst(), of: .browserAuthority))
    case "env": try printEnvironment(Flags(words.dropFirst(), of: .environment))
    default: return nil
    }
    return 0
  } catch FlagError.help(let text) {
    // Use `printText`, because the process ends without flushing the buffer of `print`.
    printText(text, to: STDOUT_FILENO)
    return 0
  } catch {
    return exitStatus(of: "nomadd", after: error)
  }
}

private func readAuthority(_ flags: Flags) throws -> (AgentConfiguration, ServerSecrets, ClusterAuthority) {
  let given = try SetUpDirectory(flags).configuration(flags)
  let files = try ServerSecrets(given)
  guard let authority = try files.authority() else {
    throw StartFailure(
      sentence: "\(files.directory) holds no CA; tokens are made on a server that `nomadd init` or `nomadd join` has "
        + "set up")
  }
  return (given, files, authority)
}

private func printToken(_ flags: Flags) throws {
  if let token = flags.ifGiven("revoke", flags.string) {
    let (_, _, authority) = try readAuthority(flags)
    return try revokeToken(token, of: authority, flags)
  }
  guard flags.arguments.count == 1, let role = PeerIdentity.Role(rawValue: flags.arguments[0]), role != .cli else {
    throw FlagError.misuse("say whether the token is for a client or a server: nomadd join-token client")
  }
  guard (.seconds(1) ... .hours(8760)).contains(flags.duration("for")) else {
    throw FlagError.misuse("--for must be between 1s and 8760h")
  }
  let isForGroup = flags.bool("group")
  guard !isForGroup || (role == .client && !flags.isGiven("uses")) else {
    throw FlagError.misuse(
      "--group is only for clients, and excludes --uses; a group of servers needs a secret, which `nomadd rotate-ca "
        + "--secret-file` installs")
  }
  let (given, files, authority) = try readAuthority(flags)
  try authority.requireValid(at: Loop.wallNow(), in: files.authorityFile.path)
  // The token may have to work without a leader, because the joining server may be the voter that the quorum lacks.
  var lacksLeader = false
  if role == .server, files.hasFormed {
    lacksLeader = try given.ownServerDetails(authority)?.hasLeader == false
  }
  var addresses = flags.strings("address")
  // A group's token lasts longer than any one server.
  if isForGroup, addresses.isEmpty, let servers = try given.ownServerDetails(authority)?.members, servers.count > 1 {
    addresses = servers.prefix(JoinToken.addressesMax).map(\.address)
  }
  let token = try files.token(
    of: authority, for: role, uses: isForGroup ? 0 : flags.integer("uses"),
    life: isForGroup && !flags.isGiven("for") ? .hours(8760) : flags.duration("for"),
    addresses: addresses, needsNoLeader: !isForGroup && (!files.hasFormed || lacksLeader))
  if isForGroup {
    printText(
      "This token admits any number of clients until \(CalendarTime(clamping: Int64(token.terms.expiry)).text)Z. "
        + "To end that sooner:\n  nomadd join-token --revoke \(revocationID(of: token.terms.name))", to: STDERR_FILENO)
  }
  try printResult(isatty(STDOUT_FILENO) == 1 ? "nomadd join " + token.text.forShell : token.text)
}

/// The variables that point the CLI at this host's agent, with the management token if the host has it.
func commandEnvironment(_ flags: Flags) throws -> [(name: String, value: String)] {
  let directory = try SetUpDirectory(flags)
  var variables = try directory.configuration(flags).commandEnvironment()
  if let token = try SmallFile(directory.managementToken).text() {
    variables.append(("NOMAD_TOKEN", token.filter { !$0.isWhitespace }))
  }
  return variables
}

private func printEnvironment(_ flags: Flags) throws {
  // The variables of a client without a certificate would be wrong once it has one.
  if let reason = try WaitingFile.reason(in: SetUpDirectory(flags).path) {
    printText(reason, to: STDERR_FILENO)
    return
  }
  try printResult(commandEnvironment(flags).map { "export \($0.name)=\($0.value.forShell)\n" }.joined())
}
