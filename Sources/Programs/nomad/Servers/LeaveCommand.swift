import Base
import Flags
import HTTP

/// `nomad server leave`: retires a running server, and with it the rest of its agent.
enum LeaveCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["server", "leave"], synopsis: "Permanently remove a running server from its cluster and stop it",
      usage: "[options]",
      help: "The server transfers leadership if it is the leader, leaves gossip and Raft, exits, and\n"
        + "stays out until it is joined again. If its agent runs tasks too, the host is drained first.\n"
        + "It refuses if the remaining servers would lose quorum.\nNot in HashiCorp's Nomad CLI.",
      options: [
        Option(.force, help: "Leave even if the remaining servers would lose quorum, and stop tasks without a drain."),
        Option(.yes, help: "Do not ask if the drain interrupts a job."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    let isForced = call.flags.bool(.force)
    return call.attempt("Error leaving") {
      guard try call.invitation() == nil, call.system.ssh.session?.greeting.isInvited != true else {
        return call.fail("An invitation leads to any of the servers. Run this command on the server that is to leave.")
      }
      let agent = try client.get("/v1/agent/self", as: AgentView.self)
      guard agent.config.server.enabled else {
        return call.fail("This agent is not a server. To retire its host, drain that and stop its agent.")
      }
      let node = agent.stats.client?.nodeID
      if let node, !isForced {
        // No task is moved for a server that would then refuse to leave.
        try client.put("/v1/agent/leave", [("dry_run", "true")])
        guard drain(node, client, call) == 0 else { return 1 }
      }
      try client.put("/v1/agent/leave", isForced ? [("force", "true")] : [])
      call.console.print("The server has left, and its agent stops. It stays out until it is joined again.")
      guard let node else { return 0 }
      call.console.print("The host's tasks have ended, and its volumes stay on its disk.")
      if !isForced {
        call.console.print("If it returns, 'nomad node eligibility -enable \(node)' gives it work again.")
      }
      return 0
    }
  }

  private static func drain(_ id: String, _ client: APIClient, _ call: Invocation) -> Int32 {
    call.console.print("This host runs tasks too, so it is drained first.")
    return call.attempt("Error draining the host (-force stops its tasks without a drain)") {
      let path = "/v1/node/" + id.percentEncoded()
      let node = try client.get(path, as: NodeView.self)
      guard ImpactWarnings(client, call).confirm({ check throws(ClientError) in try check.warningsForDraining(node) })
      else { return 1 }
      let specification: RequestBody<DrainSpecField> = [.deadline: .integer(Interval.hours(1).nanoseconds)]
      let body: RequestBody<DrainField> = [.drainSpec: specification.json, .nodeID: .string(id)]
      try client.put(path + "/drain", [], body)
      return DrainMonitor(id: id, client: client, call: call).follow(ignoresSystemJobs: false)
    }
  }
}
