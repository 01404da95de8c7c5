import Base
import Wire
import Workload

/// Restarts that are not driven by the restart policy.
extension AllocationMachine {
  /// How long to wait for the servers to report that a lost task has been replaced.
  static let resumeDelay = Interval.seconds(5)

  /// Whether the reported exit was caused by a reboot of the host, and so is no failure. A run-to-completion task that
  /// succeeded before the reboot stays complete.
  func wasKilledByReboot(_ report: TaskReport, _ run: TaskRun) -> Bool {
    guard recovery == .afterReboot, run.phase == .recovering, case .exited(let exit) = report else { return false }
    return !run.succeeds(with: exit) || run.repeats(in: job.type)
  }

  /// Continues from the servers' task states, because the local record is gone. Call `recover` next: a task may still
  /// be running unless the servers list it as dead.
  mutating func adopt(_ states: NameMap<TaskState>, at now: Moment) {
    recovery = .adopting
    ending = nil
    isInterrupted = false
    for index in tasks.indices {
      tasks[index].state =
        states[tasks[index].task.name] ?? (tasks[index].isDead ? TaskState(.pending) : tasks[index].state)
      tasks[index].phase = tasks[index].state.state == .dead ? .dead : .recovering
      if !tasks[index].state.startedAt.isZero { tasks[index].artifacts = [] }
    }
  }

  /// Compares a restored allocation with the servers' copy. If that copy has ended, the local record is out of date,
  /// and the allocation ends here too.
  mutating func confirm(_ fresh: Allocation, at now: Moment) {
    isChanged = true
    guard fresh.clientStatus == .complete || fresh.clientStatus == .failed else { return }
    let states = fresh.taskStates()
    for index in tasks.indices {
      let known = states[tasks[index].task.name]
      guard known.map({ $0.state == .dead }) ?? true else { continue }
      let hasFailed = known?.hasFailed ?? (fresh.clientStatus == .failed)
      if let known, !tasks[index].isActiveInDriver { tasks[index].state = known }
      if tasks[index].isActiveInDriver {
        tasks[index].state.hasFailed = hasFailed
      } else {
        tasks[index].end(failed: hasFailed, at: now)
      }
    }
    health = nil
    if ending == nil { ending = AllocationEnding(cause: .stopped, startsAt: now.instant) }
  }

  mutating func recordLoss(of index: Int, at now: Moment) {
    tasks[index].isRestartWanted = false
    tasks[index].isUnhealthy = false
    tasks[index].phase = .lost
    tasks[index].state.state = .pending
    resumesAt = resumesAt ?? now.instant + Self.resumeDelay
    let plan = needsServers ? "will not run until server is contacted" : "will restart unless a server stops it"
    tasks[index].addEvent(TaskEventType.failedRestoringTask, "failed to restore task; " + plan, at: now)
  }

  /// Whether lost tasks may restart only after a server has answered. Batch work may have completed unrecorded, and
  /// with `stop_on_client_after` a replacement may be running elsewhere.
  private var needsServers: Bool {
    job.type.runsToCompletion || allocation.isStep || group.disconnect?.stopOnClientAfter != nil
  }

  /// Whether lost tasks may restart now. Those of system jobs belong on every node, so they skip `resumeDelay`.
  func mayResume(_ context: Context) -> Bool {
    context.hasServerAnswered || (!needsServers && (job.type.runsEverywhere || resumesAt == nil))
  }

  /// Repeats the restarts that an agent restart has interrupted, because their stop signals may not have been sent.
  mutating func resumeRestarts(at now: Moment, into out: inout [TaskDirective]) {
    for run in tasks where run.isRestartWanted && run.isRunningWithoutStop {
      _ = restart(run.task.name, reason: "The agent continues an interrupted restart", at: now, into: &out)
    }
  }

  /// Stops the tasks because another agent runs this allocation now. They restart when the servers accept this agent
  /// again.
  mutating func stopForDuplicateNode(at now: Moment, into out: inout [TaskDirective]) {
    for run in tasks {
      _ = restart(run.task.name, reason: "Another host has registered as this node", at: now, into: &out)
    }
  }

  /// Stops the tasks because the host is shutting down. They stop as for a restart, so that no exit counts as a failure
  /// or as finished work.
  mutating func stopForShutdown(at now: Moment, into out: inout [TaskDirective]) {
    // This method is called repeatedly during shutdown. Only the first call is a restart that waits for the group.
    groupRestart.raise(to: .runningTasks)
    defer { groupRestart = .shutdown }
    let first = tasks.filter(\.isActiveInDriver).map(\.stopRank).min()
    for run in tasks where run.stopRank == first {
      _ = restart(run.task.name, reason: "The host is shutting down", at: now, into: &out)
    }
  }

  /// The longest time that `stopForShutdown` takes; nil if no task runs.
  var shutdownTimeMax: Interval? {
    var longest: [Int: Interval] = [:]
    for run in tasks where run.isActiveInDriver {
      let time = run.task.shutdownDelay.bounded + killTimeout(of: run.task).bounded
      longest[run.stopRank] = max(longest[run.stopRank] ?? .zero, time)
    }
    return longest.isEmpty ? nil : longest.values.reduce(group.shutdownDelay?.bounded ?? .zero, +)
  }

  /// After a reboot, treats tasks that were waiting to restart like tasks that the reboot killed: they start in
  /// lifecycle order, and only when `mayResume` allows it.
  mutating func resumeInOrder(at now: Instant) {
    for index in tasks.indices {
      guard case .delayed = tasks[index].phase else { continue }
      tasks[index].phase = .lost
      resumesAt = now + Self.resumeDelay
    }
  }

  /// Continues `alloc restart -all-tasks`: stops every task, and when none runs, resets them to start in lifecycle
  /// order.
  mutating func restartAllTasks(at now: Moment, into out: inout [TaskDirective]) {
    if ending != nil, groupRestart == .lifecycle { groupRestart = .none }
    guard groupRestart == .lifecycle else { return }
    for index in tasks.indices {
      _ = restart(tasks[index].task.name, reason: "User requested all tasks to restart", at: now, into: &out)
      if case .delayed = tasks[index].phase { tasks[index].phase = .waiting }
    }
    guard !tasks.contains(where: \.isActiveInDriver) else { return }
    groupRestart = .none
    isChanged = true
    for index in tasks.indices where tasks[index].kind != .poststop {
      if tasks[index].isDead {
        tasks[index].restart(after: .zero, reason: "", at: now)
        // The task's templates have not been watched since it ended.
        tasks[index].rendered = [:]
        tasks[index].written = []
        tasks[index].vault = VaultSession()
      }
      tasks[index].state.finishedAt = .zero
      tasks[index].phase = .waiting
    }
  }
}

extension TaskHost {
  var bootID: String { attributes[NodeIDTaken.bootAttribute] ?? "" }
}

extension AllocationTable {
  /// The allocations on this node that wait for the machine's group in a release, and have a task that runs.
  func runningDependants(of machine: AllocationMachine) -> [AllocationMachine] {
    let names = machine.job.specification.order.allDependants(of: machine.group.name)
    guard !names.isEmpty else { return [] }
    return machines.values.filter { other in
      // The versions of a job may disagree about the order, and two allocations must not wait for each other.
      other.job.key == machine.job.key && names.contains(other.group.name)
        && other.tasks.contains(where: \.isActiveInDriver)
        && !other.job.specification.order.allDependants(of: other.group.name).contains(machine.group.name)
    }
  }

  /// The longest time that the tasks take to stop at a shutdown, each after its dependants; nil if none runs.
  var shutdownTimeMax: Interval? {
    machines.values.compactMap { machine in
      let byGroup = Dictionary(grouping: runningDependants(of: machine), by: { $0.group.name })
      let before = byGroup.values.compactMap { $0.compactMap(\.shutdownTimeMax).max() }
      return machine.shutdownTimeMax.map { before.reduce($0, +) }
    }.max()
  }
}
