import Base
import JSON
import JobSchema
import MessagePack
import Records

/// `Job.Dispatch`: starts a child of a parameterized job.
public struct DispatchRequest: Record, Sendable {
  /// The parent.
  public var jobID = ""
  /// The input for the child's `dispatch_payload`; empty for none.
  public var payload: [UInt8] = []
  /// Values for the keys of `meta_required` and `meta_optional`.
  public var meta: [String: String] = [:]
  /// Becomes part of the child's ID.
  public var prefix = ""
  /// 0 means the parent's priority.
  public var priority: Int64 = 0
  /// A child with the same token is not started again.
  public var idempotencyToken = ""

  /// The maximum payload size, before compression.
  static let payloadBytesMax = 16_384
  static let nameBytesMax = 1024

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("IdPrefixTemplate", &prefix)
    field("IdempotencyToken", &idempotencyToken, .sparse)
    field("JobID", &jobID)
    field("Meta", &meta)
    field("Payload", &payload)
    field("Priority", &priority)
  }
}

extension StoredJob {
  /// The child of a periodic job for the launch at this second. Two launches within one second are the same child.
  public func launched(at unixSeconds: Int64, now: WallTime) -> JobDefinition {
    var child = child(named: "periodic-\(unixSeconds)", now: now)
    child.periodic = nil
    return child
  }

  /// The run of a group with a schedule. It keeps the job's other settings.
  public func run(of group: String, at unixSeconds: Int64, now: WallTime) -> JobDefinition {
    var child: JobDefinition = child(named: "\(group)/periodic-\(unixSeconds)", now: now)
    child.typeName = "batch"
    child.tree["Release"] = nil
    child.groups = job.groups.filter { $0.name == group }.map { original in
      var group: JobGroup = original
      group.count = 1
      group.update = nil
      group.migrate = nil
      return group
    }
    return child
  }

  /// The child of a parameterized job for a dispatch request.
  public func dispatched(
    _ request: DispatchRequest, now: WallTime, using random: inout RandomSource
  ) throws(JobRejection) -> JobDefinition {
    let id = job.id.quoted
    guard let rules = job.parameterized, !job.isDispatched else {
      throw JobRejection("Specified job \(id) is not a parameterized job")
    }
    if job.isStopped { throw JobRejection("Specified job \(id) is stopped") }
    try check(request, by: rules)

    var name = "dispatch-"
    if !request.prefix.isEmpty { name += request.prefix + "-" }
    name += "\(now.unixSeconds)-\(random.uuid().prefix(8))"
    var child = child(named: name, now: now)
    child.isDispatched = true
    child.idempotencyToken = request.idempotencyToken
    if !request.payload.isEmpty {
      let stored = Snappy.wrap(request.payload)
      child.storedPayload = Base64.encode(stored.bytes)
    }
    if request.priority != 0 { child[json: \.priority] = .integer(request.priority) }
    var meta = child[json: \.meta].object ?? JSONObject()
    meta.members.removeAll { request.meta[$0.name] != nil }
    meta.members += request.meta.map { JSONObject.Member(name: $0.key, value: .string($0.value)) }
    child[json: \.meta] = meta.members.isEmpty ? .null : .object(meta.sorted)
    return child
  }

  private func check(_ request: DispatchRequest, by rules: ParameterizedBlock) throws(JobRejection) {
    switch rules.payload {
    case "required" where request.payload.isEmpty:
      throw JobRejection("Payload is not provided but required by parameterized job")
    case "forbidden" where !request.payload.isEmpty:
      throw JobRejection("Payload provided but forbidden by parameterized job")
    default: break
    }
    let size = request.payload.count
    let largest = DispatchRequest.payloadBytesMax
    if size > largest { throw JobRejection("Payload exceeds maximum size; \(size) > \(largest)") }
    for (name, text) in [("IdPrefixTemplate", request.prefix), ("idempotency token", request.idempotencyToken)]
    where text.utf8.count > DispatchRequest.nameBytesMax {
      throw JobRejection("The \(name) is longer than \(DispatchRequest.nameBytesMax) bytes", status: 400)
    }
    if request.prefix.utf8.contains(0) { throw JobRejection("IdPrefixTemplate contains a null character", status: 400) }
    let required = Set(rules.requiredMeta)
    let given = Set(request.meta.keys)
    let unpermitted = given.subtracting(required).subtracting(rules.optionalMeta).sorted()
    if !unpermitted.isEmpty {
      throw JobRejection("Dispatch request included unpermitted metadata keys: [\(unpermitted.joined(separator: " "))]")
    }
    let missing = required.subtracting(given).sorted()
    if !missing.isEmpty {
      throw JobRejection("Dispatch did not provide required meta keys: [\(missing.joined(separator: " "))]")
    }
  }

  private func child(named name: String, now: WallTime) -> JobDefinition {
    var child = withoutRegistrationState
    let id = "\(job.id)/\(name)"
    child.id = id
    child.name = id
    child.parentID = job.id
    child.submitTime = now.unixNanoseconds
    return child
  }

  /// A copy with the per-registration fields reset.
  var withoutRegistrationState: JobDefinition {
    var copy = job
    copy.createIndex = 0
    copy.jobModifyIndex = 0
    copy.modifyIndex = 0
    copy.submitTime = 0
    copy.version = 0
    copy.status = ""
    copy.statusDescription = ""
    copy.isStable = false
    copy.tag = nil
    return copy
  }
}
