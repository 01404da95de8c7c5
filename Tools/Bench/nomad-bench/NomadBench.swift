import Base
import Flags
import Glibc

@main struct NomadBench {
  private typealias Entry = (command: Command, run: @Sendable (Flags) throws -> Void)

  private static let commands: [Entry] = [
    (LoadCommand.command, { try LoadCommand(flags: $0).run() }),
    (CompareCommand.command, { try CompareCommand(flags: $0).run() }),
    (CleanCommand.command, { try CleanCommand(flags: $0).run() }),
    (FormCommand.command, { try FormCommand(flags: $0).run() }),
    (RPCCommand.command, { try RPCCommand(flags: $0).run() }),
    (ScaleCommand.command, { try ScaleCommand(flags: $0).run() }),
  ]

  /// These measure nomadd's internals.
  private static let developerCommands: [Entry] = [
    (CrowdCommand.command, { try CrowdCommand(flags: $0).run() }),
    (WriteCommand.command, { try WriteCommand(flags: $0).run() }),
    (GossipCommand.command, { try GossipCommand(flags: $0).run() }),
    (GossipPeerCommand.command, { try GossipPeerCommand(flags: $0).run() }),
    (AllocationsCommand.command, { try AllocationsCommand(flags: $0).run() }),
  ]

  static func main() {
    do {
      var words = Array(CommandLine.arguments.dropFirst())
      if words.count == 2, words[0] == "help", !words[1].hasPrefix("-") { words = [words[1], "-help"] }
      let name = words.first ?? "help"
      let all = commands + developerCommands
      if ["version", "-version", "--version", "-v"].contains(name) {
        return print("nomad-bench \(ProgramVersion.own)")
      }
      if name == "help" || Command.isHelp(name) {
        throw FlagError.help(overview(of: words.contains("-all") || words.contains("--all") ? all : commands))
      }
      if name == "load" { words = LoadCommand.separatingValues(words) }
      guard let (command, run) = all.first(where: { $0.command.name == "nomad-bench \(name)" }) else {
        throw FlagError.misuse("unknown command \(name.quoted); 'nomad-bench -help' lists the commands")
      }
      try run(Flags(words.dropFirst(), of: command))
    } catch {
      exit(exitStatus(of: "nomad-bench", after: error))
    }
  }

  private static func overview(of commands: [Entry]) -> String {
    """
    Usage: nomad-bench <command> [options]

      Measures Nomad-compatible cluster agents from outside. Works with every agent that
      has Nomad's command line, HTTP API and RPC protocol, including HashiCorp's own.

      Start with 'nomad-bench load -help'. 'nomad-bench help -all' also lists the commands
      for nomadd's developers, and 'nomad-bench -version' prints the version.

    Commands:

    """ + commands.map(\.command).filter { !$0.synopsis.isEmpty }.map { "\n  \($0.name)\n    \($0.synopsis)" }.joined()
  }
}
