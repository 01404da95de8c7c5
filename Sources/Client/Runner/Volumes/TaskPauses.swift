import Client
import Workload

/// Keeps the pause of a backup from looking like a fault: checks wait for its end, and no event reports it.
final class TaskPauses {
  private struct Pause {
    let allocations: Set<AllocationID>
    /// The allocations that have begun a task meanwhile.
    var started: Set<AllocationID> = []
  }

  /// By the volume's ID.
  private var pauses: [String: Pause] = [:]
  private var waiting: [() -> Void] = []
  /// The containers whose pause was not reported.
  private var unreported: Set<TaskID> = []
  /// Changes whenever a pause begins.
  private(set) var count = 0
  private var latest: Set<AllocationID> = []

  func begin(_ volume: String, of allocations: Set<AllocationID>) {
    pauses[volume] = Pause(allocations: allocations)
    count += 1
    latest = allocations
  }

  /// Returns the allocations that have begun a task during the pause.
  @discardableResult
  func end(_ volume: String) -> Set<AllocationID> {
    guard let pause = pauses.removeValue(forKey: volume) else { return [] }
    let due = waiting
    waiting = []
    for action in due { action() }
    return pause.started
  }

  func recordStart(of id: TaskID) {
    unreported.remove(id)
    for volume in pauses.keys { pauses[volume]?.started.insert(id.allocation) }
  }

  /// Whether the task has been paused since `count` had this value.
  func hasPaused(_ id: TaskID, since earlier: Int) -> Bool { earlier != count && latest.contains(id.allocation) }

  /// False if the task is not paused. Otherwise `action` is called later.
  func postpones(for id: TaskID, _ action: @escaping () -> Void) -> Bool {
    if isPaused(id) { waiting.append(action) }
    return isPaused(id)
  }

  /// Whether a backup is the reason why the container was frozen or thawed.
  func explains(_ id: TaskID, isFrozen: Bool) -> Bool {
    isFrozen ? isPaused(id) && unreported.insert(id).inserted : unreported.remove(id) != nil
  }

  private func isPaused(_ id: TaskID) -> Bool { pauses.values.contains { $0.allocations.contains(id.allocation) } }
}
