import Base
import JobRules
import Wire
import Workload

/// The problems of one group with a schedule: its last run has failed, or a time has passed without a run.
struct ScheduleDiagnostics {
  private let parent: JobObservations
  private let nodes: NodeDirectory
  private let group: String
  private let times: PeriodicSchedule
  private let start: WallTime
  /// The newest first.
  private let runs: [JobObservations]

  /// A run may begin this late, as after an election. A release may keep it waiting for longer.
  private static let grace: Interval = .seconds(30)
  private static let releaseGrace: Interval = .minutes(10)

  static func all(of parent: JobObservations, nodes: NodeDirectory) -> [Diagnostic] {
    let idle: [Diagnostic] = (parent.job.details?.idleSchedules ?? []).map { group, reason in
      var diagnostic: Diagnostic = parent.diagnostic(.runsMissed, .error, "\(group) is never run.")
      diagnostic.group = group
      diagnostic.cause = "Its schedule has no next time: \(reason)."
      diagnostic.remedy = "Correct the schedule, or install the zone's file on every server and restart them."
      return diagnostic
    }
    return idle
      + (parent.job.details?.schedules ?? []).flatMap { group, times, start -> [Diagnostic] in
        let runs: [JobObservations] = parent.runs.filter { $0.job.scheduledGroup == group }
        let found: Self = Self(parent: parent, nodes: nodes, group: group, times: times, start: start, runs: runs)
        return [found.failure ?? found.obstacle, found.omission].compactMap(\.self)
      }
  }

  private var now: ScanClock { parent.now }

  private func diagnostic(_ kind: Diagnostic.Kind, _ severity: Diagnostic.Severity, _ summary: String) -> Diagnostic {
    var diagnostic: Diagnostic = parent.diagnostic(kind, severity, summary)
    diagnostic.group = group
    diagnostic.setNextEvent("Next run", at: times.next(after: now.wall)?.time)
    return diagnostic
  }

  private func runNow(_ diagnostic: Diagnostic) -> Diagnostic.Action {
    Diagnostic.Action(.runNow, "Run now", diagnostic.command("job periodic force", parent.job.key.id, group))
  }

  /// It lasts until a run has succeeded.
  private var failure: Diagnostic? {
    let ended: [JobObservations] = runs.filter { !$0.job.isStopped && !$0.isLive && !$0.recentAllocations.isEmpty }
    let failed: ArraySlice<JobObservations> = ended.prefix { !$0.recentAllocations[0].hasSucceeded }
    guard let newest: JobObservations = failed.first, let oldest: JobObservations = failed.last else { return nil }
    let summary: String = "The last \(failed.count > 1 ? "\(failed.count) runs" : "run") of \(group) failed."
    var diagnostic: Diagnostic = diagnostic(.runsFailed, .error, summary)
    diagnostic.since = oldest.job.submitTime.unixMilliseconds
    let allocation: Allocation = newest.recentAllocations[0]
    if let problem: TaskProblem = TaskProblem.all(in: allocation, at: now).first(where: { !$0.isWaiting }) {
      diagnostic.cause = sentences(problem.summary, problem.detail)
      diagnostic.remedy = problem.remedy(in: parent.job)
      problem.attach(to: &diagnostic)
    } else {
      let reason: String = allocation.clientStatus == .lost ? "its host went down" : "it had to leave its host"
      diagnostic.cause = "It was interrupted on \(allocation.nodeName), because \(reason)."
      diagnostic.remedy = "It is not repeated by itself, because a part of its work may be done."
    }
    diagnostic.actions.append(runNow(diagnostic))
    return diagnostic
  }

  /// Why the present run does not start.
  private var obstacle: Diagnostic? {
    guard let run: JobObservations = runs.first, run.isLive || run.recentAllocations.isEmpty,
      var found = JobDiagnostics(observed: run, nodes: nodes).all.first(where: {
        [.unplaced, .stalled].contains($0.kind)
      })
    else { return nil }
    found.subject = parent.job.key.id
    found.jobID = parent.job.key.id
    found.releaseWords = parent.job.releaseWords
    if found.kind == .unplaced { found.summary = "The run of \(group) cannot be placed." }
    found.actions.removeAll { $0.kind == .edit }
    return found
  }

  /// A run covers one of the times since the run before it. So this lasts until the second run after the gap.
  private var omission: Diagnostic? {
    let launches: [WallTime] = (runs.prefix(2).map(\.job.submitTime) + [start, start]).map { max($0, start) }
    let isReleasing: Bool = parent.deployment.map { !$0.status.isFinal } ?? false
    let limit: WallTime = now.wall + (.zero - (isReleasing ? Self.releaseGrace : Self.grace))
    if let next = times.next(after: max(limit, launches[0])) { now.expectChange(in: next.time - limit) }
    let most: Int = JobObservations.launchesMax
    let earlier: Int = max(0, times.launchCount(after: launches[1], through: launches[0], limit: most) - 1)
    let later: Int = times.launchCount(after: launches[0], through: limit, limit: most)
    guard earlier + later > 0, let first = times.next(after: launches[earlier > 0 ? 1 : 0]) else { return nil }
    let extent: String = counted(earlier + later, "run") + (max(earlier + 1, later) < most ? "" : " or more")
    var diagnostic: Diagnostic = diagnostic(
      .runsMissed, later > 0 ? .error : .warning, "\(group) has missed \(extent).")
    diagnostic.since = first.time.unixMilliseconds
    let blocker: JobObservations? = runs.prefix(2).last { $0.isLive || $0.endedAt.map { $0 >= first.time } == true }
    if let blocker, blocker.job.submitTime < first.time {
      diagnostic.cause = "At \(first.text), the run before it was still going, and runs never overlap."
      diagnostic.remedy = "If a run hangs, stop it. If runs take that long, give them more time."
      diagnostic.childID = blocker.isLive ? blocker.job.key.id : ""
    } else if let lost: Allocation = runs.prefix(2).compactMap(\.recentAllocations.first).first(where: {
      $0.createTime < first.time && $0.cutOffRunEndsBy.map { first.time < $0 } == true
    }) {
      diagnostic.cause = "At \(first.text), the run before it may still have been going on \(lost.nodeName)."
    } else {
      diagnostic.cause = "At \(first.text), the servers had no leader, or the release had not succeeded."
    }
    let stop: String = diagnostic.command("job stop", diagnostic.childID)
    diagnostic.actions = [diagnostic.childID.isEmpty ? runNow(diagnostic) : .init(.stopRun, "Stop the run", stop)]
    return diagnostic
  }
}

extension Allocation {
  /// Whether its tasks have ended by themselves, and well.
  fileprivate var hasSucceeded: Bool { clientStatus == .complete && desiredStatus == .run && !wasStoppedByDeadline }
}
