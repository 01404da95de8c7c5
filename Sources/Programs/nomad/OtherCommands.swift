import Base
import Flags
import HTTP

/// Commands that belong to no group.
enum OtherCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["agent"], synopsis: "Start a server or a client", usage: "[options]",
        help: "Starts the agent: same as running nomadd with these options.", run: nil),
      Subcommand(
        words: ["config", "validate"], synopsis: "Check configuration files without starting an agent",
        usage: "<path>...", help: "Same as 'nomadd config validate'.", run: nil),
      Subcommand(
        words: ["agent-info"], synopsis: "Show the counters and state of one agent", usage: "[options]",
        help: "Shows the agent's statistics.",
        options: [Option(.json, help: "Print as JSON.")], run: agentInfo),
      Subcommand(
        words: ["check"], synopsis: "Check health of the local agent", usage: "[options]",
        help: "Exits 0 if the agent is healthy, 2 if not.",
        options: [
          Option(.minPeers, .integer(), "<n>", default: "0", "Minimum number of Raft peers."),
          Option(.minServers, .integer(), "<n>", default: "1", "Minimum number of servers known to a client."),
        ], isHidden: true, run: check),
      Subcommand(
        words: ["monitor"], synopsis: "Follow an agent's log", usage: "[options]",
        help: "Streams an agent's logs.",
        options: [
          Option(.logLevel, .string, "<level>", "trace, debug, info, warn or error. Default: info"),
          Option(.nodeID, .string, "<node>", "Client node to read logs from."),
          Option(.serverID, .string, "<server>", "Server to read logs from: name, ID or leader."),
          Option(.json, help: "Print log lines as JSON."),
        ], run: monitor),
      TimelineCommand.makeForCluster(),
      Subcommand(
        words: ["system", "gc"], synopsis: "Delete finished jobs, allocations and dead nodes now", usage: "[options]",
        help: "Runs garbage collection now, ignoring the GC thresholds.", run: collectGarbage),
      Subcommand(
        words: ["system", "reconcile", "summaries"], synopsis: "Count every job's allocations again",
        usage: "[options]", help: "Has no effect on nomadd servers; kept for scripts.", run: reconcile),
      Subcommand(
        words: ["version"], synopsis: "Show which version this is", usage: "", help: "Prints the version.",
        usesAPI: false
      ) { call in
        call.console.print(ProgramVersion.text)
        return 0
      },
      FormatCommand.make(),
    ]
  }

  private static func agentInfo(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying agent info: failed querying self endpoint") {
      let answer = try client.get("/v1/agent/self", as: AgentView.self)
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(answer)
      }
      for section in answer.stats.json.entries(of: JSONValue.self) {
        call.console.print(section.name)
        for pair in section.value.object?.sorted.members ?? [] {
          call.console.print("  \(pair.name) = \(pair.value.string ?? pair.value.text())")
        }
      }
      return 0
    }
  }

  private static func check(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 2 }
    func critical(_ text: String) -> Int32 {
      call.console.print(text)
      return 2
    }
    let stats: AgentStatsView
    do throws(ClientError) {
      stats = try client.get("/v1/agent/self", as: AgentView.self).stats
    } catch {
      return critical("unable to query agent info: failed querying self endpoint: \(error.text)")
    }
    if let raft = stats.raft {
      let peers = Int(raft.numPeers) ?? 0
      let wanted = call.flags.integer(.minPeers)
      if peers < wanted {
        return critical("known peers: \(peers), is less than expected number of peers: \(wanted)")
      }
    }
    if let clientStats = stats.client {
      let servers = clientStats.knownServers.split(separator: ",").count
      let wanted = call.flags.integer(.minServers)
      if servers < wanted {
        return critical("known servers: \(servers), is less than expected number of servers: \(wanted)")
      }
      let last = GoDuration.parse(clientStats.lastHeartbeat)
      let limit = GoDuration.parse(clientStats.heartbeatTTL)
      if let last, let limit, last > limit {
        return critical(
          "last heartbeat was \"\(clientStats.lastHeartbeat)\" time ago, expected heartbeat ttl: "
            + "\"\(clientStats.heartbeatTTL)\"")
      }
    }
    return 0
  }

  private static func monitor(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    var query: [Parameter] = [("plain", "true")]
    guard let node = NodeLookup.fullID(call.flags.string(.nodeID), client, call) else { return 1 }
    if !node.isEmpty { query.append(("node_id", node)) }
    for (option, parameter) in [(FlagName.logLevel, "log_level"), (.serverID, "server_id")] {
      let value = call.flags.string(option)
      if !value.isEmpty { query.append((parameter, value)) }
    }
    if call.flags.bool(.json) { query.append(("log_json", "true")) }
    let console = call.console
    exitQuietlyOnInterrupt()
    do throws(ClientError) {
      _ = try client.send("GET", "/v1/agent/monitor", query) {
        console.print(bytes: $0)
        console.exitIfOutputIsLost()
      }
      return 0
    } catch {
      call.console.error("==> Error starting monitor: \(error.text)")
      call.console.error("==> For additional help try 'nomad monitor -help'")
      return 1
    }
  }

  private static func collectGarbage(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Error running system garbage-collection") {
      try client.put("/v1/system/gc")
      return 0
    }
  }

  private static func reconcile(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Error running system summary reconciliation") {
      try client.put("/v1/system/reconcile/summaries")
      return 0
    }
  }
}
