import Configuration
import Flags
import Glibc
import Reactor

extension Command {
  static let validate = Command(
    "nomadd config validate", synopsis: "Check configuration files without starting an agent", usage: "<path> ...",
    help: """
      Reads files and directories as --config does, and prints what the agent would
      say about them. Exits 1 if it would not start with them.
      """, arguments: .anywhere)
}

/// Runs `nomadd config validate`; returns the exit status.
public func runValidate(arguments: some Sequence<String>) -> Int32 {
  do {
    let paths = try Flags(arguments, of: .validate).arguments
    guard !paths.isEmpty else { throw FlagError.misuse("name at least one configuration file or directory") }
    let words = paths.map { "--config=" + $0 }
    switch resolveCommandLine(words, host: .forAgent(words), version: "") {
    case .printAndExit(let text, let status):
      printText(text, to: STDERR_FILENO)
      return status
    case .run(let configuration, let warnings):
      if configuration.isClient { _ = try configuration.driverSettings() }
      let rejectionReason = try AgentCertificates(configuration, at: Loop.wallNow())?.rejectionReason
      for warning in warnings + (rejectionReason.map { [$0] } ?? []) {
        printText("Warning: " + warning, to: STDERR_FILENO)
      }
      printText("Configuration is valid!", to: STDOUT_FILENO)
      return 0
    }
  } catch {
    return exitStatus(of: "nomadd", after: error)
  }
}
