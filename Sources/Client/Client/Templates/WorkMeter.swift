/// Meters the work that a job can cause on the event loop, in units of roughly five nanoseconds. Each byte that is
/// produced costs at least one unit, so the limit bounds memory too.
///
/// One meter covers one step, such as preparing a task's start, and a step that exceeds it fails its task. All steps of
/// an event loop turn share `AllocationTable.remainingBudget`; once that is spent, further steps wait for a later turn.
final class WorkMeter {
  /// The budget for each turn of the event loop.
  static let turnLimit = 2 << 20
  static let stepLimit = 16 << 20
  /// The cost of a directive for which the I/O layer starts a process. `connectionCost` is for opening a connection.
  static let processCost = 64 << 10
  static let connectionCost = 16 << 10

  private let limit: Int
  private(set) var spent = 0

  init(limit: Int = WorkMeter.stepLimit) { self.limit = limit }

  var left: Int { limit - spent }

  /// False once the limit is exceeded. The caller then skips its work, and `check` reports it.
  func admits(_ cost: Int) -> Bool {
    spent = min(spent + cost, limit + 1)
    return spent <= limit
  }

  func check() throws(TaskFailure) {
    guard spent > limit else { return }
    throw TaskFailure(
      .validation,
      "replacing the variables in env, meta, config, paths and services takes too much work or memory; shorten them, "
        + "or move large texts and loops into a template block")
  }
}

extension AllocationMachine {
  /// Whether this turn has budget left for a metered step. If not, marks the allocation as postponed.
  mutating func mayWork() -> Bool {
    if remainingBudget <= 0 { isPostponed = true }
    return remainingBudget > 0
  }
}
