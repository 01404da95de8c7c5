import Flags
import HTTP

/// The subcommands of `nomad deployment`.
enum DeploymentCommands {
  static var all: [Subcommand] {
    let detach = JobCommands.detach
    let verbose = JobCommands.verbose
    let json = JobCommands.json
    func subcommand(
      _ word: String, _ synopsis: String, _ help: String, _ options: [Option] = [],
      _ run: @escaping (inout Invocation) -> Int32
    ) -> Subcommand {
      Subcommand(
        words: ["deployment", word], synopsis: synopsis, usage: "[options] <deployment id>", help: help,
        options: options + [detach, verbose], run: run)
    }
    return [
      Subcommand(
        words: ["deployment", "list"], synopsis: "List the deployments of all jobs", usage: "[options]",
        help: "Lists the deployments, newest first.",
        options: [Option(.filter, .string, "<expression>", "Show only deployments that match."), json, verbose],
        run: list),
      Subcommand(
        words: ["deployment", "status"], synopsis: "Show how far a deployment has come",
        usage: "[options] <deployment id>", help: "Shows a deployment, or lists all deployments.",
        options: [
          Option(.monitor, help: "Monitor the deployment until it finishes."),
          Option(.wait, .duration, "<duration>", default: "2s", "With -monitor: longest time between updates."), json,
          verbose,
        ], run: status),
      subcommand(
        "promote", "Accept the canaries, and let the deployment go on", "Promotes a deployment's canaries.",
        [Option(.group, .strings, "<name>", "Promote only this group. Repeatable.")], promote),
      subcommand("fail", "Give up a deployment, and mark it as failed", "Marks a deployment as failed.") { call in
        sendAction(&call, "fail", [:], failure: "failing") { answer in
          let version = answer.revertedJobVersion
          return "failed" + (version.map { ". Auto-reverted to job version \($0)." } ?? "")
        }
      },
      subcommand("pause", "Hold a deployment where it is", "Pauses a deployment.") { call in
        sendAction(&call, "pause", [.pause: true], failure: "pausing") { _ in "paused" }
      },
      subcommand("resume", "Let a paused deployment go on", "Resumes a paused deployment.") { call in
        sendAction(&call, "pause", [.pause: false], failure: "resuming") { _ in "resumed" }
      },
      subcommand(
        "unblock", "Free a deployment that waits for other regions",
        "Unblocks a deployment that is waiting on other regions."
      ) {
        call in
        sendAction(&call, "unblock", [:], failure: "unblocking") { _ in "unblocked" }
      },
    ]
  }

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.isEmpty else { return call.failWithUsage("This command takes no arguments") }
    guard let client = call.client() else { return 1 }
    return list(client, call)
  }

  private static func list(_ client: APIClient, _ call: Invocation) -> Int32 {
    call.attempt("Error retrieving deployments") {
      let filter = call.flags.isGiven(.filter) ? [("filter", call.flags.string(.filter))] : []
      let deployments = try client.list("/v1/deployments", filter, of: DeploymentView.self)
      if call.wantsJSONOrTemplate {
        return call.printJSONOrTemplate(deployments.newestFirst.json.without("EvalPriority"))
      }
      call.console.print(deploymentTable(deployments, id: IDShortener(isVerbose: call.flags.bool(.verbose))))
      return 0
    }
  }

  /// Finds a deployment by its ID or a prefix. Prints an error and returns `nil` unless exactly one matches.
  private static func find(_ argument: String, _ client: APIClient, _ call: Invocation) -> DeploymentView? {
    do throws(ClientError) {
      let uuidLength = 36
      if argument.count == uuidLength {
        return try client.get("/v1/deployment/\(argument.percentEncoded())", as: DeploymentView.self)
      }
      guard argument.count > 1 else {
        throw ClientError(text: "Identifier must contain at least two characters.")
      }
      let found = try client.list(
        "/v1/deployments", [("prefix", NodeLookup.evenLengthPrefix(argument))], of: DeploymentView.self)
      guard let first = found.first else {
        throw ClientError(text: "Deployment ID \"\(argument)\" matched no deployments")
      }
      if found.count == 1 { return first }
      let id = IDShortener(isVerbose: call.flags.bool(.verbose))
      call.console.error("Prefix matched multiple deployments\n\n" + deploymentTable(found, id: id))
    } catch {
      call.console.error("Error retrieving deployment: \(error.text)")
    }
    return nil
  }

  private static func status(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("This command takes one argument: <deployment id>")
    }
    if call.flags.bool(.monitor), call.wantsJSONOrTemplate {
      return call.fail("Leave out -monitor to use -json or -t")
    }
    guard let client = call.client() else { return 1 }
    guard let argument = call.arguments.first else { return list(client, call) }
    guard let deployment = find(argument, client, call) else { return 1 }
    if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(deployment.json.without("EvalPriority")) }
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    guard call.flags.bool(.monitor) else {
      call.console.print(deploymentText(deployment, for: call.console, id: id))
      return 0
    }
    let name = deployment.id
    let time = Timestamp(nanoseconds: call.system.now()).text
    call.console.print("\(time): Monitoring deployment \"\(id(name))\"")
    return DeploymentMonitor(client, call, isStandalone: true).follow(name) == .failed ? 1 : 0
  }

  private static func promote(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else {
      return call.failWithUsage("This command takes one argument: <deployment id>")
    }
    guard let client = call.client(), let deployment = find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error promoting deployment") {
      let answer = try promote(deployment.id, groups: call.flags.strings(.group), client)
      return JobChangeCommands.finish(answer.evalID, client, call)
    }
  }

  /// Promotes the given groups, or all groups if none are given.
  static func promote(_ id: String, groups: [String], _ client: APIClient) throws(ClientError) -> WriteReplyView {
    let names: JSONValue = groups.isEmpty ? nil : .array(groups.map { .string($0) })
    return try client.json(
      client.put(
        "/v1/deployment/promote/\(id.percentEncoded())", [],
        RequestBody<DeploymentField>([.deploymentID: .string(id), .all: .bool(groups.isEmpty), .groups: names]))
    ).as(WriteReplyView.self)
  }

  /// Sends `fields` to `/v1/deployment/<word>/<id>`. `failure` is the verb for the error message, such as "pausing",
  /// and `result` returns the end of the success message.
  private static func sendAction(
    _ call: inout Invocation, _ word: String, _ fields: RequestBody<DeploymentField>, failure: String,
    result: (WriteReplyView) -> String
  ) -> Int32 {
    guard call.arguments.count == 1 else {
      return call.failWithUsage("This command takes one argument: <deployment id>")
    }
    guard let client = call.client(), let deployment = find(call.arguments[0], client, call) else { return 1 }
    let id = deployment.id
    var body = fields
    body[.deploymentID] = .string(id)
    return call.attempt("Error \(failure) deployment") {
      let answer = try client.json(
        client.put("/v1/deployment/\(word)/\(id.percentEncoded())", [], body)
      ).as(WriteReplyView.self)
      call.console.print("Deployment \"\(id)\" \(result(answer))")
      let evaluation = answer.evalID
      // Pausing creates no evaluation.
      guard !evaluation.isEmpty else { return 0 }
      if !call.flags.bool(.detach) { call.console.print("") }
      return JobChangeCommands.finish(evaluation, client, call)
    }
  }
}
