import Base
import Client
import Glibc
import Reactor
import Workload

/// Limits the processor time of one task's templates. Wall time would fail ordinary templates on a busy host.
private enum TemplateTimeLimit {
  #if DEBUG
    /// An unoptimized build needs many times as long to reach the work limit.
    private static let millisecondsMax = 150_000
  #else
    private static let millisecondsMax = 5000
  #endif

  static func evaluate(_ work: TemplateWork) -> TemplateWork.Outcome {
    let deadline = threadMilliseconds() + millisecondsMax
    return work.evaluate(isOutOfTime: { threadMilliseconds() > deadline })
  }

  private static func threadMilliseconds() -> Int {
    var used = timespec()
    unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used)
    return used.tv_sec * 1000 + used.tv_nsec / 1_000_000
  }
}

/// Evaluates templates on the loop's thread pool. Jobs take turns, and each has one thread at most, so that a job with
/// expensive templates delays mostly itself.
final class TemplateRenderer {
  private typealias Item = (task: TaskID, work: TemplateWork)

  private let loop: Loop
  private let report: (TaskID, HookOutcome) -> Void
  /// One non-empty queue per job, in round-robin order.
  private var jobQueues: [(owner: JobKey, items: [Item])] = []
  private var running: Set<JobKey> = []

  /// Half of the thread pool. The rest stays free for scheduling, file reads and DNS lookups.
  private static let threadsMax = 2
  private static let batchCountMax = 32

  init(on loop: Loop, report: @escaping (TaskID, HookOutcome) -> Void) {
    self.loop = loop
    self.report = report
  }

  func render(_ work: TemplateWork, for task: TaskID) {
    if let jobQueue = jobQueues.firstIndex(where: { $0.owner == work.owner }) {
      jobQueues[jobQueue].items.append((task, work))
    } else {
      jobQueues.append((work.owner, [(task, work)]))
    }
    startNext()
  }

  func cancel(_ task: TaskID) {
    for jobQueue in jobQueues.indices { jobQueues[jobQueue].items.removeAll { $0.task == task } }
    jobQueues.removeAll { $0.items.isEmpty }
  }

  func close() { jobQueues = [] }

  private func startNext() {
    while running.count < Self.threadsMax, let index = jobQueues.firstIndex(where: { !running.contains($0.owner) }) {
      var jobQueue = jobQueues.remove(at: index)
      // Quick renderings are batched, because the client scans all its allocations after each turn.
      let items = Array(jobQueue.items.prefix(Self.batchCountMax))
      jobQueue.items.removeFirst(items.count)
      if !jobQueue.items.isEmpty { jobQueues.append(jobQueue) }
      running.insert(jobQueue.owner)
      loop.submitWork { () -> [TemplateWork.Outcome] in
        var budget = TurnBudget(.milliseconds(20), clock: Loop.monotonicNow)
        var outcomes: [TemplateWork.Outcome] = []
        for item in items where budget.admits() || outcomes.isEmpty {
          outcomes.append(TemplateTimeLimit.evaluate(item.work))
        }
        return outcomes
      } completion: { [weak self, owner = jobQueue.owner] outcomes in
        guard let self else { return }
        running.remove(owner)
        // Jobs that came meanwhile go first.
        let rest = items.dropFirst(outcomes.count) + jobQueues.filter { $0.owner == owner }.flatMap(\.items)
        jobQueues.removeAll { $0.owner == owner }
        if !rest.isEmpty { jobQueues.append((owner, Array(rest))) }
        for (item, outcome) in zip(items, outcomes) { report(item.task, .rendered(outcome)) }
        startNext()
      }
    }
  }
}
