import Base
import State
import Wire
import Workload

/// The dynamic volumes that belong together, because they are on one node and one job writes to them. Jobs that share
/// a volume share a set, up to `VolumeChange.volumesMax`.
struct VolumeSets {
  /// By a volume's ID, the sorted IDs of its set.
  private var sets: [String: [String]] = [:]

  /// O(jobs + volumes)
  init(in state: StateStore) {
    let volumes = state.hostVolumes.map(\.config)
    guard volumes.count > 1 else { return }
    // The index of `per_alloc` is no part of a request's source.
    let bySource = Dictionary(grouping: volumes) { ScopedName(String($0.name.prefix { $0 != "[" }), in: $0.namespace) }
    state.forEachJob { job in
      let requests = job.groups.flatMap { $0.volumes.values }.filter { $0.type != "csi" && !$0.isReadOnly }
      let written = requests.flatMap { bySource[ScopedName($0.source, in: job.key.namespace)] ?? [] }
      for neighbours in Dictionary(grouping: written, by: \.nodeID).values {
        let ids = Set(neighbours.flatMap { sets[$0.id] ?? [$0.id] }).sorted()
        if ids.count <= VolumeChange.volumesMax { for id in ids { sets[id] = ids } }
      }
    }
  }

  /// The IDs of the other volumes in the set.
  func companions(of id: String) -> [String] { sets[id]?.filter { $0 != id } ?? [] }

  /// The same for all volumes of a set.
  func name(of id: String) -> String { sets[id]?.first ?? id }
}

extension VolumeChange {
  /// A backup also takes the rest of its volume's set, unless the node is too old for that.
  func withCompanions(_ catalog: BackupCatalog) -> VolumeChange {
    guard action == .backup, volumeID != VolumeHistory.stateID else { return self }
    let ids = VolumeSets(in: catalog.state).companions(of: volumeID)
    var change = self
    change.companions = catalog.histories().filter {
      ids.contains($0.id) && !$0.isExcluded && $0.volume.state == HostVolume.ready
        && $0.volume.node.flatMap(catalog.state.node)?.attribute(VolumeOrder.companionsAttribute.name) != nil
    }.map(\.id)
    return change
  }
}
