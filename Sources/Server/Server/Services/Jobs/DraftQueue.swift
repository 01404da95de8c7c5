import ACL
import Base
import JobRules
import RPC
import Scheduler
import State
import Wire
import Workload

/// Runs job admission, which turns a request into a `JobDraft`. Small jobs are admitted at once, and large ones off the
/// event loop, from a copy of the state. Only one large job is admitted at a time, to leave threads for the planner and
/// for snapshots.
struct DraftQueue {
  typealias Step<Body: JobOperation> = @Sendable (inout JobAdmitter, JobRequest<Body>) throws -> JobAdmitter.Result

  /// A draft or a rejection, with the state and the records that it was decided from.
  private struct Outcome: Sendable {
    @Shared var admitter: JobAdmitter
    let subjects: [PendingWrites.Subject]
    let result: Result<JobAdmitter.Result, any Error>
  }

  /// The limit on the total size of waiting requests, in about KiB.
  private static let weightMax = 64 << 10

  private var isBusy = false
  /// The outcome of a large job's admission, set only while that job's request is served again.
  private var finished: Box<Outcome>?
  private var waiting = FairQueue<IPAddress, RequestTable.RetainedRequest>(capacity: weightMax)

  /// The result of `step`, decided from the current state. Nil if that takes time: the request is then served again
  /// later, or has been refused.
  ///
  /// Nothing is locked while a large job is admitted. If the records that admission has read change meanwhile, or
  /// the caller's rights do, admission runs again.
  mutating func draft<Body>(
    _ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects,
    _ step: @escaping Step<Body>
  ) throws -> JobAdmitter.Result? {
    if let outcome = finished.take()?.value {
      if core.deferIfWritePending(request, until: outcome.subjects, &effects) { return nil }
      let hasSameRights = outcome.admitter.submitter?.hasSameRights(as: request.from, about: outcome.subjects) ?? true
      if hasSameRights, outcome.admitter.isConsistent(with: core.replica.state, about: outcome.subjects) {
        return try outcome.result.get()
      }
      return try wait(core.retainRequest(request.received, until: core.now.instant))
    }
    var admitter = JobAdmitter(core, &effects)
    admitter.submitter = JobSubmitter(
      caller: request.from, permission: request.method.permission, author: core.author(request.from))
    if !Self.isLarge(request.body) {
      let body = try JobRequest<Body>(request.body)
      let subjects = body.subjects(in: core.replica.state)
      if core.deferIfWritePending(request, until: subjects, &effects) { return nil }
      if !Self.hasLargeJob(subjects, in: core.replica.state) { return try step(&admitter, body) }
    }
    // Copy the request. The deadline is a placeholder, which is replaced when the request is served again.
    let kept = core.retainRequest(request.received, until: core.now.instant)
    if isBusy { return try wait(kept) }
    isBusy = true
    core.offLoop("draft", in: .planning, { [admitter] in Self.runAdmission(step, kept.body, admitter) }) {
      server, outcome, effects in
      // The request is routed again, because leadership may have moved.
      var kept = kept
      kept.until = server.core.now.instant + ServerCore.rpcHoldTimeout
      server.jobs.admissions.finished = Box(outcome)
      server.serve(kept, &effects)
      server.jobs.admissions.finished = nil
      server.jobs.admissions.isBusy = false
    }
    return nil
  }

  /// Decodes and admits a large job on a worker thread. That takes a second for 4,000 groups.
  private static func runAdmission<Body>(_ step: Step<Body>, _ body: [UInt8], _ admitter: JobAdmitter) -> Outcome {
    var admitter = admitter
    var subjects: [PendingWrites.Subject] = []
    let result = Result {
      let request = try JobRequest<Body>(body.bytes)
      subjects = request.subjects(in: admitter.state)
      return try step(&admitter, request)
    }
    return Outcome(admitter: admitter, subjects: subjects, result: result)
  }

  private mutating func wait(_ request: RequestTable.RetainedRequest) throws(JobRejection) -> JobAdmitter.Result? {
    if waiting.append(request, bytes: request.weight, to: request.host.network) { return nil }
    throw JobRejection("too many large jobs are waiting to be checked; try again", status: 429)
  }

  /// Resumes the next waiting request, once the one before has been served. False if there is none.
  mutating func resumeNext(_ core: inout ServerCore) -> Bool {
    guard !isBusy, !waiting.isEmpty, core.resumed.isEmpty, let next = waiting.popFirst() else { return false }
    core.resume([next])
    return true
  }
}

extension DraftQueue {
  /// Up to these sizes a job is admitted in a few milliseconds.
  static let smallBytesMax = 64 << 10
  private static let smallMapsMax = 512

  /// Whether admitting the request may be slow. Maps are counted, because defaults turn a one-byte map into a whole
  /// group; every byte that could begin a MessagePack map counts as a map. Any regular expression makes a request
  /// large, because one of ten bytes can take a third of a second to compile.
  static func isLarge(_ body: RawSpan) -> Bool {
    // A MessagePack map begins with 0x80...0x8f, 0xde or 0xdf.
    body.byteCount > smallBytesMax
      || (0..<body.byteCount).count { body.byte(at: $0) >> 4 == 8 || body.byte(at: $0) >> 1 == 0x6f } > smallMapsMax
      || body.firstOffset(of: "regexp") != nil
  }

  /// Whether a stored job among these is large.
  private static func hasLargeJob(_ subjects: [PendingWrites.Subject], in state: StateStore) -> Bool {
    subjects.contains { subject in
      guard case .job(let key) = subject else { return false }
      return state.versions(of: key).contains { $0.byteCount > smallBytesMax }
    }
  }
}
