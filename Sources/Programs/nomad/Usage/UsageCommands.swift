import Base
import Flags
import HTTP
import History

/// `nomad job usage` and `nomad node usage`.
enum UsageCommands {
  private static let options = [
    Option(
      .since, .string, "<time>", "Begin a duration ago, such as 90m or 7d, or at a time such as 03:00. Default: 24h."),
    Option(.until, .string, "<time>", "End at such a time, instead of now."), JobCommands.json,
  ]
  private static let manner = """
    In a chart, each character is the peak of its time, and a dot is a time without samples.
    Times without a zone are local. Hosts keep a week. Not in HashiCorp's Nomad CLI.
    """

  static var job: Subcommand {
    Subcommand(
      words: ["job", "usage"], synopsis: "Show the processor, memory, disk and requests of a job over time",
      usage: "[options] <job>",
      help: "Shows each task with its mean, and the peak of its highest instance, also of past instances.\n" + manner,
      options: options
    ) { call in
      guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <job>") }
      guard let query = query(call), let client = call.client() else { return 1 }
      return call.attempt("Error reading usage") {
        // The usage of a job outlives it, so the name is tried as it is before it is looked up as a prefix.
        var report = try read("/v1/usage/job/" + call.arguments[0].percentEncoded(), query, client)
        if report.rows("Series").isEmpty, report.rows("Traffic").isEmpty {
          guard let match = JobLookup.find(call.arguments[0], client, call) else {
            warn(of: report, call)
            return 1
          }
          report = try read("/v1/usage/job/" + match.id.percentEncoded(), query, match.client)
        }
        return show(report, call)
      }
    }
  }

  static var node: Subcommand {
    Subcommand(
      words: ["node", "usage"], synopsis: "Show the processor, memory and disk of a host over time",
      usage: "[options] <node>", help: "Shows the whole host, with what runs beside its tasks.\n" + manner,
      options: options
    ) { call in
      guard call.arguments.count == 1 else { return call.failWithUsage("This command takes one argument: <node>") }
      guard let query = query(call), let client = call.client(),
        case .found(let id) = NodeLookup.find(call.arguments[0], failure: "Error querying host", client, call)
      else { return 1 }
      return call.attempt("Error reading usage") {
        show(try read("/v1/usage/node/" + id.percentEncoded(), query, client), call)
      }
    }
  }

  /// Nil after printing what is wrong with the options.
  private static func query(_ call: Invocation) -> [Parameter]? {
    do throws(PeriodError) {
      let period = try Period(
        since: call.flags.string(.since), until: call.flags.string(.until),
        now: WallTime(unixNanoseconds: call.system.now()), length: .hours(24)
      ) { Int64((try? DateTime(localTime(Int($0))))?.offset ?? 0) }
      return [("since", "\(period.since)"), ("until", "\(period.until)")]
    } catch {
      _ = call.failWithUsage(error.text(prefix: "-"))
      return nil
    }
  }

  private static func read(_ path: String, _ query: [Parameter], _ client: APIClient) throws(ClientError) -> JSONValue {
    do { return try client.get(path, query) } catch {
      guard error.status == 404 else { throw error }
      throw ClientError(text: "this agent runs Nomad, which keeps no usage")
    }
  }

  /// It fails if nothing could be read where something may be.
  private static func show(_ report: JSONValue, _ call: Invocation) -> Int32 {
    let text = UsageText(report).text
    if call.wantsJSONOrTemplate {
      _ = call.printJSONOrTemplate(report)
    } else if !text.isEmpty || report.rows("Omissions").isEmpty {
      call.console.print(text.isEmpty ? "No usage was recorded in this period. A task is sampled every 10 s." : text)
    }
    warn(of: report, call)
    return text.isEmpty && !report.rows("Omissions").isEmpty ? 1 : 0
  }

  private static func warn(of report: JSONValue, _ call: Invocation) {
    for omission in report.rows("Omissions") {
      call.console.error("Warning: " + omission.text("Text").withoutControls())
    }
  }
}
