/// A cache of the job fields that list queries and most Raft log entries read. Looking a field up in the job's JSON
/// tree costs about as much as encoding it, so the lookup is done once per job version.
final class JobHeader: Sendable {
  let name: String
  let datacenters: [String]
  let nodePool: String
  let parentID: String
  let priority: Int
  let isStopped: Bool
  let isPeriodic: Bool
  let isParameterized: Bool
  let isDispatched: Bool
  let schedules: [GroupSchedule]

  init(_ definition: JobDefinition) {
    name = definition.name
    datacenters = definition.datacenters
    nodePool = definition.nodePool
    parentID = definition.parentID
    priority = definition.priority
    isStopped = definition.isStopped
    isPeriodic = definition.has(\.periodic)
    isParameterized = definition.has(\.parameterized)
    isDispatched = definition.isDispatched
    schedules = definition.groups.compactMap(\.schedule)
  }
}

extension Job {
  /// The name that is shown; by default the ID.
  public var name: String { specification.header.name }
  /// Where the job may run. `*` matches any string.
  public var datacenters: [String] { specification.header.datacenters }
  /// Empty in a job from before node pools.
  public var nodePool: String { specification.header.nodePool }
  /// The ID of the periodic or parameterized job that has launched this job; empty for none.
  public var parentID: String { specification.header.parentID }
  /// Jobs with a higher priority are placed first.
  public var priority: Int { specification.header.priority }
  /// Whether an operator has stopped the job.
  public var isStopped: Bool { specification.header.isStopped }
  /// Whether the job has a `periodic` block, enabled or not.
  public var isPeriodic: Bool { specification.header.isPeriodic }
  /// Whether the job has a `parameterized` block.
  public var isParameterized: Bool { specification.header.isParameterized }
  /// Whether the job is a child of a parameterized job.
  public var isDispatched: Bool { specification.header.isDispatched }
}
