import Base
import History

/// Turns the diagnostics of successive scans into entries of the timeline, each from a problem's beginning to its end.
public struct ProblemTracker: Sendable {
  private struct Problem {
    var entry: TimelineEntry
    /// The `until` of the entry when it was last returned; nil while it has been seen only once.
    var writtenAt: Int64?
  }

  /// By `Diagnostic.key`.
  private var problems: [String: Problem] = [:]

  /// How many problems are followed at a time, the worst first.
  public static let problemsMax = 1000
  /// A problem that returns within this many milliseconds continues its entry.
  public static let relapseMax: Int64 = 120_000

  /// `recent` are the stored entries of the last `relapseMax`, whose problems a former leader has followed.
  public init(continuing recent: [TimelineEntry] = []) {
    for entry in recent.sorted(by: { $0.until < $1.until }) where entry.kind == .problem {
      // The key is `problem/TIME/KEY`.
      guard let key = entry.key.split(separator: "/", maxSplits: 2).last else { continue }
      problems[String(key)] = Problem(entry: entry, writtenAt: entry.until)
    }
  }

  /// Takes all current diagnostics, and returns the entries that are to be written. A problem that only one scan has
  /// seen is left out. `knowsNode` tells whether the servers still have the node of that ID.
  public mutating func observe(
    _ diagnostics: [Diagnostic], at time: WallTime, knowsNode: (String) -> Bool = { _ in true }
  ) -> [TimelineEntry] {
    let now = time.unixMilliseconds
    problems = problems.filter { now - $0.value.entry.until <= Self.relapseMax }
    var due: [TimelineEntry] = []
    var present: Set<String> = []
    for diagnostic in diagnostics.filter({ !$0.recallsEvent }).prefix(Self.problemsMax)
    where present.insert(diagnostic.key).inserted {
      // A mirror that has lost a copy again has had another accident.
      guard var problem = problems[diagnostic.key], problem.entry.isOngoing || diagnostic.kind != .singleCopy else {
        problems[diagnostic.key] = Problem(entry: TimelineEntry(diagnostic, at: now))
        continue
      }
      let confirmedUntil = problem.writtenAt.map { $0 + Int64(Timeline.confirmationInterval.milliseconds) } ?? 0
      let isNews = !problem.entry.isOngoing || now >= confirmedUntil
      // The entry keeps the words of the problem at its worst.
      if diagnostic.severity.rank < Diagnostic.Severity(rawValue: problem.entry.severity)?.rank ?? 2 {
        problem.entry.describe(diagnostic)
      }
      problem.entry.until = now
      problem.entry.isOngoing = true
      if isNews {
        problem.writtenAt = now
        due.append(problem.entry)
      }
      problems[diagnostic.key] = problem
    }
    for key in problems.keys.sorted() where !present.contains(key) {
      guard var problem = problems[key], problem.entry.isOngoing else { continue }
      problem.entry.until = now
      problem.entry.isOngoing = false
      if problem.entry.scope == TimelineEntry.Scope.nodes, !knowsNode(problem.entry.nodeID) {
        problem.entry.text += " This ended only because the host was removed from the cluster."
      }
      problems[key] = problem.writtenAt == nil ? nil : problem
      if problem.writtenAt != nil { due.append(problem.entry) }
    }
    return due
  }
}

extension Diagnostic {
  /// Whether this only tells of an event that has an entry of its own. How long it is shown is no duration of a fault.
  fileprivate var recallsEvent: Bool {
    switch kind {
    case .outOfMemory, .nodeDraining, .rebooting: true
    case .crashing, .deploymentFailed: severity != .error
    default: false
    }
  }
}

extension TimelineEntry {
  fileprivate init(_ diagnostic: Diagnostic, at now: Int64) {
    let scope =
      if !diagnostic.jobID.isEmpty {
        Scope.jobs(in: diagnostic.namespace)
      } else if diagnostic.kind.isAboutServers {
        Scope.servers
      } else {
        diagnostic.kind.rawValue.hasPrefix("node-") ? Scope.nodes : Scope.management
      }
    self.init(.problem, key: "problem/\(now)/\(diagnostic.key)", at: now, scope: scope)
    isOngoing = true
    subject = diagnostic.subject.forTimeline
    namespace = diagnostic.namespace
    jobID = diagnostic.jobID
    nodeID = diagnostic.nodeID
    task = diagnostic.task
    describe(diagnostic)
  }

  fileprivate mutating func describe(_ diagnostic: Diagnostic) {
    severity = diagnostic.severity.rawValue
    text = diagnostic.summary.forTimeline
    detail = diagnostic.cause.forTimeline
  }
}
