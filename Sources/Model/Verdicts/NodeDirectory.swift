import Wire
import Workload

/// The nodes that the caller may see, for the verdicts on jobs whose cause lies in a node.
final class NodeDirectory {
  typealias Holder = (node: NodeTally, volumeID: String)

  private let nodes: [NodeTally]
  private let positions: [RecordID<NodeProfile>: Int]

  /// Decoded only if a job with a volume cannot be placed.
  private lazy var volumes: [String: [Holder]] = nodes.reduce(into: [:]) { found, node in
    for (name, volume) in node.node.offeredVolumes { found[name, default: []].append((node, volume.id)) }
  }

  /// `positions` are those in `nodes`.
  init(_ nodes: [NodeTally], positions: [RecordID<NodeProfile>: Int]) {
    self.nodes = nodes
    self.positions = positions
  }

  subscript(id: RecordID<NodeProfile>?) -> NodeTally? { id.flatMap { positions[$0] }.map { nodes[$0] } }

  /// The nodes that offer a host volume of this name. The ID of a static volume is empty.
  func holders(ofVolume name: String) -> [Holder] { volumes[name] ?? [] }
}
