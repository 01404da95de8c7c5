import Flags
import HTTP

/// The subcommands of `nomad volume claim`.
enum VolumeClaimCommands {
  static var all: [Subcommand] {
    [
      Subcommand(
        words: ["volume", "claim", "list"], synopsis: "List the claims of sticky groups on host volumes",
        usage: "[options] [<id>]", help: "Lists the volumes to which groups with 'sticky = true' are tied.",
        options: [
          Option(.job, .string, "<id>", "Only those of this job."),
          Option(.group, .string, "<name>", "Only those of this task group."),
          Option(.volumeName, .string, "<name>", "Only those on volumes of this name."), JobCommands.json,
          JobCommands.verbose,
        ], run: list),
      Subcommand(
        words: ["volume", "claim", "delete"], synopsis: "Release a sticky group's claim on a host volume",
        usage: "[options] <id>",
        help: "Deletes a claim, so that the group's next allocation may get another volume. One that is blocked\n"
          + "is placed after 'nomad job eval'.",
        options: [Option(.y, help: "Do not ask for confirmation.")], run: delete),
    ]
  }

  private static func claims(_ query: [Parameter], _ client: APIClient) throws(ClientError) -> [VolumeClaimView] {
    try client.list("/v1/volumes/claims", query.filter { !$0.1.isEmpty }, of: VolumeClaimView.self)
  }

  private static func rows(_ claims: [VolumeClaimView], _ call: Invocation) -> String {
    let id = IDShortener(isVerbose: call.flags.bool(.verbose))
    let rows: [[String]] = claims.map {
      [id($0.id), $0.namespace, $0.jobID, id($0.volumeID), $0.volumeName]
    }
    return table([["ID", "Namespace", "Job ID", "Volume ID", "Volume Name"]] + rows)
  }

  private static func list(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count <= 1 else {
      return call.failWithUsage("Give at most one ID")
    }
    guard let client = call.client() else { return 1 }
    let query: [Parameter] = [
      ("job_id", call.flags.string(.job)), ("prefix", call.arguments.first ?? ""),
      ("task_group", call.flags.string(.group)), ("volume_name", call.flags.string(.volumeName)),
    ]
    return call.attempt("Error listing task group host volume claims") {
      let found = try claims(query, client)
      if call.wantsJSONOrTemplate { return call.printJSONOrTemplate(found.json) }
      call.console.print(found.isEmpty ? "No task group host volume claims found" : rows(found, call))
      return 0
    }
  }

  private static func delete(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <claim_id>") }
    guard var client = call.client() else { return 1 }
    return call.attempt("Error deleting claim") {
      let found = try claims([("prefix", call.arguments[0])], client)
      guard let claim = found.first else {
        return call.fail("No claim(s) with prefix or id \(call.arguments[0].goQuoted) found")
      }
      guard found.count == 1 else { return call.fail("Prefix matched multiple claims\n\n" + rows(found, call)) }
      if !call.flags.bool(.y) {
        guard call.console.isInputTerminal else {
          return call.fail("This command requires -y option when running in non-interactive mode")
        }
        call.printNomadQuestion("The group may then start on another volume, without its data. Continue? [y/N] ")
        guard ["y", "yes"].contains(call.console.input()?.trimmed().lowercased() ?? "") else { return 0 }
      }
      client.namespace = claim.namespace
      try client.delete("/v1/volumes/claim/" + claim.id.percentEncoded(), [])
      call.console.print("Task group host volume claim \(claim.id) successfully deleted")
      return 0
    }
  }
}
