import Client
import Reactor
import Workload

/// Evaluates templates on the loop's thread pool. Jobs take turns, and each has one thread at most, so that a job with
/// expensive templates delays mostly itself.
final class TemplateRenderer {
  private typealias Item = (task: TaskID, work: TemplateWork)

  private let loop: Loop
  private let report: (TaskID, HookOutcome) -> Void
  /// In the order of their turns; none is empty.
  private var lanes: [(owner: JobKey, items: [Item])] = []
  private var running: Set<JobKey> = []

  /// Half of the pool, which also plans, reads files and looks up names.
  private static let maximumThreads = 2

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
    while running.count < Self.maximumThreads, let index = lanes.firstIndex(where: { !running.contains($0.owner) }) {
      var lane = lanes.remove(at: index)
      let (task, work) = lane.items.removeFirst()
      if !lane.items.isEmpty { lanes.append(lane) }
      running.insert(lane.owner)
      loop.submitWork {
        work.carryOut()
      } completion: { [weak self, owner = lane.owner] outcome in
        guard let self else { return }
        running.remove(owner)
        // Jobs that came meanwhile go first.
        if let index = lanes.firstIndex(where: { $0.owner == owner }) { lanes.append(lanes.remove(at: index)) }
        report(task, .rendered(outcome))
        startNext()
      }
    }
  }
}
