import Base
import JSON
import JobSchema
import Records

extension StoredJob {
  /// The job that a revert registers: a copy of an earlier version. The caller looks it up and passes `nil` if it is
  /// not stored. `wanted` is the version that the client expects to be current.
  public func reverted(to number: UInt64, _ version: JobDefinition?, enforcing wanted: UInt64?) throws(JobRejection)
    -> JobDefinition
  {
    let current = job.version
    if let wanted, wanted != current {
      throw JobRejection("Current job has version \(current); enforcing version \(wanted)")
    }
    if number == current { throw JobRejection("can't revert to current version") }
    guard let version else {
      throw JobRejection(
        "job \(job.id.quoted) in namespace \(job.namespace.quoted) at version \(number) not found")
    }
    return StoredJob(version).withoutRegistrationState
  }

  /// Changes a group's count. The result is registered like any job.
  public func scaled(group name: String, to count: Int64) throws(JobRejection) -> JobDefinition {
    func refusal(_ text: String) -> JobRejection { JobRejection(text, status: 400) }
    guard let group = job.groups.first(where: { $0.name == name }) else {
      throw refusal("task group \(name.quoted) specified for scaling does not exist in job")
    }
    let type = job.typeName
    if ["system", "sysbatch"].contains(type), !(0...1).contains(count) {
      throw refusal("jobs of type \(type.quoted) can only be scaled between 0 and 1")
    }
    if let policy = group.scaling {
      let least = policy.least
      let most = policy.most
      if count < least { throw refusal("group count was less than scaling policy minimum: \(count) < \(least)") }
      if count > most { throw refusal("group count was greater than scaling policy maximum: \(count) > \(most)") }
    }
    var scaled = job
    scaled.changeEach(\.groups) { if $0.name == name { $0[json: \.count] = .integer(count) } }
    return scaled
  }
}

/// `Job.Scale`: changes a group's count, or only records a message, as autoscalers do.
public struct ScalingRequest: Record, Sendable {
  public var jobID = ""
  /// The `Job` and its `Group`.
  public var target: NameMap<String> = [:]
  /// If nil, only the message is recorded.
  public var count: Int64?
  /// Free text for the scaling event.
  public var message = ""
  /// The message reports a failure.
  public var isError = false
  /// Anything that the caller wants recorded.
  public var meta: JSONValue = nil
  /// Whether the job must have `modifyIndex`. nomadd enforces any index above 0 regardless of this flag.
  public var enforcesIndex = false
  /// The `JobModifyIndex` that the job must have; 0 for any.
  public var modifyIndex: UInt64 = 0
  /// For Nomad Enterprise.
  public var overridesPolicies = false
  /// nomadd only: the `JobRisk.name` of each loss that the caller accepts.
  public var consent: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Count", &count)
    field("EnforceIndex", &enforcesIndex)
    field("Error", &isError)
    field("JobID", &jobID)
    field("JobModifyIndex", &modifyIndex)
    field("Lose", &consent, .sparse)
    field("Message", &message)
    field("Meta", &meta)
    field("PolicyOverride", &overridesPolicies)
    field("Target", &target)
  }

  /// The group's name.
  public var group: String { target["Group"] ?? "" }

  /// Throws unless this is a valid request for the job `id`.
  public func check(job id: String) throws(JobRejection) {
    func refusal(_ text: String) -> JobRejection { JobRejection(text, status: 400) }
    guard ["", id].contains(target["Job"] ?? "") else { throw refusal("job ID in payload did not match URL") }
    if group.isEmpty { throw refusal("missing task group name for scaling action") }
    guard meta.isNull || meta.object != nil else { throw refusal("the Meta of a scaling action must be an object") }
    guard let count else { return }
    if count < 0 { throw refusal("scaling action count can't be negative") }
    if isError { throw refusal("scaling action should not contain count if error is true") }
  }

  /// The scaling event to store; the state fills in `CreateIndex`.
  public func event(previousCount: Int64, evaluation: String?, now: WallTime) -> JSONObject {
    [
      "Count": count.map { .integer($0) } ?? nil, "CreateIndex": 0, "Error": .bool(isError),
      "EvalID": evaluation.map { .string($0) } ?? nil, "Message": .string(message), "Meta": meta.withFloats,
      "PreviousCount": .integer(previousCount), "Time": .integer(now.unixNanoseconds),
    ]
  }
}
