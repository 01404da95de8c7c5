import RPC
import Region

extension ServerDirectory {
  /// The alive servers of a region, without those that its last recovery has given up. Started again, those form the
  /// former cluster, which would take writes and bring back deleted tokens. Nomad's servers name no cluster.
  func current(inRegion region: String) -> [ServerEntry] {
    let servers = alive(inRegion: region)
    guard let newest = servers.map({ RecoveryGeneration(of: $0.cluster) }).max() else { return [] }
    return servers.filter { $0.cluster.isEmpty || RecoveryGeneration(of: $0.cluster) >= newest }
  }
}
