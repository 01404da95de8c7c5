import Workload

/// Holds back the success of requested backups until the state that lists their snapshots is in the repository too.
/// A cluster that is rebuilt from an earlier state cannot restore them.
struct PendingBackups {
  private var waiting: [(backup: VolumeActivity, uploadID: String)] = []

  var count: Int { waiting.count }

  /// The backups as their callers see them meanwhile.
  var activities: [VolumeActivity] {
    waiting.map { entry in
      var shown = entry.backup
      shown.hasEnded = false
      shown.text = "Saving the cluster's state, which lists the snapshot"
      return shown
    }
  }

  /// `uploadID` names a backup of the state that has not begun.
  mutating func add(_ backup: VolumeActivity, awaiting uploadID: String) { waiting.append((backup, uploadID)) }

  /// Removes the backups that have waited for this activity, and returns their outcomes.
  mutating func finish(after upload: VolumeActivity) -> [VolumeActivity] {
    var finished = waiting.filter { $0.uploadID == upload.id }.map(\.backup)
    waiting.removeAll { $0.uploadID == upload.id }
    for index in finished.indices where !upload.failure.isEmpty {
      finished[index].text = ""
      finished[index].isFailurePublic = upload.isFailurePublic
      finished[index].failure =
        "the snapshot was taken, but a rebuild also needs the backup of the cluster's state, which has failed: "
        + upload.failure
    }
    return finished
  }
}
