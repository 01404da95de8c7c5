import Base
import JSON
import Templates
import Workload

/// The templates of a task, from its setup until it is dead.
struct TaskTemplates: Sendable {
  var list: [TaskTemplate]
  let rendersAtRestart: Bool
  private let limits: (queries: Int, inputBytes: Int)
  /// The task's restart count when the templates were last evaluated for a start.
  var run: UInt64
  private(set) var answers: [TemplateQuery: JSONValue] = [:]
  private var answerBytes: [TemplateQuery: Int] = [:]
  /// Why a query has no answer.
  private var errors: [TemplateQuery: String] = [:]
  /// The queries that failed with permission denied.
  var denied: Set<TemplateQuery> = []
  /// Every query that the client must watch for changes.
  private(set) var queries: Set<TemplateQuery> = []
  private var missing: [TemplateQuery] = []
  /// Queries whose results changed since the last evaluation began; nil: evaluate all templates.
  var changed: Set<TemplateQuery>?
  /// The number of the `TemplateWork` that is being rendered; nil if none is.
  var work: UInt64?
  /// The positions that must be evaluated anew before the task restarts, and how long it waits for that.
  var stale: Set<Int> = []
  var staleUntil = Instant.start
  /// When `change_mode` is applied for the changes that are due: the end of the one splay that they share.
  var changeModeAt: Instant?
  /// `changeModeAt` has passed, and the allocation is waiting for its turn to restart.
  var isQueued = false
  /// A variable or a secret of Vault has changed since a template last restarted the task.
  var hasNewSecret = false
  /// A secret from Vault has been replaced, and its files must not wait beyond this time.
  var dueBy: Instant?
  /// The query for the workload identity with which the task logs in to Vault.
  var loginQuery: TemplateQuery?
  /// Fails the task at its next step.
  var failure: String?
  /// When the next event about missing data is due, and the text of the last one.
  var noticeAt: Instant?
  var notice = ""
  /// The `missingDataProblem` that was last reported to the servers. A new one is reported if it lasts until
  /// `problemDueAt`.
  var reportedProblem: String?
  var problemDueAt: Instant?
  /// `reportedProblem`, redacted when it was reported, because its path may contain a secret.
  var redactedProblem: String?
  /// When the `poststop` task of a stopped allocation no longer waits for missing data.
  var poststopDeadline: Instant?
  var hasRunFirstScripts = false
  /// The number of running change scripts. Further changes wait for them to end.
  var runningScripts = 0

  static let noticeDelay = Interval.seconds(3)
  static let poststopDataTimeout = Interval.minutes(1)
  /// How long a restart with `render_templates` waits for fresh data. After that, the task starts with its old files.
  static let refreshTimeout = Interval.seconds(10)
  /// Changes that are this close together count as one.
  static let coalescingWindow = Interval.seconds(1)
  static let countMax = 256

  init(_ run: TaskRun, _ rules: TemplateRules) throws(TaskFailure) {
    let blocks = TemplateDefinition.all(of: run.task)
    guard blocks.count <= Self.countMax else {
      throw TaskFailure(.setup, "a task can have at most \(Self.countMax) templates")
    }
    list = try blocks.map(TaskTemplate.init)
    rendersAtRestart = !blocks.isEmpty && run.task.restartPolicy?.rendersTemplates == true
    limits = (rules.queriesPerTaskMax, rules.inputBytesMax)
    self.run = run.state.restarts
    if blocks.isEmpty { changed = [] }
  }

  var missingText: String {
    let names = missing.prefix(3).map { "\($0)" + (errors[$0].map { " (\($0))" } ?? "") }
    return names.joined(separator: ", ") + (missing.count > 3 ? ", and \(missing.count - 3) more" : "")
  }

  /// The first variable that is missing for a known reason. A denied variable comes first, since creating it cannot
  /// help.
  var missingDependency: TemplateDependency? {
    let variables = missing.filter { $0.kind == .variable || $0.kind == .variables }
    if let query = variables.first(where: denied.contains) {
      let reason: TemplateDependency.Reason = query.kind == .variable ? .deniedVariable : .deniedList
      return TemplateDependency(reason, path: query.name, namespace: query.namespace)
    }
    return variables.first { $0.kind == .variable && answers[$0] != nil && errors[$0] == nil }
      .map { TemplateDependency(.absentVariable, path: $0.name, namespace: $0.namespace) }
  }

  /// Describes data that a template refers to but cannot get or use. The text continues "a template of task NAME".
  var missingDataProblem: String? {
    if let error = list.lazy.compactMap(\.error).first { return TemplateGap.renderingError.text(about: "\(error)") }
    if let query = denied.filter({ $0.kind == .variable }).min() {
      return TemplateGap.deniedVariable.text(about: query.name)
    }
    if let missingDependency, missingDependency.reason == .absentVariable {
      return TemplateGap.absentVariable.text(about: missingDependency.path)
    }
    switch list.lazy.compactMap(\.missingData).first {
    case .item(let name)?: return TemplateGap.absentItem.text(about: name)
    case .service(let name)?: return TemplateGap.serviceWithoutInstance.text(about: name)
    case nil: return nil
    }
  }

  var lacksData: Bool { !missing.isEmpty }
  var awaitsFirstAnswers: Bool { missing.contains { answers[$0] == nil && errors[$0] == nil } }

  func deadline(isRunningWithoutStop: Bool) -> Instant? {
    let due = earliest(earliest(earliest(noticeAt, problemDueAt), poststopDeadline), stale.isEmpty ? nil : staleUntil)
    guard isRunningWithoutStop, runningScripts == 0 else { return due }
    return list.reduce(earliest(due, isQueued ? nil : changeModeAt)) { earliest($0, $1.change?.dueAt) }
  }

  /// The last answer is kept while a query fails.
  mutating func take(_ answer: Result<JSONValue, TaskFailure>, to query: TemplateQuery) {
    guard queries.contains(query) else { return }
    switch answer {
    case .failure(let error): errors[query] = String(error.text.prefix(200))
    case .success(let value):
      errors[query] = nil
      let isFirst = !answers.keys.contains(query)
      guard answers.updateValue(value, forKey: query) != .some(value) else { return }
      if !isFirst, query.kind == .variable || query.isVault { hasNewSecret = true }
      changed?.insert(query)
      answerBytes[query] = value.bytesInMemory
      guard answerBytes.values.reduce(0, +) > limits.inputBytes else { return }
      failure = TemplateRules.exceeded(
        "the data read by the task's templates exceeds \(limits.inputBytes) bytes", setting: "max_input_size")
      answers = [:]
    }
  }

  /// Call it when a template has been evaluated. Returns whether `queries` changed.
  mutating func collectQueries() -> Bool {
    let all = list.reduce(into: Set(loginQuery.map { [$0] } ?? [])) { $0.formUnion($1.watched) }
    guard all.count <= limits.queries else {
      failure = TemplateRules.exceeded(
        "a task can watch at most \(limits.queries) variables and services", setting: "max_queries_per_task")
      return false
    }
    defer { queries = all }
    missing = list.reduce(into: Set<TemplateQuery>()) { $0.formUnion($1.missing) }.sorted()
    answers = answers.filter { all.contains($0.key) }
    answerBytes = answerBytes.filter { all.contains($0.key) }
    errors = errors.filter { all.contains($0.key) }
    denied.formIntersection(all)
    return all != queries
  }
}

extension JSONValue {
  /// An estimate of the value's size.
  fileprivate var bytesInMemory: Int {
    let valueOverhead = 32
    let nameOverhead = 16
    if let string { return valueOverhead + string.utf8.count }
    if let array { return array.reduce(valueOverhead) { $0 + $1.bytesInMemory } }
    return (object?.members ?? []).reduce(valueOverhead) { total, member in
      total + nameOverhead + member.name.utf8.count + member.value.bytesInMemory
    }
  }
}

extension [TaskTemplate] {
  /// The subset of `positions` that can be written now. A certificate and its key, or a user name and its password, are
  /// of no use apart, so changed files that read the same Vault secret wait for each other.
  func writableTogether(_ positions: [Int]) -> [Int] {
    let chosen = Set(positions)
    let awaited = Set(indices.filter { self[$0].change != nil && !chosen.contains($0) }.flatMap { self[$0].queries })
    let rest = positions.filter { !self[$0].queries.contains { $0.isVault && awaited.contains($0) } }
    return rest.count == positions.count ? rest : writableTogether(rest)
  }
}
