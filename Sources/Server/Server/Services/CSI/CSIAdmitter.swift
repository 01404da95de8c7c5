import ACL
import Base
import CSI
import State
import Wire
import Workload

/// Checks the volumes that are created or registered.
enum CSIAdmitter {
  private static let bytesMax = 64 << 10

  /// The record to store for a posted volume, which updates any volume with the same ID.
  static func admit(_ posted: CSIVolume, creates: Bool, _ state: StateStore, at now: WallTime) throws(RequestError)
    -> CSIVolume
  {
    try check(posted)
    var volume = posted
    let old = state.csi[posted.key]
    if !["", old?.snapshotID].contains(posted.snapshotID) || !["", old?.cloneID].contains(posted.cloneID) {
      throw .unsupported("snapshots and clones of CSI volumes; make the copy in the storage system, and register it")
    }
    // A plugin knows no namespaces, and answers a second request for one name with the storage of the first.
    let prefix = volume.key.namespace == "default" ? "" : volume.key.namespace + "--"
    if volume.name.isEmpty { volume.name = old?.name ?? prefix + volume.key.name }
    volume.claims = old?.claims ?? [:]
    volume.health = CSIHealth()
    volume.allocations = []
    volume.createTime = old?.createTime ?? now
    volume.modifyTime = now
    guard let old else {
      if volume.topologies.isEmpty { volume.topologies = posted.requestedTopologies?.required ?? [] }
      return volume
    }
    if posted.bytesMin > max(old.bytes, old.bytesMin) || (posted.bytesMax > 0 && posted.bytesMax < old.bytes) {
      throw .unsupported("resizing CSI volumes; resize it in the storage system, and deregister and register it")
    }
    let changes = [
      ("plugin ID", posted.pluginID != old.pluginID),
      ("external ID", !["", old.externalID].contains(posted.externalID)),
      ("parameters", !posted.parameters.isEmpty && posted.parameters != old.parameters),
      ("topology request", ![nil, CSITopologyRequest(), old.requestedTopologies].contains(posted.requestedTopologies)),
    ]
    for (name, isChanged) in changes where isChanged { throw .refused("volume \(name) cannot be updated") }
    volume.externalID = old.externalID
    volume.parameters = old.parameters
    volume.bytes = old.bytes
    volume.requestedTopologies = old.requestedTopologies
    volume.topologies = old.topologies
    if creates || posted.context.isEmpty { volume.context = old.context }
    return volume
  }

  /// The other namespaces that have a volume on the same storage. O(volumes).
  static func namespaces(sharing volume: CSIVolume, _ state: StateStore) -> [String] {
    let storage = CSIOrder(volume, CSIClaim()).volumeID
    return state.csi.volumes.filter {
      $0.key.namespace != volume.key.namespace && $0.pluginID == volume.pluginID
        && CSIOrder($0, CSIClaim()).volumeID == storage
    }.map { $0.key.namespace }
  }

  /// Namespaces share storage only on purpose: by a registration from somebody who manages the volumes of both.
  static func requireOwnStorage(_ volume: CSIVolume, creates: Bool, by author: Caller, _ state: StateStore)
    throws(RequestError)
  {
    guard state.csi[volume.key] == nil else { return }
    for other in namespaces(sharing: volume, state) where creates || !author.rights.allows(.csiWriteVolume, in: other) {
      let key = creates ? "name" : "external_id"
      throw .coded(409, "this storage belongs to a volume of another namespace; choose another \(key)")
    }
  }

  private static func check(_ volume: CSIVolume) throws(RequestError) {
    guard CSIVolume.isValid(id: volume.key.name), CSIVolume.isValid(id: volume.pluginID) else {
      throw .invalid("a volume needs an id and a plugin_id, each of at most 255 bytes that could name a file")
    }
    guard volume.packed.count <= bytesMax else { throw .invalid("a volume's definition is limited to 64 KiB") }
    guard volume.bytesMin >= 0, volume.bytesMax == 0 || volume.bytesMax >= volume.bytesMin else {
      throw .invalid("capacity_min must be between 0 and capacity_max")
    }
    guard !volume.capabilities.isEmpty else { throw .invalid("a volume must include at least one capability block") }
    for capability in volume.capabilities {
      guard CSIClaim.accessModes.contains(capability.accessMode) else {
        throw .invalid("access_mode must be one of \(CSIClaim.accessModes.joined(separator: ", "))")
      }
      guard ["file-system", "block-device"].contains(capability.attachmentMode) else {
        throw .invalid("attachment_mode must be file-system")
      }
    }
    // Files often list both modes. A job that asks for the block device is refused.
    guard volume.capabilities.contains(where: { $0.attachmentMode == "file-system" }) else {
      throw .unsupported("CSI volumes as block devices; use attachment_mode = \"file-system\"")
    }
  }
}
