import Base
import HTTP
import Workload

/// Chooses the nodes of an application's new volumes. They go to the node of its other volumes, or all to one, if their
/// services fit there. Then they are saved at one instant, and only one host's loss takes them away.
struct VolumePlacement {
  let job: JobView
  /// What `volume create` will be asked for.
  let missing: [VolumeView]
  /// The namespace's volumes.
  let existing: [VolumeView]
  let nodes: [NodeView]
  /// The application's live instances. Of those that will share a volume, the first chooses its host.
  var instances: [AllocationView] = []

  /// Each try costs a round trip.
  private static let triesMax = 8

  /// Returns the nodes by the volumes' names; those that fit nowhere are left out. `unplaced` has the scheduler try a
  /// job, and returns the names of the groups for which it finds no place.
  func choose(unplaced: (JSONValue) throws -> Set<String>) rethrows -> [String: NodeView] {
    var homes: [String: NodeView] = [:]
    for volume in missing {
      // A file's own choice is looked up when the volume is made, which also names a mistake in it.
      homes[volume.name] = nodes.first { !volume.nodeID.isEmpty && [$0.id, $0.name].contains(volume.nodeID) }
    }
    let open = missing.filter(\.nodeID.isEmpty)
    func place(_ volumes: [VolumeView], on node: String? = nil) throws -> Bool {
      let choices = candidates(for: volumes, homes).filter { $0.id == node ?? $0.id }
      for node in choices.prefix(Self.triesMax) {
        let tried = homes.merging(volumes.map { ($0.name, node) }) { $1 }
        let users = job.taskGroups.filter { $0.hostVolumes.contains { tried[$0] != nil } }.map(\.name)
        guard try nodes.count == 1 || unplaced(rehearsal(tried)).isDisjoint(with: users) else { continue }
        homes = tried
        return true
      }
      return false
    }
    // A volume can take over the files of an instance only on its host.
    for instance in instances {
      guard let group: TaskGroupView = job.taskGroups.first(where: { $0.name == instance.taskGroup }) else { continue }
      let heirs: [VolumeView] = open.filter { volume in
        homes[volume.name] == nil && group.keptPaths.contains { $0.volume == volume.name }
      }
      if !heirs.isEmpty { _ = try place(heirs, on: instance.nodeID) }
    }
    var rest = open.filter { homes[$0.name] == nil }
    if try rest.isEmpty || place(rest) { return homes }
    let count: Int = rest.count
    while let first = rest.first {
      let companions = ApplicationVolumes.companions(of: first.name, in: job)
      let set = rest.filter { companions.contains($0.name) }
      rest.removeAll { companions.contains($0.name) }
      if set.count < count { _ = try place(set) }
    }
    return homes
  }

  /// The nodes with the most of the application's volumes come first, and then those with the fewest of others.
  private func candidates(for volumes: [VolumeView], _ homes: [String: NodeView]) -> [NodeView] {
    let own = existing.filter { job.hostVolumes.contains($0.name) }.map(\.nodeID) + homes.values.map(\.id)
    func rank(_ node: NodeView) -> (Int, Int, String) {
      (-own.count { $0 == node.id }, node.hostVolumes.count, node.name)
    }
    func hasRoom(_ node: NodeView) -> Bool {
      let needed = volumes.reduce(0.0) { sum, volume in
        let least = volume.json.integer("RequestedCapacityMinBytes")
        return sum + (least > 0 ? Double(least) : Double(volume.requestedCapacityMaxBytes))
      }
      return (node.attributes["unique.storage.bytesfree"]?.string.flatMap { Double($0) } ?? .infinity) >= needed
    }
    return nodes.filter { node in
      node.status == "ready" && node.schedulingEligibility == "eligible" && (nodes.count == 1 || hasRoom(node))
        && volumes.allSatisfy {
          node.attributes[HostVolumeConfig.attribute(ofPlugin: $0.pluginID.isEmpty ? "mkdir" : $0.pluginID)] != nil
            && ["", "all", node.nodePool].contains($0.nodePool)
        }
    }.sorted { rank($0) < rank($1) }
  }

  /// The job without the missing volumes, and with their groups tied to the nodes that are to have them.
  private func rehearsal(_ homes: [String: NodeView]) -> JSONValue {
    let names = Set(missing.map(\.name))
    let groups = job.taskGroups.map { group -> JSONValue in
      var object = group.json.object ?? JSONObject()
      let absent = group.volumes.filter { names.contains($0.value.source) }
      var constraints = group.constraints.map(\.json)
      for (label, request) in absent {
        var requests = object["Volumes"]?.object
        requests?[label] = nil
        object["Volumes"] = requests.map(JSONValue.object)
        guard let node = homes[request.source] else { continue }
        constraints.append(["LTarget": "${node.unique.id}", "Operand": "=", "RTarget": .string(node.id)])
        constraints += missing.first { $0.name == request.source }?.json.rows("Constraints") ?? []
      }
      object["Constraints"] = .array(constraints)
      object["Tasks"] = .array(
        group.tasks.map { task in
          var object = task.json.object ?? JSONObject()
          object["VolumeMounts"] =
            task.volumeMounts.filter { mount in !absent.contains { $0.name == mount.volume } }.json
          return .object(object)
        })
      return .object(object)
    }
    var object = job.json.object ?? JSONObject()
    object["TaskGroups"] = .array(groups)
    return .object(object)
  }
}
