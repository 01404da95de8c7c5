import Flags
import HTTP

/// Finds the command for the program's arguments and runs it.
struct Dispatcher {
  let commands: [Subcommand]
  let console: Console
  let environment: (String) -> String?
  let transport: Transport
  var system = LocalSystem.real

  /// All commands of the program.
  static var everything: [Subcommand] {
    ServerCommands.all + NodeCommands.all + OperatorCommands.all + SnapshotCommands.all + OtherCommands.all
      + JobCommands.all + AllocationCommands.all + EvaluationCommands.all + DeploymentCommands.all
      + ObjectCommands.all + NodePoolCommands.all + VariableCommands.all + RootKeyCommands.all + VolumeCommands.all
  }

  /// The Nomad version whose command line this program follows. Scripts read it from `versionLine`.
  static let version = "1.1.2"
  static let versionLine = "Nomad v\(version) (nomadd)"

  /// Runs the command and returns the exit code: 0, 1, 2 (`check`), 127 (unknown command).
  func run(_ arguments: [String]) -> Int32 {
    if let line = environment("COMP_LINE") { return complete(line) }
    guard let first = arguments.first else {
      console.print(mainHelp)
      return 127
    }
    if ["-v", "-version", "--version"].contains(first) {
      console.print(Self.versionLine)
      return 0
    }
    let path = arguments.prefix { !$0.hasPrefix("-") }
    let wantsHelp = arguments.prefix { $0 != "--" }.contains(where: Command.isHelp)
    if path.isEmpty { return flagsFirst(arguments, wantsHelp: wantsHelp) }
    guard let command = command(for: Array(path)) else { return group(Array(path), wantsHelp: wantsHelp) }
    do throws(FlagError) {
      guard let run = command.run else {
        throw wantsHelp
          ? .help(command.commandLine.helpText)
          : .misuse("'nomad \(command.name)' requires the nomadd binary in the same directory as nomad")
      }
      var invocation = Invocation(
        command: command, console: console, environment: environment, transport: transport,
        flags: try command.flags(Array(arguments.dropFirst(command.words.count))), system: system,
        typed: (["nomad"] + arguments).joined(separator: " "))
      let isPlain = ["NOMAD_CLI_NO_COLOR", "NO_COLOR"].contains { environment($0)?.isEmpty == false }
      console.usesColor = console.isTerminal && !isPlain && !invocation.flags.bool("no-color")
      if let replacement = command.replacedBy { warn(command, replacement) }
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

  private func warn(_ command: Subcommand, _ replacement: [String]) {
    let text =
      "WARNING! The \"nomad \(command.name)\" command is deprecated. Please use \"nomad "
      + replacement.joined(separator: " ")
      + "\" instead. This command will be removed in Nomad 0.10 (or later)."
    console.error(wrapped(text, at: 78) + "\n")
  }

  /// The longest command that the words begin with.
  private func command(for path: [String]) -> Subcommand? {
    commands.filter { path.starts(with: $0.words) }.max { $0.words.count < $1.words.count }
  }

  /// Handles options that come before the command.
  private func flagsFirst(_ arguments: [String], wantsHelp: Bool) -> Int32 {
    let path = Array(arguments.drop { $0.hasPrefix("-") }.prefix { !$0.hasPrefix("-") })
    if path.isEmpty {
      console.print(mainHelp)
      return wantsHelp ? 0 : 127
    }
    console.print(
      "Invalid flags before the subcommand. If these flags are for\nthe subcommand, please put them "
        + "after the subcommand.\n"
    )
    console.print(command(for: path)?.commandLine.helpText ?? groupHelp(path) ?? mainHelp)
    return 1
  }

  /// Handles words that name a group of commands, or no known command.
  private func group(_ path: [String], wantsHelp: Bool) -> Int32 {
    for count in stride(from: path.count, to: 0, by: -1) {
      guard let help = groupHelp(Array(path.prefix(count))) else { continue }
      console.print(help)
      return wantsHelp ? 0 : 1
    }
    if Self.outOfScope.contains(path[0]) {
      console.error("\"nomad \(path[0])\" is not available in this program.")
      return 1
    }
    console.print(mainHelp)
    return 127
  }

  /// Nomad command groups that are not implemented here.
  private static let outOfScope: Set<String> = [
    "plugin", "acl", "quota", "recommendation", "sentinel", "license",
    "login", "setup", "tls",
  ]

  // MARK: Help

  var mainHelp: String {
    let common = ["run", "stop", "status", "alloc", "job", "node", "agent"]
    func lines(_ names: [String]) -> String {
      let width = names.map(\.count).max() ?? 0
      return names.map { name in
        "    " + name + String(repeating: " ", count: width - name.count) + "    " + synopsis([name])
      }.joined(separator: "\n")
    }
    let others = Set(commands.filter { !$0.isHidden }.map { $0.words[0] }).subtracting(common).sorted()
    return "Usage: nomad [-version] [-help] <command> [args]\n\nCommon commands:\n"
      + lines(common) + "\n\nOther commands:\n" + lines(others)
  }

  /// Returns `nil` when no command begins with these words.
  private func groupHelp(_ path: [String]) -> String? {
    let inside = commands.filter { !$0.isHidden && $0.words.count > path.count && $0.words.starts(with: path) }
    guard !inside.isEmpty else { return nil }
    let names = Set(inside.map { $0.words[path.count] }).sorted()
    let width = names.map(\.count).max() ?? 0
    let lines = names.map { name in
      "    " + name + String(repeating: " ", count: width - name.count) + "    " + synopsis(path + [name])
    }
    return "Usage: nomad \(path.joined(separator: " ")) <subcommand> [options] [args]\n\n"
      + "  \(synopsis(path)).\n\nSubcommands:\n\n" + lines.joined(separator: "\n")
  }

  private func synopsis(_ path: [String]) -> String {
    commands.first { $0.words == path }?.synopsis ?? Self.groupSynopses[path.joined(separator: " ")] ?? ""
  }

  private static let groupSynopses = [
    "job": "Interact with jobs", "job periodic": "Interact with periodic jobs", "alloc": "Interact with allocations",
    "eval": "Interact with evaluations", "deployment": "Interact with deployments",
    "scaling": "Interact with the Nomad scaling endpoint", "scaling policy": "Interact with Nomad scaling policies",
    "namespace": "Interact with namespaces", "service": "Interact with registered services",
    "node pool": "Interact with node pools", "job tag": "Manage job version tags", "var": "Interact with variables",
    "server": "Interact with servers", "node": "Interact with nodes", "node meta": "Interact with node metadata",
    "operator": "Provides cluster-level tools for Nomad operators", "system": "Interact with the system API",
    "system reconcile": "Perform system reconciliation tasks", "operator raft": "Provides access to the Raft subsystem",
    "operator autopilot": "Provides tools for modifying Autopilot configuration",
    "operator root": "Provides access to root encryption keys", "operator root keyring": "Manages root encryption keys",
    "operator snapshot": "Saves, restores and inspects snapshots of the cluster state",
    "volume": "Interact with dynamic host volumes",
    "operator gossip": "Manages gossip encryption keys",
    "operator gossip keyring": "Manages gossip encryption keys",
    "operator scheduler": "Provides access to the scheduler configuration",
  ]

  // MARK: Completion

  /// Prints completions, one per line. The shell runs us with the line typed so far in `COMP_LINE`.
  private func complete(_ line: String) -> Int32 {
    var words = line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
    let last = words.popLast() ?? ""
    let path = words.dropFirst().filter { !$0.isEmpty && !$0.hasPrefix("-") }
    var candidates: Set<String> = []
    if last.hasPrefix("-") {
      if let command = command(for: Array(path)) { candidates = Set(command.commandLine.options.map { "-" + $0.name }) }
    } else {
      for command in commands where !command.isHidden && command.words.count > path.count {
        if command.words.starts(with: path) { candidates.insert(command.words[path.count]) }
      }
    }
    for candidate in candidates.sorted() where candidate.hasPrefix(last) { console.print(candidate) }
    return 0
  }
}
