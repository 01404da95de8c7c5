import Base
import JSON
import JobRules
import Region
import Scheduler
import State
import Wire
import Workload

/// Stability marks, forced launches, scaling events and version diffs.
extension JobService {
  static func markStable(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    let caller = request.caller
    let sender = request.from
    guard let request = try decodeUnlessDeferred(request, as: JobVersionRequest.self, &core, &effects) else { return }
    let key = request.key
    let version = request.body.version
    guard core.replica.state.versions(of: key).contains(where: { $0.version == version }) else {
      throw JobRejection("job \(key.id.quoted) in namespace \(key.namespace.quoted) at version \(version) not found")
    }
    try sender.requireMarking(version, of: key, asStable: request.body.isStable, in: core.replica.state)
    // Nomad makes the marked version the current one, so the servers would disagree about the job.
    if version != core.replica.state.job(key)?.version, !core.nomadServers.isEmpty {
      throw JobRejection("only the current version can be marked while the region has Nomad servers", status: 400)
    }
    let message = JobStability(key, version: version, isStable: request.body.isStable)
    core.propose([MessageType.jobStability.rawValue] + message.packed, .writeMeta, caller, &effects)
    core.recordChange(to: [.job(key)])
  }

  /// Records a scaling request. `caller` is nil if the job registration sends the reply.
  static func record(
    _ request: ScalingRequest, of job: Job, evaluation: EvaluationID?, for caller: CallerID?, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws(JobRejection) {
    guard let group = job.specification.group(request.group) else {
      throw JobRejection("task group \(request.group.quoted) specified for scaling does not exist in job", status: 400)
    }
    let event = request.event(
      previousCount: Int64(group.count), evaluation: evaluation?.description, now: core.now.wall)
    var message = ScalingEventChange()
    message.job = job.key
    message.group = group.name
    do throws(WireError) { message.event = try ScalingEvent(json: event) } catch {
      throw JobRejection("the Meta of a scaling action cannot be stored: \(error)", status: 400)
    }
    let answer = JobRegistrationReply(nil, jobModifyIndex: job.jobModifyIndex)
    let entry = [MessageType.scalingEvent.rawValue] + message.packed
    if let caller {
      core.propose(entry, .reply(answer), caller, &effects)
    } else {
      core.proposeInternal(entry, &effects)
    }
  }

  /// Compares each version with the one before it, or with the one that the request names. Nil if not requested.
  static func differences(_ query: StateQuery) throws -> [Encoded<JSONValue>]? {
    let versions = query.state.versions(of: try query.jobKey())
    let request: JobVersionsRequest = try query.decoded()
    guard request.wantsDiffs, !versions.isEmpty else { return nil }
    var bases = Array(versions.dropFirst())
    let tag = request.baseTag
    if !tag.isEmpty {
      guard let base = versions.first(where: { $0.tagName == tag }) else {
        throw RequestError.refused("tag \(tag.quoted) not found")
      }
      bases = versions.map { _ in base }
    } else if let number = request.baseVersion {
      guard let base = versions.first(where: { $0.version == number }) else {
        throw RequestError.refused("version \(number) not found")
      }
      bases = versions.map { _ in base }
    }
    if bases.isEmpty { return nil }
    let diffBytesMax = query.configuration.diffBytesMax
    var bytes = 0
    return try zip(bases, versions).map { base, version in
      // Each diff is encoded at once, because its tree takes many times as much memory.
      let diff = Encoded(JSONValue.object(JobDiff(from: base.definition, to: version.definition).json))
      bytes += diff.bytes.count
      guard bytes <= diffBytesMax else {
        throw RequestError.invalid("the diffs exceed \(diffBytesMax >> 20) MiB; ask for the versions without diffs")
      }
      return diff
    }
  }
}
