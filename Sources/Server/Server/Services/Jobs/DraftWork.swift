import ACL
import Base
import JobRules
import RPC
import State
import Wire

/// Drafts a large job off the loop, from a copy of the state.
public struct DraftWork: Sendable {
  typealias Step = @Sendable (inout JobDrafter, JobRequest) throws(JobRejection) -> JobDrafter.Result

  /// A draft or a refusal, and what it was decided from.
  public struct Outcome: Sendable {
    fileprivate let work: DraftWork
    fileprivate let subjects: [PendingWrites.Subject]
    fileprivate let result: Result<JobDrafter.Result, JobRejection>
  }

  fileprivate let request: RequestTable.Kept
  fileprivate let drafter: JobDrafter
  fileprivate let step: Step

  /// Takes a second for 4,000 groups.
  public func carryOut() -> Outcome {
    var drafter = drafter
    var subjects: [PendingWrites.Subject] = []
    let result = Result { () throws(JobRejection) in
      let body = try JobRequest(request.body.bytes)
      subjects = body.subjects(in: drafter.state)
      return try step(&drafter, body)
    }
    return Outcome(work: self, subjects: subjects, result: result)
  }
}

/// Requests about large jobs. One is drafted at a time, so that they leave threads for the planner and for snapshots.
struct DraftQueue {
  /// In `RequestTable.Kept.weight`, about KiB.
  private static let weightMax = 64 << 10

  fileprivate var isBusy = false
  /// Set while its request is served again.
  fileprivate var finished: DraftWork.Outcome?
  private var waiting = FairQueue<IPAddress, RequestTable.Kept>(capacity: weightMax)

  fileprivate mutating func append(_ request: RequestTable.Kept) -> Bool {
    waiting.append(request, bytes: request.weight, to: request.host.network)
  }

  var hasNext: Bool { !isBusy && !waiting.isEmpty }
  mutating func next() -> RequestTable.Kept? { isBusy ? nil : waiting.popFirst() }
}

extension JobRequest {
  /// Up to these sizes a job is drafted in a few milliseconds.
  private static let smallBytesMax = 64 << 10
  private static let smallMapsMax = 512

  /// Maps count, because defaults turn a map of one byte into a whole group. Every byte that could begin one is taken
  /// for one.
  static func isLarge(_ body: RawSpan) -> Bool {
    body.byteCount > smallBytesMax
      || (0..<body.byteCount).count { body.byte(at: $0) >> 4 == 8 || body.byte(at: $0) >> 1 == 0x6f } > smallMapsMax
  }

  /// Whether a stored job that the request reads is large.
  fileprivate func readsLargeJob(in state: StateStore) -> Bool {
    subjects(in: state).contains { subject in
      guard case .job(let key) = subject else { return false }
      return state.versions(of: key).contains { $0.byteCount > Self.smallBytesMax }
    }
  }
}

extension ServerCore {
  /// The result of `step`, decided from the current state. Nil if that takes time: the request is then served again
  /// later, or has been refused.
  ///
  /// Nothing is locked while a large job is drafted. If what the draft has read changes meanwhile, it is made again.
  mutating func draft(
    _ request: borrowing Request, _ effects: inout Effects, _ step: @escaping DraftWork.Step
  ) throws(JobRejection) -> JobDrafter.Result? {
    if let outcome = drafts.finished.take() {
      if defers(request, until: outcome.subjects, &effects) { return nil }
      if outcome.work.drafter.agrees(with: replica.state, about: outcome.subjects) { return try outcome.result.get() }
      return try wait(request)
    }
    var drafter = JobDrafter(self, &effects)
    drafter.submitter = JobSubmitter(caller: request.from, permission: request.method.permission)
    if !JobRequest.isLarge(request.body) {
      let body = try JobRequest(request.body)
      if defers(request, until: body.subjects(in: replica.state), &effects) { return nil }
      if !body.readsLargeJob(in: replica.state) { return try step(&drafter, body) }
    }
    if drafts.isBusy { return try wait(request) }
    drafts.isBusy = true
    events.append(.draft(DraftWork(request: keep(request, until: now.instant), drafter: drafter, step: step)))
    return nil
  }

  private mutating func wait(_ request: borrowing Request) throws(JobRejection) -> JobDrafter.Result? {
    if drafts.append(keep(request, until: now.instant)) { return nil }
    throw JobRejection("too many large jobs are waiting to be checked; try again", status: 429)
  }
}

extension ServerMachine {
  /// The answer to `.draft`. The request passes the router again, because leadership may have moved.
  public mutating func drafted(_ outcome: DraftWork.Outcome, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    var request = outcome.work.request
    request.until = now.instant + ServerCore.leaderHold
    core.drafts.finished = outcome
    serve(request, &effects)
    core.drafts.finished = nil
    core.drafts.isBusy = false
    settle(&effects)
  }
}
