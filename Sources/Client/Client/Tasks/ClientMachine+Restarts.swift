import Base
import RPC
import Workload

/// A request to restart tasks that is not answered yet. Callers rely on that to restart one allocation at a time.
struct PendingRestart: Sendable {
  let request: RequestID
  let allocation: AllocationID
  let since: Instant
  /// The tasks that it stops, by position, with their restart counts before.
  let runs: [(index: Int, restarts: UInt64)]
  /// Set once they have exited.
  var answerBy: Instant?

  /// Nomad answers when the tasks have exited. Waiting this long at most for them and their services to be back keeps
  /// the next allocation from leaving the catalogue before this one has returned.
  static let grace = Interval.seconds(2)
  /// For one allocation, and for all.
  static let maximumCountOfAllocation = 32
  static let maximumCount = 1024
}

/// Restarts and signals that users ask for.
extension ClientMachine {
  /// Restarts one task, the running ones, or all. A request for tasks that are already restarting joins that restart.
  mutating func restart(
    _ machine: AllocationMachine, _ request: AllocationRequest, for id: RequestID, at now: Instant,
    effects: inout Effects
  ) throws(FileFailure) {
    let task = request.task
    guard machine.ending == nil, !machine.hasEnded else {
      throw FileFailure(500, "restart of an alloc that should not run")
    }
    if request.isAllTasks, !task.isEmpty { throw FileFailure(500, "task name cannot be set when restarting all tasks") }
    let named = machine.tasks.indices.filter { task.isEmpty || machine.tasks[$0].task.name == task }
    guard !named.isEmpty else { throw FileFailure(500, "Could not find task runner for task: \(task)") }
    let running = named.filter { machine.tasks[$0].takesChanges || machine.tasks[$0].isRestartWanted }
    guard task.isEmpty || !running.isEmpty else { throw FileFailure(500, "Task not running") }
    guard restarts.count < PendingRestart.maximumCount,
      restarts.count(where: { $0.allocation == machine.id }) < PendingRestart.maximumCountOfAllocation
    else { throw FileFailure(429, "too many requests are waiting for a restart; try again when it has finished") }
    var directives: [TaskDirective] = []
    let moment = moment(at: now)
    allocationTable.change(machine.id) { machine in
      if task.isEmpty, request.isAllTasks || !running.isEmpty { machine.isRestartingAll = true }
      guard !request.isAllTasks else { return machine.isStartingOver = true }
      let reason = "User requested \(task.isEmpty ? "running tasks" : "task") to restart"
      for index in running {
        _ = machine.restart(machine.tasks[index].task.name, reason: reason, at: moment, into: &directives)
      }
    }
    restarts.append(
      PendingRestart(
        request: id, allocation: machine.id, since: now, runs: running.map { ($0, machine.tasks[$0].state.restarts) }))
    settle(at: now, effects: &effects)
    emit(directives.map { .task($0) })
  }

  mutating func answerRestarts(at now: Instant, effects: inout Effects) {
    guard !restarts.isEmpty else { return }
    let (waiting, registering) = (restarts, registeringAllocations)
    restarts = []
    for var restart in waiting {
      if let machine = allocationTable.machines[restart.allocation], !machine.hasEnded,
        !configuration.answersRestartsEarly
      {
        let runs = restart.runs.filter { machine.tasks.indices.contains($0.index) && !machine.tasks[$0.index].isDead }
        if !machine.isStartingOver, runs.allSatisfy({ machine.tasks[$0.index].state.restarts != $0.restarts }) {
          restart.answerBy = restart.answerBy ?? now + PendingRestart.grace
        }
        let isBack =
          runs.allSatisfy { machine.tasks[$0.index].phase == .running } && !machine.services.isStale
          && !registering.contains(machine.id)
        guard let limit = restart.answerBy, isBack || now >= limit else {
          restarts.append(restart)
          continue
        }
      }
      restartTimes.record(now - restart.since, at: now)
      confirm(restart.request, at: now, effects: &effects)
    }
  }

  /// Signals one task, or all.
  mutating func signal(
    _ machine: AllocationMachine, _ task: String, _ signal: String, at now: Instant, effects: inout Effects
  ) throws(FileFailure) {
    let tasks = machine.tasks.map(\.task.name).filter { task.isEmpty || $0 == task }
    guard !tasks.isEmpty else { throw FileFailure(500, "Task not found") }
    var directives: [TaskDirective] = []
    let moment = moment(at: now)
    let missed =
      allocationTable.change(machine.id) { machine in
        tasks.filter { !machine.signal($0, signal, at: moment, into: &directives) }
      } ?? tasks
    settle(at: now, effects: &effects)
    emit(directives.map { .task($0) })
    guard !missed.isEmpty else { return }
    if !task.isEmpty { throw FileFailure(500, "Task not running") }
    let failures = missed.map { "\t* Failed to signal task: \($0), err: Task not running\n" }
    throw FileFailure(
      500, "\(missed.count == 1 ? "1 error" : "\(missed.count) errors") occurred:\n\(failures.joined())\n")
  }
}

extension AllocationTable {
  /// A planted flaw: neither the least delay of a restart nor the budget of the turn holds a task back.
  mutating func skipRestartPauses(at now: Instant) {
    workLeft = WorkMeter.turnLimit
    for id in machines.keys.sorted() {
      for (index, run) in (machines[id]?.tasks ?? []).enumerated() {
        if case .delayed = run.phase { machines[id]?.tasks[index].phase = .delayed(until: now) }
      }
    }
  }
}
