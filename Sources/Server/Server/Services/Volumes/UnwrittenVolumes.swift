import Base
import State
import Wire
import Workload

/// A volume of mounted files in which nothing has been written must not tie its services to a host. So it leaves a host
/// that is drained, and is made anew if its host is lost.
enum UnwrittenVolumes {
  /// The moves for the instances that cannot stay on their nodes. O(volumes), unless there are such instances.
  static func moves(in state: StateStore) -> [VolumeChange] {
    var changes: [VolumeChange] = []
    for volume in state.hostVolumes {
      guard let node = volume.node.flatMap(state.node), node.status == Node.down || node.eligibility != Node.eligible,
        isUnwritten(volume, in: state), !changes.contains(where: { $0.volumeIDs.contains(volume.config.id) })
      else { continue }
      let (volumes, instances) = connected(to: volume, on: node, in: state)
      guard !instances.isEmpty, volumes.allSatisfy({ isUnwritten($0, in: state) }),
        let target = home(for: volumes, instances, in: state)
      else { continue }
      var change = VolumeChange(.move, of: volume.config.id)
      change.nodeID = "\(target)"
      change.companions = volumes.dropFirst().map(\.config.id)
      changes.append(change)
    }
    return changes
  }

  /// By the last report of its node.
  static func isUnwritten(_ volume: HostVolume, in state: StateStore) -> Bool {
    volume.mirror == nil && volume.node.flatMap(state.node)?.keptContent(ofVolume: volume.config.id) == .unwritten
  }

  /// The volumes that have to be on one node with this one, beginning with it, and their instances that need a new
  /// node.
  private static func connected(to volume: HostVolume, on node: Node, in state: StateStore)
    -> (volumes: [HostVolume], instances: [Allocation])
  {
    let neighbours = state.hostVolumes(on: node.id).filter { $0.config.namespace == volume.config.namespace }
    var rest = state.allocations(on: node.id).filter { instance in
      guard instance.jobKey.namespace == volume.config.namespace, instance.nextAllocation == nil,
        let job = state.job(instance.jobKey), !job.isStopped, instance.job?.version == job.version
      else { return false }
      // The last run of a schedule stands for the next one.
      if job.scheduledGroup != nil, instance.isTerminal { return job.parentKey.flatMap(state.job)?.isStopped == false }
      return instance.clientStatus == .lost || instance.transition.migrates == true
        || (node.isDraining && !instance.isTerminal)
    }
    var (volumes, instances) = ([volume], [Allocation]())
    func uses(_ instance: Allocation, _ other: HostVolume) -> Bool {
      instance.group?.volumes.values.contains { $0.source == other.config.name } == true
    }
    while let index = rest.firstIndex(where: { instance in volumes.contains { uses(instance, $0) } }) {
      let instance = rest.remove(at: index)
      if let key = instance.job?.parentLaunchKey, instance.job?.scheduledGroup != nil {
        rest.removeAll { $0.job?.parentLaunchKey == key }
      }
      instances.append(instance)
      let known = volumes.map(\.config.id)
      volumes += neighbours.filter { uses(instance, $0) && !known.contains($0.config.id) }
    }
    return (volumes, instances)
  }

  /// Of the nodes on which the instances fit, the one with the fewest allocations.
  private static func home(for volumes: [HostVolume], _ instances: [Allocation], in state: StateStore) -> NodeID? {
    var nodes: [(load: Int, id: NodeID)] = []
    state.forEachNode { node in
      guard node.status == Node.ready, node.eligibility == Node.eligible else { return }
      nodes.append((state.allocations(on: node.id).count { !$0.isTerminal }, node.id))
    }
    let users = VolumeUsers(of: volumes, in: state)
    return nodes.sorted { $0 < $1 }.prefix(candidatesMax).map(\.id).first { id in
      // The reason does not matter, since the status says why the instances are not placed.
      state.node(id).flatMap { try? users.requireFit(of: instances, on: $0) } != nil
    }
  }

  /// Each costs a trial placement, in every round of the schedule.
  private static let candidatesMax: Int = 32
}

extension JobDefinition {
  /// Takes the canary from each group that asks for one only while its trees have no data, if a node has reported some.
  /// Returns false if that changes nothing.
  mutating func dropCanaries(forDataIn state: StateStore) -> Bool {
    let namespace = self.namespace
    func hasData(_ group: JobGroup) -> Bool {
      guard group.meta[KeptPath.canaryKey] == "true", (group.update?.canary ?? 0) > 0 else { return false }
      let labels = group.tasks.flatMap(\.keptPaths).filter { $0.isTree && !$0.isReadOnly }.map(\.volume)
      let names = group.volumes.values.filter { labels.contains($0.name) }.map { $0.source }
      return state.hostVolumes.contains { volume in
        volume.config.namespace == namespace && names.contains(volume.config.name)
          && volume.node.flatMap(state.node)?.keptContent(ofVolume: volume.config.id) == .data
      }
    }
    guard self.groups.contains(where: hasData) else { return false }
    changeEach(\.groups) { group in
      guard hasData(group) else { return }
      group.update?.canary = 0
      group.update?.autoPromote = false
    }
    return true
  }
}
