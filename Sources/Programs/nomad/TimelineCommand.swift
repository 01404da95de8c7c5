import Base
import Flags
import HTTP
import History

/// `nomad timeline` and `nomad job timeline`.
enum TimelineCommand {
  private static var options: [Option] {
    [
      Option(.since, .string, "<time>", "Begin a duration ago, such as 3d, or at a time, such as 03:00. Default: 24h"),
      Option(.until, .string, "<time>", "End at this time. Default: now"), JobCommands.json,
    ]
  }

  static func makeForCluster() -> Subcommand {
    Subcommand(
      words: ["timeline"], synopsis: "Show what happened in the cluster", usage: "[options]",
      help: """
        Lists releases, crashes, moves, reboots, changes of leader and problems of all
        namespaces that the token may read, oldest first.
        Not in HashiCorp's Nomad CLI.
        """,
      options: options + [Option(.node, .string, "<node>", "Show only what happened to this host and on it.")]
    ) { call in
      guard call.arguments.isEmpty else {
        return call.failWithUsage("This command takes no arguments; for one job, run 'nomad history <job>'")
      }
      guard let client = call.client() else { return 1 }
      guard call.flags.isGiven(.node) else { return show([], client, call) }
      guard case .found(let id) = NodeLookup.find(call.flags.string(.node), prefersReady: true, client, call) else {
        return 1
      }
      return show([("node_id", id)], client, call)
    }
  }

  static func makeForJob() -> Subcommand {
    Subcommand(
      words: ["job", "timeline"], synopsis: "Show what happened to a job", usage: "[options] <job> [<group>]",
      help: """
        Lists a job's releases, crashes with their last words, moves and problems, oldest
        first. The job may have been removed since, so give its whole ID.
        Not in HashiCorp's Nomad CLI.
        """,
      options: options
    ) { call in
      guard (1...2).contains(call.arguments.count), !call.arguments[0].isEmpty else {
        return call.failWithUsage("This command takes one or two arguments: <job> [<group>]")
      }
      guard let client = call.client() else { return 1 }
      return show([("job", call.arguments[0])], client, call)
    }
  }

  /// Points a person at the timeline of a job, or of the cluster. Scripts see no change.
  static func printHint(job: String? = nil, in namespace: String = "", _ call: Invocation) {
    guard call.console.isTerminal, !call.wantsJSONOrTemplate, call.showsHints else { return }
    let scope = ["", "default"].contains(namespace) ? "" : "-namespace=\(namespace.shellQuoted) "
    let command = job.map { "nomad history \(scope)\($0.shellQuoted)" } ?? "nomad timeline"
    call.console.printHint("`\(command.withoutControls())` shows what happened earlier.")
  }

  private static func show(_ filter: [Parameter], _ client: APIClient, _ call: Invocation) -> Int32 {
    let period: Period
    do throws(PeriodError) {
      period = try Period(
        since: call.flags.string(.since), until: call.flags.string(.until),
        now: WallTime(unixNanoseconds: call.system.now()), length: .hours(24), utcOffset: utcOffset)
    } catch {
      return call.failWithUsage(error.text(prefix: "-"))
    }
    // Without -until the servers' clock decides, so that a slow clock here hides nothing.
    let end = call.flags.isGiven(.until) ? "\(period.until)" : ""
    let query = filter + [("since", "\(period.since)"), ("until", end), ("limit", "\(TimelineQuery.limitMax)")]
    let timeline: TimelineView
    do throws(ClientError) {
      timeline = try client.get("/v1/timeline", query, as: TimelineView.self)
    } catch {
      guard error.status == 404 || error.status == 501 else {
        return call.fail("Error reading the timeline: \(error.text)")
      }
      return call.fail("There is no timeline: this agent or its leader runs Nomad.")
    }
    // The entries about the whole job, such as its releases, concern each of its groups.
    let group = call.arguments.count == 2 ? call.arguments.joined(separator: ".") + "." : ""
    let entries = timeline.entries.filter {
      $0.subject == call.arguments.first || ($0.subject.replacing("/", with: ".") + ".").hasPrefix(group)
    }
    if let job: String = call.arguments.first, timeline.entries.isEmpty, isUnknown(job, client) {
      return call.fail("There is no job \(job.goQuoted), and nothing is recorded about one. 'nomad status' lists them.")
    }
    if call.wantsJSONOrTemplate {
      var object = timeline.json.object ?? JSONObject()
      object["Entries"] = entries.json
      return call.printJSONOrTemplate(.object(object))
    }
    for entry in entries.reversed() { call.console.print(text(of: entry, call.console)) }
    if entries.isEmpty {
      let subject = filter.first { $0.0 == "job" }.map { " about a job named \($0.1.goQuoted)" } ?? ""
      call.console.print("Nothing is recorded\(subject) from \(time(timeline.since)) to \(time(timeline.until)).")
    }
    for omission in timeline.omissions {
      let stretch = omission.period.map { "\(time($0.since)) to \(time($0.until)): " } ?? ""
      call.console.error("Note: \(stretch)\(omission.text.withoutControls())")
    }
    return 0
  }

  /// A misspelt name must not look like a quiet night. If in doubt, the name counts as known.
  private static func isUnknown(_ job: String, _ client: APIClient) -> Bool {
    guard client.namespace != "*", (try? client.sendUnchecked("GET", "/v1/job/" + job.percentEncoded()))?.status == 404
    else { return false }
    let query: [Parameter] = [("job", job), ("since", "0"), ("limit", "1")]
    return (try? client.get("/v1/timeline", query, as: TimelineView.self))?.entries.isEmpty == true
  }

  private static func time(_ milliseconds: Int64) -> String { localTime(Int(milliseconds / 1000)) }

  private static func text(of entry: TimelineEntryView, _ console: Console) -> String {
    let name = entry.subject + (["", "default"].contains(entry.namespace) ? "" : "@" + entry.namespace)
    let subject =
      switch entry.severity {
      case "error": console.styled(name.withoutControls(), .bold, .red)
      case "warning": console.styled(name.withoutControls(), .bold, .yellow)
      default: console.styled(name.withoutControls(), .bold)
      }
    var facts = entry.version.map { ["version \($0)"] } ?? []
    if !entry.author.isEmpty { facts.append("by \(entry.author)") }
    if !entry.commit.isEmpty {
      facts.append("commit \(entry.commit.prefix(8))\(entry.commit.drop(while: \.isHexDigit))")
    }
    var sentence =
      (entry.kind == "problem" ? ": " : " ") + entry.text + (entry.place.isEmpty ? "" : " on \(entry.place)")
    if !facts.isEmpty { sentence += " (\(facts.joined(separator: ", ")))" }

    var details = [entry.detail] + entry.lines.map { "| " + $0 }
    if entry.count > 1 { details.append("\(entry.count) times, until \(time(entry.until)).") }
    if entry.kind == "problem" { details.append(entry.isOngoing ? "Still going on." : "Until \(time(entry.until)).") }
    let head = "\(time(entry.at))  \(subject)\(sentence.withoutControls())"
    return ([head] + details.filter { !$0.isEmpty }.map { "    " + $0.withoutControls() }).joined(separator: "\n")
  }
}
