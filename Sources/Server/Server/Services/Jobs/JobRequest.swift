import Base
import JSON
import JobRules
import State
import Wire
import Workload

/// The body of a request that writes a job. The methods share it, because they share the drafter; each reads its own
/// fields.
struct JobRequest {
  /// The stored job that it is about.
  private(set) var key = JobKey(id: "")
  private(set) var evaluationPriority: Int64 = 0

  // Register, Plan and Validate.
  /// As it was posted: admission reports what is wrong with it.
  private(set) var job: JSONObject?
  private(set) var submission: JSONObject?
  private(set) var overridesPolicies = false
  private(set) var enforcesIndex = false
  private(set) var modifyIndex: UInt64 = 0
  private(set) var preservesCounts = false
  private(set) var preservesResources = false
  private(set) var wantsDiff = false

  // Revert and Stable.
  private(set) var version: UInt64?
  private(set) var priorVersion: UInt64?
  private(set) var isStable = false

  // Deregister and Evaluate.
  private(set) var purges = false
  private(set) var skipsShutdownDelay = false
  private(set) var forcesReschedule = false

  // Scale and Dispatch.
  /// The whole request, for `ScalingRequest` and `DispatchRequest`.
  private(set) var action = JSONObject()
  private(set) var idempotencyToken = ""

  init(_ body: RawSpan) throws(JobRejection) {
    var (namespace, id, lacksPriority) = ("", "", false)
    var (job, submission) = (Encoded<Untyped>(), Encoded<Untyped>())
    var reader = MessagePackReader(body)
    do throws(WireError) {
      try Fields.read(&reader) { field in
        field("Diff", &wantsDiff)
        field("EnforceIndex", &enforcesIndex)
        field("EnforcePriorVersion", &priorVersion)
        field.group("EvalOptions") { $0("ForceReschedule", &forcesReschedule) }
        field("EvalPriority", &evaluationPriority)
        field("IdempotencyToken", &idempotencyToken)
        field("Job", &job)
        field("JobID", &id)
        field("JobModifyIndex", &modifyIndex)
        field("JobVersion", &version)
        field("LacksPriority", &lacksPriority)
        field("Namespace", &namespace)
        field("NoShutdownDelay", &skipsShutdownDelay)
        field("PolicyOverride", &overridesPolicies)
        field("PreserveCounts", &preservesCounts)
        field("PreserveResources", &preservesResources)
        field("Purge", &purges)
        field("Stable", &isStable)
        field("Submission", &submission)
      }
      if !job.isEmptyValue { self.job = try Self.tree(job.bytes.bytes) } else { action = try Self.tree(body) }
      if !submission.isEmptyValue { self.submission = try Self.tree(submission.bytes.bytes) }
    } catch {
      throw JobRejection("msgpack decode error: \(error)")
    }
    key = JobKey(namespace: namespace.isEmpty ? "default" : namespace, id: id)
    // The agent that received the request does not know this region's `job_default_priority`.
    if lacksPriority { self.job?["Priority"] = 0 }
  }

  private static func tree(_ map: RawSpan) throws(WireError) -> JSONObject {
    var reader = MessagePackReader(map)
    return try JSONObject(encodedJob: &reader)
  }

  /// What a draft for this request depends on.
  func subjects(in state: StateStore) -> [PendingWrites.Subject] {
    guard let job else {
      let pools = version == nil ? [] : state.versions(of: key).map(\.nodePool)
      return [.job(key), .namespace(key.namespace)] + pools.map { .nodePool($0) }
    }
    func name(_ field: String) -> String {
      let text = job.member(ignoringCase: field)?.string ?? ""
      return text.isEmpty ? "default" : text
    }
    let namespace = name("Namespace")
    return [.job(JobKey(namespace: namespace, id: name("ID"))), .namespace(namespace), .nodePool(name("NodePool"))]
  }
}
