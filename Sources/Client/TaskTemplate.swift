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

  /// New output that is held back in case more changes follow.
  struct Change {
    let text: String
    let since: Instant
    /// Keeps a job's allocations from restarting together. The write is delayed too, so that an agent that exits in the
    /// meantime detects the change again and the action is never lost.
    let splay: Interval
    let dueAt: Instant
    /// It is due, and the allocation is waiting for its turn to restart.
    var isQueued = false
  }

  let block: DriverValue
  /// Nil until its `source` has been read.
  private var template: Template?
  let action: Action
  private(set) var queries: Set<TemplateQuery> = []
  private(set) var missing: Set<TemplateQuery> = []
  var change: Change?

  init(_ block: DriverValue) throws(TaskFailure) {
    self.block = block
    switch block["ChangeMode"].string {
    case "", "restart": action = .restart
    case "noop": action = .none
    case "signal": action = .signal(block["ChangeSignal"].string)
    case "script": action = .script(ChangeScript(block["ChangeScript"]))
    case let mode: throw Self.failure(block, "this client does not support change_mode \"\(mode)\"")
    }
    if block["SourcePath"].string.isEmpty { try parse(block["EmbeddedTmpl"].string) }
  }

  private mutating func parse(_ text: String) throws(TaskFailure) {
    do throws(TemplateError) {
      template = try Template(text, left: block["LeftDelim"].string, right: block["RightDelim"].string)
    } catch {
      throw Self.failure(block, "line \(error.line): \(error.text)")
    }
  }

  /// Set if the output is the token of a named identity.
  var identity: TemplateQuery? { block.members["Identity"].map { TemplateQuery(.identity, $0["Name"].string) } }

  /// Nil while data is missing. `written` is the task's current version.
  mutating func render(_ inputs: TemplateInputs, _ task: TaskPreparation, written: String?) throws(TaskFailure)
    -> String?
  {
    if let identity {
      let token = inputs.answer(identity)?.string ?? written
      (queries, missing) = ([identity], token == nil ? [identity] : [])
      return token
    }
    if template == nil {
      let source = TemplateQuery(.file, task.place(block["SourcePath"].string))
      guard !source.name.isAbsolutePath else {
        throw Self.failure(block, "template source path escapes alloc directory")
      }
      (queries, missing) = ([source], [source])
      if let answer = inputs.answer(source) {
        guard let text = answer.string else {
          throw Self.failure(block, "failed to read template: \(answer["Error"]?.string ?? "")")
        }
        try parse(text)
      }
    }
    guard let template else { return nil }
    var inputs = inputs
    inputs.failsOnMissingKey = block["ErrMissingKey"].isTrue
    let rendering = template.render(inputs)
    (queries, missing) = (rendering.queries, rendering.missing)
    guard missing.isEmpty else { return nil }
    if block["Once"].isTrue { queries = [] }
    switch rendering.result {
    case .success(let text):
      _ = try Self.variables(of: block, in: text)
      return text
    case .failure(let error): throw Self.failure(block, "line \(error.line): \(error.text)")
    }
  }

  /// A change is due after `wait.min` without further changes, and at most `wait.max` after the first.
  mutating func schedule(_ text: String, at now: Instant, using random: inout RandomSource) {
    guard text != change?.text else { return }
    let since = change?.since ?? now
    var splay = change?.splay ?? random.interval(.zero, block["Splay"].interval ?? .zero)
    if case .none = action { splay = .zero }
    let least = block["Wait"]["Min"].interval ?? .seconds(5)
    let most = max(least, block["Wait"]["Max"].interval ?? .minutes(4))
    change = Change(text: text, since: since, splay: splay, dueAt: min(now + least, since + most) + splay)
  }

  static func variables(of block: DriverValue, in text: String) throws(TaskFailure) -> [(name: String, value: String)] {
    if block["Identity"]["Env"].isTrue { return [("NOMAD_TOKEN_" + block["Identity"]["Name"].string, text)] }
    guard block["Envvars"].isTrue else { return [] }
    do throws(TemplateError) { return try EnvironmentFile.parse(text) } catch {
      throw failure(block, "cannot read environment variables: line \(error.line): \(error.text)")
    }
  }

  private static func failure(_ block: DriverValue, _ text: String) -> TaskFailure {
    TaskFailure(.setup, "\(block["DestPath"].string): \(text)")
  }
}
