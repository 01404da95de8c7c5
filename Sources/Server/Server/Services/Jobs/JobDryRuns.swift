import Base
import JSON
import JobRules
import Patterns
import RPC
import Region
import Scheduler
import State
import Wire
import Workload

/// Dry runs of registrations (`nomad job plan`): planned like any evaluation, and never written.
struct JobDryRuns {
  /// The unfinished dry runs by number, each with the part of its reply that is known before planning.
  private var dryRuns: [UInt64: (caller: CallerID, reply: JobPlanReply)] = [:]
  private static let countMax = 256
  /// Dry runs share their threads with real plans, so only this many run at a time.
  private static let runningMax = 2
  private var waiting: [PlanningWork] = []

  var count: Int { dryRuns.count }
  var callers: [CallerID] { dryRuns.sorted { $0.key < $1.key }.map(\.value.caller) }

  mutating func begin(
    _ request: borrowing AuthorizedRequest, _ snapshot: PlannerSnapshot, _ admissions: inout DraftQueue,
    _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    guard count < Self.countMax else {
      throw JobRejection("\(count) job plans are in progress, which is the limit; try again", status: 429)
    }
    guard case .draft(let draft) = try admissions.draft(request, &core, &effects, { try $0.plan($1.body) }) else {
      return
    }
    var job = draft.job
    let stored = core.replica.state.job(job.key)
    if let stored, draft.isUnchanged {
      job = stored
    } else {
      job.createIndex = stored?.createIndex ?? core.replica.state.lastIndex &+ 1
    }
    var reply = JobPlanReply()
    reply.nextLaunch = draft.nextLaunch
    reply.warnings = draft.warnings
    reply.risks = draft.risks
    reply.jobModifyIndex = stored?.jobModifyIndex ?? 0
    // The number is random and not a counter, because the result of a dry run from an earlier term may still arrive.
    let number = effects.random.next()
    dryRuns[number] = (request.caller, reply)
    let evaluation = EvaluationTriggers.evaluation(
      of: job, Trigger.jobRegister, at: core.now.wall, using: &effects.random)
    let work = PlanningWork(
      task: .dryRun(number, evaluation, job, wantsDiff: draft.wantsDiff),
      snapshot: snapshot, now: core.now.wall, seed: number)
    if count > Self.runningMax { waiting.append(work) } else { work.begin(&core) }
  }

  mutating func finish(
    _ number: UInt64, _ plan: Plan, _ diff: JobDiff?, warnings: [String], _ core: inout ServerCore,
    _ effects: inout Effects
  ) {
    guard case (let caller, var reply)? = dryRuns.removeValue(forKey: number) else { return }
    if !waiting.isEmpty { waiting.removeFirst().begin(&core) }
    var warnings = warnings
    if plan.isPartial { warnings.append("Only \(plan.placed.count) allocations were simulated.") }
    if !plan.evicted.isEmpty {
      // The victims are not named, because they may belong to namespaces that the caller cannot read.
      warnings.append("This job would preempt \(plan.evicted.count) of the allocations of lower-priority jobs.")
    }
    for line in warnings { reply.warnings += (reply.warnings.isEmpty ? "" : "\n") + line }
    var diff = diff
    reply.annotations = plan.evaluation.annotations ?? PlanAnnotations()
    let updates = reply.annotations.desiredUpdates.packed
    if !reply.annotations.desiredUpdates.isEmpty, let counts = try? JSONValue(decoding: updates.bytes).object {
      diff?.annotate(with: counts)
    }
    reply.diff = diff.map { .object($0.json) } ?? nil
    reply.failedGroups = plan.evaluation.failedGroups
    reply.evaluations = plan.followUps.filter { $0.status != .canceled }.map {
      var next = $0
      next.jobModifyIndex = 0
      next.snapshotIndex = 0
      return next
    }
    core.respond(caller, &effects, with: reply)
  }
}

extension Pattern {
  /// The limit for all regular expressions of a job together, in units of `Pattern.size`, which measures the cost of
  /// compiling. An ordinary expression has a size of a few dozen.
  static let sizePerJobMax = 500_000
  /// The limit is lower for a volume, whose expressions are compiled on the event loop.
  static let sizePerVolumeMax = 2000

  /// Why the regular expressions of one `owner`, such as "a job", are invalid; the valid ones are left out.
  static func errors(in texts: [String], of owner: String, sizeMax: Int) -> [String: String] {
    var errors: [String: String] = [:]
    var sizeLeft = sizeMax
    for text in texts {
      // A long pattern is costly to parse and to keep, even if it compiles to almost nothing.
      sizeLeft -= 4 * max(0, text.utf8.count - 64)
      if sizeLeft >= 0 {
        do throws(PatternError) { sizeLeft -= try Pattern(text, memoryMax: min(8 << 20, 24 * sizeMax)).size } catch {
          // The pattern may have been rejected as too large after much work, so a failure is charged too.
          sizeLeft -= sizeMax / 8
          errors[text] = "\(error)"
          continue
        }
      }
      if sizeLeft < 0 { errors[text] = "the regular expressions of \(owner) are limited to \(sizeMax) instructions" }
    }
    return errors
  }
}
