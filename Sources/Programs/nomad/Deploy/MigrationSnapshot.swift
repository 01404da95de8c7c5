import Base
import HTTP
import Workload

/// The snapshot that a release takes before its migration, since a rollback does not undo that.
enum MigrationSnapshot {
  /// The value of `-lose` that lets a release go on without it.
  static let lossName: String = "snapshot"

  /// Does nothing unless backups are on, and the release runs a step on data that is there already.
  static func take(before plan: DeployPlan, _ client: APIClient, _ call: Invocation) throws {
    guard plan.running.hasRun, let current: JobView = plan.running.current, !current.hostVolumes.isEmpty,
      case let steps = steps(of: plan), !steps.isEmpty
    else { return }
    let changes: VolumeChanges = VolumeChanges(client: client, call: call)
    do {
      // Nomad's servers have no backups.
      guard let list: VolumeBackupsView = try client.getIfPresent(VolumeChanges.path, as: VolumeBackupsView.self),
        list.repository.isScheduled, !list.isReadOnly, case let all = volumes(of: current, in: list), !all.isEmpty
      else { return }
      call.console.print("==> Taking a snapshot before \(steps.joined(separator: " and "))".withoutControls())
      var saved: Set<String> = []
      for history in all where !saved.contains(history.volume.id) {
        saved.formUnion(try changes.perform([.action: "backup"], on: history))
      }
    } catch let error as ClientError {
      // A token for job files need not see volumes, and then cannot know whether backups are on.
      guard error.isPermissionDenied || call.flags.strings(.lose).contains(lossName) || call.flags.bool(.yes) else {
        throw ClientError(
          text: "nothing was released, because the snapshot before the migration has failed (\(error.text)); to go on "
            + "without it, add -lose \(lossName)")
      }
      call.console.error("Warning: The migration runs without a snapshot: \(error.text)")
    }
  }

  /// The steps that the release runs.
  private static func steps(of plan: DeployPlan) -> [String] {
    let order: GroupOrder = plan.job.order
    let changed: [String] = plan.diff.taskGroups.filter { $0.type != "None" }.map(\.name)
    let started: [String] = plan.diff.taskGroups.filter { group in
      group.updates.contains { $0.count > 0 && $0.name.hasPrefix("create") }
    }.map(\.name)
    return plan.job.taskGroups.map(\.name).filter { name in
      order.isStep(name) && (started.contains(name) || order.triggers(of: name).contains(where: changed.contains))
    }
  }

  private static func volumes(of job: JobView, in list: VolumeBackupsView) -> [VolumeHistoryView] {
    list.volumes.filter { $0.kind != "deleted" && !$0.isExcluded && job.hostVolumes.contains($0.volume.name) }
  }

  /// Names the snapshots from before the first migration that a rollback to `target` leaves in the data. `versions` has
  /// the current one first.
  static func warnings(forReturnTo target: Int64, among versions: [JobView], _ client: APIClient) throws(ClientError)
    -> [String]
  {
    let releases: [(later: JobView, earlier: JobView)] = zip(versions, versions.dropFirst()).filter { later, _ in
      later.version > target && later.taskGroups.map(\.name).contains(where: later.order.isStep)
    }.map { (later: $0.0, earlier: $0.1) }
    guard releases.contains(where: { !$0.earlier.hostVolumes.isEmpty }) else { return [] }
    let response: HTTPResponse = try client.sendUnchecked("GET", VolumeChanges.path)
    if response.status == 404 { return [] }
    guard response.status == 200 else { throw ClientError(response) }
    let list: VolumeBackupsView = try client.json(response).as(VolumeBackupsView.self)
    for (later, earlier) in releases.reversed() {
      let scope: String = later.namespace == "default" ? "" : "-namespace \(later.namespace.shellQuoted) "
      // The volumes that were saved at one instant are restored together.
      var instants: Set<Int64> = []
      var lines: [String] = []
      for history in volumes(of: earlier, in: list) {
        let found: VolumeSnapshotView? = history.snapshots.first {
          $0.isManual && $0.timeNanos > earlier.submitTime.nanoseconds && $0.timeNanos <= later.submitTime.nanoseconds
        }
        guard let found, instants.insert(found.timeNanos).inserted else { continue }
        let id: Substring = found.id.prefix(8)
        let line: String =
          "Snapshot \(id) has the data from before version \(later.version). To go back to it, and lose all that was "
          + "written since: nomad volume restore \(scope)-snapshot \(id) \(history.volume.name.shellQuoted)"
        lines.append(line.withoutControls())
      }
      if !lines.isEmpty { return lines }
    }
    return []
  }
}
