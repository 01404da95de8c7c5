import Base
import Flags
import HTTP
import History
import Patterns

/// `nomad job logs`.
struct JobLogsCommand {
  private let call: Invocation
  private let match: JobLookup.Match
  private let period: Period
  /// Filters the lines of a WebSocket. In a search, the nodes do that.
  private let pattern: Pattern?

  /// How much of past instances is shown when no option asks for them, and the job has no others.
  private static let lastLineCount = 1000

  static func make() -> Subcommand {
    let times = "a duration ago, such as 10m or 2d, or a time, such as 03:00 or 2027-01-02T03:00:00Z."
    return Subcommand(
      words: ["job", "logs"], synopsis: "Show or search the output of all tasks of a job, in order of time",
      usage: "[options] <job> [<service>]",
      help: """
        Merges both streams of all instances of a job, and prints each line with its time and
        its source. Without options it reads the last MiB of each stream; with -f, the last
        16 KiB. For a periodic or parameterized job, it shows the latest run.

        With -n, -grep, -since, -until, -all, -alloc or -json, the hosts search all that they have,
        also of past instances and runs, and of a job that is gone. The exit code is 1 if a
        host could not be searched.
        Not in HashiCorp's Nomad CLI.
        """,
      options: [
        Option(.f, help: "Follow the output until the job ends."),
        Option(.n, .integer(0 ... .max), "<lines>", "Show only this many of the last lines."),
        Option(.grep, .string, "<pattern>", "Show only lines that match this regular expression (RE2)."),
        Option(.i, help: "With -grep: ignore case."),
        Option(.since, .string, "<time>", "Show output since \(times)"),
        Option(.until, .string, "<time>", "Show output before \(times)"),
        Option(.group, .string, "<name>", "Show only this group."),
        Option(.task, .string, "<name>", "Show only this task."),
        Option(.alloc, .string, "<id>", "Show only the instance whose ID begins like this."),
        Option(.stdout, help: "Show only standard output."), Option(.stderr, help: "Show only standard error."),
        Option(.all, help: "Show all output that is kept, also of past instances."),
        Option(.json, help: "Print a JSON object for each line."),
      ], run: run)
  }

  private static func run(_ call: inout Invocation) -> Int32 {
    guard (1...2).contains(call.arguments.count), !call.arguments.dropFirst().contains(where: { $0.hasPrefix("-") })
    else {
      return call.failWithUsage("Name an application, and perhaps one of its services")
    }
    let flags = call.flags
    if flags.bool(.f), flags.isGiven(.until) { return call.failWithUsage("-f cannot be combined with -until") }
    if flags.bool(.i), !flags.isGiven(.grep) { return call.failWithUsage("-i needs -grep") }
    let period: Period
    do throws(PeriodError) {
      period = try Period(
        since: flags.string(.since).isEmpty ? "0" : flags.string(.since), until: flags.string(.until),
        now: WallTime(unixNanoseconds: call.system.now()), utcOffset: utcOffset(at:))
    } catch {
      return call.failWithUsage(error.text(prefix: "-"))
    }
    var pattern: Pattern?
    do throws(PatternError) {
      if flags.isGiven(.grep) { pattern = try Pattern(flags.string(.grep)) }
      if flags.bool(.i) { pattern = try Pattern("(?i)" + flags.string(.grep)) }
    } catch {
      return call.fail("Error in -grep: \(error); put \\ before a character to find it as it is")
    }
    let name = call.arguments[0]
    guard let client = call.client() else { return 1 }
    let match = JobLookup.find(name, client, call) {
      guard let page = JobLogSearch.lastPage(("job", name), client) else { return false }
      return !page.lines.isEmpty || page.omissions.contains { $0.cause == Omission.Cause.expired.rawValue }
    }
    guard let match else { return 1 }
    return call.attempt("Error finding the service") {
      try requireNames(of: match, call.flags)
      let filter = try call.arguments.dropFirst().map { try option(choosing: $0, of: match) }
      let chosen = filter.isEmpty ? call : try call.parsed(by: make(), adding: filter, [name])
      return Self(call: chosen, match: match, period: period, pattern: pattern).show()
    }
  }

  /// A misspelt name must not look like a quiet night. Any version that the servers keep may have had it.
  private static func requireNames(of match: JobLookup.Match, _ flags: CommandFlags) throws(ClientError) {
    guard !match.isGone, flags.isGiven(.group) || flags.isGiven(.task) else { return }
    let groups = try match.client.get(match.path + "/versions", as: JobVersionsView.self).versions.flatMap(\.taskGroups)
    for (flag, names) in [(FlagName.group, groups.map(\.name)), (.task, groups.flatMap(\.tasks).map(\.name))]
    where flags.isGiven(flag) && !names.contains(flags.string(flag)) {
      let known: String = Set(names).sorted().joined(separator: ", ")
      throw ClientError(text: "\(match.id) has no \(flag.rawValue) \(flags.string(flag).quoted), only \(known)")
    }
  }

  /// A service is a group or a task.
  private static func option(choosing service: String, of match: JobLookup.Match) throws(ClientError) -> String {
    let groups = match.isGone ? [] : try match.client.get(match.path, as: JobView.self).taskGroups
    if match.isGone || groups.contains(where: { $0.name == service }) { return "-group=" + service }
    if groups.flatMap(\.tasks).contains(where: { $0.name == service }) { return "-task=" + service }
    throw ClientError(text: "\(match.id) has only these: " + groups.map(\.name).joined(separator: ", "))
  }

  private var stream: String {
    let streams = [FlagName.stdout, .stderr].filter { call.flags.bool($0) }
    return streams.count == 1 ? streams[0].rawValue : ""
  }

  private func show() -> Int32 {
    let flags = call.flags
    let follows = flags.bool(.f)
    var search = JobLogSearch(call, match.client, job: match.id, period: period, stream: stream)
    let wantsPast =
      flags.isGiven(.n) || flags.isGiven(.since) || flags.isGiven(.until) || flags.bool(.all)
      || (!follows && (flags.isGiven(.grep) || flags.isGiven(.alloc) || flags.bool(.json)))
    do throws(ClientError) {
      if wantsPast {
        if flags.isGiven(.n) { _ = try search.printLast(flags.integer(.n)) } else { try search.printAll() }
        guard follows, !match.isGone else { return search.exitCode }
        let since = max(period.since * 1000, search.printedUntil)
        return max(search.exitCode, readEnds(since: since, includesEnded: false) ?? 0)
      }
      if !match.isGone, let code = readEnds(since: nil, includesEnded: false) { return code }
      if try search.printLast(Self.lastLineCount) { return search.exitCode }
    } catch {
      guard JobLogSearch.isUnsupported(error), search.printedUntil == 0, !flags.bool(.json) else {
        return call.fail("Error searching logs: \(error.text)")
      }
      if wantsPast {
        call.console.error(
          "Warning: this agent or the leader runs Nomad, so only the end of each present log is read.")
        if let code = readEnds(since: period.since * 1000, includesEnded: flags.bool(.all)) { return code }
      }
    }
    return call.fail("Error reading logs: no such task has started, or its logs are no longer kept")
  }

  /// Prints the ends of the logs of the allocations that the servers know, and with `-f` follows them. `since` is in
  /// microseconds. Returns the exit code, or nil if there is no such log.
  private func readEnds(since: Int64?, includesEnded: Bool) -> Int32? {
    let flags = call.flags
    // `tail` is the number of bytes to read from the end of each stream: 1 MiB, or the agent's default if empty.
    let usesShortTail = flags.bool(.f) && since == nil
    var query: [Parameter] = [
      ("follow", "\(flags.bool(.f))"), ("ended", "\(includesEnded)"), ("group", flags.string(.group)),
      ("task", flags.string(.task)), ("type", stream), ("tail", usesShortTail ? "" : "1048576"),
    ]
    if flags.isGiven(.alloc) { query.append(("allocation", flags.string(.alloc))) }
    let job: String
    do throws(ClientError) { job = try match.latestRun() ?? match.id } catch {
      return call.fail("Error listing the runs of the job: \(error.text)")
    }
    if job != match.id {
      let limit = flags.bool(.f) ? "Later runs are not followed." : "-since or -all shows the earlier ones too."
      call.console.printHint("This is the latest run, \(job). \(limit)")
    } else if match.hasRuns, flags.bool(.f) {
      return call.fail("Error reading logs: the job has no run to follow yet")
    }
    var printer = JobLogPrinter(
      call, job: job, token: match.client.token, since: since ?? 0, warnsOfTruncation: !usesShortTail)
    printer.pattern = pattern
    if flags.isGiven(.until) { printer.until = period.until * 1000 }
    // After a failed read, the next one decides.
    printer.hasJobEnded = { [match] in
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
    return printer.hasSources || printer.exitCode != 0 ? printer.exitCode : nil
  }
}
