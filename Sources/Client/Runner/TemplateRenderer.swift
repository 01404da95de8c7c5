import Base
import Client
import Reactor
import Workload

/// Evaluates templates on the loop's thread pool. Jobs take turns, and each has one thread at most, so that a job with
/// expensive templates delays mostly itself.
final class TemplateRenderer {
  private typealias Item = (task: TaskID, work: TemplateWork)

  private let loop: Loop
  private let report: (TaskID, HookOutcome) -> Void
  /// One non-empty queue per job, in round-robin order.
  private var lanes: [(owner: JobKey, items: [Item])] = []
  private var running: Set<JobKey> = []

  /// Half of the pool, which also plans, reads files and looks up names.
  private static let threadsMax = 2
  private static let batchCountMax = 32

  init(on loop: Loop, report: @escaping (TaskID, HookOutcome) -> Void) {
    self.loop = loop
    self.report = report
  }

  func render(_ work: TemplateWork, for task: TaskID) {
    if let lane = lanes.firstIndex(where: { $0.owner == work.owner }) {
      lanes[lane].items.append((task, work))
    } else {
      lanes.append((work.owner, [(task, work)]))
    }
    startNext()
  }

  func cancel(_ task: TaskID) {
    for lane in lanes.indices { lanes[lane].items.removeAll { $0.task == task } }
    lanes.removeAll { $0.items.isEmpty }
  }

  func close() { lanes = [] }

  private func startNext() {
    while running.count < Self.threadsMax, let index = lanes.firstIndex(where: { !running.contains($0.owner) }) {
      var lane = lanes.remove(at: index)
      // Quick renderings are batched, because the client scans all its allocations after each turn.
      let items = Array(lane.items.prefix(Self.batchCountMax))
      lane.items.removeFirst(items.count)
      if !lane.items.isEmpty { lanes.append(lane) }
      running.insert(lane.owner)
      loop.submitWork { () -> [TemplateWork.Outcome] in
        var budget = TurnBudget(.milliseconds(20), clock: Loop.monotonicNow)
        var outcomes: [TemplateWork.Outcome] = []
        for item in items where budget.admits() || outcomes.isEmpty { outcomes.append(item.work.carryOut()) }
        return outcomes
      } completion: { [weak self, owner = lane.owner] outcomes in
        guard let self else { return }
        running.remove(owner)
        // Jobs that came meanwhile go first.
        let rest = items.dropFirst(outcomes.count) + lanes.filter { $0.owner == owner }.flatMap(\.items)
        lanes.removeAll { $0.owner == owner }
        if !rest.isEmpty { lanes.append((owner, Array(rest))) }
        for (item, outcome) in zip(items, outcomes) { report(item.task, .rendered(outcome)) }
        startNext()
      }
    }
  }
}
