import Base
import Flags
import HTTP
import History
import Patterns

/// Prints the messages of `/v1/logs` in order of time. All times are in microseconds since 1970.
struct JobLogPrinter {
  /// The standard output or standard error of one task in one allocation.
  private struct Source {
    let name: String
    /// What `-json` prints with each of its lines.
    let members: JSONObject
    /// The `sortTime` of the source's last line; nil before the first.
    var sortTime: Int64?
  }

  private struct Line {
    let text: String
    /// The line's time, but never less than that of the source's previous line: a clock may be set back.
    let sortTime: Int64
    let arrival: Int64
  }

  /// Asks the servers whether the job is dead. With `-f`, it is called when all allocations have ended and are silent.
  var hasJobEnded: () -> Bool = { false }
  /// Only lines that match, and are from before `until`, are printed.
  var pattern: Pattern?
  var until = Int64.max
  private(set) var exitCode: Int32 = 0
  private let call: Invocation
  private let job: String
  private let token: String
  private let since: Int64
  private let warnsOfTruncation: Bool
  private var sources: [Int64: Source] = [:]
  private var heldLines: [Line] = []
  private var sortedAt: Int64 = 0
  /// When to call `hasJobEnded`; nil while an allocation runs.
  private var asksAt: Int64?
  private var warnings: Set<String> = []

  /// With `-f`, a line is held this long for older lines from other nodes, and up to `holdTimeMax` if more keep coming.
  private static let holdTime: Int64 = 900_000
  private static let holdTimeMax: Int64 = 5_000_000
  private static let silenceBeforeEnd: Int64 = 3_000_000
  private static let sortInterval: Int64 = 200_000

  init(_ call: Invocation, job: String, token: String, since: Int64, warnsOfTruncation: Bool) {
    self.call = call
    self.job = job
    self.token = token
    self.since = since
    self.warnsOfTruncation = warnsOfTruncation
  }

  var hasSources: Bool { !sources.isEmpty }

  /// The handler of a `WebSocketSession`.
  mutating func handle(_ event: WebSocketEvent) -> [String]? {
    let now = call.system.now() / 1000
    switch event {
    case .connected: return [JSONValue.object(["version": 1, "auth_token": .string(token)]).text()]
    case .closed(let reason): return finish(failure: reason.isEmpty ? "the connection was closed" : reason)
    case .message(let bytes):
      guard let message = try? JSONValue(parsing: bytes).as(LogMessageView.self) else {
        return finish(failure: "the agent sent no JSON")
      }
      if message.type == "end" { return finish(failure: nil) }
      handleMessage(message, at: now)
    case .tick:
      guard call.flags.bool(.f), let due = asksAt, now >= due else { break }
      if hasJobEnded() { return finish(failure: nil) }
      asksAt = now + Self.silenceBeforeEnd
    case .input, .inputEnded: break
    }
    if call.flags.bool(.f), abs(now - sortedAt) >= Self.sortInterval { printDueLines(at: now) }
    return []
  }

  private mutating func handleMessage(_ message: LogMessageView, at now: Int64) {
    switch message.type {
    case "sources":
      let isLive = message.sources.contains { !["complete", "failed", "lost"].contains($0.status) }
      asksAt = isLive ? nil : now + Self.silenceBeforeEnd
      for source in message.sources where sources[source.source] == nil {
        // An allocation is named `<job>.<group>[<index>]`; the job and the dot are dropped.
        let name = "\(source.name.dropFirst(job.count + 1)) \(source.task) \(source.stream)"
        var members = source.json.object ?? JSONObject()
        (members["Source"], members["Status"]) = (nil, nil)
        members["JobID"] = .string(job)
        members["Group"] = .string(String(source.name.dropFirst(job.count + 1).prefix { $0 != "[" }))
        sources[source.source] = Source(name: name.withoutControls(), members: members)
      }
      guard message.omitted > 0 else { return }
      warn("\(message.omitted) more tasks are left out. Select fewer with -group or -task, or use -since without -f.")
    case "problem":
      warn("\(sources[message.source]?.name ?? job) cannot be read: \(message.text)")
      exitCode = 1
    case "lines":
      if asksAt != nil { asksAt = now + Self.silenceBeforeEnd }
      bufferLines(message, at: now)
    default: break
    }
  }

  private mutating func bufferLines(_ message: LogMessageView, at now: Int64) {
    guard var source = sources[message.source] else { return }
    // A time of 0 means that the line has no timestamp.
    let times = message.times.map { min(max(0, $0.integer ?? 0), Int64.max / 1000) }
    let (isJSON, isTerminal) = (call.flags.bool(.json), call.console.reachesTerminal(.output))
    for (index, line) in message.lines.enumerated() {
      let time = index < times.count ? times[index] : 0
      let isWanted = time == 0 || time >= since
      if source.sortTime == nil, isWanted, warnsOfTruncation, message.isTruncated {
        warn("\(source.name) has earlier output, which -all shows.")
      }
      if time == 0 { warn("\(source.name) has lines without a time, which are neither sorted nor left out by -since.") }
      let sortTime = max(source.sortTime ?? 0, time)
      source.sortTime = sortTime
      let text = line.string ?? ""
      guard isWanted, time < until, pattern?.matches(text.asShown) != false else { continue }
      let whole =
        isJSON
        ? Self.line(text, at: time, beside: source.members)
        : Self.line(text, at: time, from: source.name, isTerminal: isTerminal)
      heldLines.append(Line(text: whole, sortTime: sortTime, arrival: now))
    }
    sources[message.source] = source
  }

  /// A line as it is printed, with its newline.
  static func line(_ given: String, at time: Int64, from source: String, isTerminal: Bool) -> String {
    let shown = isTerminal ? given.forTerminal { _ in true } : given
    // A colour that a task has left switched on must not reach the lines of another task.
    let reset = isTerminal && shown.utf8.contains(0x1B) ? "\u{1B}[0m" : ""
    return "\(localText(of: time)) \(source) | \(shown)\(reset)\n"
  }

  /// A line as `-json` prints it: one object with the members of its source, and a newline.
  static func line(_ given: String, at time: Int64, beside members: JSONObject) -> String {
    var object = members
    object["Time"] = time == 0 ? JSONValue.null : .string(text(of: time))
    object["Text"] = .string(given)
    return JSONValue.object(object).text() + "\n"
  }

  /// The same in the local zone, in which all commands show times.
  private static func localText(of time: Int64) -> String {
    let whole: String = localTime(Int(time / 1_000_000))
    return time == 0 ? "-" : "\(whole.prefix(19)).\(Int(time / 1000 % 1000).digits(3))\(whole.dropFirst(19))"
  }

  /// RFC 3339 in UTC with milliseconds, or a dash.
  static func text(of time: Int64) -> String {
    time == 0 ? "-" : "\(CalendarTime(seconds: time / 1_000_000).text).\(Int(time / 1000 % 1000).digits(3))Z"
  }

  /// Prints the earliest lines that have been held for `holdTime`, and all up to the last one held for `holdTimeMax`.
  private mutating func printDueLines(at now: Int64) {
    sortedAt = now
    // The sort is stable, so lines with equal times keep their order.
    heldLines.sort { $0.sortTime < $1.sortTime }
    let ready = heldLines.prefix { abs(now - $0.arrival) >= Self.holdTime }.count
    let overdue = heldLines.lastIndex { now - $0.arrival >= Self.holdTimeMax } ?? -1
    let count = max(ready, overdue + 1)
    call.console.writeRaw(heldLines.prefix(count).flatMap(\.text.utf8))
    heldLines.removeFirst(count)
  }

  private mutating func finish(failure: String?) -> [String]? {
    // At the latest possible time, every held line is due.
    printDueLines(at: .max)
    if let failure { exitCode = call.fail("Error reading logs: \(failure.withoutControls())") }
    return nil
  }

  private mutating func warn(_ text: String) {
    guard warnings.insert(text).inserted else { return }
    call.console.print(bytes: Array("Warning: \(text.withoutControls())\n".utf8), to: .error)
  }
}
