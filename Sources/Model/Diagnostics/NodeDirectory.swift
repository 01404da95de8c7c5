import Wire
import Workload

/// The nodes that the caller may see, for the diagnostics on jobs whose cause lies in a node.
final class NodeDirectory {
  typealias Holder = (node: NodeObservations, volumeID: String)

  private let nodes: [NodeObservations]
  private let positions: [RecordID<NodeProfile>: Int]
  /// The records of the dynamic volumes, by their IDs.
  let records: [String: HostVolume]

  /// The nodes that offer each host volume, by its name. Lazy, because few diagnostics need it.
  private lazy var volumes: [String: [Holder]] = nodes.reduce(into: [:]) { found, node in
    for (name, volume) in node.node.offeredVolumes { found[name, default: []].append((node, volume.id)) }
  }

  /// The most of each resource that any node offers; nil without nodes.
  private(set) lazy var largest: (cpu: Int64, memoryMB: Int64)? = nodes.map(\.row.total.cpu).max().map { cpu in
    (cpu, nodes.map(\.row.total.memoryMB).max() ?? 0)
  }

  /// Of the nodes that take work, the one with the most free memory.
  private(set) lazy var emptiest: NodeObservations? = nodes.filter(\.isSchedulable).max {
    $0.row.total.memoryMB &- $0.row.reserved.memoryMB < $1.row.total.memoryMB &- $1.row.reserved.memoryMB
  }

  private(set) lazy var networkCauses = NetworkObservations(nodes.map(\.node)).causes

  /// `positions` maps node IDs to indexes into `nodes`.
  init(_ nodes: [NodeObservations], positions: [RecordID<NodeProfile>: Int], records: [String: HostVolume]) {
    self.nodes = nodes
    self.positions = positions
    self.records = records
  }

  subscript(id: RecordID<NodeProfile>?) -> NodeObservations? { id.flatMap { positions[$0] }.map { nodes[$0] } }

  private lazy var unschedulableByName = Dictionary(nodes.filter { !$0.isSchedulable }.map { ($0.row.name, $0) }) {
    first, _ in
    first
  }

  /// The node of this name, if it is not schedulable.
  func unavailable(named name: String) -> NodeObservations? { name.isEmpty ? nil : unschedulableByName[name] }

  /// The nodes that offer a host volume of this name. The ID of a static volume is empty.
  func holders(ofVolume name: String) -> [Holder] { volumes[name] ?? [] }

  /// Without the nodes whose volume has gone elsewhere. One that is down still offers what it had.
  func currentHolders(ofVolume name: String) -> [Holder] {
    holders(ofVolume: name).filter { holder in records[holder.volumeID].map { $0.node == holder.node.node.id } ?? true }
  }
}
