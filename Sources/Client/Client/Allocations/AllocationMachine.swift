import Base
import Wire
import Workload

/// One allocation on this node: decides which of its tasks run, and what is reported to the servers.
///
/// Every `handle...` method only updates state; `advance` then takes whatever steps are due. So the order of events
/// never matters, and a restored allocation continues like any other.
struct AllocationMachine: Sendable {
  /// What an allocation needs from the rest of the client.
  struct Context {
    let host: TaskHost
    /// A server has answered since the agent started.
    var hasServerAnswered: Bool
    /// The last contact with a server, or the time the agent started.
    var lastContact: Instant
    /// The allocations whose resources and data this one needs have stopped.
    var isUnblocked: Bool
    /// The previous allocation ran on this node.
    var isPreviousLocal = true
    /// The servers may still list one of the allocation's services.
    var isInCatalog = false
    /// When the next heartbeat is overdue. Until then, the client does not count as disconnected.
    var nextContact = Instant.start
    /// Another agent may have this node's ID, so no task starts until a server has answered.
    var isIdentityUnconfirmed = false
    /// Another agent has registered as this node, so the tasks here must stop.
    var isNodeIDTaken = false
    var isHostShuttingDown = false
    /// Volumes of this allocation's CSI plugin have yet to be unmounted.
    var isNeededAsPlugin = false
    /// The host is shutting down, and tasks that depend on this allocation have yet to exit.
    var hasDependantsAtShutdown = false
    /// Another allocation holds a port that this one has yet to take.
    var portConflict: PortConflict?
    /// The allocations on this node that may have this allocation's sticky disk, oldest first.
    var diskSources: [AllocationID] = []
    /// The allocation that had the sticky disk has been garbage-collected, or is on another node.
    var isDiskMissing = false
    /// See `ServiceInstance.predecessors`.
    var predecessors: [Allocation] = []
  }

  var allocation: Allocation
  var job: Job
  var group: JobGroup
  var tasks: [TaskRun]
  /// Whether the group has a CSI volume or plugin.
  let usesCSI: Bool
  /// Nil until the allocation has to stop.
  var ending: AllocationEnding?
  /// Set while the allocation's health is still undecided.
  var health: HealthWatch?
  var network = AllocationNetwork()
  var services = AllocationServices()
  var templates = NameMap<TaskTemplates>()
  /// The templates read other data than before, so the client must update its watches.
  var haveQueriesChanged = false
  /// The servers no longer list the allocation. Its directory and record are removed once its tasks have stopped.
  var isForgotten = false
  /// The allocation belongs to the node from which this host's disk was cloned. None of its tasks may start here.
  var belongsToOriginalNode = false
  /// The allocation was stopped before its main tasks ended, so it runs again if a restored backup undoes the stop.
  var isInterrupted = false
  /// There are changes to report and to store.
  var isChanged = true
  var disk = AllocationDisk()
  /// The allocation's place in the rolling restart that a changed template causes.
  var restartTurn = RestartTurn.none
  /// The boot of the host during which the tasks were started or recovered.
  var bootID = ""
  var recovery = AllocationRecovery.ordinary
  /// Nil if tasks may start. It follows from the `Context` of the last `advance`.
  var startBarrier: StartBarrier?
  /// When lost tasks restart even if no server has answered.
  var resumesAt: Instant?
  var groupRestart = GroupRestart.none
  var rules = AllocationRules()
  /// The remaining `WorkMeter` budget of this event loop turn. A step that must wait for more sets `isPostponed`.
  var remainingBudget = Int.max
  var isPostponed = false
  /// When `max_run_duration` expires.
  var expiresAt: Instant?
  /// When the group stops because no server is reachable (`stop_on_client_after`).
  var disconnectStopAt: Instant?

  /// The limit on tasks in a group. It is needed because many steps compare every task with every other.
  static let tasksMax = 256

  /// Throws when the allocation cannot run at all.
  init(_ allocation: Allocation, at now: Moment) throws(TaskFailure) {
    guard let job = allocation.job, let group = job.specification.group(allocation.groupName) else {
      throw TaskFailure(.setup, "failed to lookup task group \"\(allocation.groupName)\"")
    }
    guard group.tasks.count <= Self.tasksMax else {
      throw TaskFailure(.setup, "a group can have at most \(Self.tasksMax) tasks; split it")
    }
    if let network = group.networks.first, !network.hostname.isEmpty, ["", "host"].contains(network.mode) {
      throw TaskFailure(
        .setup,
        "failed to configure network manager: hostname cannot be set on task group using \"host\" networking mode")
    }
    self.allocation = allocation
    self.job = job
    self.group = group
    usesCSI = group.volumes.values.contains { $0.type == "csi" } || group.tasks.contains { $0.has(\.storagePlugin) }
    tasks = group.tasks.map { TaskRun($0, at: now.instant) }
    guard !allocation.isTerminal else {
      // The allocation became terminal in an earlier run of the agent.
      for index in tasks.indices { tasks[index].end(at: now) }
      ending = AllocationEnding(cause: .stopped, startsAt: now.instant)
      isInterrupted = true
      return
    }
    for index in tasks.indices { tasks[index].artifacts = tasks[index].task.artifacts[...] }
    for index in tasks.indices { tasks[index].addEvent(TaskEventType.received, "Task received by client", at: now) }
    if HealthWatch.isNeeded(job.type, allocation) { health = HealthWatch(allocation, group, at: now.instant) }
    health?.mustGetTraffic = !job.type.runsEverywhere
    setExpiry(at: now)
  }

  /// Sets when `max_run_duration` expires. It counts from the allocation's creation, so that an agent restart does not
  /// affect it.
  private mutating func setExpiry(at now: Moment) {
    guard let limit = group.maxRunDuration, limit > .zero, job.type.runsToCompletion else {
      expiresAt = nil
      return
    }
    if allocation.createTime.isAhead(of: now.wall) {
      expiresAt = earliest(expiresAt, now.instant + limit)
    } else {
      expiresAt = now.instant + (allocation.createTime + limit - now.wall)
    }
  }

  // MARK: State

  var id: AllocationID { allocation.id }
  /// The job that this allocation counts against in the node's per-job limits. Child jobs count as their parent.
  var owner: JobKey {
    let key = job.specification.key
    let parent = job.specification.parentID
    return parent.isEmpty ? key : JobKey(namespace: key.namespace, id: parent)
  }
  /// The cost of encoding and writing the allocation's record, in `WorkMeter` units.
  var storingCost: Int {
    let costPerTask = 4096
    return tasks.reduce(job.byteCount) { cost, run in
      run.rendered.values.reduce(cost + costPerTask) { $0 + $1.utf8.count }
    }
  }
  /// No task is running or will run.
  var hasEnded: Bool { tasks.allSatisfy(\.isDead) }

  /// Whether the allocation has completed its work or has failed, and must never run again.
  var isFinished: Bool {
    hasEnded && !isInterrupted && !belongsToOriginalNode && (job.type.runsToCompletion || isDone || status.0 == .failed)
  }

  /// Whether a group that may end has done so by itself. Once the servers have recorded the end, their word holds.
  private var isDone: Bool {
    allocation.clientStatus.hasEnded ? allocation.isDone : allocation.mayEnd && !isInterrupted && tasks.areDone
  }

  var deadline: Instant? {
    guard !hasEnded else { return nil }
    var due = tasks.reduce(earliest(services.deadline, templateDeadline)) { soonest, run in
      earliest(soonest, run.deadline(mayStart: startBarrier == nil && (ending == nil || run.kind == .poststop)))
    }
    due = earliest(due, earliest(restartTurn.deadline, resumesAt))
    if let ending, !ending.hasBegun { due = earliest(due, ending.deadline) }
    return earliest(due, earliest(health?.deadline, ending == nil ? earliest(expiresAt, disconnectStopAt) : nil))
  }

  /// The client status and its description.
  var status: (ClientStatus, String) {
    if ending?.cause == .expired { return (.complete, Allocation.expiredDescription) }
    if tasks.contains(where: \.hasFailed) { return (.failed, "Failed tasks") }
    if tasks.contains(where: { $0.state.state == .running }) { return (.running, runningDescription) }
    if tasks.contains(where: { $0.state.state == .pending }) { return (.pending, "No tasks have started") }
    return (.complete, isDone ? Allocation.doneDescription : "All tasks have completed")
  }

  func report(nodeID: String) -> AllocationReport {
    var report = AllocationReport(id: id, nodeID: nodeID)
    (report.status, report.description) = status
    report.tasks = NameMap(tasks.map { (name: $0.task.name, value: $0.state) })
    // Servers drop the events of a report this large, and reject a report that is much larger.
    if tasks.reduce(0, { $0 + $1.state.events.bytes.count }) > AllocationReports.byteCountMax {
      for name in report.tasks.names { report.tasks[name]?.events = Encoded() }
    }
    if allocation.health?.isHealthy != nil { report.health = allocation.health }
    report.failingChecks = failingChecks
    report.network.address = network.group?.address ?? ""
    report.network.resolver = network.group?.resolver
    if !report.network.address.isEmpty { report.network.interfaceName = GroupNetwork.interface }
    return report
  }

  // MARK: Input

  /// Applies a new version of the allocation from the servers.
  mutating func handleUpdate(_ fresh: Allocation, at now: Moment) {
    let deployment = allocation.deploymentID
    let knownHealth = allocation.health
    // The client status cannot reveal a disconnect, because this node's own report may have replaced it by now.
    if !hasEnded, let disconnect = fresh.lastDisconnect, disconnect != allocation.lastDisconnect {
      for index in tasks.indices { tasks[index].addEvent(TaskEventType.reconnected, "Client reconnected", at: now) }
    }
    allocation = fresh
    // A terminal status is final on the servers, so tasks that kept running would do so without their knowledge.
    if fresh.clientStatus.hasEnded, !status.0.hasEnded, !mustStop { allocation.desiredStatus = .stop }
    services.isStale = true
    if let job = fresh.job, let group = job.specification.group(fresh.groupName) {
      self.job = job
      self.group = group
      for index in tasks.indices {
        if let task = group.tasks.first(where: { $0.name == tasks[index].task.name }) { tasks[index].task = task }
      }
    }
    if fresh.deploymentID == deployment {
      // The server's copy may be older than what was decided here.
      if let isHealthy = knownHealth?.isHealthy {
        allocation.health = fresh.health ?? AllocationHealth()
        allocation.health?.isHealthy = isHealthy
        allocation.health?.timestamp = knownHealth?.timestamp ?? .zero
      }
    } else {
      allocation.health?.isHealthy = nil
      let mustGetTraffic = health?.mustGetTraffic ?? false
      let watch = HealthWatch(fresh, group, wasHealthy: knownHealth?.isHealthy == true, at: now.instant)
      health = HealthWatch.isNeeded(job.type, fresh) ? watch : nil
      health?.mustGetTraffic = mustGetTraffic
    }
    setExpiry(at: now)
    isChanged = true
  }

  /// Takes the workload identities of `fresh`, which the servers may have signed with another root key.
  mutating func takeIdentities(of fresh: Allocation) {
    guard fresh.hasIdentities, fresh.identities != allocation.identities else { return }
    allocation.identities = fresh.identities
    isChanged = true
  }

  mutating func handle(_ report: TaskReport, of name: String, at now: Moment, _ effects: inout Effects) {
    if case .checked(let number, let outcome) = report { return finishCheck(number, outcome, at: now) }
    if case .openPorts(let ports) = report { return services.ports.take(ports, of: name) }
    if case .probed(let finding) = report { return services.readiness.take(finding, of: name, at: now.instant) }
    if case .network(let report) = report { return handle(network: report, of: name, at: now) }
    if case .consulStatuses(let statuses) = report {
      services.consul.statuses = statuses
      return
    }
    guard let index = tasks.firstIndex(where: { $0.task.name == name }) else { return }
    // A finished prestart task may still have leases.
    if case .hook(.calledVault(let call, let reply)) = report {
      return finishVault(call, reply, of: index, at: now, &effects)
    }
    guard !tasks[index].isDead else { return }
    if case .hook(let outcome) = report { return finishHook(outcome, of: index, at: now, &effects) }
    isChanged = true
    if case .exited = report { tasks[index].recordUnseenStart(at: now) }
    switch wasKilledByReboot(report, tasks[index]) ? .lost : report {
    case .hook: break
    case .message(let text, let details): tasks[index].addEvent(TaskEventType.driver, text, details, at: now)
    case .checked, .openPorts, .probed, .consulStatuses, .network: break
    case .imageVolumes(let paths): tasks[index].state.imageVolumes = paths
    case .notWritten(let failure): tasks[index].fail("Template failed: \(failure.text)", at: now)
    case .paused(let isPaused):
      tasks[index].isPaused = isPaused
      tasks[index].addEvent(
        TaskEventType.driver, isPaused ? "The container was paused" : "The container was unpaused", at: now)
    case .started:
      tasks[index].isPaused = false
      services.renewGrace(at: now.instant)
      recordStartForChecks(of: name, at: now.instant)
      recordUnusedConsulKeys(of: index, at: now)
      tasks[index].written = Set(tasks[index].rendered.keys)
      // The task's templates may have defined variables that services use.
      services.isStale = true
      tasks[index].recordStart(at: now)
    case .recovered:
      tasks[index].phase = .running
      // The agent exited after starting the task but before recording that.
      if tasks[index].state.state != .running { tasks[index].recordStart(at: now) }
    case .lost:
      if tasks[index].stop != nil || tasks[index].state.hasFailed { return tasks[index].end(at: now) }
      if job.scheduledGroup != nil { return tasks[index].failLostRun(at: now) }
      recordLoss(of: index, at: now)
    case .exited(let exit) where repeatsAfter(exit, of: tasks[index]):
      recheckNetwork()
      tasks[index].repeatRun(pace: RestartTracker.policy(of: tasks[index].task, in: group, job.type).delay, at: now)
    case .exited(let exit):
      tasks[index].addEvent(TaskEventType.terminated, exit.text, exit.details, at: now)
      if tasks[index].stop != nil, !tasks[index].isRestartWanted {
        tasks[index].addEvent(TaskEventType.killed, "Task successfully killed", at: now)
        return tasks[index].end(at: now)
      }
      finishRun(
        index, tasks[index].succeeds(with: exit) ? .success : .failure, byEngine: exit.isCausedByEngine, at: now,
        &effects)
    case .failed(let failure):
      tasks[index].addEvent(failure, at: now)
      if tasks[index].stop != nil { return tasks[index].end(at: now) }
      finishRun(index, failure.isFinal ? .final : .notStarted, at: now, &effects)
    }
  }

  /// Whether the exit ends one run of a worker that is meant to end and start again.
  private func repeatsAfter(_ exit: TaskExit, of run: TaskRun) -> Bool {
    group.releaseRules?.repeats == true && run.kind == .main && run.succeeds(with: exit) && !exit.isCausedByEngine
      && run.stop == nil && !run.state.hasFailed && ending == nil && groupRestart == .none
  }

  mutating func finishRun(
    _ index: Int, _ ending: RestartTracker.Ending, byEngine: Bool = false, at now: Moment, _ effects: inout Effects
  ) {
    tasks[index].stop = nil
    recheckNetwork()
    if tasks[index].state.hasFailed { return tasks[index].end(at: now) }
    let ending = tasks[index].isUnhealthy ? .failure : ending
    // When the host shuts down, the service manager may stop a container before this agent does. That is no failure.
    let isPartial = groupRestart == .shutdown && (ending != .success || tasks[index].repeats(in: job.type))
    let skipsRestartPolicy = isPartial || (tasks[index].isRestartWanted && !tasks[index].isUnhealthy)
    tasks[index].isRestartWanted = false
    tasks[index].isUnhealthy = false
    if skipsRestartPolicy { return tasks[index].restart(after: .zero, reason: "", at: now) }
    // This costs no attempt. If the engine stays away, the next start fails, and that does.
    if byEngine, tasks[index].repeats(in: job.type) {
      return tasks[index].restart(after: .seconds(4), reason: "The container engine has stopped", at: now)
    }
    let run = tasks[index]
    var policy = RestartTracker.policy(of: run.task, in: group, job.type)
    // A step has no deadline, so endless attempts would keep its release open forever.
    if allocation.isStep { policy.mode = "fail" }
    if staysInPlace { RestartTracker.makePatient(&policy, after: ending) }
    let isRepeated = allocation.mayEnd ? run.isSidecar : run.repeats(in: job.type)
    let decision = tasks[index].tracker.next(
      ending, policy, isRepeated: isRepeated, at: now.instant, using: &effects.random)
    switch decision {
    case .restart(let delay, let reason): tasks[index].restart(after: delay, reason: reason, at: now)
    case .done: tasks[index].end(at: now)
    case .fail(let reason):
      tasks[index].addEvent(
        TaskEventType.notRestarting, reason, ["fails_task": "true", "restart_reason": reason], at: now)
      tasks[index].end(failed: true, at: now)
    }
  }

  // MARK: Commands

  /// Restarts a task once its services and those of its group have had `shutdown_delay` to drain, ignoring the restart
  /// policy. Returns false if it is not running.
  mutating func restart(_ name: String, reason: String, at now: Moment, into out: inout [TaskDirective]) -> Bool {
    guard ending == nil, let index = tasks.firstIndex(where: { $0.task.name == name }),
      tasks[index].phase == .running, tasks[index].stop == nil
    else { return false }
    isChanged = true
    tasks[index].isRestartWanted = true
    tasks[index].addEvent(TaskEventType.restartSignaled, reason, ["restart_reason": reason], at: now)
    let hasServices = services.defined.contains { $0.owner.task == name || $0.owner.task.isEmpty }
    let groupDelay = groupRestart.waitsForGroup ? group.shutdownDelay ?? .zero : .zero
    let delay = (hasServices ? tasks[index].task.shutdownDelay : .zero) + groupDelay
    if delay > .zero { tasks[index].stop = .delayed(until: now.instant + delay) } else { sendStop(index, into: &out) }
    return true
  }

  mutating func signal(
    _ name: String, _ signal: String, reason: String = "Task being sent a signal", at now: Moment,
    into out: inout [TaskDirective]
  ) -> Bool {
    guard let index = tasks.firstIndex(where: { $0.task.name == name }), tasks[index].phase == .running else {
      return false
    }
    isChanged = true
    tasks[index].recordSignal(signal, reason: reason, at: now)
    out.append(.signal(TaskID(allocation: id, task: name), signal))
    return true
  }

  mutating func sendStop(_ index: Int, within limit: Interval? = nil, into out: inout [TaskDirective]) {
    let task = tasks[index].task
    tasks[index].stop = .sent
    out.append(
      .stop(TaskID(allocation: id, task: task.name), signal: task.killSignal, within: limit ?? killTimeout(of: task)))
  }

  func killTimeout(of task: JobTask) -> Interval {
    let cap = group.releaseRules == nil ? rules.killTimeoutMax : rules.releaseKillTimeoutMax
    return task.killTimeout > .zero ? min(task.killTimeout, cap) : .seconds(5)
  }
}

extension Allocation {
  fileprivate var lastDisconnect: StatusChange? { statusChanges.last { $0.value == ClientStatus.unknown.rawValue } }
}
