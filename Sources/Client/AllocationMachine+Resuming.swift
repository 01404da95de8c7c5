import Base
import Wire
import Workload

/// Restarts that are not driven by the restart policy.
extension AllocationMachine {
  /// How long to wait for the servers to report that a lost task has been replaced.
  static let resumeDelay = Interval.seconds(5)

  /// A task killed by a shutdown has not failed. A run-to-completion task that succeeded stays complete.
  func wasKilledByReboot(_ report: TaskReport, _ run: TaskRun) -> Bool {
    guard hasRebooted, run.phase == .recovering, case .exited(let exit) = report else { return false }
    return exit.code != 0 || (run.kind == .main ? !job.type.ends : run.isSidecar)
  }

  mutating func noteLoss(of index: Int, at now: Moment) {
    tasks[index].phase = .lost
    tasks[index].state.state = .pending
    resumesAt = resumesAt ?? now.instant + Self.resumeDelay
    let plan = needsServers ? "will not run until server is contacted" : "will restart unless a server stops it"
    tasks[index].note("Failed Restoring Task", "failed to restore task; " + plan, at: now)
  }

  private var needsServers: Bool { group.disconnect?.stopOnClientAfter != nil }

  /// The tasks of system jobs belong on every node, so they need not wait.
  func mayResume(_ context: Context) -> Bool {
    context.hasServerAnswered || (!needsServers && (job.type.runsEverywhere || resumesAt == nil))
  }

  /// `alloc restart -all-tasks`
  mutating func startOver(at now: Moment, into out: inout [TaskDirective]) {
    if ending != nil { isStartingOver = false }
    guard isStartingOver else { return }
    for index in tasks.indices {
      _ = restart(tasks[index].task.name, reason: "User requested all tasks to restart", at: now, into: &out)
      if case .delayed = tasks[index].phase { tasks[index].phase = .waiting }
    }
    guard !tasks.contains(where: \.isHeld) else { return }
    isStartingOver = false
    isChanged = true
    for index in tasks.indices where tasks[index].kind != .poststop {
      if tasks[index].isDead {
        tasks[index].restart(after: .zero, reason: "", at: now)
        // Nothing has followed its templates since it ended.
        (tasks[index].rendered, tasks[index].written) = ([:], [])
      }
      tasks[index].state.finishedAt = .zero
      tasks[index].phase = .waiting
    }
  }
}

extension TaskHost {
  var bootID: String { attributes[NodeIDTaken.bootAttribute] ?? "" }
}
