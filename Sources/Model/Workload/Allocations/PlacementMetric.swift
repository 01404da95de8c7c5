import Base
import Wire

/// The result of a placement search: `AllocMetric`, which the CLI prints verbatim.
public struct PlacementMetric: Hashable, Sendable, DecodedRecord {
  /// The scores of one node.
  public struct NodeScore: Hashable, Sendable {
    public var node: RecordID<NodeProfile>?
    /// `binpack`, `job-anti-affinity`, ...
    public var scores: NameMap<Double> = [:]
    /// The mean of the applicable scores.
    public var final = 0.0

    public init(node: RecordID<NodeProfile>) { self.node = node }
  }

  public var nodesEvaluated = 0
  public var nodesFiltered = 0
  public var nodesInPool = 0
  public var nodePool = ""
  /// By datacenter.
  public var nodesAvailable: NameMap<Int> = [:]
  /// By node class.
  public var classFiltered: NameMap<Int> = [:]
  /// By the reason that the node was filtered out.
  public var constraintFiltered: NameMap<Int> = [:]
  public var nodesExhausted = 0
  public var classExhausted: NameMap<Int> = [:]
  public var dimensionExhausted: NameMap<Int> = [:]
  /// The total resources of the failed placements, by task.
  public var resourcesExhausted: NameMap<ExhaustedResources> = [:]
  /// The best nodes, best first.
  public var scores: [NodeScore] = []
  public var duration = Interval.zero
  /// Further allocations that failed in the same way.
  public var coalescedFailures = 0
  /// nomadd only: why placement failed, in one sentence. Nomad ignores it.
  public var reason = ""

  /// The maximum number of nodes in `scores`.
  public static let maximumScores = 5

  public init() {}

  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "NodesEvaluated": nodesEvaluated = try value.readInt()
      case "NodesFiltered": nodesFiltered = try value.readInt()
      case "NodesInPool": nodesInPool = try value.readInt()
      case "NodePool": nodePool = try value.readString()
      case "NodesAvailable": nodesAvailable = try value.readCounts()
      case "ClassFiltered": classFiltered = try value.readCounts()
      case "ConstraintFiltered": constraintFiltered = try value.readCounts()
      case "NodesExhausted": nodesExhausted = try value.readInt()
      case "ClassExhausted": classExhausted = try value.readCounts()
      case "DimensionExhausted": dimensionExhausted = try value.readCounts()
      case "ResourcesExhausted":
        resourcesExhausted = try value.readNamed { reader throws(WireError) in try ExhaustedResources(&reader) }
      case "ScoreMetaData":
        scores = try value.readList { reader throws(WireError) in try NodeScore(&reader) }
      case "AllocationTime": duration = try value.readInterval()
      case "CoalescedFailures": coalescedFailures = try value.readInt()
      case "Reason": reason = try value.readString()
      default: try value.skip()
      }
    }
  }

  /// Writes every field, as Nomad servers do.
  func pack(into out: inout [UInt8]) {
    out.packMapHeader(reason.isEmpty ? 16 : 17)
    out.pack("AllocationTime")
    out.pack(duration)
    out.pack("ClassExhausted")
    out.pack(counts: classExhausted)
    out.pack("ClassFiltered")
    out.pack(counts: classFiltered)
    out.pack("CoalescedFailures")
    out.pack(signed: Int64(coalescedFailures))
    out.pack("ConstraintFiltered")
    out.pack(counts: constraintFiltered)
    out.pack("DimensionExhausted")
    out.pack(counts: dimensionExhausted)
    out.pack("NodePool")
    out.pack(nodePool)
    out.pack("NodesAvailable")
    out.pack(counts: nodesAvailable)
    out.pack("NodesEvaluated")
    out.pack(signed: Int64(nodesEvaluated))
    out.pack("NodesExhausted")
    out.pack(signed: Int64(nodesExhausted))
    out.pack("NodesFiltered")
    out.pack(signed: Int64(nodesFiltered))
    out.pack("NodesInPool")
    out.pack(signed: Int64(nodesInPool))
    out.pack("QuotaExhausted")
    out.packNil()
    if !reason.isEmpty {
      out.pack("Reason")
      out.pack(reason)
    }
    out.pack("ResourcesExhausted")
    packResources(into: &out)
    out.pack("ScoreMetaData")
    packScores(into: &out)
    out.pack("Scores")
    out.packNil()
  }

  private func packResources(into out: inout [UInt8]) {
    guard !resourcesExhausted.isEmpty else { return out.packNil() }
    out.packMapHeader(resourcesExhausted.count)
    for (task, resources) in resourcesExhausted {
      out.pack(task)
      resources.pack(into: &out)
    }
  }

  private func packScores(into out: inout [UInt8]) {
    guard !scores.isEmpty else { return out.packNil() }
    out.packArrayHeader(scores.count)
    for score in scores { score.pack(into: &out) }
  }
}

extension PlacementMetric.NodeScore {
  init(_ reader: inout MessagePackReader) throws(WireError) {
    try reader.readFields { key, value throws(WireError) in
      switch key {
      case "NodeID": node = try value.readID()
      case "NormScore": final = try value.readDouble()
      case "Scores": scores = try value.readNamed { reader throws(WireError) in try reader.readDouble() }
      default: try value.skip()
      }
    }
  }

  func pack(into out: inout [UInt8]) {
    out.packMapHeader(3)
    out.pack("NodeID")
    if let node { out.pack(node) } else { out.pack("") }
    out.pack("NormScore")
    out.pack(final)
    out.pack("Scores")
    out.packMapHeader(scores.count)
    for (name, value) in scores {
      out.pack(name)
      out.pack(value)
    }
  }
}

extension MessagePackReader {
  mutating func readCounts() throws(WireError) -> NameMap<Int> {
    try readNamed { reader throws(WireError) in try reader.readInt() }
  }
}

extension [UInt8] {
  mutating func pack(counts: NameMap<Int>) {
    guard !counts.isEmpty else { return packNil() }
    packMapHeader(counts.count)
    for (name, count) in counts {
      pack(name)
      pack(signed: Int64(count))
    }
  }
}
