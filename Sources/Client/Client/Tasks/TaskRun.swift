import Base
import Wire
import Workload

/// One task of an allocation, and its lifecycle state.
struct TaskRun: Hashable, Sendable {
  enum Phase: Hashable {
    /// The lifecycle order does not let the task start yet. -> rendering, dead
    case waiting
    /// Waiting for artifacts, then for template data. -> starting, delayed, dead
    case rendering
    /// -> running, delayed, dead
    case starting
    /// -> delayed, dead
    case running
    /// The agent has restarted and is looking for the task. -> running, delayed, lost, dead
    case recovering
    /// Not found; waits briefly in case the servers no longer want it. -> starting, dead
    case lost
    /// Between two runs. -> starting, dead
    case delayed(until: Instant)
    case dead
  }

  enum Stop: Hashable {
    /// The signal is sent at this time.
    case delayed(until: Instant)
    case sent
  }

  enum Kind: Hashable {
    case prestart, poststart, poststop, main
  }

  var task: JobTask
  var phase = Phase.waiting
  /// Nil while the task may keep running.
  var stop: Stop?
  /// When the final stop signal was sent. Stored, so that an agent restart does not reset `kill_timeout`.
  var signalledAt: WallTime?
  /// What servers and users see.
  var state = TaskState(.pending)
  var tracker: RestartTracker
  /// The `artifact` blocks that are yet to be downloaded.
  var artifacts: ArraySlice<ArtifactBlock> = []
  var isDownloading = false
  /// The container was paused in its last run. Not stored: a restarted agent detects this again.
  var isPaused = false
  /// A run has ended well, and was followed by another.
  var hasRepeated = false
  var counts = TaskCounts()
  /// A restart was requested, for example by a user or a template. It bypasses the restart policy unless `isUnhealthy`.
  var isRestartWanted = false
  /// A failing check requested the restart, so it counts against the policy.
  var isUnhealthy = false
  /// The output of its templates, by position. Stored, so that a restarted agent needs no server.
  var rendered: [Int: String] = [:]
  /// Whether `rendered` may contain secrets, in which case it is stored only encrypted.
  var holdsSecrets = false
  var templateSecrets = TemplateSecrets()
  var vault = VaultSession()
  /// The positions of the templates whose output is on disk, though the task may have edited it.
  var written: Set<Int> = []
  /// Events that are not in the agent's log yet.
  var unlogged: [TaskEvent] = []

  /// The limit for each text of an event, which may quote the job or a driver. Every report repeats ten events.
  private static let eventBytesMax = 4096

  init(_ task: JobTask, at now: Instant) {
    self.task = task
    tracker = RestartTracker(at: now)
  }

  /// Whether the exit counts as a success. An OOM kill never does, because a shell pipeline exits with 0 even if its
  /// first program was killed.
  func succeeds(with exit: TaskExit) -> Bool {
    !exit.isOutOfMemory && (exit.code == 0 || task.successExitCodes.contains(Int64(exit.code)))
  }

  var kind: Kind {
    switch task.lifecycle?.hook ?? .none {
    case .prestart: .prestart
    case .poststart: .poststart
    case .poststop: .poststop
    case .none: .main
    }
  }

  var isSidecar: Bool { kind != .main && kind != .poststop && task.lifecycle?.isSidecar == true }
  /// Whether the task is started again after a success.
  func repeats(in type: JobType) -> Bool { kind == .main ? !type.runsToCompletion : isSidecar }

  /// Whether the `lifecycle` order lets the task start now. `tasks` are all those of its group.
  func mayStart(among tasks: [TaskRun]) -> Bool {
    switch kind {
    case .prestart: true
    case .main:
      tasks.allSatisfy {
        $0.kind != .prestart || ($0.isSidecar ? $0.state.state == .running : $0.isDead && !$0.hasFailed)
      }
    case .poststart: tasks.allSatisfy { $0.kind != .main || $0.state.state != .pending }
    case .poststop: tasks.allSatisfy { $0.kind == .poststop || $0.isDead }
    }
  }

  /// Tasks stop in this order: first the leader, alone; then all others; then sidecars, which the others may need.
  var stopRank: Int { task.isLeader ? 0 : isSidecar ? 2 : 1 }
  var isDead: Bool { phase == .dead }
  var hasFailed: Bool { isDead && state.hasFailed }

  /// Whether the driver is starting, running or recovering the task.
  var isActiveInDriver: Bool { phase == .starting || phase == .running || phase == .recovering }

  var isRunningWithoutStop: Bool { phase == .running && stop == nil }

  func deadline(mayStart: Bool) -> Instant? {
    if case .delayed(let until) = stop { return earliest(until, vault.deadline) }
    if mayStart, stop == nil, case .delayed(let until) = phase { return earliest(until, vault.deadline) }
    return vault.deadline
  }

  /// The only way to add an event, so that none escapes redaction.
  mutating func addEvent(_ type: String, _ message: String, _ details: NameMap<String> = [:], at now: Moment) {
    let (message, details) = redactedEvent(type, message, details)
    counts.addEvent(type, details)
    // Tools use the time as an event's key, and the clock may have been set back.
    let time = state.decodedEvents().last.map { max(now.wall, $0.time + .microseconds(1)) } ?? now.wall
    let clipped = NameMap(sorted: details.map { (name: $0.name, value: Self.clipped($0.value)) })
    let event = TaskEvent(type, Self.clipped(message), clipped, at: time)
    state.append(event)
    unlogged.append(event)
  }

  /// Writes the events that the agent's log lacks.
  mutating func logEvents(of allocation: Allocation, to log: inout LogSink) {
    guard !unlogged.isEmpty else { return }
    for event in exchange(&unlogged, with: []) {
      log.log(
        .info, "client.alloc_runner.task_runner", "Task event",
        [
          "job": allocation.jobKey.id, "alloc_id": "\(allocation.id)", "task": task.name, "type": event.type,
          "msg": event.message, "failed": "\(event.details["fails_task"] == "true")",
        ])
    }
  }

  mutating func addEvent(_ failure: TaskFailure, at now: Moment) {
    let (type, detail) =
      switch failure.step {
      case .validation: (TaskEventType.failedValidation, "validation_error")
      case .hook: (TaskEventType.taskHookFailed, "message")
      case .setup: (TaskEventType.setupFailure, "setup_error")
      case .driver: (TaskEventType.driverFailure, "driver_error")
      }
    var details: NameMap<String> = [detail: failure.text]
    if failure.isHostFault { details["host_fault"] = "true" }
    addEvent(type, failure.text, details, at: now)
  }

  mutating func recordStart(at now: Moment) {
    phase = .running
    state.state = .running
    addStartEvent(at: now)
  }

  /// Call it at an exit. A short task can start and exit while the agent is down, and its logs are served only if it
  /// has a start time.
  mutating func recordUnseenStart(at now: Moment) {
    if phase == .recovering, state.startedAt.isZero { addStartEvent(at: now) }
  }

  private mutating func addStartEvent(at now: Moment) {
    state.startedAt = GoTime(now.wall)
    addEvent(TaskEventType.started, "Task started by client", at: now)
  }

  mutating func recordSignal(_ signal: String, reason: String, at now: Moment) {
    // Go's descriptions of the signals that are commonly sent to tasks.
    let known = [
      "SIGHUP": "hangup", "SIGINT": "interrupt", "SIGQUIT": "quit", "SIGTERM": "terminated", "SIGKILL": "killed",
      "SIGUSR1": "user defined signal 1", "SIGUSR2": "user defined signal 2", "SIGWINCH": "window changed",
    ]
    let description = known[signal.uppercased()] ?? signal
    addEvent(TaskEventType.signaling, reason, ["signal": signal, "task_signal": description], at: now)
  }

  private static func clipped(_ text: String) -> String {
    guard text.utf8.count > eventBytesMax else { return text }
    return String(decoding: text.utf8.prefix(eventBytesMax), as: UTF8.self) + "..."
  }

  mutating func end(failed: Bool = false, at now: Moment) {
    phase = .dead
    stop = nil
    state.state = .dead
    if failed { state.hasFailed = true }
    if state.finishedAt.isZero { state.finishedAt = GoTime(now.wall) }
  }

  /// Fails the task regardless of the restart policy. If it is running, `advance` stops it.
  mutating func fail(_ reason: String, at now: Moment) {
    addEvent(TaskEventType.killing, reason, ["fails_task": "true", "kill_reason": reason], at: now)
    state.hasFailed = true
    if !isActiveInDriver { end(at: now) }
  }

  /// Starts the task again after a run that has ended well, with at least `pace` from start to start. To the servers
  /// it has been running throughout.
  mutating func repeatRun(pace: Interval, at now: Moment) {
    let delay = max(min(pace, pace - (now.wall - state.startedAt.wall)), RestartTracker.delayMin)
    phase = .delayed(until: now.instant + delay)
    hasRepeated = true
    state.restarts &+= 1
    state.lastRestart = GoTime(now.wall)
    addEvent(TaskEventType.repeating, "Task has ended with exit code 0, and starts again", at: now)
  }

  mutating func restart(after delay: Interval, reason: String, at now: Moment) {
    phase = .delayed(until: now.instant + delay)
    state.state = .pending
    // An adopted count comes from a report and can be any number. It wraps, because it also tells runs apart.
    state.restarts &+= 1
    state.lastRestart = GoTime(now.wall)
    let text = "Task restarting in \(GoDuration.text(delay))"
    addEvent(
      TaskEventType.restarting, reason == RestartTracker.withinPolicy || reason.isEmpty ? text : "\(reason) - \(text)",
      ["restart_reason": reason, "start_delay": "\(delay.nanoseconds)"], at: now)
  }
}

extension TaskExit {
  var text: String {
    var text = "Exit Code: \(code)"
    if signal != 0 { text += ", Signal: \(signal)" }
    if !message.isEmpty { text += ", Exit Message: \"\(message)\"" }
    return text
  }

  /// Those of its task event.
  public var details: NameMap<String> {
    var details: NameMap<String> = [
      "exit_code": "\(code)", "oom_killed": isOutOfMemory ? "true" : "false", "signal": "\(signal)",
    ]
    if isCausedByHostMemory { details["host_memory"] = "true" }
    if isCausedByEngine { details["host_fault"] = "true" }
    if !message.isEmpty { details["exit_message"] = message }
    return details
  }
}

extension TaskRun {
  /// A scheduled run is not started again, because a part of its work may be done.
  mutating func failLostRun(at now: Moment) {
    fail("The run was lost, as in a reboot of its host", at: now)
    if !isDead { end(at: now) }
  }
}

extension [TaskRun] {
  /// Without this, a run that is stopped after `GroupSchedule.cutOffLimit` would read as a success.
  mutating func failCutOffRun(at now: Moment) {
    for index in indices where !self[index].isDead && self[index].kind != .poststop {
      self[index].fail("The run was ended, because its host had lost the servers", at: now)
    }
  }

  /// Whether all tasks have ended, none by a failure or in the middle of a restart.
  var areDone: Bool { allSatisfy { $0.isDead && !$0.hasFailed && !$0.isRestartWanted } }
}
