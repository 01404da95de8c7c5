import Base
import Flags
import HTTP

/// `nomad operator raft|autopilot|scheduler|quorum|api`.
enum OperatorCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["operator", "raft", "list-peers"], synopsis: "List the servers in Raft, and which of them vote",
        usage: "[options]", help: "Lists the servers in the Raft configuration.",
        options: [Option(.stale, help: "Let any server answer, even without a leader.")],
        run: listPeers),
      Subcommand(
        words: ["operator", "raft", "remove-peer"], synopsis: "Take a server out of Raft",
        usage: "[options]",
        help: "Removes a permanently lost server from Raft if it was not removed automatically.\n"
          + "A server that is still alive is added again.",
        options: [
          Option(.peerAddress, .string, "<ip:port>", "Address of the server to remove."),
          Option(.peerID, .string, "<id>", "Raft ID of the server to remove."),
        ], run: removePeer),
      Subcommand(
        words: ["operator", "raft", "transfer-leadership"], synopsis: "Make another server the leader",
        usage: "[options]", help: "Transfers leadership to another server, for example before maintenance.",
        options: [
          Option(.peerAddress, .string, "<ip:port>", "Address of the new leader."),
          Option(.peerID, .string, "<id>", "Raft ID of the new leader."),
        ], run: transferLeadership),
      Subcommand(
        words: ["operator", "raft", "recover"], synopsis: "Recover a server whose cluster has permanently lost quorum",
        usage: "-data-dir=<dir> [options]",
        help: "Works on the data directory of a stopped server: same as 'nomadd operator raft recover'.",
        run: nil),
      Subcommand(
        words: ["operator", "discover"], synopsis: "Show what join addresses resolve to and which ones answer",
        usage: "[options] <entry> ...",
        help: "Resolves retry_join entries on this host and dials the results, without joining:\n"
          + "same as 'nomadd operator discover'.",
        run: nil),
      Subcommand(
        words: ["operator", "autopilot", "get-config"], synopsis: "Show Autopilot's settings",
        usage: "[options]", help: "Shows how the cluster handles new and failed servers.",
        run: getAutopilot),
      Subcommand(
        words: ["operator", "autopilot", "set-config"], synopsis: "Change Autopilot's settings",
        usage: "[options]", help: "Updates the given settings and leaves the rest unchanged.",
        options: autopilotOptions.map(\.option),
        run: setAutopilot),
      Subcommand(
        words: ["operator", "autopilot", "health"], synopsis: "Show which servers are healthy, and how many may fail",
        usage: "[options]",
        help: "Shows server health and how many failures the cluster tolerates.",
        options: [Option(.json, help: "Print the health as JSON.")], run: health),
      Subcommand(
        words: ["operator", "scheduler", "get-config"], synopsis: "Show the scheduler's settings",
        usage: "[options]", help: "Shows the scheduler configuration.",
        options: [Option(.json, help: "Print the configuration as JSON.")], run: getScheduler),
      Subcommand(
        words: ["operator", "quorum"], synopsis: "Explain why the cluster does or does not have a leader",
        usage: "[options]",
        help:
          "Shows what one server knows about the quorum. Works without a leader.\nNot in HashiCorp's Nomad CLI.",
        options: [Option(.json, help: "Print the report as JSON.")], run: quorum),
      RestartCheck.make(), RestartInTurn.make(), RegionsCommand.make(), BackupCommand.make(), AlertCommand.make(),
      Subcommand(
        words: ["operator", "api"], synopsis: "Send any request to an agent's API", usage: "[options] <path>",
        help: "Sends one request and prints the response body. Standard input, unless it is a terminal,\n"
          + "becomes the request body and makes the method POST.",
        options: [
          Option(.capitalX, .string, "<method>", "HTTP method."),
          Option(.capitalH, .strings, "<header>", "Request header, as name: value. Repeatable."),
          Option(.filter, .string, "<expression>", "Filter expression, sent as the filter parameter."),
          Option(.dryrun, help: "Print the request instead of sending it."),
          Option(.verbose, help: "Print the request line and the response headers to standard error."),
        ], run: api),
    ]
  }

  // MARK: Raft

  private static func listPeers(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Failed to retrieve raft configuration") {
      let query: [Parameter] = call.flags.bool(.stale) ? [("stale", "")] : []
      let servers = try client.get("/v1/operator/raft/configuration", query, as: RaftConfigurationView.self).servers
      let rows = servers.map { server in
        [
          server.node, server.id, server.address,
          server.leader ? "leader" : "follower", "\(server.voter)", server.raftProtocol,
        ]
      }
      let header = ["Node", "ID", "Address", "State", "Voter", "RaftProtocol"]
      call.console.print(table([header] + rows.sorted { $0[0] < $1[0] }, emptyCell: ""))
      return 0
    }
  }

  private static func removePeer(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    let address = call.flags.string(.peerAddress)
    let id = call.flags.string(.peerID)
    if address.isEmpty, id.isEmpty {
      return call.fail("Error removing peer: an address or id is required for the peer to remove")
    }
    if !address.isEmpty, !id.isEmpty { return call.fail("Error removing peer: cannot give both an address and id") }
    return call.attempt("Error removing peer") {
      try client.delete("/v1/operator/raft/peer", [address.isEmpty ? ("id", id) : ("address", address)])
      call.console.print("Removed peer with " + (address.isEmpty ? "id \"\(id)\"" : "address \"\(address)\""))
      return 0
    }
  }

  private static func transferLeadership(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    let address = call.flags.string(.peerAddress)
    let id = call.flags.string(.peerID)
    let prefix = "Error transferring leadership to peer"
    if address.isEmpty, id.isEmpty {
      return call.fail("\(prefix): an address or id is required for the destination peer")
    }
    if !address.isEmpty, !id.isEmpty { return call.fail("\(prefix): cannot give both an address and id") }
    return call.attempt(prefix) {
      try client.put(
        "/v1/operator/raft/transfer-leadership", [address.isEmpty ? ("id", id) : ("address", address)])
      call.console.print(
        "Transferred leadership to peer with " + (address.isEmpty ? "id \"\(id)\"" : "address \"\(address)\""))
      return 0
    }
  }

  // MARK: Autopilot

  /// Options, each with the configuration field that it sets.
  private static let autopilotOptions: [(option: Option, field: AutopilotField)] = [
    (Option(.cleanupDeadServers, .bool, "true|false", "Remove dead servers automatically."), .cleanupDeadServers),
    (
      Option(.lastContactThreshold, .duration, "<duration>", "Maximum time without contact with the leader."),
      .lastContactThreshold
    ),
    (Option(.maxTrailingLogs, .integer(), "<n>", "Log entries a healthy server may lag behind."), .maxTrailingLogs),
    (Option(.minQuorum, .integer(), "<n>", "Keep at least this many servers."), .minQuorum),
    (
      Option(.serverStabilizationTime, .duration, "<duration>", "Time a new server must be healthy before it votes."),
      .serverStabilizationTime
    ),
    (
      Option(.enableRedundancyZones, .bool, "true|false", "Keep one voter per redundancy_zone."),
      .enableRedundancyZones
    ),
    (
      Option(.disableUpgradeMigration, .bool, "true|false", "Nomad Enterprise only; no effect."),
      .disableUpgradeMigration
    ),
    (Option(.enableCustomUpgrades, .bool, "true|false", "Nomad Enterprise only; no effect."), .enableCustomUpgrades),
  ]

  private static func getAutopilot(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying Autopilot configuration") {
      let settings = try client.get("/v1/operator/autopilot/configuration")
      let fields = autopilotOptions.map(\.field.rawValue)
      for field in fields { call.console.print("\(field) = \(settings.text(field))") }
      return 0
    }
  }

  private static func setAutopilot(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    var settings: RequestBody<AutopilotField>
    do throws(ClientError) {
      settings = RequestBody(editing: try client.get("/v1/operator/autopilot/configuration"))
    } catch {
      return call.fail("Error querying for Autopilot configuration: \(error.text)")
    }
    for (option, field) in autopilotOptions where call.flags.parsed.isGiven(option.name) {
      settings[field] =
        switch option.kind {
        case .integer: .integer(Int64(call.flags.parsed.integer(option.name)))
        case .bool: .bool(call.flags.parsed.bool(option.name))
        default: .string(call.flags.parsed.string(option.name))
        }
    }
    return call.attempt("Error setting Autopilot configuration") {
      let index = settings[.modifyIndex]?.unsigned ?? 0
      let answer = try client.json(
        client.put("/v1/operator/autopilot/configuration", [("cas", "\(index)")], settings))
      guard answer.bool == true else {
        call.console.print("Configuration could not be atomically updated, please try again")
        return 1
      }
      call.console.print("Configuration updated!")
      return 0
    }
  }

  private static func health(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying Autopilot health") {
      // An unhealthy cluster answers 429, with the same body.
      let response = try client.sendUnchecked("GET", "/v1/operator/autopilot/health")
      guard response.status == 200 || response.status == 429 else {
        throw ClientError(
          text: "Unexpected response code: \(response.status) (\(String(decoding: response.body, as: UTF8.self)))")
      }
      let health = try client.json(response).as(AutopilotHealthView.self)
      if call.wantsJSONOrTemplate {
        let code = call.printJSONOrTemplate(health)
        if code != 0 { return code }
      } else {
        printHealth(health, call)
      }
      return health.healthy ? 0 : 1
    }
  }

  private static func printHealth(_ health: AutopilotHealthView, _ call: Invocation) {
    let servers = health.servers
    let leader = servers.first { $0.leader }?.id ?? ""
    call.console.print("Healthy: \(health.healthy)")
    call.console.print("FailureTolerance: \(health.failureTolerance)")
    call.console.print("Leader: \(leader)")
    call.console.print("Voters:")
    for server in servers where server.voter { call.console.print("\t\(server.id)") }
    call.console.print("Servers:")
    let fields = [
      "ID", "Name", "Address", "SerfStatus", "Version", "Leader", "Voter", "Healthy", "LastContact", "LastTerm",
      "LastIndex", "StableSince",
    ]
    call.console.print(table([fields] + servers.map { server in fields.map { server.json.text($0) } }, emptyCell: ""))
  }

  private static func getScheduler(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying scheduler configuration") {
      let answer = try client.get("/v1/operator/scheduler/configuration", as: SchedulerReplyView.self)
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(answer)
      }
      let settings = answer.schedulerConfig
      let preemption = settings.preemptionConfig
      call.console.print(
        keyValues([
          ("Scheduler Algorithm", settings.schedulerAlgorithm),
          ("Memory Oversubscription", "\(settings.memoryOversubscriptionEnabled)"),
          ("Reject Job Registration", "\(settings.rejectJobRegistration)"),
          ("Pause Eval Broker", "\(settings.pauseEvalBroker)"),
          ("Preemption System Scheduler", "\(preemption.systemSchedulerEnabled)"),
          ("Preemption Service Scheduler", "\(preemption.serviceSchedulerEnabled)"),
          ("Preemption Batch Scheduler", "\(preemption.batchSchedulerEnabled)"),
          ("Preemption SysBatch Scheduler", "\(preemption.sysBatchSchedulerEnabled)"),
          ("Node Limit For Feasibility Checks", "\(settings.nodeLimitForFeasibilityChecks)"),
          ("Modify Index", settings.modifyIndex),
        ]))
      return 0
    }
  }

  // MARK: Quorum report

  private static func quorum(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying the quorum report") {
      let report = try QuorumReportLookup.find(client)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(report) }
      call.console.print(QuorumOutput.text(report.json))
      return 0
    }
  }

  // MARK: API

  private static func api(_ call: inout Invocation) -> Int32 {
    guard let argument = call.arguments.first, !argument.isEmpty else {
      return call.failWithUsage("A path or URL is required")
    }
    guard call.arguments.count == 1 else {
      return call.failWithUsage(
        "operator api accepts exactly 1 argument, but \(call.arguments.count) arguments were found")
    }
    guard var client = call.client() else { return 1 }
    var path = argument
    if argument.contains("://") {
      do throws(Address.Failure) {
        client.address = try Address(argument)
      } catch {
        return call.fail("Error performing request: \(error.text)")
      }
      let userInfoLength = client.address.userInfo.map { $0.count + "@".count } ?? 0
      path = String(argument.dropFirst(client.address.text.count + userInfoLength))
    }
    if !path.hasPrefix("/") { path = "/" + path }
    // Standard input (descriptor 0) becomes the body unless it is a terminal or -X is neither POST nor PUT.
    let mayHaveBody =
      !isTerminal(0) && !call.flags.isGiven(.capitalX) || ["POST", "PUT"].contains(call.flags.string(.capitalX))
    let input = mayHaveBody && !isTerminal(0) ? readStandardInput() : []
    let body = input.isEmpty ? nil : input
    let method = call.flags.ifGiven(.capitalX, call.flags.string) ?? (body == nil ? "GET" : "POST")
    let headers = call.flags.strings(.capitalH).map { text in
      let halves = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
      let value = halves.count > 1 ? halves[1].drop { $0 == " " } : ""
      return HTTPHeader(String(halves[0]), String(value))
    }
    let query: [Parameter] = call.flags.isGiven(.filter) ? [("filter", call.flags.string(.filter))] : []
    if call.flags.bool(.dryrun) {
      call.console.print("\(method) \(client.address.text)\(path)")
      return 0
    }
    if call.flags.bool(.verbose) { call.console.error("> \(method) \(path)") }
    return call.attempt("Error performing request") {
      // Print each part on arrival, since streams never end. Trailing bytes that may be incomplete UTF-8 are held back.
      var heldBack: [UInt8]?
      let response = try client.sendUnchecked(method, path, query, headers: headers, body: body) { [call] part in
        let bytes = (heldBack ?? []) + part
        let end = bytes.lastIndex { $0 < 0x80 }.map { $0 + 1 } ?? 0
        call.console.print(bytes: Array(bytes[..<end]))
        call.console.exitIfOutputIsLost()
        heldBack = Array(bytes[end...])
      }
      call.console.print(bytes: heldBack ?? response.body)
      if call.flags.bool(.verbose) {
        call.console.error("< \(response.status)")
        for header in response.headers { call.console.error("< \(header.name): \(header.value)") }
      }
      return 0
    }
  }
}
