import Base
import JSON
import Templates
import Workload

/// The templates of a task, from its setup until it is dead.
struct TaskTemplates: Sendable {
  var list: [TaskTemplate]
  /// Their files, relative to the task's directory.
  var destinations: [String] = []
  var answers: [TemplateQuery: JSONValue] = [:]
  /// Why a query has no answer.
  var errors: [TemplateQuery: String] = [:]
  /// Queries whose results changed since the last render; nil before the first.
  var changed: Set<TemplateQuery>?
  /// When the next event about missing data is due, and the text of the last one.
  var noticeAt: Instant?
  var notice = ""
  var hasRunFirstScripts = false

  static let noticeDelay = Interval.seconds(3)
  static let maximumCount = 256
  static let maximumBytes = 8 << 20

  var queries: Set<TemplateQuery> { Set(list.flatMap(\.queries)) }

  var missingText: String {
    let names = Set(list.flatMap(\.missing)).sorted().map { "\($0)" + (errors[$0].map { " (\($0))" } ?? "") }
    return names.prefix(3).joined(separator: ", ") + (names.count > 3 ? ", and \(names.count - 3) more" : "")
  }
}

extension AllocationMachine {
  var templateDeadline: Instant? {
    tasks.reduce(nil) { due, run in
      guard let state = templates[run.task.name] else { return due }
      let change = run.takesChanges ? state.list.compactMap(\.change).filter { !$0.isQueued }.map(\.dueAt).min() : nil
      return earliest(due, earliest(state.noticeAt, change))
    }
  }

  /// A task keeps the last answer while queries fail.
  mutating func handle(_ answer: Result<JSONValue, TaskFailure>, to query: TemplateQuery, of task: String) {
    switch answer {
    case .failure(let error): templates[task]?.errors[query] = String(error.text.prefix(200))
    case .success(let value):
      templates[task]?.errors[query] = nil
      guard templates[task]?.answers.updateValue(value, forKey: query) != .some(value) else { return }
      templates[task]?.changed?.insert(query)
    }
  }

  mutating func followTemplates(
    _ host: TaskHost, at now: Moment, _ effects: inout Effects, into out: inout [TaskDirective]
  ) {
    for index in tasks.indices where tasks[index].phase != .waiting && tasks[index].artifacts.isEmpty {
      let run = tasks[index]
      guard !run.isDead, !run.state.hasFailed, ending == nil || run.kind == .poststop else {
        templates[run.task.name] = nil
        continue
      }
      do throws(TaskFailure) {
        var state = try currentTemplates(of: run.task)
        if state.changed?.isEmpty != true { try render(&state, of: index, host, at: now, &effects) }
        noteMissing(&state, of: index, at: now)
        try applyChanges(&state, of: index, host, at: now, into: &out)
        templates[run.task.name] = state
      } catch {
        templates[run.task.name] = nil
        tasks[index].fail("Template failed: \(error.text)", at: now)
        isChanged = true
      }
    }
    for index in tasks.indices where tasks[index].state.hasFailed && tasks[index].takesChanges {
      sendStop(index, into: &out)
    }
  }

  /// A starting task gets the latest output without waiting. False while a template has not rendered.
  mutating func takeLatestOutput(of index: Int) -> Bool {
    let name = tasks[index].task.name
    guard let list = templates[name]?.list else { return false }
    for (position, template) in list.enumerated() {
      guard let change = template.change else { continue }
      tasks[index].rendered[position] = change.text
      tasks[index].written.remove(position)
      templates[name]?.list[position].change = nil
    }
    return list.indices.allSatisfy { tasks[index].rendered[$0] != nil }
  }

  private func currentTemplates(of task: JobTask) throws(TaskFailure) -> TaskTemplates {
    if let known = templates[task.name] { return known }
    let blocks = try job.templates(of: task)
    guard blocks.count <= TaskTemplates.maximumCount else {
      throw TaskFailure(.setup, "a task can have at most \(TaskTemplates.maximumCount) templates")
    }
    return TaskTemplates(list: try blocks.map(TaskTemplate.init))
  }

  private mutating func render(
    _ state: inout TaskTemplates, of index: Int, _ host: TaskHost, at now: Moment, _ effects: inout Effects
  ) throws(TaskFailure) {
    defer { state.changed = [] }
    guard !state.list.isEmpty else { return }
    let task = try TaskPreparation(self, tasks[index].task, host)
    if state.destinations.isEmpty { state.destinations = state.list.map { task.place($0.block["DestPath"].string) } }
    let interpolation = Interpolation(variables: task.variables, host: host)
    var inputs = TemplateInputs()
    inputs.namespace = job.specification.key.namespace
    inputs.region = host.region
    inputs.time = now.wall
    inputs.environment = { interpolation.value($0[...]) }
    inputs.seed = "\(id)".utf8.reduce(0) { $0 &* 31 &+ UInt64($1) }
    inputs.place = task.place(ofAbsolute:)
    for (position, template) in state.list.enumerated() where state.changed?.isDisjoint(with: template.queries) != true
    {
      let written = tasks[index].rendered[position]
      if written != nil, template.block["Once"].isTrue { continue }
      let answers = state.answers.merging(unwrittenFiles(state, of: index, task)) { $1 }
      inputs.answer = { answers[$0] }
      guard let text = try state.list[position].render(inputs, task, written: written), text != written else {
        state.list[position].change = nil
        continue
      }
      if written == nil {
        tasks[index].rendered[position] = text
      } else if !state.list[position].queries.isEmpty {
        // Without queries, only an agent restart can change the output, and that must not disturb the task.
        state.list[position].schedule(text, at: now.instant, using: &effects.random)
      }
      let texts = Array(tasks[index].rendered.values) + state.list.compactMap(\.change?.text)
      guard texts.reduce(0, { $0 + $1.utf8.count }) <= TaskTemplates.maximumBytes else {
        throw TaskFailure(.setup, "the templates of the task are larger than \(TaskTemplates.maximumBytes >> 20) MiB")
      }
    }
    let queries = state.queries
    guard queries.count <= TaskTemplates.maximumCount else {
      throw TaskFailure(.setup, "a task can watch at most \(TaskTemplates.maximumCount) variables and services")
    }
    state.answers = state.answers.filter { queries.contains($0.key) }
    state.errors = state.errors.filter { queries.contains($0.key) }
  }

  /// A template may read the payload and other templates' output, which are not written until the task starts.
  private func unwrittenFiles(
    _ state: TaskTemplates, of index: Int, _ task: TaskPreparation
  ) -> [TemplateQuery: JSONValue] {
    var files: [TemplateQuery: JSONValue] = [:]
    if !task.details.payloadFile.isEmpty {
      let payload = String(decoding: job.specification.payload, as: UTF8.self)
      files[TemplateQuery(.file, "local/\(task.details.payloadFile)")] = .string(payload)
    }
    for (position, text) in tasks[index].rendered.sorted(by: { $0.key < $1.key })
    where state.destinations.indices.contains(position) {
      files[TemplateQuery(.file, state.destinations[position])] = .string(text)
    }
    return files
  }

  private mutating func noteMissing(_ state: inout TaskTemplates, of index: Int, at now: Moment) {
    let text = state.missingText
    if !text.isEmpty, text != state.notice {
      let due = state.noticeAt ?? now.instant + TaskTemplates.noticeDelay
      state.noticeAt = due
      guard now.instant >= due else { return }
      tasks[index].note("Template", "Missing: \(text)", at: now)
      isChanged = true
    }
    state.notice = text
    state.noticeAt = nil
  }

  private mutating func applyChanges(
    _ state: inout TaskTemplates, of index: Int, _ host: TaskHost, at now: Moment, into out: inout [TaskDirective]
  ) throws(TaskFailure) {
    let task = tasks[index].task
    if tasks[index].takesChanges, !state.hasRunFirstScripts {
      state.hasRunFirstScripts = true
      for case .script(let script) in state.list.map(\.action) where script.runsAtStart {
        out.append(chore(.runScript(script), of: index))
      }
    }
    for (position, template) in state.list.enumerated() where tasks[index].takesChanges {
      guard let change = template.change, now.instant >= change.dueAt else { continue }
      state.list[position].change?.isQueued = true
      guard template.action != .restart || takeTurn(for: index, at: now) else { continue }
      state.list[position].change = nil
      tasks[index].rendered[position] = change.text
      isChanged = true
      if let file = try TaskPreparation(self, task, host).file(of: template.block, change.text) {
        out.append(.write(TaskID(allocation: id, task: task.name), file))
      }
      let renewal = template.identity.map { "Identity[\($0.name)]: new Identity token acquired" }
      switch template.action {
      case .none: break
      case .script(let script): out.append(chore(.runScript(script), of: index))
      case .signal(let name):
        _ = signal(task.name, name, reason: renewal ?? "Template re-rendered", at: now, into: &out)
      case .restart:
        _ = restart(task.name, reason: renewal ?? "Template with change_mode restart re-rendered", at: now, into: &out)
      }
    }
  }
}
