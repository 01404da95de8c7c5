import Base
import Client
import Reactor
import Synchronization
import Wire
import Workload

/// Has templates and `config` expressions evaluated in child processes. Namespaces take turns, and so do their jobs.
/// A job has one process at most, so that a job with expensive templates delays mostly itself.
final class InterpreterQueue {
  typealias Config = Result<NameMap<DriverValue>, TaskFailure>

  private enum Work {
    case templates(TemplateWork)
    case config(ConfigWork)
  }

  private enum Outcome {
    case rendered(TemplateWork.Outcome)
    case config(Config)
  }

  private final class Item: Sendable {
    let task: TaskID
    let owner: JobKey
    let work: Work
    /// The pause before the next try, should this one be interrupted.
    let retryDelay: Interval
    let isCancelled = Atomic(false)

    init(_ task: TaskID, _ owner: JobKey, _ work: Work, retryDelay: Interval = .seconds(1)) {
      self.task = task
      self.owner = owner
      self.work = work
      self.retryDelay = retryDelay
    }

    var isWanted: Bool { !isCancelled.load(ordering: .relaxed) }

    func cancel() { isCancelled.store(true, ordering: .relaxed) }

    func evaluate(with interpreter: any Interpreter) -> Outcome {
      switch work {
      case .templates(let work): .rendered(work.evaluate(with: interpreter))
      case .config(let work): .config(Result { () throws(TaskFailure) in try work.evaluate(with: interpreter) })
      }
    }
  }

  /// Receives the outcome of `evaluate`.
  var configEvaluated: (TaskID, Config) -> Void = { _, _ in }
  private let loop: Loop
  private let settings: RunnerSettings
  private let report: (TaskID, TaskReport) -> Void
  /// The unfinished work of each task, whether it waits, runs or will be tried again.
  private var renderings: [TaskID: Item] = [:]
  private var configs: [TaskID: Item] = [:]
  private var retries: [TaskID: DelayedCall] = [:]
  /// One non-empty queue per job, in round-robin order.
  private var jobQueues: [(owner: JobKey, items: [Item])] = []
  private var running: Set<JobKey> = []
  private var idle: [LimitedProcess] = []
  private var idleTimer: DelayedCall?
  private var isClosed = false

  /// Each process occupies a thread of `WorkLane.host`, which the networks of tasks need too.
  private static let processesMax = 2
  private static let batchCountMax = 32
  /// Starting a process costs many times as much as a usual template, so it is kept for this long after the last one.
  private static let idleTime = Interval.seconds(10)
  private static let retryDelayMax = Interval.minutes(1)

  init(_ settings: RunnerSettings, on loop: Loop, report: @escaping (TaskID, TaskReport) -> Void) {
    self.loop = loop
    self.settings = settings
    self.report = report
  }

  /// Replaces any unfinished rendering of the task.
  func render(_ work: TemplateWork, for task: TaskID) {
    cancelRendering(of: task)
    let item = Item(task, work.owner, .templates(work))
    renderings[task] = item
    enqueue(item)
  }

  func evaluate(_ work: ConfigWork, for task: TaskID) {
    cancelConfig(of: task)
    let item = Item(task, work.owner, .config(work))
    configs[task] = item
    enqueue(item)
  }

  func cancelRendering(of task: TaskID) {
    retries.removeValue(forKey: task)?.cancel()
    if let item = renderings.removeValue(forKey: task) { cancel(item) }
  }

  func cancelConfig(of task: TaskID) { if let item = configs.removeValue(forKey: task) { cancel(item) } }

  /// Ends the processes. A busy one would delay the shutdown, and an agent that executes itself again would keep an
  /// idle one as a zombie.
  func close() {
    isClosed = true
    jobQueues = []
    for task in renderings.keys { cancelRendering(of: task) }
    for task in configs.keys { cancelConfig(of: task) }
    idleTimer.take()?.cancel()
    while let process = idle.popLast() { process.stop() }
  }

  private func cancel(_ item: Item) {
    item.cancel()
    guard let index = jobQueues.firstIndex(where: { $0.owner == item.owner }) else { return }
    jobQueues[index].items.removeAll { $0 === item }
    if jobQueues[index].items.isEmpty { jobQueues.remove(at: index) }
  }

  private func enqueue(_ item: Item) {
    if let index = jobQueues.firstIndex(where: { $0.owner == item.owner }) {
      jobQueues[index].items.append(item)
    } else {
      jobQueues.append((item.owner, [item]))
    }
    startNext()
  }

  private func startNext() {
    while running.count < Self.processesMax, let index = jobQueues.firstIndex(where: { !running.contains($0.owner) }) {
      // Quick renderings are batched, because the client scans all its allocations after each turn.
      let owner = jobQueues[index].owner
      let items = Array(jobQueues[index].items.prefix(Self.batchCountMax))
      jobQueues[index].items.removeFirst(items.count)
      if jobQueues[index].items.isEmpty { jobQueues.remove(at: index) }
      running.insert(owner)
      loop.submitWork(in: .host) { [settings, kept = idle.popLast()] in
        Self.run(items, settings, reusing: kept)
      } completion: { [weak self] outcomes, process in
        guard let self, !isClosed else { return process?.stop() ?? () }
        if let process { keep(process) }
        endTurn(of: owner, unfinished: items.dropFirst(outcomes.count).filter(\.isWanted))
        for (item, outcome) in zip(items, outcomes) where item.isWanted { finish(item, outcome) }
        startNext()
      }
    }
  }

  /// Evaluates the first item, and further ones while that is quick. Returns their outcomes, and any live process.
  private static func run(
    _ items: [Item], _ settings: RunnerSettings, reusing kept: LimitedProcess?
  ) -> ([Result<Outcome, ChildInterpreter.Interruption>], LimitedProcess?) {
    var budget = TurnBudget(.milliseconds(20), clock: Loop.monotonicNow)
    var outcomes: [Result<Outcome, ChildInterpreter.Interruption>] = []
    var process = kept
    for item in items {
      guard (budget.admits() && item.isWanted) || outcomes.isEmpty else { break }
      let interpreter = ChildInterpreter(settings, reusing: process) { !item.isWanted }
      outcomes.append(interpreter.run(item.evaluate))
      process = interpreter.process
      // The outcome starts a task, and many starts in one turn would stall the event loop.
      if case .config = item.work { break }
    }
    return (outcomes, process)
  }

  /// Moves the job behind the other jobs of its namespace, and those behind the jobs of all other namespaces.
  private func endTurn(of owner: JobKey, unfinished: [Item]) {
    running.remove(owner)
    let rest = unfinished + jobQueues.filter { $0.owner == owner }.flatMap(\.items)
    let siblings = jobQueues.filter { $0.owner.namespace == owner.namespace && $0.owner != owner }
    jobQueues.removeAll { $0.owner.namespace == owner.namespace }
    jobQueues += siblings
    if !rest.isEmpty { jobQueues.append((owner, rest)) }
  }

  private func finish(_ item: Item, _ outcome: Result<Outcome, ChildInterpreter.Interruption>) {
    switch (outcome, item.work) {
    case (.success(.rendered(let outcome)), _):
      renderings[item.task] = nil
      report(item.task, .hook(.rendered(outcome)))
    case (.success(.config(let config)), _):
      configs[item.task] = nil
      configEvaluated(item.task, config)
    case (.failure(let interruption), .config):
      configs[item.task] = nil
      let text = "cannot evaluate config: \(interruption.text)"
      configEvaluated(item.task, .failure(TaskFailure(.setup, text, isFinal: false)))
    case (.failure(let interruption), .templates): retry(item, after: interruption)
    }
  }

  /// A failed template kills its task, which must not happen because the host is short of memory or processes.
  private func retry(_ item: Item, after interruption: ChildInterpreter.Interruption) {
    let next = Item(item.task, item.owner, item.work, retryDelay: min(item.retryDelay * 2, Self.retryDelayMax))
    renderings[item.task] = next
    retries[item.task] = DelayedCall(on: loop, after: item.retryDelay) { [weak self] in
      self?.retries[next.task] = nil
      self?.enqueue(next)
    }
    let text = "Templates were not rendered: \(interruption.text). Trying again in \(GoDuration.text(item.retryDelay))"
    report(item.task, .message(text, details: [:]))
  }

  private func keep(_ process: LimitedProcess) {
    idle.append(process)
    idleTimer?.cancel()
    idleTimer = DelayedCall(on: loop, after: Self.idleTime) { [weak self] in
      while let process = self?.idle.popLast() {
        self?.loop.submitWork(in: .host, { process.stop() }, completion: { _ in })
      }
    }
  }
}
