import Base
import JSON
import Templates
import Workload

/// The I/O layer renders templates (`TemplateWork`). This extension decides when, and applies their `change_mode`.
extension AllocationMachine {
  var templateDeadline: Instant? {
    tasks.reduce(nil) { soonest, run in
      earliest(soonest, templates[run.task.name]?.deadline(isRunningWithoutStop: run.isRunningWithoutStop))
    }
  }

  mutating func handle(
    _ answer: Result<JSONValue, TaskFailure>, to query: TemplateQuery, of task: String, isDenied: Bool = false
  ) {
    templates[task]?.take(answer, to: query)
    if isDenied { templates[task]?.denied.insert(query) } else { templates[task]?.denied.remove(query) }
  }

  mutating func advanceTemplates(
    _ host: TaskHost, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]
  ) {
    for index in tasks.indices where tasks[index].phase != .waiting {
      guard tasks[index].artifacts.isEmpty || tasks[index].task.hasPrerequisites else { continue }
      let name = tasks[index].task.name
      guard !tasks[index].isDead, !tasks[index].state.hasFailed, ending == nil || tasks[index].kind == .poststop else {
        dropTemplates(of: index, into: &out)
        continue
      }
      do throws(TaskFailure) {
        if templates[name] == nil {
          guard mayWork() else { continue }
          remainingBudget -= tasks[index].task.byteCount
          try beginVault(of: index)
          templates[name] = try TaskTemplates(tasks[index], host.rules.templates)
        }
        guard var state = templates[name], !state.list.isEmpty else { continue }
        if let failure = state.failure { throw TaskFailure(.setup, failure) }
        refresh(&state, of: index, at: now.instant)
        services.consul.logins.answer(&state, of: TaskID(allocation: id, task: name))
        // Renders if no rendering is in flight and an input has changed (nil means all). The allocation's services must
        // be resolved first, since a template may read them. A new task also waits until each query has an answer.
        if state.work == nil, state.changed?.isEmpty != true, !services.isStale,
          state.stale.isEmpty || !tasks[index].vault.isRefetching,
          tasks[index].state.restarts > 0 || tasks[index].phase != .rendering || !state.awaitsFirstAnswers
        {
          let work = TemplateWork(
            number: effects.random.next(), machine: self, index: index, state: state, host: host, time: now.wall)
          state.work = work.number
          state.changed = []
          out.append(hook(.render(work), of: index))
        }
        addMissingDataEvent(&state, of: index, at: now)
        reportMissingData(&state, of: index, at: now.instant)
        try enforcePoststopTimeout(&state, of: index, at: now.instant)
        if tasks[index].isRunningWithoutStop {
          try applyChanges(&state, of: index, host, at: now, &effects, into: &out)
        }
        templates[name] = state
      } catch {
        dropTemplates(of: index, into: &out)
        tasks[index].fail("Template failed: \(error.text)", at: now)
        isChanged = true
      }
    }
    // Stops the tasks that were marked as failed but still run.
    for index in tasks.indices where tasks[index].state.hasFailed && tasks[index].isRunningWithoutStop {
      sendStop(index, into: &out)
    }
  }

  mutating func dropTemplates(of index: Int, into out: inout [TaskDirective]) {
    let name = tasks[index].task.name
    if templates[name]?.work != nil { out.append(hook(.cancelRendering, of: index)) }
    if templates[name]?.queries.isEmpty == false { haveQueriesChanged = true }
    templates[name] = nil
  }

  mutating func finishRendering(_ outcome: TemplateWork.Outcome, of index: Int, at now: Moment) {
    let name = tasks[index].task.name
    guard var state = templates[name], state.work == outcome.number else { return }
    defer { templates[name] = state }
    state.work = nil
    tasks[index].templateSecrets = outcome.secrets
    switch outcome.result {
    case .failure(let error): state.failure = error.text
    case .success(let outputs):
      for (position, output) in outputs {
        state.list[position].take(output)
        let written = tasks[index].rendered[position]
        if !tasks[index].holdsSecrets, output.queries.contains(where: \.isSecret) {
          tasks[index].holdsSecrets = true
          isChanged = true
        }
        let isRefreshed = output.text != nil && state.stale.remove(position) != nil
        guard let text = output.text, text != written else {
          state.list[position].change = nil
          continue
        }
        // The first output triggers no `change_mode`. The exception is a running task whose Vault secrets were lost in
        // an agent restart: nobody renews its old leases, so it must get the new output as a change.
        if written == nil, !tasks[index].isActiveInDriver || !state.list[position].readsVault {
          tasks[index].rendered[position] = text
        } else if isRefreshed || !output.queries.isEmpty {
          // Without queries, only an agent restart can change the output, and that must not disturb the task.
          state.list[position].schedule(text, rules.templates, dueBy: state.dueBy, at: now.instant)
        }
      }
      if state.collectQueries() { haveQueriesChanged = true }
      tasks[index].vault.setWantedSecrets(state.queries, isComplete: !state.lacksData, rules.vault)
      for (query, answer) in tasks[index].vault.answers { state.take(answer, to: query) }
    }
  }

  /// A starting task gets the latest output without waiting. False while a template has not rendered.
  mutating func takeLatestOutput(of index: Int) -> Bool {
    let name = tasks[index].task.name
    guard let state = templates[name], state.stale.isEmpty,
      !state.rendersAtRestart || state.run == tasks[index].state.restarts
    else { return false }
    for (position, template) in state.list.enumerated() {
      guard let change = template.change else { continue }
      tasks[index].rendered[position] = change.text
      tasks[index].written.remove(position)
      templates[name]?.list[position].change = nil
    }
    templates[name]?.changeModeAt = nil
    templates[name]?.runningScripts = 0
    return state.list.indices.allSatisfy { tasks[index].rendered[$0] != nil }
  }

  /// `render_templates`: when the delay of a restart is over, every template is read and evaluated again, even with
  /// `once`.
  private mutating func refresh(_ state: inout TaskTemplates, of index: Int, at now: Instant) {
    let run = tasks[index]
    if state.rendersAtRestart, run.phase == .rendering, state.run != run.state.restarts {
      state.run = run.state.restarts
      state.work = nil
      state.changed = nil
      state.stale = Set(state.list.indices.filter { !state.list[$0].definition.isPrerequisite })
      for position in state.stale { state.list[position].forgetSource() }
      tasks[index].vault.refetchSecrets(at: now)
      state.staleUntil = now + TaskTemplates.refreshTimeout
    }
    guard !state.stale.isEmpty, now >= state.staleUntil else { return }
    for position in state.stale where state.list[position].isOnce && run.rendered[position] != nil {
      state.list[position].forgetQueries()
    }
    state.stale = []
    if state.collectQueries() { haveQueriesChanged = true }
  }

  private mutating func addMissingDataEvent(_ state: inout TaskTemplates, of index: Int, at now: Moment) {
    let text = state.missingText
    if !text.isEmpty, text != state.notice {
      let due = state.noticeAt ?? now.instant + TaskTemplates.noticeDelay
      state.noticeAt = due
      guard now.instant >= due else { return }
      // The missing variable is left out of the event's details if its path or namespace contains a secret.
      let need = state.missingDependency.flatMap { need in
        [need.path, need.namespace].allSatisfy { tasks[index].redacted($0) == $0 } ? need : nil
      }
      tasks[index].addEvent(TaskEventType.template, "Missing: \(text)", need?.details ?? [:], at: now)
      isChanged = true
    }
    state.notice = text
    state.noticeAt = nil
  }

  /// Describes data that a running task's template refers to but cannot get, for the allocation's description.
  var missingTemplateDataText: String? {
    for run in tasks where run.state.state == .running {
      guard let text = templates[run.task.name]?.redactedProblem?.utf8.prefix(FailingCheck.textBytesMax) else {
        continue
      }
      return "a template of task \(run.task.name) \(String(decoding: text, as: UTF8.self))"
    }
    return nil
  }

  /// Reports missing data after a delay, so that a service that is briefly absent causes no report.
  private mutating func reportMissingData(_ state: inout TaskTemplates, of index: Int, at now: Instant) {
    let gap = tasks[index].state.startedAt.isZero ? nil : state.missingDataProblem
    if gap != nil, gap != state.reportedProblem {
      let due = state.problemDueAt ?? now + TaskTemplates.noticeDelay
      state.problemDueAt = due
      guard now >= due else { return }
    }
    if gap != state.reportedProblem {
      isChanged = true
      state.redactedProblem = gap.map(tasks[index].redacted)
    }
    state.reportedProblem = gap
    state.problemDueAt = nil
  }

  /// Fails a `poststop` task whose templates lack data, or it would keep a stopped allocation pending for ever.
  private func enforcePoststopTimeout(_ state: inout TaskTemplates, of index: Int, at now: Instant) throws(TaskFailure)
  {
    guard mustStop, tasks[index].phase == .rendering else {
      state.poststopDeadline = nil
      return
    }
    let due = state.poststopDeadline ?? now + TaskTemplates.poststopDataTimeout
    state.poststopDeadline = due
    if now >= due { throw TaskFailure(.setup, "the allocation is stopped, and still missing: \(state.missingText)") }
  }

  // MARK: Changes

  /// Applies a task's changes together: waits for one splay, writes all files, then runs each `change_mode` once.
  private mutating func applyChanges(
    _ state: inout TaskTemplates, of index: Int, _ host: TaskHost, at now: Moment, _ effects: inout Effects,
    into out: inout [TaskDirective]
  ) throws(TaskFailure) {
    if !state.hasRunFirstScripts {
      state.hasRunFirstScripts = true
      for case .script(let script) in state.list.map(\.action) where script.runsAtStart {
        run(script, &state, of: index, into: &out)
      }
    }
    guard state.list.contains(where: { $0.change != nil }) else {
      if state.work == nil, state.changed == [] { state.dueBy = nil }
      return (state.changeModeAt, state.isQueued) = (nil, false)
    }
    guard state.runningScripts == 0, mayWork() else { return }
    let batch = state.list.writableTogether(takeBatch(&state, of: index, at: now, &effects))
    guard !batch.isEmpty else { return }
    let meter = WorkMeter()
    let task = try TaskPreparation(self, tasks[index].task, host, meter)
    let files = batch.flatMap { task.files(of: state.list[$0].definition, state.list[$0].change?.text ?? "") }
    remainingBudget -= files.reduce(meter.spent) { $0 + WorkMeter.connectionCost + $1.bytes.count }
    try meter.check()
    out += files.map { .write(TaskID(allocation: id, task: task.task.name), $0) }
    for position in batch {
      tasks[index].rendered[position] = state.list[position].change?.text
      state.list[position].change = nil
    }
    isChanged = true
    applyChangeMode(index, of: batch, &state, at: now, into: &out)
  }

  /// The positions of the templates that are written now.
  private mutating func takeBatch(
    _ state: inout TaskTemplates, of index: Int, at now: Moment, _ effects: inout Effects
  ) -> [Int] {
    // A change that has become due is marked by a nil `dueAt`.
    for position in state.list.indices where state.list[position].change?.dueAt ?? .distantFuture <= now.instant {
      state.list[position].change?.dueAt = nil
    }
    let list = state.list
    let writable = list.writableTogether(
      list.indices.filter {
        list[$0].change?.minWaitEndsAt ?? .distantFuture <= now.instant + TaskTemplates.coalescingWindow
      })
    let due = writable.filter { list[$0].change?.dueAt == nil }
    let noopChanges = due.filter { list[$0].action == .none }
    state.isQueued = false
    guard due.count > noopChanges.count else {
      state.changeModeAt = nil
      return noopChanges
    }
    // The splay keeps a job's allocations from acting together.
    let splay = min(
      writable.map { list[$0].splay }.max() ?? .zero, max(.zero, (state.dueBy ?? .distantFuture) - now.instant))
    let changeModeAt = min(
      state.changeModeAt ?? now.instant + effects.random.interval(.zero, splay), state.dueBy ?? .distantFuture)
    state.changeModeAt = changeModeAt
    guard now.instant >= changeModeAt else { return noopChanges }
    let restarts = writable.filter { list[$0].action == .restart }
    if restarts.isEmpty || takeTurn(for: index, at: now) {
      state.changeModeAt = nil
      return writable
    }
    // The allocation may wait minutes for its turn to restart. Meanwhile, `noop` templates are written, and so are
    // those that share no data with the ones that cause the restart.
    state.isQueued = true
    let restartQueries = Set(restarts.flatMap { list[$0].queries })
    return writable.filter {
      noopChanges.contains($0) || (list[$0].action != .restart && list[$0].queries.isDisjoint(with: restartQueries))
    }
  }

  private mutating func run(
    _ script: ChangeScript, _ state: inout TaskTemplates, of index: Int, into out: inout [TaskDirective]
  ) {
    remainingBudget -= WorkMeter.processCost
    state.runningScripts += 1
    out.append(hook(.runScript(script), of: index))
  }

  /// Applies the `change_mode` of the changed templates. A restart supersedes signals and scripts.
  private mutating func applyChangeMode(
    _ index: Int, of batch: [Int], _ state: inout TaskTemplates, at now: Moment, into out: inout [TaskDirective]
  ) {
    let name = tasks[index].task.name
    let changed = batch.map { state.list[$0] }
    if let template = changed.first(where: { $0.action == .restart }) {
      // Services leave the catalog for the restart only if a secret has changed. Otherwise jobs whose templates read
      // each other's services would restart each other for ever.
      if state.hasNewSecret, case .taken = restartTurn {
        services.restartProbation = RestartProbation(of: services, stopping: stoppingTimeMax, at: now.instant)
        if group.shutdownDelay ?? .zero > .zero { groupRestart.raise(to: .runningTasks) }
      }
      if case .taken = restartTurn { repeatGroupChecks(after: name, at: now.instant) }
      state.hasNewSecret = false
      _ = restart(
        name, reason: template.definition.token?.reason ?? "Template with change_mode restart re-rendered", at: now,
        into: &out)
      return
    }
    for (position, template) in changed.enumerated()
    where !changed[..<position].contains(where: { $0.action == template.action }) {
      switch template.action {
      case .none, .restart: break
      case .script(let script): run(script, &state, of: index, into: &out)
      case .signal(let signal):
        let reason = template.definition.token?.reason ?? "Template re-rendered"
        _ = self.signal(name, signal, reason: reason, at: now, into: &out)
      }
    }
  }
}
