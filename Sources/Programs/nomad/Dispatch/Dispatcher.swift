import Base
import Flags
import HTTP

/// Finds the command for the program's arguments and runs it.
struct Dispatcher {
  let commands: [Subcommand]
  let console: Console
  var environment: (String) -> String?
  var transport: Transport
  var system = LocalSystem.real

  /// All commands of the program.
  static var allCommands: [Subcommand] {
    Verbs.all + ServerCommands.all + NodeCommands.all + OperatorCommands.all + SnapshotCommands.all + OtherCommands.all
      + JobCommands.all + AllocationCommands.all + EvaluationCommands.all + DeploymentCommands.all
      + ObjectCommands.all + NodePoolCommands.all + VariableCommands.all + RootKeyCommands.all + VolumeCommands.all
      + ImageCommands.all + NetworkCommands.all
      + TLSCommands.all + InvitationCommands.all + LoginCommand.all + IngressCommands.all
      + ClusterCommands.all + [RelayCommand.make(), DebugCommand.make()]
      + TokenCommands.all + PolicyCommands.all + RoleCommands.all + AuthMethodCommands.all + BindingRuleCommands.all
  }

  /// Runs the command and returns the exit code: 0, 1, 2 (`check`), 127 (unknown command).
  func run(_ arguments: [String]) -> Int32 {
    if let line = environment("COMP_LINE") {
      let typed = environment("COMP_POINT").flatMap { Int($0) }.map { line.prefix(max(0, $0)) } ?? line[...]
      Completion(dispatcher: self).candidates(for: typed).forEach { console.print($0) }
      return 0
    }
    let advisor = FailureAdvisor { [transport, system] request, sink throws(TransportError) in
      try system.retries.exchange(request, sink, over: transport, system)
    }
    advisor.usesInvitation =
      arguments.starts(with: ["acl", "accept"])
      || environment(Invitation.variable)?.isEmpty == false && !namesAddress(arguments, environment)
    advisor.canLogIn =
      advisor.usesInvitation && arguments.first != "login"
      && (try? Invitation(environment(Invitation.variable) ?? ""))?.authMethod.isEmpty == false
    var observed = self
    observed.transport = { request, sink throws(TransportError) in try advisor.exchange(request, sink) }
    let code = observed.dispatch(arguments)
    if code != 0, let advice = system.ssh.advice ?? advisor.advice { console.printHint(advice) }
    if let advice = adviceOnNamesake(arguments, code: code) { console.printHint(advice) }
    return console.hasLostOutput ? command(for: arguments)?.errorCode ?? 1 : code
  }

  /// Advice for somebody who may have meant another program's command of the same name.
  private func adviceOnNamesake(_ arguments: [String], code: Int32) -> String? {
    if arguments.first == "init" { return "This is 'nomad job init'. To set up a server, run: nomadd init --client" }
    guard code != 0 else { return nil }
    let parts: Spellings.Parts = Spellings.heroku.parts(of: Array(arguments.dropFirst()), [])
    let names: [String] = parts.arguments.filter { !$0.hasPrefix("-") }
    let application: String = parts.files.first.map { " " + $0.shellQuoted } ?? ""
    switch (arguments.first, names.first) {
    case ("start", nil): return "To start the application of this folder, run: nomad deploy"
    case ("start", let name?): return "To start a service, run: nomad scale \((name + "=1").shellQuoted)"
    case ("cp", _): return "To copy a file out of a service, run: nomad exec -t=false SERVICE cat PATH >FILE"
    case ("config", nil):
      return "To list variables, run: nomad env\(application). To check a Compose file, run: nomad deploy -dry-run"
    case ("config", "set"), ("config", "unset"), ("config", "get"):
      return foreignMeaning(of: arguments).map { "For an application's variables, run: " + $0 }
    case ("env", "get"), ("env", "list"): return "To see the values, run: nomad env -reveal" + application
    case ("env", "push"): return "To release the folder's .env, run: nomad deploy"
    case ("deploy", let name?) where arguments[1] == name && !system.exists(name) && !name.contains(/[.\/]/):
      return "The arguments are files. To release the whole application of this folder, run: nomad deploy"
    default: break
    }
    let isForHeroku = !application.isEmpty || names.first.map { !system.exists($0) && !$0.contains("/") } == true
    let isForCompose = arguments.contains("--rm") || isForHeroku || names.count > 1 && !arguments[1].hasPrefix("-")
    guard arguments.first == "run", isForCompose, names.first?.contains(".") == false else { return nil }
    return foreignMeaning(of: arguments).map { "To run a command in a fresh copy of a service: " + $0 }
  }

  /// Our command line for one of Docker, Compose, Heroku or Kamal.
  private func foreignMeaning(of arguments: [String]) -> String? {
    let words: [String]? = ForeignCommand.meaning(of: arguments, self, folder: folderApplication, running: runningJob)
    return words.map { (["nomad"] + $0).map(\.shellQuoted).joined(separator: " ") }
  }

  /// What a hint cannot find out leaves a placeholder in the line, or is asked for when the line is typed.
  private var callForHints: Invocation? { commands.first.flatMap { silentInvocation($0, []) } }

  private func folderApplication() -> String? { callForHints.flatMap { try? FolderApplication.name($0) } }

  private func runningJob(_ name: String) -> JobView? {
    try? callForHints?.client()?.withShortTimeouts.getIfPresent("/v1/job/" + name.percentEncoded(), as: JobView.self)
  }

  /// An invocation that prints nothing; nil if the words cannot be parsed.
  func silentInvocation(_ command: Subcommand, _ words: [String]) -> Invocation? {
    guard let flags = try? command.flags(words) else { return nil }
    return Invocation(
      command: command, console: Console(isLive: false), environment: environment, transport: transport, flags: flags,
      system: system, typed: "")
  }

  /// Runs a command without tab completion or advice on failures. One command can use it to run another.
  func dispatch(_ arguments: [String]) -> Int32 {
    guard let first = arguments.first else {
      console.print(mainHelp)
      return 127
    }
    if ["-v", "-version", "--version"].contains(first) {
      console.print(ProgramVersion.text)
      return 0
    }
    if [["-help=all"], ["--help=all"], ["help", "all"]].contains(arguments) {
      console.print(fullHelp)
      return 0
    }
    if first == "help" { return dispatch(arguments.dropFirst().prefix { !$0.hasPrefix("-") } + ["-help"]) }
    if let wanted = Completion.installFlags[String(first.drop { $0 == "-" })], first.hasPrefix("-") {
      return Completion(dispatcher: self).setInstalled(wanted)
    }
    let path = arguments.prefix { !$0.hasPrefix("-") }
    let wantsHelp = arguments.prefix { $0 != "--" }.contains(where: Command.isHelp)
    if ["-p", "--project-name", "-f", "--file"].contains(first), let line = foreignMeaning(of: arguments) {
      console.error("Options follow the command; did you mean \"\(line)\"?")
      return 127
    }
    if path.isEmpty { return rejectLeadingFlags(arguments, wantsHelp: wantsHelp) }
    if let missing = Self.unavailableCommands.first(where: {
      path.starts(with: $0.key.split(separator: " ").map(String.init))
    }) {
      console.error("\"nomad \(missing.key)\" is not available in this program." + missing.value)
      return 1
    }
    guard let command = command(for: Array(path)) else {
      if names(after: [first]).isEmpty,
        let recipe: String = ForeignCommand.recipe(for: arguments, folder: folderApplication, running: runningJob)
      {
        console.error("Unknown command \("nomad \(first)".quoted). " + recipe)
        return 127
      }
      guard names(after: [first]).isEmpty || first == "service" && path.count > 1,
        let line = foreignMeaning(of: arguments)
      else { return printGroupHelp(Array(path), wantsHelp: wantsHelp) }
      console.error(
        "Unknown command \("nomad \(path.prefix(2).joined(separator: " "))".quoted); did you mean \"\(line)\"?")
      return 127
    }
    do throws(FlagError) {
      guard let run = command.run else {
        throw wantsHelp
          ? .help(command.commandLine.helpText)
          : .misuse("'nomad \(command.name)' requires the nomadd binary in the same directory as nomad")
      }
      var invocation = Invocation(
        command: command, console: console, environment: environment, transport: transport,
        flags: try command.flags(Array(arguments.dropFirst(command.words.count))), system: system,
        typed: (["nomad"] + arguments).map(\.shellQuoted).joined(separator: " "))
      let isPlain = ["NOMAD_CLI_NO_COLOR", "NO_COLOR"].contains { environment($0)?.isEmpty == false }
      let isForced = invocation.flags.bool(.forceColor) || environment("NOMAD_CLI_FORCE_COLOR")?.isEmpty == false
      console.usesColor = (console.isTerminal || isForced) && !isPlain && !invocation.flags.bool(.noColor)
      for warning in invocation.flags.warnings { console.error(warning) }
      if let replacement = command.replacedBy { warnOfOldName(command, replacement) }
      return run(&invocation)
    } catch {
      switch error {
      case .help(let text):
        console.print(text)
        return 0
      case .misuse(let sentence):
        console.error(sentence)
        return command.errorCode
      }
    }
  }

  private func warnOfOldName(_ command: Subcommand, _ replacement: [String]) {
    console.error("\"nomad \(command.name)\" is an old name of \"nomad \(replacement.joined(separator: " "))\".")
  }

  /// The longest command that the words begin with.
  func command(for path: [String]) -> Subcommand? {
    commands.filter { path.starts(with: $0.words) }.max { $0.words.count < $1.words.count }
  }

  /// Handles options that come before the command.
  private func rejectLeadingFlags(_ arguments: [String], wantsHelp: Bool) -> Int32 {
    let path = Array(arguments.drop { $0.hasPrefix("-") }.prefix { !$0.hasPrefix("-") })
    if path.isEmpty {
      console.print(mainHelp)
      return wantsHelp ? 0 : 127
    }
    console.print(
      "Write options after the command, as in 'nomad job status -verbose'.\n"
    )
    console.print(command(for: path)?.commandLine.helpText ?? groupHelp(path) ?? mainHelp)
    return 1
  }

  /// Handles words that name a group of commands, or no known command.
  private func printGroupHelp(_ path: [String], wantsHelp: Bool) -> Int32 {
    // Count the leading words that name a group of commands.
    let knownCount = (0...path.count).last { !names(after: Array(path.prefix($0))).isEmpty } ?? 0
    let group = Array(path.prefix(knownCount))
    let help = group.isEmpty ? mainHelp : groupHelp(group) ?? mainHelp
    guard knownCount < path.count else {
      console.print(help)
      return wantsHelp ? 0 : 1
    }
    func line(_ words: [String]) -> String { (["nomad"] + group + words).joined(separator: " ").quoted }
    let word = path[knownCount]
    if let suggestion = suggestion(for: word, in: group) {
      console.error("Unknown command \(line([word])); did you mean \(line(suggestion))?")
    } else {
      console.print(help)
      console.error("\nUnknown command \(line([word])).")
    }
    return group.isEmpty ? 127 : 1
  }

  /// The words after `group` that an unknown word probably means: a synonym, a command without its noun, or a typo.
  private func suggestion(for word: String, in group: [String]) -> [String]? {
    let meanings = [word] + (Self.synonyms.first { $0.key.contains(word) }?.value ?? [])
    let nouns = group.isEmpty ? [["job"], ["node"], ["volume"], ["image"], ["acl"], ["server"]] : []
    for noun in [[]] + nouns {
      if let verb = meanings.first(where: names(after: group + noun).contains) { return noun + [verb] }
    }
    return Spelling.nearest(to: word, among: names(after: group)).map { [$0] }
  }

  /// The words that may follow these in a listed command.
  func names(after path: [String]) -> [String] {
    let inside = commands.filter { !$0.isHidden && $0.words.count > path.count && $0.words.starts(with: path) }
    return Set(inside.map { $0.words[path.count] }).sorted()
  }

  /// Subcommands of other CLIs, each with the equivalents to suggest, of which the first that exists is taken.
  private static let synonyms: KeyValuePairs<[String], [String]> = [
    ["list", "ls", "ps"]: ["list", "status"], ["delete", "remove", "rm", "destroy"]: ["remove", "delete", "purge"],
    ["up", "apply", "release", "redeploy"]: ["run"], ["down"]: ["stop"], ["undo"]: ["revert"],
    ["shell", "ssh", "console"]: ["exec"], ["top", "stats"]: ["usage"],
    ["events"]: ["timeline"], ["log", "tail"]: ["logs"], ["resize"]: ["grow"], ["rebalance"]: ["spread"],
  ]

  /// Commands of Nomad or of the agent that this program lacks, each with what to use instead.
  private static let unavailableCommands: KeyValuePairs<String, String> = [
    "join": " Run 'nomadd join'.", "join-token": " Run 'nomadd join-token'.", "rebuild": " Run 'nomadd rebuild'.",
    "quota": "", "recommendation": "", "sentinel": "", "license": "",
    "setup vault": " The few commands that Vault needs are in docs/guide/consul.md.",
    "setup": " To set up a server, run 'nomadd init --client'.",
    "operator client-state": "",
    "operator utilization": "", "operator snapshot redact": "",
    "volume snapshot": "",
    "queue": "", "operator snapshot filter": "", "operator raft migrate-backend": " nomadd has only one log store.",
    "operator raft info": " See 'nomad agent-info'.", "operator raft logs": "",
    "operator raft state": " See 'nomad operator snapshot state'.",
    "monitor export": " Read the agent's log_file, or run 'journalctl -u nomadd'.",
  ]

  // MARK: Help

  /// The verbs, and the way to everything else.
  var mainHelp: String {
    """
    Usage: nomad <verb> [options] [<application>] [<service>]

    In an application's folder, its name can be left out:
        nomad deploy -host shop.example.com
        nomad logs -f web
        nomad scale web=3

    Verbs:
    \(lines(verbs, after: []))

    'nomad <verb> -help' shows examples. 'nomadd init --client' sets up the first server.
    'nomad -help=all' lists the commands for volumes, hosts, access and Nomad's jobs.
    """
  }

  private var fullHelp: String {
    let others = names(after: []).filter { !verbs.contains($0) }
    return "Usage: nomad [-version] [-help] <command> [args]\n\nVerbs:\n\(lines(verbs, after: []))\n\n"
      + "Other commands:\n\(lines(others, after: []))"
  }

  private var verbs: [String] { commands.filter { $0.spellings != nil && $0.words.count == 1 }.map(\.name) }

  private func lines(_ names: [String], after path: [String]) -> String {
    let width = names.map(\.count).max() ?? 0
    return names.map { name in
      "    " + name + String(repeating: " ", count: width - name.count) + "    " + synopsis(path + [name])
    }.joined(separator: "\n")
  }

  /// Returns `nil` when no command begins with these words.
  private func groupHelp(_ path: [String]) -> String? {
    let names = names(after: path)
    guard !names.isEmpty else { return nil }
    return "Usage: nomad \(path.joined(separator: " ")) <subcommand> [options] [args]\n\n"
      + "  \(synopsis(path)).\n\nSubcommands:\n\n" + lines(names, after: path)
  }

  private func synopsis(_ path: [String]) -> String {
    commands.first { $0.words == path }?.synopsis ?? Self.groupSynopses[path.joined(separator: " ")] ?? ""
  }

  private static let groupSynopses = [
    "acl": "Decide who may do what",
    "acl auth-method": "Set up ways to log in",
    "acl binding-rule": "Decide which rights a login gets",
    "acl policy": "Write the rules that tokens carry",
    "acl role": "Bundle policies into roles",
    "acl token": "Issue, list and revoke tokens",
    "alloc": "Examine and control the running instances of jobs",
    "cluster": "Save clusters by name, and choose one",
    "config": "Check an agent's configuration",
    "deployment": "Follow and steer the updates of jobs",
    "eval": "See what the scheduler decided, and why",
    "image": "Push container images to the cluster",
    "ingress": "Serve applications over HTTPS",
    "job": "Run, change and examine jobs",
    "job periodic": "Control jobs that run on a schedule",
    "job tag": "Name versions of a job, and keep them",
    "namespace": "Divide jobs and variables among teams",
    "network": "Decide what tasks may connect to",
    "node": "Examine, drain and reboot the hosts that run jobs",
    "node identity": "Show and renew the identity of a node",
    "node intro": "Admit new nodes with tokens",
    "node meta": "Read and set the labels of a node",
    "node pool": "Group nodes, so that jobs can choose among them",
    "operator": "Maintain the cluster: quorum, backups and keys",
    "operator autopilot": "Control how servers are promoted and dropped",
    "operator gossip": "Look after the keys that encrypt gossip",
    "operator gossip keyring": "Change the keys that encrypt gossip",
    "operator raft": "See and repair which servers vote",
    "operator root": "Look after the keys that encrypt variables",
    "operator root keyring": "List, rotate and remove the keys that encrypt variables",
    "operator scheduler": "See and change how jobs are placed",
    "operator snapshot": "Save the cluster's state, and bring it back",
    "plugin": "Examine CSI plugins",
    "scaling": "See the limits within which groups scale",
    "scaling policy": "List and show the scaling blocks of jobs",
    "server": "List, add and remove servers",
    "service": "See where services run",
    "system": "Tidy the cluster's state",
    "system reconcile": "Recompute what the servers derive from their state",
    "tls": "Create a CA and certificates",
    "tls ca": "Make the CA that signs certificates",
    "tls cert": "Make certificates for agents and users",
    "var": "Keep secrets and settings for jobs",
    "volume": "Create, move and back up storage for jobs",
    "volume backup": "Back up volumes to a restic repository",
    "volume claim": "See and release the claims of sticky groups",
  ]
}
