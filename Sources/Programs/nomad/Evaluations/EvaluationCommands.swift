import Base
import Flags
import HTTP

/// The subcommands of `nomad eval`.
enum EvaluationCommands {
  static var all: [Subcommand] {
    let status = Subcommand(
      words: ["eval", "status"], synopsis: "Show what the scheduler decided, and what it could not place",
      usage: "[options] <evaluation>", help: "Shows what the scheduler decided, and why any placements failed.",
      options: [
        Option(.monitor, help: "Monitor the evaluation until it finishes."), JobCommands.json, JobCommands.verbose,
      ],
      run: status)
    return [
      status, status.alias("eval-status"),
      Subcommand(
        words: ["eval", "list"], synopsis: "List the scheduler's evaluations", usage: "[options]",
        help: "Lists the evaluations, newest first.",
        options: Paging.options + [
          Option(.job, .string, "<job>", "Filter by job."),
          Option(.status, .string, "<status>", "Filter by status."), JobCommands.json,
          JobCommands.verbose,
        ], run: list),
    ] + SchedulerCommands.all
  }

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return call.attempt("Error querying evaluations") {
      let query = Paging.query(call) + Paging.parameters([(.job, "job"), (.status, "status")], call)
      let response = try client.send("GET", "/v1/evaluations", query)
      let rows = try client.json(response).list(of: EvaluationView.self).newestFirstReversingTies
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(rows.json) }
      let id = IDShortener(isVerbose: call.flags.bool(.verbose))
      call.console.print(rows.isEmpty ? "No evals found" : evaluationTable(rows, id: id))
      Paging.printNext(response, call)
      call.printUILink("View evaluations", page: "evaluations", client)
      return 0
    }
  }

  private static func status(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument") }
    guard let client = call.client() else { return 1 }
    let argument = call.arguments[0]
    if argument.count == 1 { return call.fail("Identifier must contain at least two characters.") }
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    return call.attempt("Error querying evaluation") {
      let found = try client.list(
        "/v1/evaluations", [("prefix", NodeLookup.evenLengthPrefix(argument))], of: EvaluationView.self)
      guard let first = found.first else {
        return call.fail("No evaluation(s) with prefix or id \"\(argument)\" found")
      }
      guard found.count == 1 else {
        return call.fail(
          "Prefix matched multiple evaluations\n\n" + evaluationTable(found.newestFirstReversingTies, id: id))
      }
      let name = first.id
      if call.flags.bool(.monitor) { return EvaluationMonitor(client, call).follow(name) }
      let path = "/v1/evaluation/\(name.percentEncoded())"
      let evaluation = try client.get(path, [("related", "true")], as: EvaluationView.self)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(evaluation) }
      show(evaluation, try client.list(path + "/allocations", of: AllocationView.self), id, call)
      return 0
    }
  }

  private static func show(
    _ evaluation: EvaluationView, _ allocations: [AllocationView], _ id: IDShortener, _ call: Invocation
  ) {
    let isVerbose = call.flags.bool(.verbose)
    let now = call.system.now()
    func time(_ timestamp: Timestamp) -> String {
      isVerbose ? timestamp.text : timestamp.age(at: now)
    }
    let status = evaluation.status
    let description = evaluation.statusDescription
    var pairs = [
      ("ID", id(evaluation.id)), ("Create Time", time(evaluation.createTime)),
      ("Modify Time", time(evaluation.modifyTime)),
      ("Status", status), ("Status Description", description.isEmpty ? status : description),
      ("Type", evaluation.type), ("TriggeredBy", evaluation.triggeredBy),
      ("Job ID", evaluation.jobID), ("Namespace", evaluation.namespace),
      ("Priority", evaluation.priority), ("Placement Failures", placementFailures(evaluation)),
    ]
    if let wait = evaluation.waitUntil { pairs.append(("Wait Until", wait.text)) }
    for (title, other) in [
      ("Previous Eval", evaluation.previousEval), ("Next Eval", evaluation.nextEval),
      ("Blocked Eval", evaluation.blockedEval),
    ] {
      pairs.append((title, id(other)))
    }
    call.console.print(keyValues(pairs))
    func section(_ title: String, _ text: String) { call.console.section(title, text) }
    let related = evaluation.relatedEvals
    if !related.isEmpty { section("Related Evaluations", relatedTable(related, id)) }
    let updates = evaluation.planAnnotations.desiredTGUpdates
    if !updates.isEmpty { section("Plan Annotations", annotationTable(updates, isVerbose: isVerbose)) }
    if !allocations.isEmpty {
      section("Placed Allocations", allocationTable(allocations, isVerbose: false, now: now, idLength: id))
    }
    let failed = FailedGroup.all(evaluation.failedTGAllocs)
    guard !failed.isEmpty else { return }
    section(
      "Failed Placements", failed.flatMap { [$0.title] + $0.reasons(indentation: "  ") }.joined(separator: "\n"))
    let blocked = evaluation.blockedEval
    if !blocked.isEmpty {
      call.console.print("\nEvaluation \"\(id(blocked))\" waiting for additional capacity to place remainder")
    }
  }

  private static func relatedTable(_ related: [EvaluationView], _ id: IDShortener) -> String {
    table(
      [["ID", "Priority", "Triggered By", "Node ID", "Status", "Description"]]
        + related.map {
          [
            id($0.id), $0.priority, $0.triggeredBy, id($0.nodeID),
            $0.status, $0.statusDescription,
          ]
        })
  }

  private static func annotationTable(_ groups: ViewMap<DesiredUpdatesView>, isVerbose: Bool) -> String {
    var columns: [(title: String, count: KeyPath<DesiredUpdatesView, Int64>)] = [
      ("Ignore", \.ignore), ("Place", \.place), ("Stop", \.stop), ("InPlace", \.inPlaceUpdate),
      ("Destructive", \.destructiveUpdate),
    ]
    if isVerbose {
      columns += [
        ("Migrate", \.migrate), ("Canary", \.canary), ("Preemptions", \.preemptions),
        ("Reschedule Now", \.rescheduleNow), ("Reschedule Later", \.rescheduleLater), ("Disconnect", \.disconnect),
        ("Reconnect", \.reconnect),
      ]
    }
    return table(
      [["Task Group"] + columns.map(\.title)]
        + groups.map { group in [group.name] + columns.map { "\(group.value[keyPath: $0.count])" } })
  }
}

/// Pagination of lists.
enum Paging {
  static let options: [Option] = [
    Option(.perPage, .integer(), "<number>", "Number of results per page."),
    Option(.pageToken, .string, "<token>", "Continue from a previous page."),
    Option(.filter, .string, "<expression>", "Show only results that match."),
  ]

  static func query(_ call: Invocation) -> [Parameter] {
    parameters([(.perPage, "per_page"), (.pageToken, "next_token"), (.filter, "filter")], call)
  }

  /// Maps the options that were given to their API parameters.
  static func parameters(_ names: [(option: FlagName, parameter: String)], _ call: Invocation) -> [Parameter] {
    names.compactMap { call.flags.isGiven($0.option) ? ($0.parameter, call.flags.string($0.option)) : nil }
  }

  /// Prints how to get the next page, if there is one.
  static func printNext(_ response: HTTPResponse, _ call: Invocation, margin: String = "") {
    guard let token = token(response) else { return }
    call.console.print("\n\(margin)\(notice)\n\n\(margin)\(call.typed) -page-token \(token.shellQuoted)")
  }

  /// Prints how to get the next page with the flag before the last argument, spaced as in the recordings of
  /// `service info` in Tests/Programs/Command/Corpus.
  static func printNext(_ response: HTTPResponse, _ call: Invocation, before argument: String) {
    guard let token = token(response) else { return }
    let last = argument.shellQuoted
    call.console.print("\n\(notice) \n\n\(call.typed.dropLast(last.count))-page-token=\(token.shellQuoted) \(last) ")
  }

  private static let notice = "Results have been paginated. To get the next page run:"

  private static func token(_ response: HTTPResponse) -> String? {
    response.headers.first(named: "x-nomad-nexttoken").flatMap { $0.isEmpty ? nil : $0 }
  }
}
