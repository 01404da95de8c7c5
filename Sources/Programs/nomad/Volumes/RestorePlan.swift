import Base
import HTTP
import Workload

/// What a restore in place will do to an application, and what it loses. It is decided without I/O.
struct RestorePlan {
  private let list: VolumeBackupsView
  /// The one that was named comes first.
  private(set) var volumes: [VolumeHistoryView]
  let snapshot: VolumeSnapshotView

  /// For this long after a volume was made anew, a restore may as well be meant for the data of its predecessor.
  private static let successionTime = Interval.hours(7 * 24)

  /// `wanted` is the start of a snapshot's ID, or empty for the newest. `now` is in Unix nanoseconds.
  init(
    _ named: [VolumeHistoryView], snapshot wanted: String, takesCompanions: Bool, _ list: VolumeBackupsView,
    at now: Int64
  ) throws(ClientError) {
    self.list = list
    // Jobs use the volume that has the name now.
    volumes = named.map { one in
      let successors = list.volumes.filter { $0.kind == "dynamic" && one.precedes($0) }
      return successors.count == 1 ? successors[0] : one
    }
    let first = volumes[0]
    let wanted = wanted.isEmpty && named[0].kind == "deleted" ? named[0].snapshots.first?.id ?? "" : wanted
    snapshot = try Self.choose(wanted, of: first, list, at: now)
    guard takesCompanions else { return }
    for other in list.volumes where other.volume.pluginID == "mkdir" && other.kind == first.kind {
      guard other.volume.nodeID == first.volume.nodeID, other.volume.namespace == first.volume.namespace,
        !volumes.contains(where: { $0.volume.name == other.volume.name }),
        list.restorableSnapshots(of: other).contains(where: { $0.timeNanos == snapshot.timeNanos })
      else { continue }
      volumes.append(other)
    }
  }

  private static func choose(_ wanted: String, of history: VolumeHistoryView, _ list: VolumeBackupsView, at now: Int64)
    throws(ClientError) -> VolumeSnapshotView
  {
    let all = list.restorableSnapshots(of: history)
    let matches = all.filter { $0.id.hasPrefix(wanted) }
    let status = "'nomad volume backup status \(history.volume.id.prefix(8))' lists them"
    guard let found = matches.first, wanted.isEmpty || matches.count == 1 else {
      throw ClientError(text: "the volume has \(matches.isEmpty ? "no" : "more than one") such snapshot; \(status)")
    }
    let age = Interval.nanoseconds(now) - .nanoseconds(history.volume.json.integer("CreateTime"))
    guard wanted.isEmpty, history.kind == "dynamic", !history.snapshots.isEmpty, age < successionTime,
      let former = all.dropFirst(history.snapshots.count).first
    else { return found }
    func option(_ one: VolumeSnapshotView) -> String {
      "-snapshot \(one.id.prefix(8)) (\(Timestamp(nanoseconds: one.timeNanos).text))"
    }
    throw ClientError(
      text: "\(history.label) was deleted and made anew; add \(option(former)) for its data from before that, or "
        + "\(option(found)) for its newest")
  }

  /// The IDs of the jobs that write to the volumes.
  var jobs: [String] { Set(volumes.flatMap { list.jobs(of: $0.volume.id) }).sorted() }

  /// The jobs' other volumes.
  var staying: [VolumeHistoryView] {
    list.volumes.filter { other in
      other.kind != "deleted" && other.volume.namespace == volumes[0].volume.namespace
        && !volumes.contains { $0.volume.id == other.volume.id }
        && list.jobs(of: other.volume.id).contains(where: jobs.contains)
    }
  }

  /// `silentHost` names the volumes' host if that is down. `versions` has those of each job, the current one first.
  func warnings(silentHost: String?, versions: [[JobView]], at now: Int64) -> [String] {
    let time = Timestamp(nanoseconds: snapshot.timeNanos)
    let (verb, owner) = volumes.count > 1 ? ("go", "Their") : ("goes", "Its")
    var lines = [
      "\(volumes.map(\.label).joined(separator: " and ")) \(verb) back to \(time.text) (\(time.age(at: now))). "
        + "\(owner) tasks restart."
    ]
    for other in staying {
      lines.append(
        "\(other.label) stays as it is, so it may not match the restored data. It can be restored by itself.")
    }
    lines += versions.compactMap(releasesSince)
    if let silentHost {
      lines.append("Switch \(silentHost) off first. Its tasks may still run, and what they store from now on is lost.")
    }
    return lines.map { $0.withoutControls() }
  }

  private func releasesSince(_ versions: [JobView]) -> String? {
    let later = versions.filter { $0.submitTime.nanoseconds > snapshot.timeNanos && !$0.stop }
    guard let current = versions.first, !later.isEmpty else { return nil }
    let numbers = later.reversed().map { "\($0.version)" }.joined(separator: ", ")
    let steps = current.taskGroups.map(\.name).filter(current.order.isStep)
    return "\(current.id) has had \(later.count > 1 ? "the versions" : "version") \(numbers) since then"
      + (release(among: versions).map { ", and ran version \($0.version) before" } ?? "") + "."
      + (steps.isEmpty ? "" : " What \(steps.joined(separator: " and ")) did meanwhile is undone.")
  }

  /// The version that ran when the snapshot was taken; nil if that is not known, or no longer kept.
  func release(among versions: [JobView]) -> JobView? {
    versions.first { $0.version == snapshot.version && $0.submitTime.nanoseconds <= snapshot.timeNanos }
  }
}
