import Archive
import Base
import Flags
import HTTP

/// `nomad operator debug`: one archive for a bug report. `DebugFilter` decides what may be in it.
struct DebugCommand {
  private let client: APIClient
  private var isStale: Bool
  private var files: [(name: String, content: [UInt8])] = []
  /// What could not be read, and why.
  private var omissions: [String] = []

  static func make() -> Subcommand {
    Subcommand(
      words: ["operator", "debug"], synopsis: "Write an archive for a bug report", usage: "[options]",
      help: """
        Records the agents' logs for a while, and then the state of the cluster.
        The archive has names and addresses, but no tokens, keys, variables, job files or task output.
        It says what could not be read; a management token reads everything.
        """,
      options: [
        Option(.duration, .duration, "<duration>", default: "10s", "How long to record logs; 0s: record none."),
        Option(.logLevel, .string, "<level>", default: "debug", "trace, debug, info, warn or error."),
        Option(.serverID, .string, "<servers>", default: "all", "Servers to record: names with commas, or leader."),
        Option(.nodeID, .string, "<nodes>", default: "all", "Nodes to record: names or IDs with commas."),
        Option(.nodeClass, .string, "<class>", "Record only nodes of this class."),
        Option(.maxNodes, .integer(0 ... .max), "<count>", default: "10", "The most nodes to record; 0: all."),
        Option(.stale, help: "Let any server answer. This is also tried if the leader does not."),
        Option(.output, .string, "<directory>", "Where to write the archive. Default: the current directory."),
        Option(.verbose, .switch, "", "", use: .ignored("everything that is missing is printed anyway")),
      ] + refusedOptions, run: run)
  }

  private static var refusedOptions: [Option] {
    let logins = ["token", "client-cert", "client-key", "ca-cert", "ca-path"]
    let refusals: [(names: [String], reason: String)] = [
      (["interval"], "the state is recorded once; run the command again for another archive"),
      (["pprof-duration", "pprof-interval"], "nomadd has no Go profiles"),
      (["event-topic", "event-index"], "events hold whole jobs, which may have secrets"),
      (["log-lookback", "log-file-export"], "earlier logs are only on the hosts; run 'journalctl -u nomadd' there"),
      (["log-include-location"], "log lines have no locations"),
      ((logins + ["http-addr", "token-file"]).map { "consul-" + $0 }, "Consul is not asked"),
      ((logins + ["address"]).map { "vault-" + $0 }, "Vault is not asked"),
    ]
    return refusals.flatMap { names, reason in
      names.map { Option($0, .switch, "", "", use: .refused("is not supported: \(reason)")) }
    }
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    let level = call.flags.string(.logLevel).lowercased()
    guard ["trace", "debug", "info", "warn", "error"].contains(level) else {
      return call.failWithUsage("-log-level must be trace, debug, info, warn or error")
    }
    let folder = call.flags.string(.output)
    guard call.system.exists(folder + (folder.isEmpty ? "." : "/.")) else {
      return call.fail("There is no directory \(folder); create it, or choose another -output")
    }
    guard var client = call.client() else { return 1 }
    client.timeouts = RequestTimeouts(connect: 10, read: 30)
    var command = DebugCommand(client: client, isStale: call.flags.bool(.stale))
    return call.attempt("Error writing the archive") {
      try command.collect(call, logLevel: level)
      let path = try command.write(in: folder, call.system)
      for line in command.omissions { call.console.error("Not read: \(line)") }
      call.console.print("Created debug archive: \(path)")
      call.console.print("It has the names and addresses of your hosts and jobs. Look through it before you share it.")
      return 0
    }
  }

  /// Throws if the agent cannot be reached, or if an option names an agent that does not exist.
  private mutating func collect(_ call: Invocation, logLevel: String) throws(ClientError) {
    // Any answer shows that there is an agent to report on.
    _ = try client.sendUnchecked("GET", "/v1/agent/members")
    let members = read("members", "/v1/agent/members")
    let nodes = read("nodes", "/v1/nodes", [("resources", "true")])
    let chosenNodes = try choose(nodes: nodes?.array, call.flags)
    let sources =
      try choose(servers: members, call.flags).map { LogRecording("server-" + Self.fileName($0), ("server_id", $0)) }
      + chosenNodes.map { LogRecording("node-" + Self.fileName($0), ("node_id", $0)) }
    let duration = call.flags.duration(.duration)
    if duration > .zero {
      call.console.print("Recording logs for \(GoDuration.text(duration)). If you can, make the problem happen now.")
      // Without a list of agents, the one that was asked can still tell about itself.
      let recordings = sources.isEmpty ? [LogRecording("agent", nil)] : sources
      LogRecording.record(recordings, through: client, level: logLevel, for: duration)
      for each in recordings {
        if let problem = each.problem { omissions.append("the log of \(each.name): \(problem)") }
        if each.problem == nil || !each.lines.isEmpty { files.append(("logs/\(each.name).jsonl", each.lines)) }
      }
    }
    read("agent", "/v1/agent/self", filter: DebugFilter.agent)
    read("quorum", "/v1/operator/quorum", filter: DebugFilter.quorum)
    read("metrics", "/v1/metrics")
    read("raft", "/v1/operator/raft/configuration")
    read("autopilot", "/v1/operator/autopilot/health")
    read("scheduler", "/v1/operator/scheduler/configuration")
    read("overview", "/v1/overview")
    for name in ["jobs", "allocations", "evaluations", "deployments"] {
      read(name, "/v1/" + name, [("namespace", "*")])
    }
    for id in chosenNodes { read("nodes/" + Self.fileName(id), "/v1/node/" + id.percentEncoded()) }
  }

  /// Adds the filtered answer to the archive and returns the whole one, or notes why there is none.
  @discardableResult
  private mutating func read(
    _ name: String, _ path: String, _ query: [Parameter] = [], filter: (JSONValue) -> JSONValue = DebugFilter.state
  ) -> JSONValue? {
    do throws(ClientError) {
      let response = try client.sendUnchecked("GET", path, query + (isStale ? [("stale", "true")] : []))
      // Autopilot sends its report with 429 when the servers are unhealthy, which is when it is wanted most.
      let isUnhealthy = response.status == 429 && response.body.first == UInt8(ascii: "{")
      guard response.status == 200 || isUnhealthy else { throw ClientError(response) }
      let value = try client.json(response)
      files.append((name + ".json", Array(filter(value).text(pretty: true).utf8)))
      return value
    } catch {
      guard !isStale, error.status ?? 0 >= 500 else {
        omissions.append("\(path): \(error.text)")
        return nil
      }
      omissions.append("\(path) from the leader, so any server may answer from here on: \(error.text)")
      isStale = true
      return read(name, path, query, filter: filter)
    }
  }

  // MARK: Choosing agents

  private mutating func choose(servers members: JSONValue?, _ flags: CommandFlags) throws(ClientError) -> [String] {
    let region = client.region.isEmpty ? members?.text("ServerRegion") : client.region
    let names = (members?.rows("Members") ?? []).filter { $0["Tags"]?.text("region") == region }.map { $0.text("Name") }
    var chosen: Set<String> = []
    for word in flags.string(.serverID).split(separator: ",").map(String.init) {
      let found = names.filter { word == "all" || $0 == word || $0.hasPrefix(word + ".") }
      guard !found.isEmpty || names.isEmpty || word == "leader" else {
        throw ClientError(text: "no server is called \(word.quoted); see 'nomad server members'")
      }
      chosen.formUnion(found.isEmpty && word != "all" ? [word] : found)
    }
    return chosen.sorted()
  }

  /// Returns IDs. `nodes` is nil if they could not be listed.
  private mutating func choose(nodes: [JSONValue]?, _ flags: CommandFlags) throws(ClientError) -> [String] {
    guard let nodes else { return [] }
    let nodeClass = flags.string(.nodeClass)
    let ofClass = nodes.filter { nodeClass.isEmpty || $0.text("NodeClass") == nodeClass }
    var chosen: [String] = []
    for word in flags.string(.nodeID).split(separator: ",").map(String.init) {
      let found = ofClass.filter {
        word == "all" ? $0.text("Status") != "down" : $0.text("Name") == word || $0.text("ID").hasPrefix(word)
      }
      guard !found.isEmpty || word == "all" && nodeClass.isEmpty else {
        throw ClientError(text: "no node matches -node-id=\(word) and -node-class; see 'nomad node status'")
      }
      chosen += found.map { $0.text("ID") }.filter { !chosen.contains($0) }
    }
    let limit = flags.integer(.maxNodes)
    guard limit > 0, chosen.count > limit else { return chosen }
    omissions.append("the logs and details of \(chosen.count - limit) more nodes; raise -max-nodes, or use -node-id")
    return Array(chosen.prefix(limit))
  }

  // MARK: Writing

  /// Names come from the cluster, and must neither leave the archive's folder nor exceed the 100 bytes of a tar header.
  private static func fileName(_ text: String) -> String {
    String(text.prefix(48).map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == ".") ? $0 : "-" })
  }

  /// Returns the archive's path.
  private func write(in folder: String, _ system: LocalSystem) throws(ClientError) -> String {
    let now = system.now() / 1_000_000_000
    let name = "nomad-debug-" + CalendarTime(seconds: now).text.replacing(":", with: "").replacing("T", with: "-") + "Z"
    let summary =
      [
        "Written by 'nomad operator debug' of \(ProgramVersion.text)", "",
        "Only the texts of fields that hold no secrets are kept. Lists have only what the token may read.",
        "agent.json, quorum.json and metrics.json are about the agent that was asked.", "",
      ] + (omissions.isEmpty ? ["Everything was read."] : omissions.map { "Not read: \($0)" })
    let all = [(name: "README.txt", content: Array((summary.joined(separator: "\n") + "\n").utf8))] + files
    guard let archive = Gzip.compress(all.map { Tar.file("\(name)/\($0.name)", $0.content, now) } + [Tar.end]) else {
      throw ClientError(text: "there is not enough memory; lower -max-nodes or -duration")
    }
    let path = (folder.isEmpty || folder.hasSuffix("/") ? folder : folder + "/") + name + ".tar.gz"
    do throws(SystemError) { try writeFile(system.absolute(path), archive) } catch {
      throw ClientError(text: error.text)
    }
    return path
  }
}
