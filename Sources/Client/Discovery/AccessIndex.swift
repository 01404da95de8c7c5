import Workload

/// The rows of the catalog that say who may reach whom.
public struct AccessIndex: Sendable {
  /// Whether the region separates its jobs.
  public private(set) var isClosed = false
  /// `NetworkPolicy.tenants`.
  public private(set) var tenants: Set<String> = []
  /// A job that is missing is closed, and has no privileges.
  public private(set) var jobs: [JobKey: JobAccess] = [:]
  /// By their IDs. Those without an address or a port are missing.
  public private(set) var allocations: [String: AllocationAddresses] = [:]
  /// Grows with each change.
  public private(set) var revision: UInt64 = 0

  public init() {}

  /// Follows a change of one shard. These rows never move to another.
  public mutating func replace(_ old: CatalogShard, with new: CatalogShard) {
    if old.policies != new.policies {
      isClosed = new.policies.contains(where: \.isClosed)
      tenants = Set(new.policies.flatMap(\.tenants))
      revision += 1
    }
    if old.jobs != new.jobs {
      for job in old.jobs { jobs[job.key] = nil }
      for job in new.jobs { jobs[job.key] = job }
      revision += 1
    }
    if old.allocations != new.allocations {
      for allocation in old.allocations { allocations[allocation.id] = nil }
      for allocation in new.allocations { allocations[allocation.id] = allocation }
      revision += 1
    }
  }
}
