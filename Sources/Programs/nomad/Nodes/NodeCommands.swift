import Base
import Flags
import HTTP

/// `nomad node drain|eligibility|config`.
enum NodeCommands {
  static var all: [Subcommand] {
    [
      NodeStatusCommand.make(words: ["node", "status"]), UsageCommands.node,
      NodeStatusCommand.make(words: ["node-status"], isHidden: true),
      drainCommand(["node", "drain"]), drainCommand(["node-drain"], isHidden: true),
      Subcommand(
        words: ["node", "eligibility"], synopsis: "Allow or forbid new work on a node",
        usage: "[options] <node>", help: "Sets whether new allocations may be placed on a node.",
        options: [
          Option(.enable, help: "Mark the node as eligible."), Option(.disable, help: "Mark the node as ineligible."),
          Option(.localNode, help: "Use the local node."),
        ], run: eligibility),
      config, config.deprecatedAlias("client-config"), NodeMetaCommands.read, NodeMetaCommands.apply,
      NodeRebootCommand.make(), NodeRemoveCommand.make(),
    ] + NodeIdentityCommands.all
  }

  // MARK: Eligibility

  private static func eligibility(_ call: inout Invocation) -> Int32 {
    let enable = call.flags.bool(.enable)
    guard enable != call.flags.bool(.disable) else {
      return call.failWithUsage("Pass -enable or -disable")
    }
    let isSelf = call.flags.bool(.localNode)
    guard call.arguments.count == (isSelf ? 0 : 1) else {
      return call.failWithUsage(
        call.arguments.isEmpty
          ? "Name one node, or pass -self" : "This command takes one argument: <node>")
    }
    guard let client = call.client() else { return 1 }
    guard let node = target(client, call, failure: "Error updating scheduling eligibility") else { return 1 }
    let id = node.id
    return call.attempt("Error updating scheduling eligibility") {
      try client.put(
        "/v1/node/\(id.percentEncoded())/eligibility", [],
        RequestBody<EligibilityField>([.eligibility: enable ? "eligible" : "ineligible", .nodeID: .string(id)]))
      call.console.print(
        "Node \"\(id)\" scheduling eligibility set: \(enable ? "eligible" : "ineligible") for scheduling")
      return 0
    }
  }

  /// Finds the node named by `-self` or by the argument.
  private static func target(_ client: APIClient, _ call: Invocation, failure: String) -> NodeView? {
    let named =
      call.flags.bool(.localNode) ? NodeLookup.local(client, call, failure: failure) : .found(call.arguments[0])
    guard case .found(let prefix) = named,
      case .found(let id) = NodeLookup.find(prefix, failure: failure, client, call)
    else { return .none }
    do throws(ClientError) { return try client.get("/v1/node/" + id.percentEncoded(), as: NodeView.self) } catch {
      call.console.error("\(failure): \(error.text)")
      return .none
    }
  }

  // MARK: Config

  private static var config: Subcommand {
    Subcommand(
      words: ["node", "config"], synopsis: "Show or set the servers that a client uses", usage: "[options]",
      help: "Shows or replaces a client agent's list of servers. Works on client agents only.",
      options: [
        Option(.servers, help: "List the client's servers."),
        Option(.updateServers, help: "Replace the list with the arguments."),
      ], run: configure)
  }

  private static func configure(_ call: inout Invocation) -> Int32 {
    let updates = call.flags.bool(.updateServers)
    guard updates || call.flags.bool(.servers) else {
      return call.failWithUsage("The '-servers' or '-update-servers' flag(s) must be set")
    }
    guard let client = call.client() else { return 1 }
    if updates {
      guard !call.arguments.isEmpty else {
        return call.failWithUsage("If the '-update-servers' flag is set, at least one server argument must be provided")
      }
      do throws(ClientError) {
        try client.put("/v1/agent/servers", call.arguments.map { ("address", $0) })
        call.console.print("Updated server list")
      } catch {
        return call.fail("Error updating server list: \(error.text)")
      }
    }
    guard call.flags.bool(.servers) else { return 0 }
    return call.attempt("Error querying server list") {
      for server in try client.get("/v1/agent/servers").array ?? [] { call.console.print(server.string ?? "") }
      return 0
    }
  }

  // MARK: Drain

  private static func drainCommand(_ words: [String], isHidden: Bool = false) -> Subcommand {
    Subcommand(
      words: words, synopsis: "Move all work off a node, or stop doing so", usage: "[options] <node>",
      help: "Starts or stops draining a node, which migrates its allocations to other nodes. It first names\n"
        + "the jobs that cannot move, or that would lose their data.",
      options: [
        Option(.enable, help: "Start or change a drain."), Option(.disable, help: "Stop a drain."),
        Option(.deadline, .string, "<duration>", "Time until remaining allocations are stopped. Default: 1h"),
        Option(.force, help: "Stop all allocations immediately."), Option(.noDeadline, help: "Set no deadline."),
        Option(.ignoreSystem, help: "Keep system jobs running."),
        Option(.moveVolumes, .string, "<node>", "First move the node's dynamic host volumes to this node."),
        Option(.keepIneligible, help: "Keep the node ineligible after -disable."),
        Option(.detach, help: "Return immediately instead of monitoring the drain."),
        Option(.monitor, help: "Monitor a drain without changing it."),
        Option(.localNode, help: "Use the local node."), Option(.yes, help: "Do not ask for confirmation."),
        Option(.m, .string, "<message>", "Message stored with the drain."),
        Option(.meta, .strings, "<key>=<value>", "Metadata stored with the drain. Repeatable."),
      ], isHidden: isHidden, canonicalName: "node drain", run: drain)
  }

  /// Returns the deadline in nanoseconds, or `nil` after printing an error. In the API, a negative deadline stops all
  /// allocations at once, and zero means no deadline.
  private static func deadline(_ call: Invocation) -> Int64? {
    if call.flags.bool(.force) { return -1_000_000_000 }
    if call.flags.bool(.noDeadline) { return 0 }
    guard call.flags.isGiven(.deadline) else { return Interval.hours(1).nanoseconds }
    let text = call.flags.string(.deadline)
    guard let interval = GoDuration.parse(text) else {
      let reason = Int64(text) != nil ? "missing unit in duration" : "invalid duration"
      call.console.error("Failed to parse deadline \"\(text)\": time: \(reason) \"\(text)\"")
      return nil
    }
    guard interval > .zero else {
      call.console.error("A positive drain duration must be given")
      return nil
    }
    return interval.nanoseconds
  }

  private static func drain(_ call: inout Invocation) -> Int32 {
    let flags = call.flags
    let enable = flags.bool(.enable)
    let onlyMonitors = flags.bool(.monitor) && !enable && !flags.bool(.disable)
    guard onlyMonitors || enable != flags.bool(.disable) else {
      return call.failWithUsage("Pass -enable, -disable or -monitor")
    }
    let hasDeadline = flags.isGiven(.deadline)
    let isForced = flags.bool(.force)
    if isForced, flags.bool(.noDeadline) { return call.failWithUsage("-force and -no-deadline are mutually exclusive") }
    if hasDeadline, isForced || flags.bool(.noDeadline) {
      return call.failWithUsage("Choose one of -deadline, -force and -no-deadline")
    }
    if flags.bool(.disable),
      hasDeadline || isForced || flags.bool(.noDeadline) || flags.bool(.ignoreSystem) || flags.isGiven(.moveVolumes)
    {
      return call.failWithUsage("Leave out the options of a drain when you end it with -disable")
    }
    guard let deadline = deadline(call) else { return 1 }
    let isSelf = flags.bool(.localNode)
    guard call.arguments.count == (isSelf ? 0 : 1) else {
      return call.failWithUsage(
        call.arguments.isEmpty && !isSelf
          ? "Name one node, or pass -self" : "This command takes one argument: <node>")
    }
    guard let client = call.client() else { return 1 }
    guard let node = target(client, call, failure: "Error toggling drain mode") else { return 1 }
    let id = node.id
    if onlyMonitors {
      let strategy = node.drainStrategy
      guard !strategy.isNull else {
        call.console.error("No drain strategy set")
        return 0
      }
      let monitor = DrainMonitor(id: id, client: client, call: call)
      monitor.log("Monitoring node \"\(id)\": Ctrl-C to detach monitoring")
      return monitor.follow(ignoresSystemJobs: strategy.ignoreSystemJobs)
    }
    let verb = enable ? "enable" : "disable"
    let hasWarned =
      enable && ImpactWarnings(client, call).warn { check throws(ClientError) in try check.warningsForDraining(node) }
    if enable, ImpactWarnings(client, call).hasLimitedToken() {
      call.console.printHint("Jobs that your token may not read may be affected too.")
    }
    let needsConfirmation =
      (!isSelf && call.arguments[0] != id) || (hasWarned && !flags.bool(.yes) && call.expectsAnswer)
    if hasWarned, needsConfirmation, !flags.bool(.yes) {
      call.console.printHint("For a reboot, 'nomad node reboot' needs no drain, and waits for the jobs afterwards.")
    }
    let shown = call.arguments.first == node.name ? node.name : id
    if needsConfirmation, !flags.bool(.yes), let code = exitCodeIfDeclined(shown, verb, call) { return code }
    if flags.isGiven(.moveVolumes) {
      guard let other = NodeLookup.fullID(flags.string(.moveVolumes), client, call) else { return 1 }
      do throws(ClientError) { try VolumeChanges(client: client, call: call).moveAll(from: id, to: other) } catch {
        return call.fail("Error moving volumes, so the drain has not begun: \(error.text)")
      }
    }
    return updateDrain(node, enable: enable, deadline: deadline, client, call)
  }

  /// Asks for confirmation, after a warning or since a prefix may match the wrong node. Returns the exit code if
  /// declined.
  private static func exitCodeIfDeclined(_ id: String, _ verb: String, _ call: Invocation) -> Int32? {
    call.printNomadQuestion("Are you sure you want to \(verb) drain mode for node \"\(id)\"? [y/N] ")
    guard let answer = call.console.input() else { return call.fail("Failed to parse answer: EOF") }
    if answer == "y" { return nil }
    let isNo = answer.isEmpty || answer.lowercased().hasPrefix("n")
    call.console.print(
      isNo ? "Canceling drain toggle" : "No confirmation detected. For confirmation, an exact 'y' is required.")
    return isNo ? 0 : 1
  }

  private static func updateDrain(
    _ node: NodeView, enable: Bool, deadline: Int64, _ client: APIClient, _ call: Invocation
  ) -> Int32 {
    let id = node.id
    // A drain that is changed or canceled keeps its metadata; a new one starts with none.
    let isNew = enable && node.drainStrategy.isNull
    var meta = (isNew ? nil : node.lastDrain.meta.object) ?? JSONObject()
    let message = call.flags.string(.m)
    if !message.isEmpty { meta[enable ? "message" : "cancel_message"] = .string(message) }
    for pair in call.flags.strings(.meta) {
      let halves = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      meta[String(halves[0])] = .string(halves.count > 1 ? String(halves[1]) : "")
    }
    let specification: RequestBody<DrainSpecField> = [
      .deadline: .integer(deadline), .ignoreSystemJobs: .bool(call.flags.bool(.ignoreSystem)),
    ]
    let body: RequestBody<DrainField> = [
      .drainSpec: enable ? specification.json : .null, .markEligible: .bool(!call.flags.bool(.keepIneligible)),
      .meta: .object(meta), .nodeID: .string(id),
    ]
    do throws(ClientError) {
      try client.put("/v1/node/\(id.percentEncoded())/drain", [], body)
    } catch {
      return call.fail("Error updating drain specification: \(error.text)")
    }
    guard enable else {
      call.console.print("Node \"\(id)\" drain strategy unset")
      return 0
    }
    if call.flags.bool(.detach) {
      call.console.print("Node \"\(id)\" drain strategy set")
      return 0
    }
    let monitor = DrainMonitor(id: id, client: client, call: call)
    monitor.log("Ctrl-C to stop monitoring: will not cancel the node drain")
    monitor.log("Node \"\(id)\" drain strategy set")
    return monitor.follow(ignoresSystemJobs: call.flags.bool(.ignoreSystem))
  }
}
