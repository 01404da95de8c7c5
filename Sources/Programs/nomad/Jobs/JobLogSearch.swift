import Base
import Flags
import HTTP
import History

/// Has the nodes search a job's present and past logs, and prints the pages of `/v1/history/logs`.
struct JobLogSearch {
  private(set) var exitCode: Int32 = 0
  /// The lines before this time have been printed; in microseconds since 1970.
  private(set) var printedUntil: Int64 = 0
  private let call: Invocation
  private let client: APIClient
  private let job: String
  private var query: [Parameter]
  private var warnings: Set<String> = []

  private static let path = "/v1/history/logs"

  /// The filters are the options of `call`. Without `-until`, the period has no end.
  init(_ call: Invocation, _ client: APIClient, job: String, period: Period, stream: String) {
    self.call = call
    self.client = client
    self.job = job
    let flags = call.flags
    let all: [Parameter] = [
      ("job", job), ("since", period.since > 0 ? "\(period.since)" : ""),
      ("until", flags.isGiven(.until) ? "\(period.until)" : ""), ("grep", flags.string(.grep)),
      ("ignore_case", flags.bool(.i) ? "true" : ""), ("group", flags.string(.group)), ("task", flags.string(.task)),
      ("allocation", flags.string(.alloc)), ("type", stream),
    ]
    query = all.filter { !$0.1.isEmpty }
  }

  /// Whether the error comes from an agent or a leader that cannot search, because it runs Nomad.
  static func isUnsupported(_ error: ClientError) -> Bool { error.status == 404 || error.status == 501 }

  /// The last line that the nodes have of a `job` or an `allocation`. Nil if they cannot be asked: the caller has not
  /// found that name, and says so.
  static func lastPage(_ name: Parameter, _ client: APIClient) -> LogPageView? {
    try? client.get(path, [name, ("reverse", "true"), ("per_page", "1")], as: LogPageView.self)
  }

  /// Prints all lines, the oldest first.
  mutating func printAll() throws(ClientError) {
    var token = ""
    var (count, bytes) = (0, Int64(0))
    repeat {
      let page = try fetch([("per_page", "\(LogSearch.linesLimit)"), ("next_token", token)])
      // A job that writes faster than it is read must not keep the command going for ever.
      if token.isEmpty, !query.contains(where: { $0.0 == "until" }) {
        query.append(("until", "\(page.searchedAt / 1000 + 1)"))
        // Output may reach its file a little after its time.
        printedUntil = page.searchedAt - 5_000_000
      }
      let lines = lines(of: page)
      call.console.writeRaw(Array(lines.joined().utf8))
      count += lines.count
      bytes &+= page.searchedBytes
      token = page.nextToken
    } while !token.isEmpty
    guard count == 0, !call.flags.bool(.f) else { return }
    note(
      bytes > 0
        ? "No line matches in the \(binarySize(UInt64(bytes))) that were searched." : "No output was found.")
  }

  /// Prints the last `count` lines. Returns false if there are none.
  mutating func printLast(_ count: Int) throws(ClientError) -> Bool {
    var found: [String] = []
    var token = ""
    repeat {
      let size = min(max(1, count - found.count), LogSearch.linesLimit)
      let page = try fetch([("reverse", "true"), ("per_page", "\(size)"), ("next_token", token)])
      found += lines(of: page)
      token = page.nextToken
    } while !token.isEmpty && found.count < count
    call.console.writeRaw(Array(found.prefix(count).reversed().joined().utf8))
    if !token.isEmpty, !call.flags.isGiven(.n) {
      note("Warning: these are the last \(count) lines of past instances. -all shows everything.")
    }
    return !found.isEmpty
  }

  private mutating func fetch(_ more: [Parameter]) throws(ClientError) -> LogPageView {
    let page = try client.get(Self.path, query + more.filter { !$0.1.isEmpty }, as: LogPageView.self)
    for omission in page.omissions {
      note("Warning: " + omission.text)
      // Deleted output is gone, whereas a second try may find the rest.
      if omission.cause != Omission.Cause.expired.rawValue { exitCode = 1 }
    }
    return page
  }

  private mutating func lines(of page: LogPageView) -> [String] {
    let sources = page.sources
    // An allocation is named `<job>.<group>[<index>]`, and one of a run `<job>/<run>.<group>[<index>]`.
    let names = sources.map {
      "\($0.name.dropFirst(job.count + 1)) \($0.task) \($0.stream)".withoutControls()
    }
    let (isJSON, isTerminal) = (call.flags.bool(.json), call.console.reachesTerminal(.output))
    var texts: [String] = []
    for line in page.lines where sources.indices.contains(Int(line.source)) {
      let time = min(max(0, line.time), Int64.max / 1000)
      printedUntil = max(printedUntil, time + 1)
      if isJSON, var object = sources[Int(line.source)].json.object {
        object["CreateTime"] = nil
        texts.append(JobLogPrinter.line(line.text, at: time, beside: object))
      } else {
        texts.append(JobLogPrinter.line(line.text, at: time, from: names[Int(line.source)], isTerminal: isTerminal))
      }
    }
    return texts
  }

  private mutating func note(_ text: String) {
    guard warnings.insert(text).inserted else { return }
    call.console.print(bytes: Array("\(text.withoutControls())\n".utf8), to: .error)
  }
}
