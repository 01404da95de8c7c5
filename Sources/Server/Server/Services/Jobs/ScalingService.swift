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
  static func status(_ query: StateQuery) throws -> Reading {
    let (state, key) = (query.state, try query.jobKey())
    let index = max(state.index(ofJob: key), state.allocationsIndex, state.index(ofCatalog: .scalingEvents))
    return Reading(.job(key), index: index) { try Self(query: query).counts() }
  }

  /// A read of policies, which change with their jobs.
  static func policies(_ query: StateQuery, _ reply: @escaping @Sendable (Self) throws -> FieldMap) -> Reading {
    var index = max(1, query.state.index(ofTable: "jobs"))
    query.state.forEachJob { index = max(index, $0.jobModifyIndex) }
    return Reading(.jobs, index: index, isLong: query.state.hasMuchWork) { try reply(Self(query: query)) }
  }

  private func counts() throws -> FieldMap {
    let key = try query.jobKey()
    guard let job = query.state.job(key) else { return FieldMap("JobScaleStatus", map: nil) }
    let live = query.state.allocations(of: key).filter { !$0.isTerminal && $0.health?.isCanary != true }
    let events = try query.state.scalingEvents(of: key)
    var groups = FieldMap()
    for group in job.groups {
      let placed = live.filter { $0.groupName == group.name }
      var counts = FieldMap("Events", maps: events.has(group.name) ? try events.maps(group.name) : nil)
      counts.set("Desired", signed: Int64(group.count))
      counts.set("Placed", signed: Int64(placed.count))
      counts.set("Running", signed: Int64(placed.count { $0.clientStatus == .running }))
      counts.set("Healthy", signed: Int64(placed.count { $0.health?.isHealthy == true }))
      counts.set("Unhealthy", signed: Int64(placed.count { $0.health?.isHealthy == false }))
      groups.set(group.name, map: counts)
    }
    var status = FieldMap(texts: ["JobID": key.id, "Namespace": key.namespace])
    status.set("JobCreateIndex", unsigned: job.createIndex)
    status.set("JobModifyIndex", unsigned: job.modifyIndex)
    status.set("JobStopped", flag: job.isStopped)
    status.set("TaskGroups", map: groups)
    return FieldMap("JobScaleStatus", map: status)
  }

  func list() throws -> FieldMap {
    let (job, type) = (try query.fields.text("Job"), try query.fields.text("Type"))
    var stubs: [FieldMap] = []
    for policy in try policies(where: { isListed($0) && (job.isEmpty || $0.id == job) }) {
      guard try policy.text("Type").hasPrefix(type), try policy.text("ID").hasPrefix(query.options.prefix) else {
        continue
      }
      var stub = FieldMap()
      stub.adopt("ID", "Enabled", "Type", "Target", "CreateIndex", "ModifyIndex", from: policy)
      stubs.append(stub)
    }
    return FieldMap("Policies", maps: try Listing.entries.filter(stubs, query.options))
  }

  func policy() throws -> FieldMap {
    let id = try query.fields.text("ID")
    let readable = try policies {
      query.caller.may(RPCMethod.scalingGetPolicy.permission, on: .init(namespace: $0.namespace))
    }
    return FieldMap("Policy", map: try readable.first { try $0.text("ID") == id })
  }

  /// Whether a list includes the policies of this job.
  func isListed(_ job: JobKey) -> Bool {
    query.covers(job.namespace)
      && query.caller.may(RPCMethod.scalingListPolicies.permission, on: .init(namespace: job.namespace))
  }

  func policies(where isWanted: (JobKey) -> Bool) throws -> [FieldMap] {
    var jobs: [Job] = []
    query.state.forEachJob { if isWanted($0.key) { jobs.append($0) } }
    return try jobs.flatMap(\.scalingPolicies).map { try FieldMap(json: $0.tree) }
  }
}

extension FieldMap {
  init(json: JSONObject) throws(WireError) {
    var bytes: [UInt8] = []
    json.packJob(into: &bytes)
    try self.init(bytes.bytes)
  }
}
