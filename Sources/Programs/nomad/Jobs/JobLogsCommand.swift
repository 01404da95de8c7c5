import Base
import Flags
import HTTP

/// `nomad job logs`.
enum JobLogsCommand {
  static func make() -> Subcommand {
    Subcommand(
      words: ["job", "logs"], synopsis: "Show the output of all tasks of a job, in order of time",
      usage: "[options] <job>",
      help: """
        Merges both streams of all instances of a job, and prints each line with its time and
        its source. It reads the last MiB of each stream; with -f alone, the last 16 KiB.
        For a periodic or parameterized job, it shows the latest run.
        Not in HashiCorp's Nomad CLI.
        """,
      options: [
        Option(.f, help: "Follow the output until the job ends."),
        Option(.since, .string, "<time>", "Show output since a duration ago, such as 10m, or an RFC 3339 time."),
        Option(.group, .string, "<name>", "Show only this group."),
        Option(.task, .string, "<name>", "Show only this task."),
        Option(.stdout, help: "Show only standard output."), Option(.stderr, help: "Show only standard error."),
        Option(.all, help: "Include allocations that have ended, also while others run."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
    let flags = call.flags
    guard let since = flags.isGiven(.since) ? time(flags.string(.since), now: call.system.now()) : 0 else {
      return call.failWithUsage(
        "The -since option takes a duration such as 10m, or a time such as 2026-01-31T08:00:00Z")
    }
    guard let client = call.client(), let match = JobLookup.find(call.arguments[0], client, call) else { return 1 }
    let streams = [FlagName.stdout, .stderr].filter { flags.bool($0) }
    // `tail` is the number of bytes to read from the end of each stream: 1 MiB, or the agent's default if empty.
    let usesShortTail = flags.bool(.f) && !flags.isGiven(.since)
    let query: [Parameter] = [
      ("follow", "\(flags.bool(.f))"), ("ended", "\(flags.bool(.all))"), ("group", flags.string(.group)),
      ("task", flags.string(.task)), ("type", streams.count == 1 ? streams[0].rawValue : ""),
      ("tail", usesShortTail ? "" : "1048576"),
    ]
    let job: String
    do throws(ClientError) { job = try match.latestRun() ?? match.id } catch {
      return call.fail("Error listing the runs of the job: \(error.text)")
    }
    if job != match.id {
      let limit = flags.bool(.f) ? "Later runs are not followed." : "For another, give its ID from 'nomad job status'."
      call.console.printHint("This is the latest run, \(job). \(limit)")
    } else if match.hasRuns, flags.bool(.f) {
      return call.fail("Error reading logs: the job has no run to follow yet")
    }
    var printer = JobLogPrinter(
      call, job: job, token: client.token, since: since / 1000, warnsOfTruncation: !usesShortTail)
    // After a failed read, the next one decides.
    printer.hasJobEnded = {
      (try? match.client.get("/v1/job/" + job.percentEncoded(), as: JobView.self))?.status == "dead"
    }
    do throws(TransportError) {
      let runWebSocket = call.system.runWebSocket
      try runWebSocket(match.client.request("GET", "/v1/logs/\(job.percentEncoded())", query), .none) {
        printer.handle($0)
      }
    } catch {
      return call.fail("Error reading logs: \(error.text)")
    }
    return printer.exitCode
  }

  /// Parses `-since`, a duration or an RFC 3339 time, into nanoseconds since 1970.
  private static func time(_ text: String, now: Int64) -> Int64? {
    if let age = GoDuration.parse(text) { return age < .zero ? nil : now - age.nanoseconds }
    return Timestamp(rfc3339: text)?.nanoseconds
  }
}
