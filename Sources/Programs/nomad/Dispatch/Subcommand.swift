import Flags

/// One command of the program: how it is typed, and what it does.
struct Subcommand {
  /// The words that name the command, such as `["server", "members"]`.
  private(set) var words: [String]
  private(set) var commandLine: Command
  /// Whether help texts omit the command, as they do for old names and internal commands.
  private(set) var isHidden: Bool
  /// The current name of a deprecated command. Using the old name prints a warning.
  private(set) var replacedBy: [String]?
  /// The name in "For additional help try ...", which differs from the words for some old commands.
  private(set) var canonicalName: String
  /// The exit code after any failure, including invalid options.
  private(set) var errorCode: Int32
  /// Whether everything after the first argument belongs to another program, even `-h`.
  let forwardsArguments: Bool
  /// Set for the commands of the first help.
  var spellings: Spellings?
  /// Whether the arguments begin with `[APPLICATION] [SERVICE]`.
  var takesApplication = false
  /// The options as they were declared, without `-t` for templates and the general ones.
  let ownOptions: [Option]
  /// `nil` for commands delegated to the `nomadd` binary, because they need the agent's files or its DNS resolver.
  let run: ((inout Invocation) -> Int32)?

  /// - Parameter usesAPI: false for commands that never talk to an agent. The others also get the general options.
  init(
    words: [String], synopsis: String, usage: String, help: String, essentials: [FlagName] = [],
    options: [Option] = [], usesAPI: Bool = true, isHidden: Bool = false, canonicalName: String? = nil,
    errorCode: Int32 = 1,
    forwardsArguments: Bool = false, run: ((inout Invocation) -> Int32)?
  ) {
    let name = words.joined(separator: " ")
    self.words = words
    self.isHidden = isHidden
    self.canonicalName = canonicalName ?? name
    self.errorCode = errorCode
    self.forwardsArguments = forwardsArguments
    self.run = run
    ownOptions = options
    var options = options
    if options.contains(where: { $0.name == FlagName.json.rawValue }), !Self.commandsWithoutTemplate.contains(name) {
      options.append(Option(.t, .string, "<template>", "Format the output with a Go template."))
    }
    commandLine = Command(
      "nomad " + name, synopsis: synopsis, usage: usage, help: help, arguments: .last,
      essentials: essentials.map(\.rawValue),
      options: options + (usesAPI && run != nil ? Self.generalOptions : []))
  }

  /// Returns the same command under a former name.
  func deprecatedAlias(_ words: String...) -> Subcommand {
    var old = self
    old.words = words
    old.canonicalName = old.name
    old.commandLine.name = "nomad " + old.name
    old.isHidden = true
    old.replacedBy = self.words
    return old
  }

  /// Parses the words after the name of the command.
  func flags(_ words: [String]) throws(FlagError) -> CommandFlags {
    var words = spellings?.parts(of: words, commandLine.options).words ?? words
    if self.words == ["ingress", "init"] { words = IngressCommands.namingFloatingAddress(in: words) }
    let position = indexOfFirstArgument(of: words)
    // `--` keeps the parser from taking the other program's flags for this command's.
    if forwardsArguments, position < words.count, words[position] != "--" { words.insert("--", at: position) }
    return CommandFlags(parsed: try Flags(words, of: commandLine))
  }

  private func indexOfFirstArgument(of words: [String]) -> Int {
    var position = 0
    while position < words.count, words[position].hasPrefix("-"), !["-", "--"].contains(words[position]) {
      let name = words[position].drop { $0 == "-" }
      let option = commandLine.options.first { $0.name == name || $0.aliases.contains(String(name)) }
      // An option that is not a switch takes the next word as its value, so skip that too.
      if let option, case .switch = option.kind {} else if option != nil { position += 1 }
      position += 1
    }
    return min(position, words.count)
  }

  /// Returns the same command under a second, shorter name.
  func alias(_ words: String..., isHidden: Bool = true) -> Subcommand {
    var short = self
    short.words = words
    short.commandLine.name = "nomad " + short.name
    short.isHidden = isHidden
    return short
  }

  var name: String { words.joined(separator: " ") }
  var synopsis: String { commandLine.synopsis }

  /// The commands that have `-json` but no `-t`. All others get `-t` along with `-json`.
  private static let commandsWithoutTemplate: Set<String> = [
    "monitor", "node pool apply", "status", "logs", "restart", "scale", "rollback", "stop", "remove",
  ]

  /// Options of every command that talks to the API.
  private static let generalOptions: [Option] = [
    Option(
      .address, .string, "<url>",
      "Address of the agent, or ssh://user@host. Overrides NOMAD_ADDR. Default: \(Address.default)"),
    Option(.cluster, .string, "<name>", "Saved cluster to use. Overrides NOMAD_CLUSTER, NOMAD_ADDR and NOMAD_TOKEN."),
    Option(.region, .string, "<region>", "Region to forward the request to. Overrides NOMAD_REGION."),
    Option(.namespace, .string, "<namespace>", "Namespace to use, or * for all. Overrides NOMAD_NAMESPACE."),
    Option(.token, .string, "<secret>", "Token to authenticate with. Overrides NOMAD_TOKEN."),
    Option(.noColor, help: "Disable colored output. Overrides NOMAD_CLI_NO_COLOR."),
    Option(.forceColor, help: "Use colors without a terminal. Overrides NOMAD_CLI_FORCE_COLOR."),
    Option(.ui, .switch, "", "", use: .ignored("'nomad ui' opens the web UI")),
    Option(.caCert, .string, "<path>", "CA certificate to verify the agent with. Overrides NOMAD_CACERT."),
    Option(.caPath, .string, "<path>", "Directory of CA certificates. Overrides NOMAD_CAPATH."),
    Option(.clientCert, .string, "<path>", "Client certificate. Overrides NOMAD_CLIENT_CERT."),
    Option(.clientKey, .string, "<path>", "Private key of the client certificate. Overrides NOMAD_CLIENT_KEY."),
    Option(.tlsServerName, .string, "<name>", "Name expected in the certificate. Overrides NOMAD_TLS_SERVER_NAME."),
    Option(
      .tlsSkipVerify, help: "Do not verify the certificate. Overrides NOMAD_SKIP_VERIFY.", aliases: ["insecure"]),
  ].map { option in
    var option = option
    option.isGeneral = true
    return option
  }
}
