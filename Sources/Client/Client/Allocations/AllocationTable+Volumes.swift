import Base
import Workload

/// Keeps a new allocation off a volume until the writers that are stopping have ended. The servers place it at once,
/// as after `job stop` and `job run`, and a database's lock file does not keep out a second container.
extension AllocationTable {
  /// The allocations that must end before `machine` starts. They have all begun, so none of them waits in turn.
  func formerWriters(before machine: AllocationMachine) -> [AllocationMachine] {
    guard !machine.mustStop, machine.tasks.allSatisfy({ $0.phase == .waiting && $0.state.startedAt.isZero }) else {
      return []
    }
    let wanted = Set(machine.writtenVolumes(on: host).filter { !$0.isShared }.map(\.path))
    let hasDriverMounts = machine.hasDriverMounts
    guard !wanted.isEmpty || hasDriverMounts else { return [] }
    return machines.values.filter { other in
      // A change that has not been fetched yet may be a stop.
      guard other.isStopping || !isCurrent(other), other.tasks.contains(where: { $0.phase != .waiting }),
        !other.hasEnded
      else { return false }
      let isPredecessor =
        other.allocation.jobKey == machine.allocation.jobKey && other.allocation.name == machine.allocation.name
      return (hasDriverMounts && isPredecessor) || other.writtenVolumes(on: host).contains { wanted.contains($0.path) }
    }
  }

  /// Says in an event why the tasks do not start, since the former writer may belong to another job.
  func reportFormerWriter(to machine: inout AllocationMachine, at now: Moment) {
    guard let writer = formerWriters(before: machine).filter(\.isStopping).map(\.id).min() else { return }
    let text = "Waiting until allocation \("\(writer)".prefix(8)), which uses the same volume, has stopped"
    machine.reportWait("Waiting for volume", text, at: now)
  }
}

extension AllocationMachine {
  /// Gives each task this event, unless it is among its last two. A task may wait for a volume and for a device.
  mutating func reportWait(_ type: String, _ text: String, at now: Moment) {
    for index in tasks.indices where !tasks[index].state.decodedEvents().suffix(2).contains(where: { $0.type == type })
    {
      tasks[index].addEvent(type, text, at: now)
      isChanged = true
    }
  }

  fileprivate var isStopping: Bool { mustStop || ending != nil }

  /// Whether a task's `config` has mounts. Only its driver knows their sources, so they are taken to be shared with the
  /// former instance of the same name, and with no other.
  fileprivate var hasDriverMounts: Bool {
    tasks.contains { run in
      ["volumes", "mount", "mounts"].contains { run.task.config[$0] != nil } || !run.task.keptPaths.isEmpty
    }
  }

  /// The host volumes that the allocation may write to. They are told apart by path, which two names can share.
  fileprivate func writtenVolumes(on host: TaskHost) -> [(path: String, isShared: Bool)] {
    group.volumes.values.compactMap { request in
      let name = request.sourceName(forIndex: allocation.index ?? 0)
      let volume = host.volumes.first { $0.name == name }
      guard request.type != "csi", !request.isReadOnly, volume?.isReadOnly != true else { return nil }
      return (volume?.path.canonicalPath ?? name, request.accessMode == "single-node-multi-writer")
    }
  }
}

extension TaskHost {
  /// Only such a volume can be restored on another host.
  func hasDynamicVolume(writtenBy group: JobGroup, index: Int) -> Bool {
    group.volumes.values.contains { request in
      let name: String = request.sourceName(forIndex: index)
      return request.type != "csi" && !request.isReadOnly && volumes.contains { $0.name == name && !$0.id.isEmpty }
    }
  }
}
