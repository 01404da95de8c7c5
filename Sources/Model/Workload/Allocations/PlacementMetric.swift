import Base
import Wire

/// The result of a placement search: `AllocMetric`, which the CLI prints verbatim.
public struct PlacementMetric: Record, Hashable, Sendable {
  /// The scores of one node.
  public struct NodeScore: Record, Hashable, Sendable {
    /// The node that was scored.
    public var node: RecordID<NodeProfile>?
    /// `binpack`, `job-anti-affinity`, ...
    public var scores: NameMap<Double> = [:]
    /// The mean of the applicable scores.
    public var final = 0.0

    public init(node: RecordID<NodeProfile>) { self.node = node }
    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("NodeID", &node)
      field("NormScore", &final)
      field("Scores", &scores, .neverNil)
    }
  }

  /// How many nodes the search looked at.
  public var nodesEvaluated = 0
  /// Nodes that were ruled out by a constraint or another requirement.
  public var nodesFiltered = 0
  /// Nodes in the job's pool.
  public var nodesInPool = 0
  /// The pool whose nodes were searched.
  public var nodePool = ""
  /// By datacenter.
  public var nodesAvailable: NameMap<Int> = [:]
  /// By node class.
  public var classFiltered: NameMap<Int> = [:]
  /// By the reason that the node was filtered out.
  public var constraintFiltered: NameMap<Int> = [:]
  /// Nodes that were feasible but lacked resources.
  public var nodesExhausted = 0
  /// The exhausted nodes, by node class.
  public var classExhausted: NameMap<Int> = [:]
  /// The exhausted nodes, by what ran out, such as `memory`.
  public var dimensionExhausted: NameMap<Int> = [:]
  /// The total resources of the failed placements, by task.
  public var resourcesExhausted: NameMap<LegacyResources> = [:]
  /// The best nodes, best first.
  public var scores: [NodeScore] = []
  /// How long the search took.
  public var duration = Interval.zero
  /// Further allocations that failed in the same way.
  public var coalescedFailures = 0
  /// nomadd only: why placement failed, in one sentence. Nomad ignores it.
  public var reason = ""
  /// nomadd only, for diagnostics: `reason` without its counts.
  public var cause = ""
  /// nomadd only, for diagnostics: the name of a node that would fit but takes no work; empty for none.
  public var unavailableNode = ""
  /// nomadd only, for diagnostics: the leader withholds a volume, and places the allocations when it has changed it.
  public var awaitsVolume: Bool = false

  /// The maximum number of nodes in `scores`.
  public static let scoresMax = 5

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AllocationTime", &duration)
    field("AwaitsVolume", &awaitsVolume, [.sparse, .hidden])
    field("Cause", &cause, [.sparse, .hidden])
    field("ClassExhausted", &classExhausted)
    field("ClassFiltered", &classFiltered)
    field("CoalescedFailures", &coalescedFailures)
    field("ConstraintFiltered", &constraintFiltered)
    field("DimensionExhausted", &dimensionExhausted)
    field("NodePool", &nodePool)
    field("NodesAvailable", &nodesAvailable, .neverNil)
    field("NodesEvaluated", &nodesEvaluated)
    field("NodesExhausted", &nodesExhausted)
    field("NodesFiltered", &nodesFiltered)
    field("NodesInPool", &nodesInPool)
    field.derived("QuotaExhausted", [String]())
    field("Reason", &reason, .omitEmpty)
    field("ResourcesExhausted", &resourcesExhausted)
    field("ScoreMetaData", &scores)
    field.derived("Scores", NameMap<Double>())
    field("UnavailableNode", &unavailableNode, [.sparse, .hidden])
  }
}
