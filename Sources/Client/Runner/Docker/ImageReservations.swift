import Base
import Workload

/// The images that were fetched for tasks which are yet to start. They are neither collected nor pulled again.
struct ImageReservations {
  struct Key: Hashable {
    let job: JobKey
    let group: String
    let task: String
  }

  private var entries: [Key: (image: String, jobIndex: UInt64, starts: Int, until: Instant)] = [:]

  /// A task may wait for a migration or a promotion, and a node does not learn that a release was given up.
  static let lifetime = Interval.hours(6)

  /// Replaces the reservation for an earlier version of the task. `image` is an ID.
  mutating func add(_ image: String, for task: Key, jobIndex: UInt64, starts: Int, at now: Instant) {
    entries = entries.filter { $0.value.until > now }
    entries[task] = (image, jobIndex, starts, now + Self.lifetime)
  }

  /// Counts a start of the task, and returns the ID of the image that was fetched for it.
  mutating func take(for task: Key, jobIndex: UInt64, at now: Instant) -> String? {
    guard var entry = entries[task], entry.jobIndex == jobIndex, entry.until > now else { return nil }
    entry.starts -= 1
    entries[task] = entry.starts > 0 ? entry : nil
    return entry.image
  }

  func images(at now: Instant) -> [String] { entries.values.filter { $0.until > now }.map(\.image) }
}
