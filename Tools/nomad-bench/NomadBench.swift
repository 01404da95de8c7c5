import Base
import Flags
import Glibc

@main struct NomadBench {
  private static let commands: [(command: Command, run: @Sendable (Flags) throws -> Void)] = [
    (FormCommand.command, { try FormCommand(flags: $0).run() }),
    (RPCCommand.command, { try RPCCommand(flags: $0).run() }),
    (CrowdCommand.command, { try CrowdCommand(flags: $0).run() }),
    (WriteCommand.command, { try WriteCommand(flags: $0).run() }),
    (HeartbeatsCommand.command, { try HeartbeatsCommand(flags: $0).run() }),
    (ScaleCommand.command, { try ScaleCommand(flags: $0).run() }),
    (SchedulerCommand.command, { try SchedulerCommand.run($0) }),
    (PushCommand.command, { try PushCommand(flags: $0).run() }),
    (GossipCommand.command, { try GossipCommand(flags: $0).run() }),
    (GossipPeerCommand.command, { try GossipPeerCommand(flags: $0).run() }),
    (AllocationsCommand.command, { try AllocationsCommand(flags: $0).run() }),
  ]

  static func main() {
    do {
      let words = CommandLine.arguments.dropFirst()
      let name = words.first ?? "help"
      if name == "help" || Command.isHelp(name) { throw FlagError.help(overview) }
      guard let (command, run) = commands.first(where: { $0.command.name == "nomad-bench \(name)" }) else {
        throw FlagError.misuse("unknown command \(name.quoted); 'nomad-bench -help' lists the commands")
      }
      try run(Flags(words.dropFirst(), of: command))
    } catch {
      exit(exitStatus(of: "nomad-bench", after: error))
    }
  }

  private static var overview: String {
    """
    Usage: nomad-bench <command> [options]

      Measures Nomad-compatible cluster agents from outside. Works with every agent that
      has Nomad's command line, HTTP API and RPC protocol, including HashiCorp's own.

    Commands:

    """ + commands.map(\.command).filter { !$0.synopsis.isEmpty }.map { "\n  \($0.name)\n    \($0.synopsis)" }.joined()
  }
}
