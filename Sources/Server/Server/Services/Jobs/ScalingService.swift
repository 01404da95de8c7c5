import ACL
import Base
import JSON
import State
import Wire
import Workload

/// Read endpoints for autoscalers. Policies have no table of their own: listing them visits every job of the
/// namespace.
struct ScalingService {
  let query: StateQuery

  /// `Job.ScaleStatus`.
  static func status(_ query: StateQuery) throws -> PreparedRead {
    let state = query.state
    let key = try query.jobKey()
    let index = max(state.index(ofJob: key), state.allocationsIndex, state.index(ofCatalog: .scalingEvents))
    return PreparedRead(.job(key), index: index, isLong: query.isAboutLargeJob) { try Self(query: query).counts() }
  }

  /// Prepares a read of scaling policies. It blocks on the jobs table, because policies are stored in their jobs.
  static func policies(_ query: StateQuery, _ reply: @escaping @Sendable (Self) throws -> EncodedFields) -> PreparedRead
  {
    let newest = query.state.jobsByModifyIndex(in: "*").last?.modifyIndex ?? 0
    let index = max(1, query.state.index(ofTable: "jobs"), newest)
    return PreparedRead(.jobs, index: index, isLong: query.state.isSlowToScan) { try reply(Self(query: query)) }
  }

  private func counts() throws -> EncodedFields {
    let key = try query.jobKey()
    guard let job = query.state.job(key) else { return EncodedFields(reply: .jobScaleStatus, Untyped()) }
    let live = query.state.allocations(of: key).filter { !$0.isTerminal && $0.health?.isCanary != true }
    let liveByGroup = Dictionary(grouping: live) { $0.groupName }
    let events = query.state.scalingEvents(of: key)
    let groups = job.groups.map { group in
      let placed = liveByGroup[group.name] ?? []
      let counts = EncodedFields { field in
        field.derived("Desired", group.count)
        field.derived("Events", events[group.name])
        field.derived("Healthy", placed.count { $0.health?.isHealthy == true })
        field.derived("Placed", placed.count)
        field.derived("Running", placed.count { $0.clientStatus == .running })
        field.derived("Unhealthy", placed.count { $0.health?.isHealthy == false })
      }
      return (name: group.name, value: counts)
    }
    let status = EncodedFields { field in
      field.derived("JobCreateIndex", job.createIndex)
      field.derived("JobID", key.id)
      field.derived("JobModifyIndex", job.modifyIndex)
      field.derived("JobStopped", job.isStopped)
      field.derived("Namespace", key.namespace)
      field.derived("TaskGroups", NameMap(groups), .neverNil)
    }
    return EncodedFields(reply: .jobScaleStatus, status)
  }

  func list() throws -> EncodedFields {
    let request: ScalingPolicyListRequest = try query.decoded()
    let job = request.jobID
    let type = request.type
    let stubs = try policies { isListed($0) && (job.isEmpty || $0.id == job) }
      .map { try ScalingPolicyStub(json: $0.tree) }
      .filter { $0.type.hasPrefix(type) && $0.id.hasPrefix(query.options.prefix) }
    return EncodedFields(reply: .policies, try Listing.scalingPolicies.filter(stubs, query.options), .neverNil)
  }

  func policy() throws -> EncodedFields {
    let id = try query.field(.id)
    let readable = query.state.jobs(withScalingPolicy: id).filter {
      query.caller.may(RPCMethod.scalingGetPolicy.permission, on: .init(namespace: $0.key.namespace))
    }.flatMap(\.scalingPolicies)
    return EncodedFields(reply: .policy, readable.first { $0.id == id }.map { JSONValue.object($0.tree.sorted) })
  }

  /// Whether a list includes the policies of this job.
  func isListed(_ job: JobKey) -> Bool {
    query.covers(job.namespace)
      && query.caller.may(RPCMethod.scalingListPolicies.permission, on: .init(namespace: job.namespace))
  }

  func policies(where isWanted: (JobKey) -> Bool) -> [ScalingBlock] {
    query.state.jobsWithScalingPolicies.filter { isWanted($0.key) }.flatMap(\.scalingPolicies)
  }
}

/// What lists show of a scaling policy.
struct ScalingPolicyStub: Record {
  var id = ""
  var isEnabled = false
  var type = ""
  var target: NameMap<String> = [:]
  var indexes = RecordIndexes()

  mutating func declare(_ field: inout Fields) {
    field("Enabled", &isEnabled)
    field("ID", &id)
    field.embed(&indexes)
    field("Target", &target)
    field("Type", &type)
  }
}
