import Base
import Wire
import Workload

extension HostVolume: CatalogRecord {}
extension VolumeClaim: CatalogRecord { var key: ScopedName { ScopedName(id, in: job.namespace) } }

/// Dynamic host volumes and the claims on them, with their indexes.
struct VolumeTables: Hashable, Sendable {
  private(set) var volumes = Table<HostVolume>()
  private(set) var claims = Table<VolumeClaim>()
  private(set) var volumesOnNode = GroupIndex<NodeID, ScopedName>()
  private(set) var claimsOfJob = GroupIndex<JobKey, ScopedName>()

  mutating func store(_ volume: HostVolume) {
    removeVolume(volume.key)
    volumes.store(volume)
    if let node = volume.node { volumesOnNode.insert(volume.key, into: node) }
  }

  mutating func removeVolume(_ key: ScopedName) {
    if let node = volumes.remove(key)?.node { volumesOnNode.remove(key, from: node) }
  }

  mutating func store(_ claim: VolumeClaim) {
    claims.store(claim)
    claimsOfJob.insert(claim.key, into: claim.job)
  }

  mutating func remove(_ claim: VolumeClaim) {
    claims.remove(claim.key)
    claimsOfJob.remove(claim.key, from: claim.job)
  }
}

extension StateStore {
  // MARK: Queries

  /// The dynamic host volumes of all namespaces in the order of their keys, copied into a new array.
  public var hostVolumes: [HostVolume] { catalog.storage.volumes.all }
  /// The volume with this ID; nil if there is none.
  public func hostVolume(_ key: ScopedName) -> HostVolume? { catalog.storage.volumes[key] }
  /// The volumes on a node, from an index. The node itself may have been removed.
  public func hostVolumes(on node: NodeID) -> [HostVolume] {
    catalog.storage.volumesOnNode[node].compactMap { hostVolume($0) }
  }

  /// The volume claims of all namespaces in the order of their keys, copied into a new array.
  public var volumeClaims: [VolumeClaim] { catalog.storage.claims.all }
  /// The claim with this ID; nil if there is none.
  public func volumeClaim(_ key: ScopedName) -> VolumeClaim? { catalog.storage.claims[key] }
  /// The volume claims of a job, from an index.
  public func volumeClaims(of job: JobKey) -> [VolumeClaim] {
    catalog.storage.claimsOfJob[job].compactMap { volumeClaim($0) }
  }

  /// The allocations that have the volume, or will have it when their client starts them.
  public func users(of volume: HostVolume) -> [Allocation] {
    (volume.node.map(allocations(on:)) ?? []).filter { !$0.requests(forVolume: volume.config.name).isEmpty }
  }

  /// The scheduler's view of a node, with what the servers know about its volumes. Volumes whose IDs are `withheld` fit
  /// no job. Nil for a node that is unknown or cannot be decoded.
  public func profile(of id: NodeID, withholding withheld: Set<String> = []) -> NodeProfile? {
    guard var profile = node(id).flatMap({ NodeProfile($0) }) else { return nil }
    for volume in hostVolumes(on: id) where profile.volumeIDs[volume.config.name] == volume.config.id {
      let isWithheld: Bool = withheld.contains(volume.config.id)
      profile.dynamicVolumes[volume.config.name] = VolumeAvailability(volume, isWithheld: isWithheld)
    }
    return profile
  }

  // MARK: Effects

  mutating func upsertVolume(_ posted: HostVolume, _ change: inout Change) -> ApplyResult {
    var volume = posted
    guard let node = volume.node.flatMap(node) else {
      return .failed(.refused("host volume \(volume.config.id) has nonexistent node ID \(volume.config.nodeID)"))
    }
    guard hasNamespace(volume.config.namespace) else {
      return .failed(.refused("host volume \(volume.config.id) is in nonexistent namespace \(volume.config.namespace)"))
    }
    volume.nodePool = node.nodePool
    volume.allocations = Encoded()
    volume.state = node.volumeIDs[volume.config.name] == volume.config.id ? HostVolume.ready : HostVolume.pending
    store(volume, &change)
    change.touchVolumes(of: node.id)
    return .done
  }

  /// Removes a volume and its claims. Otherwise the claiming groups would wait for the volume forever.
  mutating func removeVolume(_ key: ScopedName, _ change: inout Change) {
    guard let volume = hostVolume(key) else { return }
    catalog.storage.removeVolume(key)
    removeClaims(volumeClaims.filter { $0.volumeID == key.name }, &change)
    change.addEvent(.hostVolume(volume))
    touch(.hostVolumes, &change)
    if let node = volume.node { change.touchVolumes(of: node) }
  }

  /// Sets the state of a node's volumes from the volumes that the node now reports. Call after the node has registered
  /// or was removed.
  mutating func updateVolumeStates(on id: NodeID, _ change: inout Change) {
    let volumes = hostVolumes(on: id)
    guard !volumes.isEmpty else { return }
    let offered = node(id)?.volumeIDs
    let pool = node(id)?.nodePool
    for old in volumes {
      var volume = old
      if offered?[volume.config.name] == volume.config.id {
        volume.state = HostVolume.ready
      } else if offered == nil || volume.state == HostVolume.ready {
        volume.state = HostVolume.unavailable
      }
      volume.nodePool = pool ?? volume.nodePool
      if volume != old { store(volume, &change) }
    }
  }

  private mutating func store(_ volume: HostVolume, _ change: inout Change) {
    var volume = volume
    volume.indexes = RecordIndexes(at: change.index, replacing: hostVolume(volume.key)?.indexes)
    catalog.storage.store(volume)
    change.addEvent(.hostVolume(volume))
    touch(.hostVolumes, &change)
  }

  /// Records the claims of a new allocation.
  mutating func claimVolumes(for allocation: Allocation, _ change: inout Change) {
    guard !catalog.storage.volumes.isEmpty, let node = allocation.nodeID else { return }
    let volumes = hostVolumes(on: NodeID(node))
    guard !volumes.isEmpty else { return }
    for request in allocation.group?.volumes.values ?? [] where request.isSticky && request.type == "host" {
      guard let volume = volumes.first(where: { $0.config.name == request.source })?.config else { continue }
      let held = volumeClaims(of: allocation.jobKey).filter {
        $0.group == allocation.groupName && $0.volumeName == volume.name
      }
      // Each Nomad server generates its own claim IDs, so a Nomad leader's deletion of a claim matches none of ours.
      // Such stale claims are removed here.
      let previous = allocation.previousAllocation?.description
      removeClaims(held.filter { $0.allocationID == previous && $0.volumeID != volume.id }, &change)
      let old = held.first { $0.volumeID == volume.id }
      // A new claim's ID is the XOR of the allocation's and the volume's UUIDs, so that all servers compute the same.
      let other = AllocationID(volume.id) ?? .zero
      var claim = VolumeClaim()
      claim.id = old?.id ?? "\(AllocationID(high: allocation.id.high ^ other.high, low: allocation.id.low ^ other.low))"
      claim.job = allocation.jobKey
      claim.group = allocation.groupName
      claim.allocationID = "\(allocation.id)"
      claim.volumeID = volume.id
      claim.volumeName = volume.name
      claim.indexes = RecordIndexes(at: change.index, replacing: old?.indexes)
      catalog.storage.store(claim)
      touch(.volumeClaims, &change)
    }
  }

  mutating func removeClaims(_ claims: [VolumeClaim], _ change: inout Change) {
    for claim in claims { catalog.storage.remove(claim) }
    if !claims.isEmpty { touch(.volumeClaims, &change) }
  }
}
