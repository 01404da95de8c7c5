import Wire
import Workload

/// A record that was written or deleted, and from which the catalog that clients replicate is derived.
public enum CatalogChange: Hashable, Sendable {
  case node(NodeID)
  /// A service registration, or the health of its allocation.
  case instance(ScopedName)
  case job(JobKey)
  case allocation(AllocationID)
}
