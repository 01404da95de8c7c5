import Base
import Flags
import HTTP

/// `nomad operator restart-check`: checks whether a server can be restarted now. Not in Nomad's CLI, but works with
/// every Nomad server.
enum RestartCheck {
  static func make() -> Subcommand {
    Subcommand(
      words: ["operator", "restart-check"], synopsis: "Check whether a server can restart without losing quorum",
      usage: "[options]",
      help: "Exits 0 if any one server can restart without losing quorum, 1 if not, 2 if unknown.\n"
        + "The only server of a cluster may always restart, since no waiting would help it.\n"
        + "Restart servers one at a time, the leader last:\n\n"
        + "  nomad operator restart-check -wait 5m && systemctl restart nomadd\n\nNot in HashiCorp's Nomad CLI.",
      options: [
        Option(.wait, .duration, "<duration>", "Wait up to this long for a restart to become safe."),
        Option(.json, help: "Print the result as JSON."),
      ], run: run)
  }

  struct Decision {
    /// The exit code: 0 if a restart is safe, 1 if it is not, 2 if that is unknown.
    var status: Int32
    var reasons: [String]

    var text: String {
      switch status {
      case 0: "Yes: \(reasons.joined(separator: "; "))"
      case 1: "No: \(reasons.joined(separator: "; "))"
      default: "Unknown: \(reasons.joined(separator: "; "))"
      }
    }

    var json: JSONValue {
      [
        "MayRestart": .bool(status == 0), "Status": .integer(Int64(status)),
        "Reasons": .array(reasons.map { .string($0) }),
      ]
    }
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 2 }
    let wait = call.flags.duration(.wait)
    // Use a deadline rather than a retry count, because one check takes seconds when there is no leader.
    let end = ContinuousClock.now + .nanoseconds(wait.nanoseconds)
    var decision = check(client)
    if decision.status != 0, wait > .zero {
      call.console.printHint(
        "Waiting up to \(GoDuration.text(wait)), because \(decision.reasons.joined(separator: "; ")).")
    }
    while decision.status != 0, ContinuousClock.now < end {
      sleepBriefly()
      decision = check(client)
    }
    if call.wantsJSONOrTemplate {
      let code = call.printJSONOrTemplate(decision.json)
      return code == 0 ? decision.status : code
    }
    if decision.status == 0 { call.console.print(decision.text) } else { call.console.error(decision.text) }
    return decision.status
  }

  static func check(_ client: APIClient) -> Decision {
    do throws(ClientError) {
      // An unhealthy cluster answers 429, with the same body.
      let response = try client.sendUnchecked("GET", "/v1/operator/autopilot/health")
      guard response.status == 200 || response.status == 429 else {
        let text = String(decoding: response.body, as: UTF8.self)
        return Decision(status: ClientError(response).code == .noLeader ? 1 : 2, reasons: [text])
      }
      let members = try client.get("/v1/agent/members", as: MembersView.self).members
      return decide(try client.json(response).as(AutopilotHealthView.self), members)
    } catch {
      return Decision(status: 2, reasons: [error.text])
    }
  }

  /// Decides from the leader's view of health and this server's view of gossip.
  static func decide(_ health: AutopilotHealthView, _ members: [MemberView]) -> Decision {
    let servers = health.servers
    let voters = servers.filter { $0.voter }
    var reasons: [String] = []
    // A server that has lost its vote to a successor is not needed any more.
    let isComplete = voters.count >= 3 && voters.allSatisfy { $0.healthy }
    for server in servers where !server.healthy && !isComplete {
      reasons.append(
        "\(server.name) is not healthy (\(server.serfStatus), last contact "
          + "\(server.lastContact))")
    }
    let known = Set(servers.map { $0.name })
    // A server's name is `<node>.<region>`.
    let region = servers.first?.name.split(separator: ".").last.map(String.init) ?? ""
    for member in members
    where member.tags.region == region && !known.contains(member.name)
      && (member.status == "alive" || member.status == "failed" && !isComplete)
    {
      reasons.append("\(member.name) is \(member.status) in gossip but not in Raft")
    }
    for server in servers where !server.voter && server.healthy && ServerCommands.isConfiguredToVote(server, members) {
      reasons.append("\(server.name) is not a voter yet")
    }
    let healthy = voters.count { $0.healthy }
    let needed = voters.count / 2 + 1
    if voters.count == 1, reasons.isEmpty {
      return Decision(status: 0, reasons: ["this is the only server, so the API pauses while it restarts"])
    } else if voters.count == 1 {
      reasons.append("there is only one voter, so the cluster is down while it restarts")
    } else if healthy - 1 < needed {
      reasons.append("\(healthy) of \(voters.count) voters are healthy, and \(needed) must stay up")
    }
    guard reasons.isEmpty else { return Decision(status: 1, reasons: reasons) }
    let leader = servers.first { $0.leader }?.name ?? "unknown"
    let count = "\(healthy) of \(voters.count) voters are healthy, and \(needed) must stay up"
    return Decision(status: 0, reasons: [count, "restart the leader, \(leader), last"])
  }
}

extension ServerCommands {
  /// False for a server that is configured not to vote.
  static func isConfiguredToVote(_ server: ServerHealthView, _ members: [MemberView]) -> Bool {
    !members.contains { $0.name == server.name && !$0.tags.nonvoter.isEmpty }
  }
}
