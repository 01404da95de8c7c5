import Base
import Wire
import Workload

/// Why a task does not run as it should, read from its events. Nomad's clients write the same events. This is a class
/// because a scan passes it around for each allocation, and a struct would be copied each time.
final class TaskProblem {
  enum Problem {
    /// A `Terminated` event.
    case exit(TaskEvent)
    /// The task was killed for a failing check, or for another reason that the client gives.
    case killed(String)
    case cannotStart(String, Step)
    /// The task has not started, and nothing has failed. Empty if the client has not said why.
    case waiting(String)
    /// The task is a prestart task, and the main tasks are still waiting for it to finish.
    case prestartUnfinished
    /// The task was stopped by `max_run_duration` (`isExpired`) or by a drain deadline.
    case stoppedByDeadline(isExpired: Bool)
    /// A template waits for missing data: the event's text, and the details that only a nomadd client adds.
    case template(String, TemplateDependency?)
  }

  /// The step of a start that has failed.
  enum Step {
    case validation, artifact, image, driver, preparation
    /// The client has found the cause in its host.
    case host
  }

  enum Phase {
    /// The task is running again, but not yet for long enough to count as recovered.
    case probation
    case restarting(at: WallTime?)
    /// The allocation has failed.
    case failed
    case waiting
  }

  let allocation: Allocation
  let task: String
  let problem: Problem
  let phase: Phase
  let restarts: UInt64
  /// The times of the first and the last failure among the events that the client has kept.
  let since: WallTime, lastAt: WallTime
  /// When the task's last run ended; nil if it could not start.
  let lastRunEndedAt: WallTime?

  /// A task that has failed must run this long, or twice as long as the last time, to count as recovered.
  static let probation = Interval.seconds(10)
  /// The shorter probation of a task with checks, because the checks reveal any later failure.
  private static let checkedProbation = Interval.seconds(3)
  static let longestProbation = Interval.minutes(5)
  /// How long a start may take before it is reported. Image pulls are slow, but missing template data shows at once.
  private static let gracePeriod = Interval.seconds(45), templateGracePeriod = Interval.seconds(3)

  private static let startFailures: [String: Step] = [
    TaskEventType.driverFailure: .driver, TaskEventType.failedValidation: .validation,
    TaskEventType.setupFailure: .preparation,
    TaskEventType.taskHookFailed: .preparation, TaskEventType.failedArtifactDownload: .artifact,
  ]

  /// The problem of each task that has one. Tasks that were only stopped because another failed have none.
  static func all(in allocation: Allocation, at now: ScanClock) -> [TaskProblem] {
    let states = allocation.taskStates()
    guard !states.isEmpty, let group = allocation.group else { return all(in: allocation, states, at: now) }
    // A node can report any names, and each would become a diagnostic of its own.
    let names = Set(group.tasks.map { $0.name })
    let known: [(name: String, value: TaskState)] = states.compactMap { names.contains($0.name) ? $0 : nil }
    return all(in: allocation, NameMap(known), at: now)
  }

  private static func all(in allocation: Allocation, _ states: NameMap<TaskState>, at now: ScanClock) -> [TaskProblem] {
    if allocation.wasStoppedByDeadline {
      let problem = Problem.stoppedByDeadline(isExpired: allocation.transition.isNotReplaced != true)
      let task = allocation.group?.tasks.first { !$0.has(\.lifecycle) }?.name ?? ""
      return [TaskProblem(allocation, task, problem, .failed, at: allocation.modifyTime)]
    }
    let found = states.compactMap { TaskProblem(failureOf: $0.name, $0.value, in: allocation, at: now) }
    guard found.isEmpty else { return found }
    if allocation.clientStatus == .failed {
      let problem = Problem.cannotStart(allocation.clientDescription, .preparation)
      return [TaskProblem(allocation, states.names.first ?? "", problem, .failed, at: allocation.modifyTime)]
    }
    return allocation.isTerminal ? [] : overdueStart(in: allocation, states, at: now).map { [$0] } ?? []
  }

  /// The last failure of any task, even if the task has recovered.
  static func last(in allocation: Allocation) -> TaskProblem? {
    allocation.taskStates().compactMap { name, state in
      guard state.hasFailed || state.restarts > 0 else { return nil }
      return failures(in: state.decodedEvents(), hasFailed: state.hasFailed).last.map {
        TaskProblem(allocation, name, $0.problem, .failed, at: $0.time)
      }
    }.max { $0.lastAt < $1.lastAt }
  }

  /// Every failure among the events that the client has kept, with the end of the task's run before it.
  static func allFailures(in allocation: Allocation) -> [(problem: TaskProblem, formerExit: WallTime?)] {
    var found: [(problem: TaskProblem, formerExit: WallTime?)] = []
    for (name, state) in allocation.taskStates() where state.hasFailed || state.restarts > 0 {
      // A node can report any names.
      guard allocation.group?.tasks.contains(where: { $0.name == name }) == true else { continue }
      let events = state.decodedEvents()
      for failure in failures(in: events, hasFailed: state.hasFailed) {
        let formerExit = events[..<failure.position].last { $0.type == TaskEventType.terminated }?.time
        found.append((TaskProblem(allocation, name, failure.problem, .failed, at: failure.time), formerExit))
      }
    }
    return found
  }

  /// An OOM kill within `longestProbation`, even if the task has recovered, or has lost only one of its processes.
  static func recentMemoryKill(in allocation: Allocation, at now: ScanClock) -> TaskProblem? {
    guard now - allocation.modifyTime <= longestProbation else { return nil }
    let kills = allocation.taskStates().compactMap { name, state -> TaskProblem? in
      // Searching the bytes spares decoding the events of most tasks. A node can report any names.
      guard state.events.bytes.bytes.firstOffset(of: "oom_killed") != nil,
        allocation.group?.tasks.contains(where: { $0.name == name }) == true,
        let event = state.decodedEvents().last(where: { $0.details["oom_killed"] == "true" })
      else { return nil }
      return TaskProblem(allocation, name, .exit(event), .failed, at: event.time)
    }
    return kills.filter { now - $0.lastAt <= longestProbation }.max { $0.lastAt < $1.lastAt }
  }

  /// Whether the kernel has killed a process of a task that has gone on.
  var isOfWorker: Bool { if case .exit(let event) = problem { event.type == TaskEventType.driver } else { false } }

  private init(_ allocation: Allocation, _ task: String, _ problem: Problem, _ phase: Phase, at time: WallTime) {
    self.allocation = allocation
    self.task = task
    self.problem = problem
    self.phase = phase
    restarts = 0
    since = time
    lastAt = time
    switch problem {
    case .prestartUnfinished, .stoppedByDeadline: lastRunEndedAt = time
    default: lastRunEndedAt = nil
    }
  }

  private init?(failureOf task: String, _ state: TaskState, in allocation: Allocation, at now: ScanClock) {
    guard state.hasFailed || state.restarts > 0 else { return nil }
    let events = state.decodedEvents()
    let failures = Self.failures(in: events, hasFailed: state.hasFailed)
    guard let first = failures.first, let last = failures.last else { return nil }
    // A node's clock may have been wrong for some of the events, so only their positions give the order.
    let later = events.dropFirst(last.position + 1)
    let startsSince = later.count { $0.type == TaskEventType.started }
    switch state.state {
    case .dead:
      // The task was stopped while it waited for a restart, as when a failed deployment is rolled back.
      let wasWaiting = startsSince == 0
      guard state.hasFailed || (allocation.desiredStatus != .run && wasWaiting) else { return nil }
      phase = .failed
    case .running:
      let services = allocation.group.map { $0.services + $0.tasks.filter { $0.name == task }.flatMap(\.services) }
      let hasPassingChecks = allocation.failingChecks.isEmpty && services?.contains { !$0.checks.isEmpty } == true
      let minimum = hasPassingChecks ? Self.checkedProbation : Self.probation
      // A task that fails repeatedly must outlast twice its previous run to count as recovered. That is pointless if
      // the previous run was already longer than `longestProbation`.
      let isRecurring = failures.count > 1 && last.ran < Self.longestProbation
      let needed = isRecurring ? min(max(minimum, last.ran * 2), Self.longestProbation) : minimum
      let age = now - state.startedAt.wall
      // A start time far in the future comes from a wrong clock. A second start since the failure was a requested one.
      guard age >= Interval.zero - Self.longestProbation, startsSince <= 1, age < needed else { return nil }
      phase = .probation
    case .pending, .unset:
      // If the task has started since its last failure, it is pending for another reason, such as a manual restart.
      guard startsSince == 0 else { return nil }
      let restart = later.last { $0.type == TaskEventType.restarting }
      phase = .restarting(at: restart.map { $0.time + .nanoseconds(Int64($0.details["start_delay"] ?? "") ?? 0) })
    }
    self.allocation = allocation
    self.task = task
    problem = last.problem
    restarts = state.restarts
    since = first.time
    lastAt = last.time
    if case .cannotStart = last.problem { lastRunEndedAt = nil } else { lastRunEndedAt = last.time }
  }

  /// `ran` is how long the task had run before it failed, and `position` is the index into its events.
  private typealias Failure = (problem: Problem, time: WallTime, ran: Interval, position: Int)

  /// A requested stop or restart is not a failure, unless a failing check caused it.
  private static func failures(in events: [TaskEvent], hasFailed: Bool) -> [Failure] {
    var found: [Failure] = []
    var startedAt: WallTime?
    var wasStopRequested = false
    for (position, event) in events.enumerated() {
      let ran = startedAt.map { event.time - $0 } ?? .zero
      func add(_ problem: Problem, ran: Interval) { found.append((problem, event.time, ran, position)) }
      switch event.type {
      case TaskEventType.started:
        startedAt = event.time
        wasStopRequested = false
      case TaskEventType.restartSignaled:
        wasStopRequested = true
        if event.isRestartByCheck { add(.killed(event.message), ran: ran) }
      case TaskEventType.killing:
        wasStopRequested = true
        guard event.details["fails_task"] == "true" else { continue }
        add(startedAt == nil ? .cannotStart(event.message, .preparation) : .killed(event.message), ran: ran)
      case TaskEventType.terminated where !wasStopRequested:
        // The next event decides, not the exit code: a service fails even with 0, and a task may declare other codes a
        // success.
        let following = events.dropFirst(position + 1).first
        // A restart of all tasks also reruns finished tasks; unlike a restart by policy, it has no `restart_reason`.
        let isRerun = following?.details["restart_reason"] == "" && event.details["exit_code"] == "0"
        let countsAsFailure =
          (following?.type == TaskEventType.restarting && !isRerun) || following?.type == TaskEventType.notRestarting
        if countsAsFailure || (hasFailed && event.details["exit_code"] ?? "0" != "0") {
          add(.exit(event), ran: ran)
        }
      default:
        guard let step = startFailures[event.type] else { continue }
        // A driver reports progress only while it pulls an image.
        let wasPulling = step == .driver && position > 0 && events[position - 1].type == TaskEventType.driver
        add(.cannotStart(event.message, event.isHostFault ? .host : wasPulling ? .image : step), ran: .zero)
      }
    }
    if found.isEmpty, hasFailed, let last = events.last {
      found.append((.killed(last.message), last.time, .zero, events.count - 1))
    }
    return found
  }

  /// The problem of an allocation in which nothing has failed, but a task is overdue to start.
  private static func overdueStart(in allocation: Allocation, _ states: NameMap<TaskState>, at now: ScanClock)
    -> TaskProblem?
  {
    // For a task that has run before, the wait is measured from its last event.
    let restarts = states.values.filter { $0.state == .pending && !$0.startedAt.isZero }
    let since = restarts.compactMap { $0.decodedEvents().last?.time }.max() ?? allocation.createTime
    let waited = now - since
    guard waited >= templateGracePeriod else { return nil }
    var latest: (task: String, event: TaskEvent)?
    for (name, state) in states where state.state == .pending {
      guard let event = state.decodedEvents().last else { continue }
      if let missing = event.missingTemplateData {
        return TaskProblem(allocation, name, .template(missing, TemplateDependency(event)), .waiting, at: event.time)
      }
      if event.time >= latest?.event.time ?? event.time { latest = (name, event) }
    }
    // Report main tasks that have not started, except in batch jobs, whose prestart tasks may rightly take long.
    if allocation.clientStatus == .running, waited >= gracePeriod, allocation.job?.type.runsToCompletion == false,
      let main = allocation.unstartedMainTasks(states).first
    {
      let blocker = allocation.group?.tasks.first {
        $0.lifecycle?.isSidecar == false && states[$0.name]?.state == .running
      }
      let problem =
        blocker == nil ? Problem.waiting(states[main]?.decodedEvents().last?.message ?? "") : .prestartUnfinished
      return TaskProblem(allocation, blocker?.name ?? main, problem, .waiting, at: since)
    }
    guard allocation.clientStatus == .pending, waited >= gracePeriod, latest != nil || states.isEmpty else {
      return nil
    }
    let problem = Problem.waiting(latest?.event.message ?? "")
    return TaskProblem(allocation, latest?.task ?? "", problem, .waiting, at: since)
  }

  // MARK: Message text

  var isWaiting: Bool { if case .waiting = phase { true } else { false } }

  private var subject: String { task.isEmpty ? "An instance" : "Task \(task)" }
  private var place: String { allocation.nodeName.isEmpty ? "" : " on \(allocation.nodeName)" }

  /// The verb phrase of the summary: `exited with code 3`, or `exits with code 3` if the problem is ongoing.
  func predicate(isOngoing: Bool) -> String {
    let killed = isOngoing ? "is killed" : "was killed"
    switch problem {
    case .exit(let event) where event.details["host_memory"] != nil:
      return "\(killed) for lack of host memory"
    case .exit(let event) where event.details["oom_killed"] == "true":
      return isOngoing ? "runs out of memory" : "ran out of memory"
    case .exit(let event) where event.isHostFault: return "was stopped by the container engine"
    case .exit(let event):
      if let signal = Int(event.details["signal"] ?? ""), signal > 0 {
        return "\(killed) by " + (Self.signals[signal] ?? "signal \(signal)")
      }
      return "\(isOngoing ? "exits" : "exited") with code \(Int(event.details["exit_code"] ?? "") ?? 0)"
    case .killed: return killed
    case .cannotStart: return isOngoing ? "cannot start" : "could not start"
    case .waiting: return "has not started"
    case .prestartUnfinished: return "has not finished"
    case .stoppedByDeadline: return "was stopped before it had finished"
    case .template: return "waits for a template's data"
    }
  }

  private static let signals = [
    1: "SIGHUP", 2: "SIGINT", 4: "SIGILL", 6: "SIGABRT", 7: "SIGBUS", 8: "SIGFPE", 9: "SIGKILL", 11: "SIGSEGV",
    13: "SIGPIPE", 15: "SIGTERM",
  ]

  /// `Task app exits with code 3 on pi1.`
  var summary: String {
    let isOngoing =
      switch phase {
      case .probation: restarts > 1
      case .restarting, .waiting: true
      case .failed: false
      }
    return "\(subject) \(predicate(isOngoing: isOngoing))\(place)."
  }

  /// The client's message, or what the exit code commonly means; may be empty.
  var detail: String {
    switch problem {
    case .killed(let text), .cannotStart(let text, _): return text.withoutEngineNoise.asSentence
    case .prestartUnfinished: return "It is a prestart task, so the main tasks wait for it."
    case .stoppedByDeadline(let isExpired):
      return isExpired ? "It has exceeded its max_run_duration." : "The drain of its host has reached its deadline."
    case .template(let text, nil): return "Missing: \(text.asClause)."
    case .template(_, let need?):
      let place = need.namespace == allocation.jobKey.namespace ? "" : " of the namespace \(need.namespace.asClause)"
      switch need.reason {
      case .absentVariable: return "The variable \(need.path.asClause)\(place) does not exist."
      case .deniedVariable: return "It may not read the variable \(need.path.asClause)\(place)."
      case .deniedList: return "It may not list the variables at \(need.path.asClause.quoted)\(place)."
      }
    case .waiting(let text):
      return text.isEmpty ? "Its host has not reported on it." : "Its last event: \(text.asClause)."
    case .exit(let event) where event.details["host_memory"] != nil:
      return "The host has run out of memory. The task had not reached its own limit."
    case .exit(let event) where event.details["oom_killed"] == "true":
      let resources = allocation.resources()?.tasks[task]
      let hardLimit = allocation.group?.tasks.first { $0.name == task }?.config["memory_hard_limit"]?.integer ?? 0
      return resources.map { "Its limit is \(hardLimit > 0 ? hardLimit : max($0.memoryMB, $0.memoryMaxMB)) MB." } ?? ""
    case .exit(let event) where event.isHostFault: return "The engine has stopped or restarted."
    case .exit(let event):
      switch event.details["exit_code"] {
      case "0": return "It is meant to keep running."
      case "126": return "That usually means that a program may not be executed."
      case "127": return "That usually means that a program was not found."
      default: return ""
      }
    }
  }

  /// For a Compose application, it names the keys of that file.
  func remedy(in job: JobOutline) -> String { (job.isCompose ? composeRemedy : nil) ?? jobRemedy }

  /// Nil where the remedy names no setting.
  private var composeRemedy: String? {
    let place = "of \(task) in the Compose file"
    return switch problem {
    case .exit(let event) where event.details["host_memory"] != nil:
      "Set mem_reservation of that host's services to what they use, give them a mem_limit, or add memory to the host."
    case .exit(let event) where event.details["oom_killed"] == "true":
      "Raise mem_limit \(place) and deploy it, or make it use less."
    case .exit(let event) where event.isHostFault: nil
    case .exit(let event) where event.details["exit_code"] == "0":
      "Keep the command \(place) in the foreground. A service without ports may end if it has restart: \"no\"."
    case .exit, .killed: "Read its logs. Correct the program, or command or environment \(place), and deploy it."
    case .cannotStart(_, .image):
      "Check image and command \(place), and that the host reaches the registry and is logged in there."
    case .cannotStart(_, .driver):
      "Check command, entrypoint, user and volumes \(place). They must exist, and be allowed."
    default: nil
    }
  }

  private var jobRemedy: String {
    switch problem {
    case .exit(let event) where event.details["host_memory"] != nil:
      "Set the memory of that host's tasks to what they use, lower their memory_max, or add memory to the host."
    case .exit(let event) where event.details["oom_killed"] == "true": "Raise its memory, or make it use less."
    case .exit(let event) where event.isHostFault:
      "The job needs no change. If nobody has restarted Docker, read 'journalctl -u docker' on that host."
    case .cannotStart(_, .host): "The job needs no change. Check the container engine and the firewall of that host."
    case .exit(let event) where event.details["exit_code"] == "0":
      "Keep its program in the foreground, or make the job's type batch."
    case .exit, .killed: "Read its logs, and correct the job or what it depends on."
    case .cannotStart(_, .validation): "Correct that setting of the task, and run the job again."
    case .cannotStart(_, .artifact): "Check the artifact's source and checksum, and that the host reaches the source."
    case .cannotStart(_, .image):
      "Check the image's name, tag and command, and that the host reaches its registry. A private image needs an "
        + "auth block. One that you have built needs 'nomad deploy', or 'nomad image push' and then 'nomad job run'."
    case .cannotStart(_, .driver):
      "Check the task's config: its command, user and mounts must exist in its image or on the host, and be allowed."
    case .cannotStart(_, .preparation):
      "The task's program has not run yet. Check the template, volume, network or secret that the message names."
    case .template(_, let need?): "The task starts by itself once it has its data. " + remedy(for: need)
    case .template where allocation.taskStates().values.contains(where: { $0.state == .running }):
      "If a running task of its group writes what is missing, read that task's logs. Otherwise create it."
    case .template: "Create what is missing, or let the job read it if it exists. The task then starts by itself."
    case .prestartUnfinished: "Read its logs to see what it waits for."
    case .stoppedByDeadline(isExpired: true): "Read its logs to see where it hung, or raise max_run_duration."
    case .stoppedByDeadline: "Run it again. A drain with a longer -deadline lets such work finish."
    case .waiting: "Look at its events, and at the agent's log on that host."
    }
  }

  private func remedy(for need: TemplateDependency) -> String {
    // The job's author chooses the path, so it must not inject shell syntax into a command that an operator pastes.
    let isPlain = (need.path + need.namespace).allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || "-_~/".contains($0))
    }
    if need.reason == .absentVariable {
      guard isPlain else { return "Correct the path in the template." }
      let path = need.path.hasPrefix("-") ? "-- \(need.path)" : need.path
      return "Create it with 'nomad var put -namespace=\(need.namespace) \(path) KEY=VALUE', or correct the template."
    }
    // A periodic or dispatched child has the workload identity of its parent, so paths and policies name the parent.
    let job = allocation.job.flatMap { $0.parentID.isEmpty ? nil : $0.parentID } ?? allocation.jobKey.id
    let own = "Keep the job's variables at nomad/jobs/\(job), which it may read"
    guard isPlain, need.reason == .deniedVariable else { return own + ", or bind a policy to the job." }
    let rules = #"namespace "\#(need.namespace)" { variables { path "\#(need.path)" { capabilities = ["read"] } } }"#
    let name = "read-\(need.path)".prefix(100).map { $0.isLetter || $0.isNumber ? $0 : "-" }
    // A policy is bound to one job, so each needs a name of its own.
    let checksum = CRC32.checksum([allocation.jobKey.namespace, job, need.namespace, need.path].packed.bytes)
    return own + ", or allow this one: echo \(rules.forShell) | nomad acl policy apply "
      + "-namespace=\(allocation.jobKey.namespace.forShell) -job=\(job.forShell) \(String(name))-\(checksum) -"
  }

  /// Points the diagnostic at this task, and adds an action that shows the task's logs, or its events if it never ran.
  func attach(to diagnostic: inout Diagnostic) {
    diagnostic.setAllocation(allocation)
    diagnostic.task = task
    let id = diagnostic.allocationID.shortID
    guard let lastRunEndedAt else {
      return diagnostic.actions.append(Diagnostic.Action(.allocation, "Events", diagnostic.command("status", id)))
    }
    diagnostic.taskRunKey = "\(allocation.id)/\(task)/\(lastRunEndedAt.unixNanoseconds)"
    if case .exit = problem {
      let exits = allocation.taskStates()[task]?.decodedEvents().filter { $0.type == TaskEventType.terminated } ?? []
      let formerExit = exits.last { $0.time < lastRunEndedAt }?.time.unixMilliseconds ?? 0
      diagnostic.linesSince = max(formerExit, (lastRunEndedAt - Interval.minutes(10)).unixMilliseconds)
    }
    diagnostic.actions.append(Diagnostic.Action(.logs, "Logs", diagnostic.command("logs -stderr", id, task)))
  }

  /// Whether nothing is known to be wrong, except that the start takes long.
  var isSlowStart: Bool {
    switch problem {
    case .waiting, .prestartUnfinished: true
    default: false
    }
  }
}

extension TaskEvent {
  fileprivate var isHostFault: Bool { details["host_fault"] != nil }
}

extension Diagnostic {
  mutating func setAllocation(_ allocation: Allocation) {
    allocationID = "\(allocation.id)"
    group = allocation.groupName
    nodeID = allocation.nodeID?.description ?? ""
  }
}
