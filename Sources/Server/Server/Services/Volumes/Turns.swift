import Base
import State
import Wire
import Workload

/// The one rule that orders the long operations of an application: **what has begun goes first**, and the next one
/// waits for its end. Each answer is what to wait for, in words that follow "waiting for"; nil to go on.
///
/// Work that cannot end by itself holds nothing up, because the waiting operation may be its remedy. That is work on a
/// node that is down, and a release that lacks room or waits for a person. `VolumeQueue` orders the changes of volumes
/// among themselves.
struct Turns {
  private let state: StateStore
  private let activities: [VolumeActivity]
  /// A planted bug.
  private var ignoresReleases = false

  init(_ state: StateStore, _ activities: [VolumeActivity] = []) {
    self.state = state
    self.activities = activities.filter { !$0.hasEnded && $0.phase != .waiting }
  }

  init(_ core: ServerCore) {
    self.init(core.replica.state, core.volumeActivities)
    ignoresReleases = core.hasPlantedBug(.changeIgnoresStep)
  }

  /// For a backup, a move or a restore. One that `hasBegun` asks again before it stops tasks, because releases go on
  /// during its copy. A reboot has waited for it. O(jobs)
  func awaited(by change: VolumeChange, hasBegun: Bool = false) -> String? {
    if !hasBegun, let reboot = reboot(awaitedBy: change) { return reboot }
    return ignoresReleases ? nil : volumes(of: change).writers(in: state).lazy.compactMap(release).first
  }

  /// The part of `awaited(by:)` that closes a node, and so makes the change look impossible for a while.
  func reboot(awaitedBy change: VolumeChange) -> String? {
    let nodes = volumes(of: change).map(\.config.nodeID)
    return nodes.isEmpty ? nil : reboot(of: nodes + [change.nodeID])
  }

  /// The volumes in use that the change would disturb. A restore under a new name disturbs none.
  private func volumes(of change: VolumeChange) -> [HostVolume] {
    guard change.action.disturbsTasks, !change.isForced, change.name.isEmpty else { return [] }
    return state.hostVolumes.filter { change.volumeIDs.contains($0.config.id) && isReady($0.node) }
  }

  /// For a release that has not changed any instance yet.
  func awaited(byReleaseOf job: Job) -> String? {
    let volumes = job.writtenVolumes(in: state)
    guard !volumes.isEmpty else { return nil }
    return change(of: volumes, among: activities.filter { $0.phase == .switching })
      ?? reboot(of: volumes.map(\.config.nodeID))
  }

  /// For a reboot, before it closes the node. O(jobs)
  func awaited(byRebootOf node: NodeID) -> String? {
    let volumes = state.hostVolumes(on: node)
    let arriving = activities.filter { $0.change.nodeID == "\(node)" }.map(\.change.volumeID)
    return change(of: volumes + state.hostVolumes.filter { arriving.contains($0.config.id) }, among: activities)
      ?? volumes.writers(in: state).lazy.compactMap(release).first
  }

  /// For a drain, before it stops an instance that writes to a volume. A drain's deadline does not ask.
  func awaited(byDrainOf allocation: Allocation) -> String? {
    allocation.group?.writtenVolumes.isEmpty == false ? step(of: allocation.jobKey) : nil
  }

  // MARK: What has begun

  private func step(of job: JobKey) -> String? {
    state.allocations(of: job).first { !$0.isTerminal && $0.isStep && isReady($0.nodeID.map { NodeID($0) }) }
      .map { "the step \($0.groupName) of \(job.id)" }
  }

  private func release(of job: Job) -> String? {
    if let step = step(of: job.key) { return step }
    let evaluations = state.evaluations(of: job.key)
    // A blocked evaluation outlasts the shortage until a node changes, so the last pass of the scheduler decides.
    let last = evaluations.filter { $0.status == .complete }.max { $0.modifyIndex < $1.modifyIndex }
    let lacksRoom = last?.failedGroups.isEmpty == false
    let isUnderWay =
      if let deployment = state.latestDeployment(of: job.key), deployment.isFor(job) {
        deployment.status == .running && !deployment.awaitsTurn && !lacksRoom
          && !deployment.groups.values.contains { $0.desiredCanaries > 0 && !$0.isPromoted && !$0.autoPromote }
      } else {
        evaluations.contains { $0.status == .pending && $0.triggeredBy == Trigger.jobRegister }
      }
    return isUnderWay ? "the release of version \(job.version) of \(job.key.id)" : nil
  }

  private func change(of volumes: [HostVolume], among activities: [VolumeActivity]) -> String? {
    for activity in activities where activity.change.action.disturbsTasks {
      guard let volume = volumes.first(where: { activity.change.volumeIDs.contains($0.config.id) }) else { continue }
      return "the \(activity.change.action.rawValue) of \(volume.config.name)"
    }
    return nil
  }

  /// A record that cannot be read is reported by the overview, and reboots nothing.
  private func reboot(of nodes: [String]) -> String? {
    guard let run = try? OwnTables.reboot.row(in: state), run.status == .running else { return nil }
    return run.hosts.first { nodes.contains($0.id) && [.moving, .rebooting].contains($0.phase) }
      .map { "the reboot of \($0.name)" }
  }

  private func isReady(_ node: NodeID?) -> Bool { node.flatMap(state.status(ofNode:)) == Node.ready }
}

extension VolumeChange.Action {
  fileprivate var disturbsTasks: Bool { [.backup, .move, .restore, .mirror, .unmirror].contains(self) }
}
