import Base
import JSON
import Templates
import Workload

/// A task's `template` block, and the pending change to its file.
struct TaskTemplate: Sendable {
  enum Action: Equatable {
    case restart, none
    case signal(String)
    case script(ChangeScript)
  }

  /// New output that is held back in case more changes follow. The write waits as long as the action does, so that an
  /// agent that exits in the meantime detects the change again and the action is never lost.
  struct Change {
    let text: String
    /// When `wait.min` has passed since the first of these changes. From then on it is written with any other file.
    let minWaitEndsAt: Instant
    /// When the change is due even if further changes keep coming: the end of `wait.max`.
    let latestAt: Instant
    /// Nil once the change is due.
    var dueAt: Instant?
  }

  /// The result of one evaluation.
  struct Output: Hashable {
    /// Nil while data is missing, or causes an `error`.
    var text: String?
    var source: String?
    var queries: Set<TemplateQuery>
    var missing: Set<TemplateQuery>
    /// The queries for files that the task's own templates write.
    var ownFiles: Set<TemplateQuery> = []
    /// A variable's item or a service that the template rendered without, because it does not exist.
    var missingData: MissingTemplateData?
    /// Why a template that has rendered before does not render now. It may quote a secret.
    var error: String?
  }

  let definition: TemplateDefinition
  /// The template text; nil until its file is read. It is parsed each time, since a syntax tree needs far more memory.
  private var source: String?
  let action: Action
  private(set) var queries: Set<TemplateQuery> = []
  private(set) var missing: Set<TemplateQuery> = []
  /// The queries that the client must watch: all but those for files that the task's own templates write.
  private(set) var watched: Set<TemplateQuery> = []
  private(set) var missingData: MissingTemplateData?
  private(set) var error: String?
  var change: Change?

  /// The cost of parsing one byte, in the units of `Template.workMax`.
  private static let parsingCost = 8

  init(_ definition: TemplateDefinition) throws(TaskFailure) {
    self.definition = definition
    let block = definition.block
    switch block.changeMode {
    case "", "restart": action = .restart
    case "noop": action = .none
    case "signal": action = .signal(block.changeSignal.uppercased())
    case "script": action = .script(ChangeScript(block.changeScript ?? JobBlock()))
    case let mode: throw Self.failure(block, "this client does not support change_mode \"\(mode)\"")
    }
    if block.source.isEmpty, definition.origin == .template { source = block.data }
  }

  var block: TemplateBlock { definition.block }
  var isOnce: Bool { block.isOnce }
  var readsVault: Bool { queries.contains(where: \.isVault) }
  var splay: Interval { action == .none ? .zero : block.splay.bounded }

  /// Renders the template, which can be slow. `written` is the output that the task currently has.
  func render(
    _ inputs: TemplateInputs, _ task: TaskPreparation, written: String?, with interpreter: any Interpreter
  ) throws(TaskFailure) -> Output {
    if let query = definition.token?.query {
      let token = inputs.answer(query)?.string ?? written
      return Output(text: token, queries: [query], missing: token == nil ? [query] : [])
    }
    var inputs = inputs
    let text: String
    if case .secret(let secret) = definition.origin {
      text = try TemplateDefinition.source(of: secret, task.interpolation())
      inputs.deniedFunctions = []
    } else if let source {
      text = source
    } else {
      let file = TemplateQuery(.file, task.taskRelativePath(block.source))
      guard !file.isHostFile || !task.host.rules.templates.isSandboxed else {
        throw Self.failure(block, "template source path escapes alloc directory")
      }
      guard let answer = inputs.answer(file) else { return Output(queries: [file], missing: [file]) }
      guard let read = answer.string else {
        throw Self.failure(block, "failed to read template: \(answer["Error"]?.string ?? "")")
      }
      text = read
    }
    inputs.failsOnMissingKey = block.failsOnMissingKey
    try charge(Self.parsingCost * text.utf8.count, to: task.meter)
    let rendering = try Result { () throws(TaskFailure) in
      try interpreter.render(text, left: block.leftDelimiter, right: block.rightDelimiter, inputs)
    }.mapError { Self.failure(block, $0.text) }.get()
    try charge(rendering.work, to: task.meter)
    var output = Output(source: text, queries: rendering.queries, missing: rendering.unansweredQueries)
    guard output.missing.isEmpty else { return output }
    do throws(TaskFailure) {
      let result = try rendering.result.mapError(failure).get()
      _ = try Self.variables(of: definition, in: result)
      output.text = result
      output.missingData = rendering.missingData
    } catch {
      // A bad value reaches all instances at the same moment, so those that have an earlier output keep it.
      guard written != nil else { throw error }
      output.error = error.text
    }
    return output
  }

  mutating func take(_ output: Output) {
    source = output.source
    queries = output.queries
    missing = output.missing
    missingData = output.missingData
    error = output.error
    watched = queries.subtracting(output.ownFiles)
    if isOnce, output.text != nil { forgetQueries() }
  }

  /// The next evaluation reads the file that `source` names again.
  mutating func forgetSource() { if !block.source.isEmpty { source = nil } }

  mutating func forgetQueries() {
    queries = []
    missing = []
    watched = []
  }

  /// A change is due after `wait.min` without further changes, and at most `wait.max` after the first. If a lease is
  /// running out, the client's default `wait` does not apply, and nothing waits beyond `dueBy`.
  mutating func schedule(_ text: String, _ rules: TemplateRules, dueBy: Instant?, at now: Instant) {
    guard text != change?.text else { return }
    let limit = readsVault ? dueBy.map { max(.zero, $0 - now) } : nil
    let bounded = { (wait: Interval) in max(rules.boundMin, min(wait.bounded, rules.boundMax)) }
    let defaultWait = limit == nil ? rules.waitMin : min(rules.waitMin, TaskTemplates.coalescingWindow / 2)
    let wanted = definition.origin == .template ? block.wait?.least.map(bounded) ?? defaultWait : .zero
    let least = min(wanted, limit ?? wanted)
    let most = max(least, block.wait?.most.map(bounded) ?? rules.waitMax)
    let latest = min(change?.latestAt ?? now + most, limit.map { now + $0 } ?? .distantFuture)
    let isDue = change != nil && change?.dueAt == nil
    change = Change(
      text: text, minWaitEndsAt: min(change?.minWaitEndsAt ?? now + least, latest), latestAt: latest,
      dueAt: isDue ? nil : min(now + least, latest)
    )
  }

  private func charge(_ cost: Int, to meter: WorkMeter) throws(TaskFailure) {
    guard meter.admits(cost) else {
      throw Self.failure(block, "the templates of the task together exceed their work limit")
    }
  }

  private func failure(_ error: TemplateError) -> TaskFailure {
    Self.failure(block, "line \(error.line): \(error.text)\(error.pipeline.isEmpty ? "" : ", at <\(error.pipeline)>")")
  }

  static func variables(of template: TemplateDefinition, in text: String) throws(TaskFailure) -> [(
    name: String, value: String
  )] {
    if case .identity(let identity) = template.origin, identity.isInEnvironment {
      return [("NOMAD_TOKEN_" + identity.name, text)]
    }
    let block = template.block
    guard block.setsEnvironment else { return [] }
    guard !TemplateOutput.hasEscapes(text) else { throw failure(block, "environment variables must be UTF-8 text") }
    do throws(TemplateError) { return try EnvironmentFile.parse(text) } catch {
      throw failure(block, "cannot read environment variables: line \(error.line): \(error.text)")
    }
  }

  private static func failure(_ block: TemplateBlock, _ text: String) -> TaskFailure {
    TaskFailure(.setup, "\(block.destination): \(text)")
  }
}
