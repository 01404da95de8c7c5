import Base
import Scheduler
import State
import Wire
import Workload

/// Recognizes a request for a volume that exists already. Nomad would make a second, empty one on another node, and a
/// job could start on either.
struct RepeatedCreation {
  let wanted: HostVolume
  let state: StateStore

  /// The volume that has the wanted name and namespace, and is where the request allows. Throws if it differs from the
  /// request, which would otherwise seem to have been carried out.
  func original(among volumes: [HostVolume], in fleet: Fleet) throws -> HostVolume? {
    let namesakes = volumes.filter {
      $0.config.name == wanted.config.name && $0.config.namespace == wanted.config.namespace
    }
    var found = namesakes.filter { wanted.node == nil ? isAllowed($0, in: fleet) : $0.node == wanted.node }
    if found.isEmpty, let node = wanted.node {
      // The file of a volume that has moved still names its first node.
      found = try namesakes.filter { try BackupCatalog(state).history(of: $0.config.id)?.firstNodeID == "\(node)" }
    }
    if let same = found.first(where: { difference(from: $0) == nil }) { return same }
    guard let other = found.first, let difference = difference(from: other) else { return nil }
    throw RequestError.coded(
      409,
      "a volume named \(wanted.config.name.quoted) exists already, with \(difference); to change it, give its ID "
        + "(-id \(other.config.id)), and for a second volume, the node_id of another node")
  }

  private func isAllowed(_ volume: HostVolume, in fleet: Fleet) -> Bool {
    guard ["", "all", volume.nodePool.isEmpty ? "default" : volume.nodePool].contains(wanted.nodePool) else {
      return false
    }
    if wanted.conditions.isEmpty || wanted.conditions == volume.conditions { return true }
    func fits(_ conditions: [HostVolume.NodeCondition]) -> Bool {
      var probe = HostVolume()
      probe.config.plugin = wanted.config.plugin
      probe.conditions = conditions
      return fleet.nodes(for: probe).fit.contains { NodeID($0) == volume.node }
    }
    // A node that is down fits nothing, which is no reason for a second volume.
    return fits(wanted.conditions) || !fits([])
  }

  private func difference(from volume: HostVolume) -> String? {
    let (old, new) = (volume.config, wanted.config)
    if old.plugin != new.plugin { return "another plugin" }
    if old.parameters != new.parameters { return "other parameters" }
    if (old.bytesMin, old.bytesMax) != (new.bytesMin, new.bytesMax) { return "another capacity" }
    return wanted.capabilities.allSatisfy(volume.capabilities.contains) ? nil : "other capabilities"
  }

  /// The reply to a repetition.
  static func reply(with volume: HostVolume) -> EncodedFields {
    var reply = EncodedFields(of: VolumeUpsert(volume))
    reply.append("Existed", true)
    reply.append("Index", volume.indexes.create)
    reply.append("Warnings", "The volume exists already, so nothing was created.")
    return reply
  }
}
