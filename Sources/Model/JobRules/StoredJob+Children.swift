import Base
import JSON
import MessagePack

/// What a client sends to start a child of a parameterized job.
public struct DispatchRequest: Sendable {
  /// Base64-encoded.
  public var payload = ""
  public var meta: [String: String] = [:]
  public var prefix = ""
  /// 0 means the parent's priority.
  public var priority: Int64 = 0
  /// A child with the same token is not started again.
  public var idempotencyToken = ""

  /// Before it is compressed.
  static let payloadBytesMax = 16_384
  static let nameBytesMax = 1024

  public init() {}

  /// The body of `/v1/job/:id/dispatch`.
  public init(_ body: JSONObject, idempotencyToken: String = "") {
    payload = body.text("Payload")
    for member in body.object("Meta")?.members ?? [] { meta[member.name] = member.value.string ?? "" }
    prefix = body.text("IdPrefixTemplate")
    priority = body.integer("Priority")
    self.idempotencyToken = idempotencyToken
  }

  fileprivate var payloadBytes: Int {
    let characters = payload.utf8.count - payload.utf8.reversed().prefix { $0 == 0x3D }.count
    return characters * 3 / 4
  }
}

extension StoredJob {
  /// The child of a periodic job for the launch at this second. Two launches within one second are the same child.
  public func launched(at unixSeconds: Int64, now: WallTime) -> JSONObject {
    var child = child(named: "periodic-\(unixSeconds)", now: now)
    child.put("Periodic", nil)
    return child
  }

  /// The child of a parameterized job for a dispatch request.
  public func dispatched(
    _ request: DispatchRequest, now: WallTime, using random: inout RandomSource
  ) throws(JobRejection) -> JSONObject {
    let id = job.text("ID").quoted
    guard let rules = job.object("ParameterizedJob"), !job.flag("Dispatched") else {
      throw JobRejection("Specified job \(id) is not a parameterized job")
    }
    if job.flag("Stop") { throw JobRejection("Specified job \(id) is stopped") }
    try check(request, by: rules)

    var name = "dispatch-"
    if !request.prefix.isEmpty { name += request.prefix + "-" }
    name += "\(now.unixSeconds)-\(random.uuid().prefix(8))"
    var child = child(named: name, now: now)
    child.put("Dispatched", true)
    child.put("DispatchIdempotencyToken", .string(request.idempotencyToken))
    if !request.payload.isEmpty {
      guard let plain = try? Base64.decode(request.payload) else { throw JobRejection("Payload is not valid base64") }
      let stored = Snappy.wrap(plain)
      child.put("Payload", .string(Base64.encode(stored.bytes)))
    }
    if request.priority != 0 { child.put("Priority", .integer(request.priority)) }
    var meta = child.object("Meta") ?? JSONObject()
    meta.members.removeAll { request.meta[$0.name] != nil }
    meta.members += request.meta.map { JSONObject.Member(name: $0.key, value: .string($0.value)) }
    child.put("Meta", meta.members.isEmpty ? nil : .object(meta.sorted))
    return child
  }

  private func check(_ request: DispatchRequest, by rules: JSONObject) throws(JobRejection) {
    switch rules.text("Payload") {
    case "required" where request.payload.isEmpty:
      throw JobRejection("Payload is not provided but required by parameterized job")
    case "forbidden" where !request.payload.isEmpty:
      throw JobRejection("Payload provided but forbidden by parameterized job")
    default: break
    }
    let size = request.payloadBytes
    let largest = DispatchRequest.payloadBytesMax
    if size > largest { throw JobRejection("Payload exceeds maximum size; \(size) > \(largest)") }
    for (name, text) in [("IdPrefixTemplate", request.prefix), ("idempotency token", request.idempotencyToken)]
    where text.utf8.count > DispatchRequest.nameBytesMax {
      throw JobRejection("The \(name) is longer than \(DispatchRequest.nameBytesMax) bytes", status: 400)
    }
    if request.prefix.utf8.contains(0) { throw JobRejection("IdPrefixTemplate contains a null character", status: 400) }
    let required = Set(rules.texts("MetaRequired"))
    let given = Set(request.meta.keys)
    let unpermitted = given.subtracting(required).subtracting(rules.texts("MetaOptional")).sorted()
    if !unpermitted.isEmpty {
      throw JobRejection("Dispatch request included unpermitted metadata keys: [\(unpermitted.joined(separator: " "))]")
    }
    let missing = required.subtracting(given).sorted()
    if !missing.isEmpty {
      throw JobRejection("Dispatch did not provide required meta keys: [\(missing.joined(separator: " "))]")
    }
  }

  private func child(named name: String, now: WallTime) -> JSONObject {
    var child = fresh
    let parent = job.text("ID")
    child.put("ID", .string("\(parent)/\(name)"))
    child.put("Name", .string("\(parent)/\(name)"))
    child.put("ParentID", .string(parent))
    child.put("SubmitTime", .integer(now.unixNanoseconds))
    return child
  }

  /// A copy with the per-registration fields reset.
  var fresh: JSONObject {
    var copy = job
    for name in ["CreateIndex", "JobModifyIndex", "ModifyIndex", "SubmitTime", "Version"] { copy.put(name, 0) }
    for name in ["Status", "StatusDescription"] { copy.put(name, "") }
    copy.put("Stable", false)
    copy.put("VersionTag", nil)
    return copy
  }
}
