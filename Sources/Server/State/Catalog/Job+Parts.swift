import Base
import Wire
import Workload

extension Job {
  /// The fields of one of this job's groups or tasks.
  public func part(at place: Range<Int>) throws(WireError) -> FieldMap {
    let bytes = specification.fields.bytes
    guard place.upperBound <= bytes.count else { throw .malformed }
    return try FieldMap(bytes.bytes(place))
  }

  /// Nomad keeps these in a separate table, which can be derived from the jobs.
  func scalingPolicies() throws(WireError) -> [FieldMap] {
    var policies: [FieldMap] = []
    for group in specification.groups {
      let fields = try part(at: group.place)
      if fields.has("Scaling") { policies.append(try fields.map("Scaling")) }
      for task in group.tasks { policies += try part(at: task.place).maps("ScalingPolicies") }
    }
    for position in policies.indices {
      // Nomad cannot restore a snapshot with a policy that has no ID.
      guard try policies[position].text("ID").utf8.count == 36 else { throw .malformed }
      policies[position].set("CreateIndex", unsigned: createIndex)
      policies[position].set("ModifyIndex", unsigned: jobModifyIndex)
      if specification.isStopped { policies[position].set("Enabled", flag: false) }
    }
    return policies
  }
}
