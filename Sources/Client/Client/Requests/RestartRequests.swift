import Base
import Metrics
import RPC
import Workload

/// A restart request that is not answered yet. Callers wait for the response to restart one allocation at a time.
struct PendingRestart: Sendable {
  let request: RequestID
  let allocation: AllocationID
  let since: Instant
  /// The tasks that are being restarted, by position, with their previous restart counts.
  let runs: [(index: Int, restarts: UInt64)]
  /// The health checks that must pass again before the restart counts as successful.
  let probation: RestartProbation
  /// Set once the tasks have exited.
  var answerBy: Instant?
  /// Set while the request waits for a check to pass.
  var failsAt: Instant?

  /// After the tasks have exited, the response waits up to this long for the new tasks and their services, so that the
  /// next allocation does not leave the catalog before this one has returned.
  static let grace = Interval.seconds(2)
  /// The limit on pending requests for one allocation. `countMax` is the limit for the node.
  static let countOfAllocationMax = 32
  static let countMax = 1024
}

/// The restarts that users have asked for.
struct RestartRequests: Sendable {
  private(set) var pending: [PendingRestart] = []
  /// The durations of completed restarts.
  private(set) var times = Series()

  var deadline: Instant? { pending.reduce(nil) { earliest($0, $1.answerBy ?? $1.failsAt) } }

  mutating func abandon(_ request: RequestID) { pending.removeAll { $0.request == request } }

  /// Restarts one task, the running ones, or all. A request for tasks that are already restarting joins that restart.
  /// The caller must store the allocation's record before it carries out the directives.
  mutating func begin(
    _ machine: AllocationMachine, _ request: AllocationRequest, for id: RequestID, _ core: inout ClientCore
  ) throws(FileFailure) -> [TaskDirective] {
    let task = request.task
    guard machine.ending == nil, !machine.hasEnded else {
      throw FileFailure(500, "restart of an alloc that should not run")
    }
    if request.isAllTasks, !task.isEmpty { throw FileFailure(500, "task name cannot be set when restarting all tasks") }
    let named = machine.tasks.indices.filter { task.isEmpty || machine.tasks[$0].task.name == task }
    guard !named.isEmpty else { throw FileFailure(500, "Could not find task runner for task: \(task)") }
    let running = named.filter { machine.tasks[$0].isRunningWithoutStop || machine.tasks[$0].isRestartWanted }
    guard task.isEmpty || !running.isEmpty else { throw FileFailure(500, "Task not running") }
    guard pending.count < PendingRestart.countMax,
      pending.count(where: { $0.allocation == machine.id }) < PendingRestart.countOfAllocationMax
    else { throw FileFailure(429, "too many requests are waiting for a restart; try again when it has finished") }
    var directives: [TaskDirective] = []
    let moment = core.clock
    var probation = RestartProbation(
      of: machine.services, stopping: machine.stoppingTimeMax, awaitsFailing: !running.isEmpty, at: core.now)
    probation.isRequested = true
    core.allocations.change(machine.id) { machine in
      machine.services.restartProbation = probation
      if request.isAllTasks { return machine.groupRestart.raise(to: .lifecycle) }
      if task.isEmpty, !running.isEmpty { machine.groupRestart.raise(to: .runningTasks) }
      let reason = "User requested \(task.isEmpty ? "running tasks" : "task") to restart"
      for index in running {
        _ = machine.restart(machine.tasks[index].task.name, reason: reason, at: moment, into: &directives)
      }
      if !task.isEmpty { machine.repeatGroupChecks(after: task, at: moment.instant) }
    }
    pending.append(
      PendingRestart(
        request: id, allocation: machine.id, since: core.now,
        runs: running.map { ($0, machine.tasks[$0].state.restarts) }, probation: probation))
    return directives
  }

  /// Responds to the restarts that have ended. `registering` are the allocations with pending service registrations.
  mutating func answer(
    registering: @autoclosure () -> Set<AllocationID>, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    guard !pending.isEmpty else { return }
    let waiting = pending
    let registering = registering()
    pending = []
    for var restart in waiting {
      // `answersRestartsEarly` is a deliberate bug that only simulation tests turn on.
      let machine = core.configuration.has(.answersRestartsEarly) ? nil : core.allocations.machines[restart.allocation]
      if let machine, let check = restart.probation.awaitedChecks(in: machine.services).first {
        if machine.hasEnded || core.now >= restart.probation.endsAt {
          core.answer(restart.request, .error(machine.restartFailure(awaiting: check)), &effects)
        } else {
          restart.answerBy = nil
          restart.failsAt = restart.probation.endsAt
          pending.append(restart)
        }
        continue
      }
      if machine?.services.awaitingPorts.contains(where: \.checks.isEmpty) == true, core.now < restart.probation.endsAt
      {
        restart.answerBy = nil
        restart.failsAt = restart.probation.endsAt
        pending.append(restart)
        continue
      }
      restart.failsAt = nil
      if let machine, !machine.hasEnded {
        let runs = restart.runs.filter { machine.tasks.indices.contains($0.index) && !machine.tasks[$0.index].isDead }
        if machine.groupRestart != .lifecycle,
          runs.allSatisfy({ machine.tasks[$0.index].state.restarts != $0.restarts })
        {
          restart.answerBy = restart.answerBy ?? core.now + PendingRestart.grace
        }
        let isBack =
          runs.allSatisfy { machine.tasks[$0.index].phase == .running } && !machine.services.isStale
          && !registering.contains(machine.id) && !machine.services.awaitsConsul
        guard let limit = restart.answerBy, isBack || core.now >= limit else {
          pending.append(restart)
          continue
        }
      }
      times.record(core.now - restart.since, at: core.now)
      core.answer(restart.request, .done, &effects)
    }
  }
}

extension AllocationTable {
  /// A deliberate bug for simulation tests: tasks restart without the minimum delay and without a work limit.
  mutating func skipRestartPauses(at now: Instant) {
    remainingBudget = WorkMeter.turnLimit
    for id in machines.keys.sorted() {
      for (index, run) in (machines[id]?.tasks ?? []).enumerated() {
        if case .delayed = run.phase { machines[id]?.tasks[index].phase = .delayed(until: now) }
      }
    }
  }
}
