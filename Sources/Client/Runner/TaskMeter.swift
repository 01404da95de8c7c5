import Client
import Reactor

/// Measures the resource usage of all running tasks, for metrics, in one pass over the host's processes.
public final class TaskMeter {
  /// The usage of one task.
  public struct UsageSample: Sendable {
    /// Percent of one core since the last measurement, spent in user mode.
    public let user: Double
    /// Percent of one core since the last measurement, spent in the kernel.
    public let system: Double
    /// The memory that the task has in RAM (RSS).
    public let residentBytes: UInt64
    /// Counters of the task's cgroup, by Nomad's metric names.
    public let counters: [(name: String, value: Double)]
  }

  private var last: [TaskID: TaskUsage] = [:]
  /// Callers that arrive during a measurement share its result.
  private var waiting: [([TaskID: UsageSample]) -> Void] = []

  public init() {}

  /// Measures on the loop's thread pool and calls `completion` on the loop. A call during a measurement shares that
  /// measurement's result, which covers the first caller's tasks.
  public func measure(
    _ ids: [TaskID], of runner: TaskRunner, on loop: Loop, completion: @escaping ([TaskID: UsageSample]) -> Void
  ) {
    waiting.append(completion)
    guard waiting.count == 1 else { return }
    let tasks = ids.map { (name: $0.task, where: runner.processes(of: $0)) }
    loop.submitWork(in: .disk) {
      zip(TaskUsage.measure(tasks), ids).map { usage, id in
        (usage, usage.containerCounters ?? CgroupUsage.counters(of: usage.processes, mark: id.allocation.description))
      }
    } completion: { [weak self] usages in
      self?.finish(ids, usages)
    }
  }

  private func finish(_ ids: [TaskID], _ usages: [(TaskUsage, [(name: String, value: Double)])]) {
    let before = last
    let callers = waiting
    last = [:]
    waiting = []
    var readings: [TaskID: UsageSample] = [:]
    for (id, (usage, figures)) in zip(ids, usages) {
      let share = usage.cpuPercent(of: nil, since: before[id])
      let others = figures.filter { !["memory.rss", "cpu.user_time", "cpu.system_time"].contains($0.name) }
      readings[id] = UsageSample(user: share.user, system: share.system, residentBytes: usage.memory, counters: others)
      last[id] = usage
    }
    for caller in callers { caller(readings) }
  }
}
