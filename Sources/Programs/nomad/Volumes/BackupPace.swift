import Base
import HTTP
import Workload

/// Puts into words how often volumes are backed up, and what that costs.
struct BackupPace {
  private let list: VolumeBackupsView
  private let longest: Interval
  private let followsCost: Bool

  /// A lost host costs up to this much, so a longer interval comes with advice.
  private static let acceptable = Interval.minutes(15)

  init(_ list: VolumeBackupsView) {
    self.list = list
    var settings = BackupRepository()
    settings.interval = .nanoseconds(list.repository.intervalNanos)
    settings.isIntervalFixed = list.repository.isIntervalFixed
    (longest, followsCost) = (settings.interval, settings.followsCost)
  }

  var schedule: String {
    "every "
      + (followsCost ? "\(Self.text(BackupCost.intervalMin)) to \(Self.text(longest)), by cost" : Self.text(longest))
  }

  /// Empty for the state, and for a volume that has no schedule.
  func intervalText(of history: VolumeHistoryView) -> String { interval(of: history).map(Self.text) ?? "" }

  /// A sentence for each set of volumes.
  var costs: [String] {
    sets.map { set, interval in
      let pause = Interval.nanoseconds(set[0].snapshots.first?.pauseNanos ?? 0)
      let thousandths = Int((pause.seconds / max(1, interval.seconds) * 100_000).rounded(.up))
      let share = "\(thousandths / 1000).\(String(String(1000 + thousandths % 1000).dropFirst()))"
      return "\(Self.names(set)): a backup every \(Self.text(interval)) pauses the tasks for \(share) % of the time."
    }
  }

  /// A sentence for each set whose cost keeps its interval long.
  var advice: [String] {
    sets.filter { followsCost && $0.interval > Self.acceptable && $0.volumes[0].affordableIntervalNanos > 0 }.map {
      let folders = $0.volumes.filter { $0.volume.capacityBytes == 0 && $0.snapshots.first?.bytes ?? 0 > 100 << 20 }
      let remedy =
        folders.isEmpty
        ? "its last backup took long. 'nomad volume backup enable -interval' sets a shorter one all the same."
        : "a plain folder is copied whole each time. A capacity for \(Self.names(folders)) would shorten that."
      return "\(Self.names($0.volumes)): a lost host costs up to \(Self.text($0.interval)) of writes, because \(remedy)"
    }
  }

  private var sets: [(volumes: [VolumeHistoryView], interval: Interval)] {
    let scheduled = list.volumes.filter { !$0.snapshots.isEmpty && interval(of: $0) != nil }
    return Dictionary(grouping: scheduled) { list.setName(of: $0.volume.id) ?? $0.volume.id }.values
      .map { ($0, $0.compactMap(interval).min() ?? longest) }.sorted { Self.names($0.volumes) < Self.names($1.volumes) }
  }

  private func interval(of history: VolumeHistoryView) -> Interval? {
    guard list.repository.isScheduled, !list.isReadOnly, !history.isExcluded,
      ["dynamic", "static"].contains(history.kind)
    else { return nil }
    guard followsCost, history.affordableIntervalNanos > 0 else {
      return followsCost && history.snapshots.isEmpty ? nil : longest
    }
    return .nanoseconds(history.affordableIntervalNanos)
  }

  private static func names(_ volumes: [VolumeHistoryView]) -> String {
    volumes.map(\.label).sorted().joined(separator: " and ")
  }

  /// As in `5m` or `1h30m`.
  private static func text(_ interval: Interval) -> String {
    GoDuration.text(interval).replacing("m0s", with: "m").replacing("h0m", with: "h")
  }
}
