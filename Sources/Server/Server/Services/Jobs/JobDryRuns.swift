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
  private struct DryRun {
    var nextLaunch: GoTime?
    var caller: CallerID

    var warnings: String
    /// The stored job's index; 0 for a new job.
    var jobModifyIndex: UInt64
  }

  private var dryRuns: [UInt64: DryRun] = [:]
  private var next: UInt64 = 1
  /// They share their threads with real plans.
  private static let countMax = 256

  var count: Int { dryRuns.count }
  var callers: [CallerID] { dryRuns.sorted { $0.key < $1.key }.map(\.value.caller) }

  mutating func begin(
    _ request: borrowing Request, _ snapshot: PlannerSnapshot, _ drafts: inout DraftQueue, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    guard count < Self.countMax else {
      throw JobRejection("\(count) job plans are in progress, which is the limit; try again", status: 429)
    }
    guard case .draft(let draft) = try drafts.draft(request, &core, &effects, { try $0.plan($1) }) else { return }
    var job = draft.job
    let stored = core.replica.state.job(job.key)
    if let stored, draft.isUnchanged {
      job = stored
    } else {
      job.createIndex = stored?.createIndex ?? core.replica.state.lastIndex &+ 1
    }
    dryRuns[next] = DryRun(
      nextLaunch: draft.nextLaunch, caller: request.caller, warnings: draft.warnings,
      jobModifyIndex: stored?.jobModifyIndex ?? 0)
    let evaluation = EvaluationCauses.evaluation(
      of: job, Trigger.jobRegister, at: core.now.wall, using: &effects.random)
    PlanningWork(
      task: .dryRun(next, evaluation, job, wantsDiff: draft.wantsDiff),
      snapshot: snapshot, now: core.now.wall, seed: effects.random.next()
    ).begin(&core)
    next += 1
  }

  mutating func finish(
    _ number: UInt64, _ plan: Plan, _ diff: JobDiff?, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard let dryRun = dryRuns.removeValue(forKey: number) else { return }
    var diff = diff
    var bytes: [UInt8] = []
    plan.evaluation.pack(into: &bytes)
    var reader = MessagePackReader(bytes.bytes)
    guard let evaluation = try? JSONObject(encodedJob: &reader) else {
      return core.fail(dryRun.caller, "the plan cannot be encoded", &effects)
    }
    let updates = evaluation["PlanAnnotations"]?["DesiredTGUpdates"]?.object
    if let updates { diff?.annotate(with: updates) }
    var created: [JSONValue] = []
    for var next in plan.followUps where next.status != .canceled {
      (next.jobModifyIndex, next.snapshotIndex) = (0, 0)
      var bytes: [UInt8] = []
      next.pack(into: &bytes)
      var reader = MessagePackReader(bytes.bytes)
      if let object = try? JSONObject(encodedJob: &reader) { created.append(.object(object)) }
    }
    let answer: JSONObject = [
      "Annotations": ["DesiredTGUpdates": updates.map { .object($0) } ?? nil, "PreemptedAllocs": nil],
      "CreatedEvals": created.isEmpty ? nil : .array(created),
      "Diff": diff.map { .object($0.json) } ?? nil,
      "FailedTGAllocs": evaluation["FailedTGAllocs"] ?? .null,
      "Index": .unsigned(dryRun.jobModifyIndex), "JobModifyIndex": .unsigned(dryRun.jobModifyIndex),
      "Warnings": .string(dryRun.warnings),
    ]
    core.respond(dryRun.caller, &effects) { out in
      // JSON has no time type, so it is added to the encoded map, whose header is a single byte.
      let header = out.count
      answer.packJob(into: &out)
      out[header] += 1
      out.pack("NextPeriodicLaunch")
      if let time = dryRun.nextLaunch { out.pack(time) } else { out.packNil() }
    }
  }
}

extension Pattern {
  /// In `size`, which is what compiling costs. An ordinary expression has a few dozen.
  private static let sizePerJobMax = 500_000

  /// Why the regular expressions of one job are invalid; the valid ones are left out.
  static func errors(in texts: [String]) -> [String: String] {
    var errors: [String: String] = [:]
    var room = sizePerJobMax
    for text in texts {
      if room >= 0 {
        do throws(PatternError) { room -= try Pattern(text).size } catch {
          // It may have failed for its size, after much work.
          room -= sizePerJobMax / 8
          errors[text] = "\(error)"
          continue
        }
      }
      if room < 0 { errors[text] = "the regular expressions of a job are limited to \(sizePerJobMax) instructions" }
    }
    return errors
  }
}
