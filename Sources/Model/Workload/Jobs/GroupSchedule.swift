import Base
import Wire

/// When a group of a service job runs, instead of all the time (docs/guide/exec.md).
///
/// The group has the count 0. For each time, the leader launches a *run*: a child job of type `batch` with only that
/// group. So a schedule is released, reverted and removed with its job, and a run has the job's identity and names.
public struct GroupSchedule: Hashable, Sendable {
  /// The key in the group's `meta`. Its value is a cron expression, perhaps after `paused`, and perhaps followed by a
  /// time zone.
  public static let key: String = "nomadd_schedule"
  /// The key in a run's `meta` for the service names of its whole job, with spaces between them. A run must not take
  /// another job's `db` while its own is down.
  public static let servicesKey: String = "nomadd_services"
  /// What a value has to look like.
  public static let form: String =
    "five fields of cron, and perhaps a time zone, as in \"0 3 * * *\" or \"0 3 * * * Europe/Berlin\""
  /// A host that has reached no leader for this long ends its runs. The servers wait as long for a run that they have
  /// lost, so the next one does not overlap it.
  public static let cutOffLimit: Interval = .minutes(5)

  public let group: String
  public let expression: String
  public let zone: String
  /// Whether it runs only when asked to.
  public let isPaused: Bool

  private static let pausedPrefix: String = "paused "

  /// Nil if the text lacks the `form`. The fields themselves are not checked.
  public init?(_ text: String, of group: String) {
    isPaused = text.hasPrefix(Self.pausedPrefix)
    let words: [Substring] = text.trimmingPrefix(Self.pausedPrefix).split(whereSeparator: \.isWhitespace)
    let count: Int = words.first?.hasPrefix("@") == true ? 1 : 5
    guard words.count == count || (words.count == count + 1 && words[count].first?.isLetter == true) else { return nil }
    self.group = group
    expression = words.prefix(count).joined(separator: " ")
    zone = words.count > count ? String(words[count]) : "UTC"
  }

  /// The value of `key` for the same times.
  public func text(isPaused: Bool) -> String {
    (isPaused ? Self.pausedPrefix : "") + expression + (zone == "UTC" ? "" : " " + zone)
  }

  /// What the IDs of the group's runs begin with. The time of the launch follows, in Unix seconds.
  public static func runPrefix(job: String, group: String) -> String { "\(job)/\(group)/periodic-" }
}

extension JobGroup {
  /// The value of `GroupSchedule.key`.
  public var scheduleText: String? { self[json: \.meta][GroupSchedule.key]?.string }
  /// Nil for a group that runs all the time.
  public var schedule: GroupSchedule? { scheduleText.flatMap { GroupSchedule($0, of: self.name) } }
}

extension Job {
  /// Those of its groups. A run has none.
  public var schedules: [GroupSchedule] { parentID.isEmpty ? specification.header.schedules : [] }

  /// The group of the parent whose run this job is; nil for any other job.
  public var scheduledGroup: String? { parentID.isEmpty ? nil : specification.header.schedules.first?.group }

  /// The name under which the launches of a schedule are recorded; without `group`, those of a periodic job.
  public func launchKey(of group: String?) -> JobKey {
    JobKey(namespace: key.namespace, id: group.map { "\(key.id)/\($0)" } ?? key.id)
  }

  /// The parent's `launchKey` for this child.
  public var parentLaunchKey: JobKey? {
    parentID.isEmpty ? nil : JobKey(namespace: key.namespace, id: parentID + (scheduledGroup.map { "/" + $0 } ?? ""))
  }

  /// Since when the job has had the schedule without a break. `versions` are its stored ones, the newest first.
  public func start(of schedule: GroupSchedule, versions: [Job]) -> WallTime {
    versions.prefix { !$0.isStopped && $0.schedules.contains(schedule) }.last?.submitTime ?? submitTime
  }
}
