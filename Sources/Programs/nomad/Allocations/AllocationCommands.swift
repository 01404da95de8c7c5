import Base
import Flags
import HTTP

/// The subcommands of `nomad alloc`.
enum AllocationCommands {
  static var all: [Subcommand] {
    let task = Option(.task, .string, "<name>", "Task name.")
    let status = AllocationStatusCommand.make()
    let files = FilesCommand.make()
    return [
      status, status.alias("alloc-status"), AllocationLogsCommand.make(), files, files.alias("fs"),
      AllocationExecCommand.make(), AllocationPauseCommand.make(),
      Subcommand(
        words: ["alloc", "stop"], synopsis: "Replace an allocation with a new one",
        usage: "[options] <alloc-id>", help: "Stops an allocation. The scheduler replaces it.",
        options: [
          JobCommands.detach, Option(.noShutdownDelay, help: "Stop at once, without waiting for any shutdown_delay."),
          JobCommands.verbose,
        ], run: stop),
      Subcommand(
        words: ["alloc", "restart"], synopsis: "Restart an allocation's tasks where they are",
        usage: "[options] <alloc-id> <task-name>", help: "Restarts the running tasks of an allocation in place.",
        options: [
          task, Option(.allTasks, help: "Restart all tasks, including finished ones."), JobCommands.verbose,
        ],
        run: restart),
      Subcommand(
        words: ["alloc", "signal"], synopsis: "Send a signal to an allocation's tasks",
        usage: "[options] <alloc-id> <task>",
        help: "Sends a signal to the tasks of an allocation.",
        options: [
          Option(.s, .string, "<signal>", default: "SIGKILL", "Signal to send."), task, JobCommands.verbose,
        ], run: signal),
      Subcommand(
        words: ["alloc", "checks"], synopsis: "Show the latest results of an allocation's checks",
        usage: "[options] <allocation>", help: "Shows the latest results of Nomad's own service checks.",
        options: [JobCommands.json, JobCommands.verbose], run: checks),
    ]
  }

  private static func stop(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <alloc-id>") }
    guard let client = call.client(), let allocation = AllocationLookup.find(call.arguments[0], client, call)
    else { return 1 }
    // A stopped batch allocation is only rescheduled on request.
    var query: [Parameter] =
      ["batch", "sysbatch"].contains(allocation.job.type)
      ? [("reschedule", "true")] : []
    if call.flags.bool(.noShutdownDelay) { query.append(("no_shutdown_delay", "true")) }
    return call.attempt("Error stopping allocation") {
      let path = "/v1/allocation/\(allocation.id.percentEncoded())/stop"
      let evaluation = try client.json(client.put(path, query)).as(WriteReplyView.self).evalID
      guard call.flags.bool(.detach) else { return EvaluationMonitor(client, call).follow(evaluation) }
      call.console.print(evaluation)
      return 0
    }
  }

  /// The task named by `-task` or the second argument.
  static func taskName(_ call: Invocation) -> String {
    let option = call.flags.string(.task)
    return option.isEmpty && call.arguments.count > 1 ? call.arguments[1] : option
  }

  private static func restart(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count) else {
      return call.failWithUsage("Name an allocation, and perhaps one of its tasks")
    }
    let task = taskName(call)
    let restartsAll = call.flags.bool(.allTasks)
    if restartsAll, !task.isEmpty {
      return call.fail("Name a task or pass -all-tasks, but not both")
    }
    guard let client = call.client(), let allocation = AllocationLookup.find(call.arguments[0], client, call),
      AllocationLookup.checkTaskExists(task, allocation, call)
    else { return 1 }
    do throws(ClientError) {
      let path = "/v1/client/allocation/\(allocation.id.percentEncoded())/restart"
      try client.put(
        path, [], RequestBody<TaskRestartField>([.taskName: .string(task), .allTasks: .bool(restartsAll)]))
      return 0
    } catch {
      return call.fail("Failed to restart allocation:\n\n\(error.text)")
    }
  }

  private static func checks(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("An allocation ID is required") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying service checks") {
      let found = try AllocationLookup.matches(call.arguments[0], client)
      guard let match = found.first else { return call.fail(AllocationLookup.notFoundMessage(call.arguments[0])) }
      guard found.count == 1 else {
        return call.fail(AllocationLookup.ambiguityMessage(found, call.arguments[0], call))
      }
      let path = "/v1/client/allocation/\(match.id.percentEncoded())/checks"
      let answer = try client.get(path, [("namespace", match.namespace)])
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(answer) }
      let checks = answer.entries(of: CheckResultView.self).map(\.value)
      call.console.print("Status of \(checks.count) Nomad Service Checks\n")
      for check in checks { call.console.print(text(check) + "\n") }
      return 0
    }
  }

  private static func text(_ check: CheckResultView) -> String {
    let task = check.task
    var pairs = [
      ("ID", check.id), ("Name", check.check), ("Group", check.group),
      ("Task", task.isEmpty ? "(group)" : task), ("Service", check.service), ("Status", check.status),
    ]
    if check.statusCode > 0 { pairs.append(("StatusCode", "\(check.statusCode)")) }
    pairs += [
      ("Mode", check.mode), ("Timestamp", localTime(Int(check.timestamp))),
      ("Output", check.output),
    ]
    let width = pairs.map(\.0.count).max() ?? 0
    return pairs.map { key, value in key + String(repeating: " ", count: width - key.count) + "  =  " + value }
      .joined(separator: "\n")
  }

  private static func signal(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count) else {
      return call.failWithUsage("Name an allocation, and perhaps one of its tasks")
    }
    let task = taskName(call)
    guard let client = call.client(), let allocation = AllocationLookup.find(call.arguments[0], client, call),
      AllocationLookup.checkTaskExists(task, allocation, call)
    else { return 1 }
    return call.attempt("Error signalling allocation") {
      let path = "/v1/client/allocation/\(allocation.id.percentEncoded())/signal"
      try client.put(
        path, [], RequestBody<TaskSignalField>([.task: .string(task), .signal: .string(call.flags.string(.s))]))
      return 0
    }
  }
}

/// Finds a command's target allocation and its tasks.
enum AllocationLookup {
  /// Options that select an allocation by its job.
  static let jobOptions: [Option] = [
    Option(.job, help: "The first argument is a job; use one of its allocations."),
    Option(.group, .string, "<name>", "With -job: an allocation of this group."),
  ]

  /// The allocation that the first argument and `jobOptions` name. `isExact` is that of `find(ofJob:)`.
  static func target(isExact: Bool = false, _ client: APIClient, _ call: Invocation) -> AllocationView? {
    if call.flags.bool(.job) { return find(ofJob: call.arguments[0], isExact: isExact, client, call) }
    if call.flags.isGiven(.group) { call.console.printHint("-group has no effect without -job.") }
    return find(call.arguments[0], client, call)
  }

  /// Finds an allocation by ID, ID prefix, name or job ID. Prints an error and returns `nil` unless exactly one
  /// matches.
  static func find(_ argument: String, _ client: APIClient, _ call: Invocation) -> AllocationView? {
    do throws(ClientError) {
      switch try matches(argument, client) {
      case let found where found.isEmpty: call.console.error(notFoundMessage(argument))
      case let found where found.count > 1: call.console.error(ambiguityMessage(found, argument, call))
      case let found: return try fetchFull(found[0], client)
      }
    } catch {
      call.console.error("Error querying allocation: \(error.text)")
    }
    return nil
  }

  static func matches(_ argument: String, _ client: APIClient) throws(ClientError) -> [AllocationView] {
    let found = try Identifier(argument).matches(
      byPrefix: { () throws(ClientError) in
        try client.list("/v1/allocations", [("prefix", NodeLookup.evenLengthPrefix(argument))], of: AllocationView.self)
      }, byName: { () throws(ClientError) in liveOrLatest(try named(argument, client)) })
    guard argument.count < Identifier.shortLength, found.count == 1, !isName(argument, of: found) else { return found }
    // The name of a job without allocations must not stand for another job's.
    do throws(ClientError) {
      let jobs = try client.list("/v1/jobs", [("prefix", argument)], of: JobView.self)
      return jobs.contains { $0.id == argument } ? [] : found
    } catch {
      guard error.isPermissionDenied else { throw error }
      return found
    }
  }

  /// The allocations whose job ID or own name, such as `web.app[1]`, is `name`.
  private static func named(_ name: String, _ client: APIClient) throws(ClientError) -> [AllocationView] {
    // The job's own endpoint can neither match an allocation's name nor search all namespaces, so use a filter for
    // those.
    guard name.hasSuffix("]") || client.namespace == "*" else {
      return try client.list("/v1/job/\(name.percentEncoded())/allocations", of: AllocationView.self)
    }
    let filter = "Name == \(name.filterLiteral) or JobID == \(name.filterLiteral)"
    return try client.list("/v1/allocations", [("filter", filter)], of: AllocationView.self)
  }

  /// The live allocations. If all have ended, the newest allocation of each instance, whose logs and events show why.
  private static func liveOrLatest(_ allocations: [AllocationView]) -> [AllocationView] {
    let live = allocations.filter(\.isLiveAllocation)
    guard live.isEmpty else { return live }
    var seen = Set<[String]>()
    return allocations.newestFirst.filter {
      // The instances of a system job all have the same name, so the node tells them apart.
      let node = $0.jobType.hasPrefix("sys") ? $0.nodeID : ""
      return seen.insert([$0.namespace, $0.name, node]).inserted
    }
  }

  static func notFoundMessage(_ argument: String) -> String {
    argument.count == 1
      ? "Identifier must contain at least two characters." : "No allocation(s) with prefix or id \"\(argument)\" found"
  }

  /// Whether `argument` is the name, or the job ID, of one of the allocations.
  static func isName(_ argument: String, of found: [AllocationView]) -> Bool {
    found.contains { $0.jobID == argument || $0.name == argument }
  }

  /// Fetches the full allocation for a list stub.
  static func fetchFull(_ match: AllocationView, _ client: APIClient) throws(ClientError) -> AllocationView {
    let namespace = match.namespace
    return try client.get(
      "/v1/allocation/\(match.id.percentEncoded())", [("namespace", namespace)], as: AllocationView.self)
  }

  static func ambiguityMessage(_ found: [AllocationView], _ argument: String, _ call: Invocation) -> String {
    let isVerbose = call.flags.bool(.verbose)
    guard isName(argument, of: found) else {
      return "Prefix matched multiple allocations\n\n"
        + allocationTable(found, isVerbose: isVerbose, now: call.system.now())
    }
    let id = IDShortener(isVerbose: isVerbose)
    let rows: [[String]] = found.sorted { $0.name < $1.name }.map { one in
      [id(one.id), one.name, one.namespace, one.nodeName, one.jobVersion?.description ?? "", one.clientStatus]
    }
    return "\"\(argument)\" matched \(found.count) allocations; use the ID or the name of one\n\n"
      + table([["ID", "Name", "Namespace", "Node", "Version", "Status"]] + rows)
  }

  /// Finds the newest allocation of a job, preferring running ones. With `isExact`, the allocation is fetched directly
  /// by its ID; otherwise the ID goes through the prefix search first.
  static func find(
    ofJob argument: String, isExact: Bool = false, _ client: APIClient, _ call: Invocation
  ) -> AllocationView? {
    guard let match = JobLookup.find(argument, client, call) else { return nil }
    do throws(ClientError) {
      let run = try match.latestRun()
      if let run { call.console.printHint("This is the latest run, \(run).") }
      let path = "/v1/job/\((run ?? match.id).percentEncoded())/allocations"
      var found = try match.client.list(path, [("all", "false")], of: AllocationView.self)
      let group = call.flags.string(.group)
      if !group.isEmpty { found = found.filter { $0.taskGroup == group } }
      let running = found.filter { $0.clientStatus == "running" }
      guard let first = (running.isEmpty ? found : running).newestFirst.first else {
        call.console.error(
          "Error fetching allocations: "
            + (group.isEmpty
              ? "no allocations for job \"\(match.id)\" found"
              : "task group \"\(group)\" doesn't exist or it has no allocations"))
        return nil
      }
      if (running.isEmpty ? found : running).contains(where: { $0.taskGroup != first.taskGroup }) {
        call.console.printHint("This is the group \(first.taskGroup). Choose another with -group.")
      }
      return isExact ? try fetchFull(first, client) : find(first.id, client, call)
    } catch {
      call.console.error("Error fetching allocations: \(error.text)")
      return nil
    }
  }

  static func tasks(_ allocation: AllocationView) -> [TaskView] {
    let group = allocation.taskGroup
    return allocation.job.taskGroups.first { $0.name == group }?.tasks ?? []
  }

  /// Whether the allocation has this task; if not, prints its task names. An empty name stands for all tasks.
  static func checkTaskExists(_ task: String, _ allocation: AllocationView, _ call: Invocation) -> Bool {
    let names = tasks(allocation).map { $0.name }
    if task.isEmpty || names.contains(task) { return true }
    call.console.error("Could not find task named: \(task), found:\n" + names.joined(separator: "\n"))
    return false
  }

  /// The only main task of an allocation. If there are several, prints the names of all tasks and returns `nil`.
  static func onlyTask(_ allocation: AllocationView, prefix: String = "", _ call: Invocation) -> String? {
    let names = tasks(allocation).map { $0.name }
    if let main = tasks(allocation).onlyMain { return main.name }
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    let list = names.map { "  * \($0)\n" }.joined()
    call.console.error(
      "\(prefix)Allocation \"\(id(allocation.id))\" is running the following tasks:\n\(list)\n"
        + "Please specify the task.")
    return nil
  }
}

extension AllocationView {
  /// Whether this allocation is meant to run and has not ended.
  var isLiveAllocation: Bool {
    desiredStatus == "run" && ["pending", "running", "unknown"].contains(clientStatus)
  }
}

/// Sends requests to an allocation's node. They go through the server if they carry an ACL token, which nodes must not
/// see, or if the node is unreachable. Otherwise they go to the node directly.
struct NodeClient {
  let server: APIClient
  private let node: APIClient?

  init(of allocation: AllocationView, _ server: APIClient) throws(ClientError) {
    self.server = server
    guard server.token.isEmpty else {
      node = nil
      return
    }
    let info: NodeView
    do throws(ClientError) {
      info = try server.get("/v1/node/\(allocation.nodeID.percentEncoded())", as: NodeView.self)
    } catch {
      // The anonymous policy may allow access to an allocation without `node:read`.
      guard error.isPermissionDenied else { throw error }
      node = nil
      return
    }
    let address = (info.tlsEnabled ? "https://" : "http://") + info.httpAddr
    var client = server
    // Never downgrade from HTTPS to HTTP, or from a Unix socket or SSH to the network.
    if let parsed = try? Address(address), info.status != "down", !server.address.isSocket, server.tunnel == nil,
      parsed.scheme == "https" || server.address.scheme != "https"
    {
      client.address = parsed
      // Time out quickly: a node behind NAT or a firewall never responds, and the server can relay the request.
      client.timeouts.connect = 1
      if client.region.isEmpty { client.region = "global" }
      client.tls.serverName = PeerIdentity.Role.client.name(in: client.region)
      node = client
    } else {
      node = nil
    }
  }

  func send(_ path: String, _ query: [Parameter], sink: (([UInt8]) -> Void)? = nil) throws(ClientError) -> HTTPResponse
  {
    try attempt { client throws(ClientError) in try client.send("GET", path, query, sink: sink) }
  }

  /// Runs `body` against the node, and falls back to the server if a direct connection is not allowed or fails.
  func attempt<Result>(_ body: (APIClient) throws(ClientError) -> Result) throws(ClientError) -> Result {
    if let node {
      do throws(ClientError) {
        return try body(node)
      } catch {
        guard error.code.isUnreachable || error.code == .handshakeRejected || error.isPermissionDenied else {
          throw error
        }
      }
    }
    return try body(server)
  }
}
