import Base
import Diagnostics
import History
import State
import Workload

extension VolumePlan {
  /// What the timeline says about a restore or a move that has succeeded: an entry for each job that writes there.
  func timelineEntries(of change: VolumeChange, by author: String, _ core: borrowing ServerCore) -> [TimelineEntry] {
    let state: StateStore = core.replica.state
    let now: WallTime = core.now.wall
    let volumes: [HostVolume] = state.hostVolumes.filter { change.volumeIDs.contains($0.config.id) }
    guard [.restore, .move].contains(change.action), change.name.isEmpty, let first: HostVolume = volumes.first else {
      return []
    }
    let host: String = first.node.flatMap(state.node)?.name ?? "its host"
    let names: String = volumes.map(\.config.name).sorted().joined(separator: ", ")
    var text: String = "had its data moved to \(host)"
    var detail: String = "Volumes: \(names)."
    if change.action == .restore, change.formerCopy.isEmpty {
      let age: String = GoDuration.text(.seconds(max(0, now.unixSeconds - self[0].snapshot.time.unixSeconds)))
      text = "was restored to its data of \(age) earlier"
      detail = "Snapshot \(self[0].snapshot.id.prefix(8)), on \(host). " + detail
    } else if change.action == .restore {
      text = "was restored from a former copy on \(host)"
    }
    let jobs: [JobKey] = volumes.writers(in: state).filter(\.parentID.isEmpty).map(\.key)
    return (jobs.isEmpty ? [first.historyKey] : jobs).map {
      TimelineEntry(text, of: $0, by: author, detail: detail, at: now)
    }
  }
}
