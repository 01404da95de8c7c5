import Flags
import HTTP

/// `nomad status`: shows any object by its ID.
enum StatusCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["status"], synopsis: "Show what runs, or look up any name or ID", usage: "[options] <identifier>",
      help: "Finds the object with this ID or name and shows its status. Without one it says what needs "
        + "attention, and lists the jobs.",
      options: [JobCommands.verbose, JobCommands.json], run: run)
  }

  /// The status command for each search context but that of jobs.
  private static let commands: [String: [String]] = [
    "allocs": ["alloc", "status"], "evals": ["eval", "status"], "deployment": ["deployment", "status"],
    "nodes": ["node", "status"], "namespaces": ["namespace", "status"],
  ]

  private static func run(_ call: inout Invocation) -> Int32 {
    guard let client = call.client() else { return 1 }
    guard let id = call.arguments.last else {
      defer { TimelineCommand.printHint(call) }
      let overview = call.wantsJSONOrTemplate ? nil : DiagnosticReport.overview(client)
      // Without a leader, skip the job list, whose request would only wait and fail.
      if let overview, !DiagnosticReport.print(overview, call) { return 1 }
      return JobStatusCommand.list(client, call, overview: overview)
    }
    do throws(ClientError) {
      guard let match = try find(id, client, call) else { return 1 }
      if match.context == "jobs" { return call.handOn(to: JobStatusCommand.make(), [id]) }
      guard let command = commands[match.context] else { return call.fail("Unable to resolve ID: \"\(id)\"") }
      return show(id, command, call)
    } catch {
      return call.fail("Error querying search for id: \"\(error.text)\"")
    }
  }

  /// Prints an error and returns `nil` unless exactly one object matches.
  static func find(_ id: String, _ client: APIClient, _ call: Invocation) throws(ClientError) -> (
    context: String, id: String
  )? {
    let body: RequestBody<SearchField> = [.context: "all", .prefix: .string(id)]
    let answer = try client.json(client.put("/v1/search", [], body)).as(SearchReplyView.self)
    var matches: [(context: String, ids: [String])] = answer.matches
      .map { ($0.name, ($0.value.array ?? []).compactMap(\.string)) }.filter { !$0.ids.isEmpty }
    // An exact match wins over prefix matches.
    let exact = matches.filter { $0.ids.contains(id) }
    if exact.count == 1 { return (exact[0].context, id) }
    if exact.isEmpty {
      let named = try namedNodes(id, client)
      if !named.isEmpty { matches = [("nodes", named)] }
    }
    if matches.count == 1, matches[0].ids.count == 1 { return (matches[0].context, matches[0].ids[0]) }
    let lists = matches.map { match in
      "\n" + match.context.prefix(1).uppercased() + match.context.dropFirst() + ":\n"
        + match.ids.joined(separator: ", ")
    }
    let several = "Multiple matches found for id \"\(id)\"\n" + lists.joined(separator: "\n")
    call.console.error(matches.isEmpty ? "Unable to resolve ID: \"\(id)\"" : several)
    return nil
  }

  /// Finds nodes by name, since `/v1/search` matches only their IDs. A token that may not read nodes finds none.
  private static func namedNodes(_ name: String, _ client: APIClient) throws(ClientError) -> [String] {
    do throws(ClientError) {
      return try NodeLookup.named(name, client).map { $0.id }
    } catch {
      guard error.isPermissionDenied else { throw error }
      return []
    }
  }

  private static func show(_ id: String, _ command: [String], _ call: Invocation) -> Int32 {
    var words = command
    for option in [FlagName.verbose, .json, .noColor, .forceColor, .tlsSkipVerify] where call.flags.bool(option) {
      words.append("-\(option)")
    }
    let tls: [FlagName] = [.caCert, .caPath, .clientCert, .clientKey, .tlsServerName]
    for option in [FlagName.address, .region, .namespace, .token, .t] + tls where call.flags.isGiven(option) {
      words.append("-\(option)=\(call.flags.string(option))")
    }
    return Dispatcher(
      commands: Dispatcher.allCommands, console: call.console, environment: call.environment,
      transport: call.transport, system: call.system
    ).dispatch(words + ["--", id])
  }
}
