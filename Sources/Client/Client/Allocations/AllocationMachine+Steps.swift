import Base
import Wire
import Workload

/// The order in which tasks start and stop.
extension AllocationMachine {
  /// Takes every step that is due. Call it after every change, at `deadline` and at `nextCheckAt`.
  mutating func advance(_ context: Context, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]) {
    defer {
      releaseNetwork(into: &out)
      for index in tasks.indices { tasks[index].logEvents(of: allocation, to: &effects.log) }
      ConsulLogins.advance(in: &self, at: now.instant, into: &out)
    }
    isPostponed = false
    startBarrier = findStartBarrier(context)
    guard !hasEnded || health != nil || !services.offered.isEmpty || !templates.isEmpty else { return }
    if startBarrier == .unconfirmedVolume, tasks.contains(where: { $0.phase == .lost }) {
      reportWait("Waiting for servers", "Its volume may have been replaced while this host was off", at: now)
    }
    take(context, at: now.instant)
    advanceTasks(context, at: now, &effects, into: &out)
    services.takeConsulResults(at: now)
    advanceRestarts(context, at: now, into: &out)
    offerServices(at: now.instant, into: &out)
    ReadinessWatch.advance(in: &self, at: now, into: &out)
    reportConsulProblem(at: now)
    cancelFetches(into: &out)
    advanceRestartTurn(at: now)
    recordEnd(at: now)
    watchHealth(at: now)
    if services.isStale { isPostponed = true }
  }

  private func findStartBarrier(_ context: Context) -> StartBarrier? {
    if belongsToOriginalNode { return .originalNode }
    if context.isHostShuttingDown { return .hostShutdown }
    if context.hasServerAnswered { return nil }
    if context.isIdentityUnconfirmed { return .unconfirmedIdentity }
    guard recovery == .afterReboot else { return nil }
    if job.type.runsToCompletion || allocation.isStep { return .unconfirmedWork }
    return context.host.hasDynamicVolume(writtenBy: group, index: allocation.index ?? 0) ? .unconfirmedVolume : nil
  }

  /// Updates what follows from the host and the time.
  private mutating func take(_ context: Context, at now: Instant) {
    chooseCatalog(context.host)
    defineServices(context.host)
    let limit: Interval? = job.scheduledGroup == nil ? group.disconnect?.stopOnClientAfter : GroupSchedule.cutOffLimit
    disconnectStopAt = limit.map { max(context.lastContact + $0, context.nextContact) }
    rules = context.host.rules
    if bootID.isEmpty { bootID = context.host.bootID }
    if let due = resumesAt, now >= due { resumesAt = nil }
  }

  /// Stops and starts tasks until none changes its phase: a task that dies can stop others, or unblock a later one.
  private mutating func advanceTasks(
    _ context: Context, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]
  ) {
    var before: [TaskRun.Phase]
    repeat {
      before = tasks.map(\.phase)
      if !context.isNeededAsPlugin { findReasonToStop(at: now) }
      awaitDeregistration(context, at: now.instant)
      endTasks(at: now, into: &out)
      restartAllTasks(at: now, into: &out)
      advanceTemplates(context.host, at: now, &effects, into: &out)
      advanceVault(at: now.instant, &effects, into: &out)
      startTasks(context, at: now, &effects, into: &out)
    } while before != tasks.map(\.phase)
  }

  /// Restarts running tasks. A task that has several reasons reports the first.
  private mutating func advanceRestarts(_ context: Context, at now: Moment, into out: inout [TaskDirective]) {
    if context.isNodeIDTaken { stopForDuplicateNode(at: now, into: &out) }
    if context.isHostShuttingDown, !context.isNeededAsPlugin, !context.hasDependantsAtShutdown {
      stopForShutdown(at: now, into: &out)
    }
    restartStrandedTasks(at: now, into: &out)
    restartUnhealthy(at: now, into: &out)
    resumeRestarts(at: now, into: &out)
    continueRestarts(at: now.instant, into: &out)
    if groupRestart == .runningTasks, !tasks.contains(where: \.isRestartWanted) { groupRestart = .none }
  }

  // MARK: Stopping

  var mustStop: Bool { isForgotten || allocation.desiredStatus != .run }

  /// Whether the stop was requested with `-no-shutdown-delay`, which also ends a delay that has begun.
  var skipsDelays: Bool { allocation.transition.skipsShutdownDelay == true }

  private mutating func findReasonToStop(at now: Moment) {
    guard !awaitsPromotedCanaries(at: now.instant), ending == nil else { return }
    defer {
      // With `signalledAt` set, a task got its stop signal before the agent restarted. If the allocation is still
      // stopping, its `shutdown_delay` has passed already. Otherwise the signal is forgotten.
      for index in tasks.indices where tasks[index].signalledAt != nil {
        if ending == nil { tasks[index].signalledAt = nil } else { ending?.skipDelays(at: now.instant) }
      }
    }
    if (mustStop && !fetchesDiskForReplacement) || disconnectStopAt.map({ now.instant >= $0 }) ?? false {
      if !mustStop, job.scheduledGroup != nil { tasks.failCutOffRun(at: now) }
      ending = AllocationEnding(cause: .stopped, startsAt: now.instant + (group.shutdownDelay ?? .zero))
      if mustStop, !isForgotten, tasks.contains(where: \.isActiveInDriver) {
        ending?.dependants = DependantsWait(of: group, in: job, at: now.instant)
      }
      if tasks.contains(where: { $0.kind == .main && !$0.isDead }) { isInterrupted = true }
      // An allocation counts as unhealthy if it is stopped before it was healthy.
      if health != nil, allocation.desiredStatus != .run {
        allocation.setHealth(false, timestamp: GoTime(now.wall), at: 0)
      }
      health = nil
      return
    }
    if let expiresAt, now.instant >= expiresAt { return end(.expired, at: now) }
    let nonPoststop = tasks.indices.filter { tasks[$0].kind != .poststop }
    let live = nonPoststop.filter { !tasks[$0].isDead }
    guard !live.isEmpty else { return }
    if let failed = nonPoststop.first(where: { tasks[$0].hasFailed }) {
      let name = tasks[failed].task.name
      for index in live {
        tasks[index].addEvent(
          TaskEventType.siblingTaskFailed, "Task's sibling \"\(name)\" failed", ["failed_sibling": name], at: now)
      }
      end(.siblingFailed, at: now)
    } else if nonPoststop.contains(where: { tasks[$0].task.isLeader && tasks[$0].isDead }) {
      for index in live { tasks[index].addEvent(TaskEventType.leaderTaskDead, "Leader Task in Group dead", at: now) }
      end(.leaderDead, at: now)
    } else if live.allSatisfy({ tasks[$0].isSidecar }) {
      for index in live { tasks[index].addEvent(TaskEventType.mainTasksDead, "Main tasks in the group died", at: now) }
      end(.mainTasksDead, at: now)
    }
  }

  private mutating func end(_ cause: AllocationEnding.Cause, at now: Moment) {
    ending = AllocationEnding(cause: cause, startsAt: now.instant + (group.shutdownDelay ?? .zero))
    isChanged = true
  }

  private mutating func endTasks(at now: Moment, into out: inout [TaskDirective]) {
    if let wait = ending?.dependants, now.instant >= wait.endsAt || skipsDelays { ending?.dependants = nil }
    guard let ending, ending.isDeregistered, ending.dependants == nil, now.instant >= ending.startsAt || skipsDelays
    else { return }
    self.ending?.hasBegun = true
    let live = tasks.indices.filter { !tasks[$0].isDead && tasks[$0].kind != .poststop }
    guard let first = live.map({ tasks[$0].stopRank }).min() else { return }
    for index in live where tasks[index].stopRank == first { endTask(index, ending, at: now, into: &out) }
  }

  private mutating func endTask(
    _ index: Int, _ ending: AllocationEnding, at now: Moment, into out: inout [TaskDirective]
  ) {
    let task = tasks[index].task
    switch tasks[index].stop {
    case .sent:
      // A restart was under way.
      tasks[index].isRestartWanted = false
      return
    case .delayed(let until):
      guard now.instant >= until || skipsDelays else { return }
      isChanged = true
      tasks[index].isRestartWanted = false
      return sendFinalStop(index, at: now, into: &out)
    case nil: tasks[index].isRestartWanted = false
    }
    if tasks[index].signalledAt != nil, tasks[index].isActiveInDriver {
      return sendFinalStop(index, at: now, into: &out)
    }
    isChanged = true
    let timeout = GoDuration.text(killTimeout(of: task))
    if ending.cause == .expired {
      let reason = Allocation.expiredDescription
      tasks[index].addEvent(TaskEventType.killing, reason, ["kill_reason": reason, "kill_timeout": timeout], at: now)
    } else {
      tasks[index].addEvent(
        TaskEventType.killing, "Sent interrupt. Waiting \(timeout) before force killing", ["kill_timeout": timeout],
        at: now)
    }
    guard tasks[index].isActiveInDriver else { return tasks[index].end(at: now) }
    guard task.shutdownDelay > .zero else { return sendFinalStop(index, at: now, into: &out) }
    let delay = "shutdown_delay of \(GoDuration.text(task.shutdownDelay)) before killing the task."
    guard !skipsDelays else {
      tasks[index].addEvent(TaskEventType.skippingShutdownDelay, "Skipping \(delay)", at: now)
      return sendFinalStop(index, at: now, into: &out)
    }
    tasks[index].stop = .delayed(until: now.instant + task.shutdownDelay)
    tasks[index].state.state = .pending
    tasks[index].addEvent(TaskEventType.waitingForShutdownDelay, "Waiting for \(delay)", at: now)
  }

  /// Sends the final stop signal. A restarted agent repeats it, in case it died before sending the first, and waits for
  /// the rest of `kill_timeout`, but at least a second.
  private mutating func sendFinalStop(_ index: Int, at now: Moment, into out: inout [TaskDirective]) {
    let since = tasks[index].signalledAt ?? now.wall
    let limit = killTimeout(of: tasks[index].task)
    tasks[index].signalledAt = since
    sendStop(index, within: min(limit, max(.seconds(1), limit - (now.wall - since))), into: &out)
  }

  // MARK: Starting

  private mutating func startTasks(
    _ context: Context, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]
  ) {
    if startBarrier == .originalNode, ending != nil {
      for index in tasks.indices where tasks[index].kind == .poststop && !tasks[index].isActiveInDriver {
        tasks[index].end(at: now)
      }
    }
    if fetchesDiskForReplacement {
      // No task will start, so the transfer need not wait for ports.
      _ = prepareDisk(context, at: now, into: &out)
      return
    }
    guard startBarrier == nil, context.isUnblocked || tasks.contains(where: { $0.phase != .waiting }) else { return }
    if case .permanent(let port) = context.portConflict { return refuse(port: port, at: now) }
    guard context.portConflict == nil else { return }
    guard groupRestart != .lifecycle, ending != nil || prepareDisk(context, at: now, into: &out) else { return }
    var mayStartByKind: [TaskRun.Kind: Bool] = [:]
    for index in tasks.indices where tasks[index].stop == nil && (ending == nil || tasks[index].kind == .poststop) {
      switch tasks[index].phase {
      case .waiting:
        let kind = tasks[index].kind
        if mayStartByKind[kind] == nil { mayStartByKind[kind] = tasks[index].mayStart(among: tasks) }
        guard mayStartByKind[kind] == true, prepareNetwork(context.host, into: &out) else { continue }
        if tasks[index].kind == .poststop, ending?.cause == .expired {
          isChanged = true
          tasks[index].end(at: now)
          continue
        }
        tasks[index].addEvent(
          TaskEventType.taskSetup, "Building Task Directory", ["message": "Building Task Directory"], at: now)
        tasks[index].phase = .rendering
        isChanged = true
        continue
      case .rendering: break
      case .delayed(let until) where now.instant >= until: break
      case .lost where mayResume(context) && tasks[index].mayStart(among: tasks): break
      case .starting, .running, .recovering, .delayed, .lost, .dead: continue
      }
      guard mayWork() else { continue }
      guard context.host.hasVolumes(of: self), prepareNetwork(context.host, into: &out),
        download(for: index, context.host, at: now, into: &out),
        takeLatestOutput(of: index), hasLiveToken(index, at: now), !services.withholds(tasks[index].task, in: self)
      else {
        if !tasks[index].isDead { tasks[index].phase = .rendering }
        continue
      }
      start(index, context, at: now, &effects, into: &out)
    }
  }

  private mutating func start(
    _ index: Int, _ context: Context, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]
  ) {
    isChanged = true
    tasks[index].phase = .starting
    let name = tasks[index].task.name
    network.strandedTasks.removeAll { $0 == name }
    network.unreachableTasks[name] = nil
    bootID = context.host.bootID
    let meter = WorkMeter()
    defer { remainingBudget -= meter.spent + WorkMeter.processCost }
    do throws(TaskFailure) {
      if let failure = network.failure ?? services.failure ?? tasks[index].missingSecret { throw failure }
      var task: TaskSpecification = try specification(of: tasks[index], context.host, meter)
      task.service = ServiceInstance(tasks[index].task, of: self, after: context.predecessors)
      out.append(.start(task))
    } catch {
      handle(.failed(error), of: name, at: now, &effects)
    }
  }

  /// After an agent restart: recovers every task that a driver may still be running.
  mutating func recover(_ context: Context, at now: Moment, into out: inout [TaskDirective]) {
    if recovery == .adopting {
      bootID = context.host.bootID
      // The group's address was lost with the record, and the services need it.
      if !mustStop, !hasEnded { _ = prepareNetwork(context.host, into: &out) }
    }
    let hasRebooted = !bootID.isEmpty && bootID != context.host.bootID
    recovery = hasRebooted ? .afterReboot : .ordinary
    if hasRebooted { resumeInOrder(at: now.instant) }
    var host = context.host
    // Drivers have not reported their attributes yet, so an unknown `${attr.NAME}` must not be an error.
    host.isFingerprinted = false
    if hasRebooted { requeueSecretArtifacts(host) }
    for index in tasks.indices where tasks[index].phase == .recovering {
      do throws(TaskFailure) {
        var task = try specification(of: tasks[index], host)
        task.network = networkOfRecoveredTasks
        out.append(.recover(task))
      } catch {
        // The node has changed, for example by losing a volume, but the task may still be running.
        var task = TaskSpecification(id: TaskID(allocation: id, task: tasks[index].task.name))
        task.driver = tasks[index].task.driver
        task.setLogLimits(of: tasks[index].task)
        task.run = tasks[index].state.restarts
        task.runsOnce = !tasks[index].repeats(in: job.type) || allocation.isStep
        task.network = networkOfRecoveredTasks
        out.append(.recover(task))
      }
    }
  }

  private func specification(of run: TaskRun, _ host: TaskHost, _ meter: WorkMeter = WorkMeter()) throws(TaskFailure)
    -> TaskSpecification
  {
    var result = try TaskPreparation(self, run.task, host, meter).specification(
      rendered: run.rendered, written: run.written)
    result.run = run.state.restarts
    result.runsOnce = !run.repeats(in: job.type) || allocation.isStep
    result.service = ServiceInstance(run.task, of: self)
    result.wantsAddress = services.defined.contains { $0.owner.task == run.task.name }
    return result
  }

  // MARK: After a change

  /// Servers compute the reschedule time from `FinishedAt`, so it is set for tasks that lack it.
  private mutating func recordEnd(at now: Moment) {
    guard status.0.hasEnded else { return }
    for index in tasks.indices where tasks[index].state.finishedAt.isZero {
      tasks[index].state.finishedAt = GoTime(now.wall)
    }
  }

  private mutating func watchHealth(at now: Moment) {
    guard var watch = health, !services.isStale else { return }
    let wasReady = isReady
    let decision = watch.decide(tasks, services, at: now.instant)
    health = watch
    if isReady != wasReady { isChanged = true }
    guard let decision else { return }
    health = nil
    isChanged = true
    if case .unhealthy(let unredacted) = decision {
      let reason = redactedForAllTasks(unredacted)
      for index in tasks.indices {
        tasks[index].addEvent(TaskEventType.allocUnhealthy, reason, ["message": reason], at: now)
      }
    }
    var known = allocation.health ?? AllocationHealth()
    known.isHealthy = decision == .healthy
    if decision == .healthy { services.awaitsPassingChecks = false }
    known.timestamp = GoTime(now.wall)
    allocation.health = known
  }
}
