import Base
import Crypto
import State
import Wire
import Workload

/// The volumes of clients' `host_volume` blocks. The servers have no record of one until it is backed up.
enum StaticVolumes {
  /// Those that an allocation mounts writable, or has mounted so, and that are not among the `known` ones.
  /// O(nodes), plus the allocations of the nodes that offer an unknown one.
  static func written(in state: StateStore, besides known: [VolumeHistory]) -> [VolumeHistory] {
    let recorded = Set(known.filter { $0.kind == .static }.map { [$0.volume.config.nodeID, $0.volume.config.name] })
    var found: [VolumeHistory] = []
    state.forEachNode { node in
      let offered = node.offeredVolumes.filter {
        $0.value.id.isEmpty && !$0.value.isReadOnly && !recorded.contains(["\(node.id)", $0.name])
      }
      guard !offered.isEmpty else { return }
      let written = Set(
        state.allocations(on: node.id).flatMap { allocation in
          (allocation.group?.volumes.values ?? []).filter { $0.type != "csi" && !$0.isReadOnly }
            .map { $0.sourceName(forIndex: allocation.index ?? 0) }
        })
      for name in offered.map(\.name) where written.contains(name) {
        found.append(history(id: id(of: name, on: node.id), name: name, on: node.id))
      }
    }
    return found.sorted { $0.id < $1.id }
  }

  static func history(id: String, name: String, on node: NodeID) -> VolumeHistory {
    var volume = HostVolume()
    volume.config.id = id
    volume.config.name = name
    volume.config.namespace = "default"
    volume.config.nodeID = "\(node)"
    volume.capabilities = [HostVolume.Capability()]
    return VolumeHistory(volume, kind: .static)
  }

  /// Every server derives the same ID, so a list can name a volume that has no record yet.
  private static func id(of name: String, on node: NodeID) -> String {
    let digest = Digest.sha256.of(Array("\(node)/\(name)".utf8)) ?? []
    var random = RandomSource(seed: digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    return random.uuid()
  }
}
