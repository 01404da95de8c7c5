import Flags

/// `nomad server bootstrap`: forms a cluster without waiting for unreachable servers. See
/// docs/internals/decisions/0001-first-quorum.md.
enum BootstrapCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["server", "bootstrap"], synopsis: "Form an empty cluster although another may exist",
      usage: "[options]",
      help: "New servers wait if they have met a cluster, or if so many of their join addresses are silent\n"
        + "that one could be running there. If you want an empty cluster anyway, run this against one of them.\n"
        + "It changes nothing where a cluster exists.\nNot in HashiCorp's Nomad CLI.", run: run)
  }

  /// How often to ask for the leader, a tenth of a second apart.
  private static let attemptsMax = 150

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    do throws(ClientError) {
      try client.put("/v1/agent/bootstrap", [])
      for _ in 0..<attemptsMax {
        if let leader = try client.get("/v1/status/leader", [("stale", "")]).string, !leader.isEmpty {
          call.console.print("The cluster has formed, and its leader is \(leader)")
          return 0
        }
        sleepBriefly()
      }
      return call.fail("The servers have no leader yet, and keep trying; 'nomad operator quorum' says what they lack")
    } catch {
      return call.fail("Error bootstrapping: \(error.textForServerCommand)")
    }
  }
}
