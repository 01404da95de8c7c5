import Flags
import HTTP

/// The commands for earlier versions of a job: start it again, tag them, and see how it was scaled.
enum JobVersionCommands {
  static var all: [Subcommand] {
    let name = Option(.name, .string, "<name>", "Tag name.")
    let start = Subcommand(
      words: ["job", "start"], synopsis: "Bring a stopped job back", usage: "[options] <job>",
      help: "Starts the latest version of a stopped job.", options: [JobCommands.detach, JobCommands.verbose],
      run: Self.start)
    return [
      start, start.alias("start"),
      Subcommand(
        words: ["job", "tag", "apply"], synopsis: "Name a version of a job, and keep it",
        usage: "[options] -name <name> <job>", help: "Tags a job version. Tagged versions are retained.",
        options: [
          name, Option(.description, .string, "<text>", "Tag description."),
          Option(.version, .integer(), "<number>", "Version to tag. Default: the latest."),
        ], run: tag),
      Subcommand(
        words: ["job", "tag", "unset"], synopsis: "Take a name off a version",
        usage: "[options] -name <name> <job>", help: "Removes a tag.", options: [name], run: removeTag),
      Subcommand(
        words: ["job", "scaling-events"], synopsis: "Show when and why a job was scaled",
        usage: "[options] <job_id>", help: "Shows recent changes to a job's group counts.",
        options: [JobCommands.verbose], run: scalingEvents),
    ]
  }

  private static func start(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error starting job") {
      let stopped = try match.client.get(match.path, as: JobView.self)
      guard stopped.stop else {
        return call.fail("Job \"\(match.id)\" has not been stopped")
      }
      let version = [("version", "\(stopped.version)"), ("region", stopped.region)]
      let submission = try? match.client.get(match.path + "/submission", version)
      var job = RequestBody<JobEditField>(editing: stopped.json)
      job[.stop] = false
      var body: RequestBody<JobRequestField> = [.job: job.json]
      // Keeps the source of the job for the new version too.
      if let submission { body[.submission] = submission.without("JobID", "JobModifyIndex", "Namespace", "Version") }
      // A write cannot go to the namespace `*`, so it then goes to the namespace in which the job was found.
      let answer = try client.json((client.namespace == "*" ? match.client : client).put("/v1/jobs", [], body))
        .as(WriteReplyView.self)
      return RegistrationOutput.finish(answer, of: stopped, verb: "start", client, call)
    }
  }

  private static func tag(_ call: inout Invocation) -> Int32 {
    let name = call.flags.string(.name)
    guard !name.isEmpty else { return call.failWithUsage("A version tag name is required") }
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error tagging job version") {
      var version = call.flags.ifGiven(.version, call.flags.integer).map(Int64.init)
      if version == nil { version = try match.client.get(match.path, as: JobView.self).version }
      try (client.namespace == "*" ? match.client : client).put(
        "\(match.path)/versions/\(name.percentEncoded())/tag", [],
        RequestBody<VersionTagField>([
          .version: .integer(version ?? 0), .description: .string(call.flags.string(.description)),
        ]))
      call.console.print("Job version \(version ?? 0) tagged with name \"\(name)\"")
      return 0
    }
  }

  private static func removeTag(_ call: inout Invocation) -> Int32 {
    let name = call.flags.string(.name)
    guard !name.isEmpty else { return call.failWithUsage("A version tag name is required") }
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    return call.attempt("Error tagging job version") {
      try (client.namespace == "*" ? match.client : client).delete(
        "\(match.path)/versions/\(name.percentEncoded())/tag", [])
      call.console.print("Tag \"\(name)\" removed from job \"\(match.id)\"")
      return 0
    }
  }

  private static func scalingEvents(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job_id>") }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    let isVerbose = call.flags.bool(.verbose)
    return call.attempt("Error listing scaling events") {
      var events: [(time: Int64, row: [String])] = []
      for group in try match.client.get(match.path + "/scale", as: ScaleStatusView.self).taskGroups {
        for event in group.value.events {
          var row = [group.name, event.count?.description ?? "", event.previousCount]
          if isVerbose { row += ["\(event.error)", event.message, event.evalID] }
          events.append((event.time.nanoseconds, row + [event.time.text]))
        }
      }
      let header =
        ["Task Group", "Count", "PrevCount"] + (isVerbose ? ["Error", "Message", "Eval ID"] : []) + ["Date"]
      let rows = events.sorted { $0.time > $1.time }.map(\.row)
      call.console.print(rows.isEmpty ? "No events found" : table([header] + rows))
      return 0
    }
  }
}
