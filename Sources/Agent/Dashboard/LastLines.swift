import ACL
import API
import Base
import Diagnostics
import History
import Wire

/// The last log lines of the tasks that have diagnostics, from the stream that `LastWords.prefersOutput` chooses.
struct LastLines {
  private struct Fetch {
    /// Identifies the run of the task that the lines come from. It changes when the task restarts.
    let run: String
    var request: TailRequest
    var stream: LogStream?
    var lines: [String] = []
    /// Of the last of `lines`, in Unix milliseconds; 0 from Nomad's clients, which record no times.
    var lastTime: Int64 = 0
    /// What standard error had, while standard output is read.
    var errors: (excerpt: Excerpt, time: Int64)?
    /// The deadline of the open stream or, without a stream, the earliest time to open the next.
    var until: Instant
    /// 0 after a success.
    var triesLeft = 3
    /// The diagnostic's `linesSince`.
    var since: Int64 = 0
  }

  struct Excerpt: Sendable {
    let lines: [String]
    let stream: String

    /// Adds the lines, and makes the suggested command read the stream that they are from.
    func add(to diagnostic: inout Diagnostic) {
      diagnostic.lines = lines
      for (position, action) in diagnostic.actions.enumerated() where action.kind == .logs {
        diagnostic.actions[position].command = action.command.replacing(
          "-stderr", with: "-" + stream, maxReplacements: 1)
      }
    }
  }

  /// The lines by `Diagnostic.key`. Lines from a task's previous run stay until new lines arrive.
  private(set) var byDiagnostic: [String: Excerpt] = [:]
  private var fetches: [String: Fetch] = [:]
  private let owner: SessionOwner
  private let options: QueryOptions

  private static let diagnosticsMax = 20
  private static let tail: Int64 = 16384
  private static let timeout = Interval.seconds(5)
  /// The minimum interval between two fetches for one diagnostic, however fast its task crashes.
  private static let fetchIntervalMin = Interval.seconds(1)
  /// A task whose checks fail keeps running, and may log the reason only later. Its lines are read again after this
  /// long.
  private static let refreshPause = Interval.seconds(3)

  init(_ owner: SessionOwner, _ options: QueryOptions) {
    self.owner = owner
    self.options = options
  }

  var isWaiting: Bool { fetches.values.contains { $0.stream != nil } }

  mutating func advance(_ overview: Overview, _ outbox: inout DashboardOutbox) {
    let wanted =
      overview.diagnostics.lazy.filter { !$0.taskRunKey.isEmpty && overview.grants.mayReadLogs(in: $0.namespace) }
      .prefix(Self.diagnosticsMax).map { (key: $0.key, diagnostic: $0) } as [(key: String, diagnostic: Diagnostic)]
    for key in fetches.keys.sorted() where !wanted.contains(where: { $0.key == key }) {
      outbox.cancel(fetches.removeValue(forKey: key)?.stream?.ticket)
      byDiagnostic[key] = nil
    }
    for (key, diagnostic) in wanted {
      let request = TailRequest(
        allocation: diagnostic.allocationID, task: diagnostic.task, stream: "stderr", tail: Self.tail, wantsTimes: true)
      var fetch = fetches[key] ?? Fetch(run: diagnostic.taskRunKey, request: request, until: .start)
      let needsRefresh = diagnostic.kind == .checksFailing && fetch.triesLeft == 0
      if fetch.stream == nil,
        fetch.run != diagnostic.taskRunKey || (needsRefresh && outbox.isDue(fetch.until + Self.refreshPause))
      {
        fetch = Fetch(run: diagnostic.taskRunKey, request: request, until: fetch.until)
      }
      if fetch.stream != nil || fetch.triesLeft > 0, outbox.isDue(fetch.until) {
        outbox.cancel(fetch.stream?.ticket)
        fetch.stream = nil
        fetch.request = request
        fetch.since = diagnostic.linesSince
        if fetch.triesLeft > 0 {
          fetch.triesLeft -= 1
          open(&fetch, &outbox)
        }
      }
      fetches[key] = fetch
    }
  }

  private func open(_ fetch: inout Fetch, _ outbox: inout DashboardOutbox) {
    fetch.stream = LogStream(fetch.request, options, for: owner, &outbox)
    fetch.lines = []
    fetch.until = outbox.now.instant + Self.timeout
    outbox.scheduleWakeUp(at: fetch.until)
  }

  /// True if there are new lines.
  mutating func received(_ ticket: DashboardTicket, _ update: StreamUpdate, _ outbox: inout DashboardOutbox) -> Bool {
    guard let key = fetches.first(where: { $0.value.stream?.ticket == ticket })?.key, var fetch = fetches[key] else {
      return false
    }
    defer { fetches[key] = fetch }
    let all = fetch.stream?.take(update) ?? []
    let lines = all.suffix(LastWords.linesReadMax).filter { $0.time == 0 || $0.time / 1_000_000 >= fetch.since }
    fetch.lines = (fetch.lines + lines.map(\.text)).suffix(LastWords.linesReadMax)
    fetch.lastTime = lines.last.map { $0.time / 1_000_000 } ?? fetch.lastTime
    guard let ending = fetch.stream?.ending else { return false }
    outbox.cancel(ticket)
    fetch.stream = nil
    fetch.until = outbox.now.instant + Self.fetchIntervalMin
    let words = LastWords(fetch.lines).lines
    fetch.lines = []
    let read =
      words.isEmpty ? nil : (excerpt: Excerpt(lines: words, stream: fetch.request.stream), time: fetch.lastTime)
    if fetch.request.stream == "stderr" {
      fetch.errors = read
      fetch.request.stream = "stdout"
      open(&fetch, &outbox)
      return false
    }
    let prefersOutput = LastWords.prefersOutput(writtenAt: read?.time, toErrorsWrittenAt: fetch.errors?.time)
    if let chosen = prefersOutput ? read : fetch.errors {
      byDiagnostic[key] = chosen.excerpt
      fetch.triesLeft = 0
      return true
    }
    guard case .success = ending else { return false }
    return byDiagnostic.removeValue(forKey: key) != nil
  }

  mutating func stop(_ outbox: inout DashboardOutbox) {
    for key in fetches.keys.sorted() {
      outbox.cancel(fetches[key]?.stream?.ticket)
      fetches[key]?.stream = nil
    }
  }
}

extension Overview.Grants {
  fileprivate func mayReadLogs(in namespace: String) -> Bool {
    let names = namespaces[namespace] ?? []
    return Self.forLogs.contains(where: names.contains)
  }

  private static let forLogs = [NamespaceCapability.readLogs.name, NamespaceCapability.readFs.name]
}
