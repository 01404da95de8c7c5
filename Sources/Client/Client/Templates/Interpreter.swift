import JobFile
import Templates

/// Runs the programs in a job: its templates, and the HCL expressions in `config`. They are untrusted, so the agent's
/// interpreter is a child process with limits. Both methods throw if that process ends.
public protocol Interpreter {
  /// Parses and renders a template; empty delimiters mean the defaults. Its errors are part of the result.
  func render(
    _ text: String, left: String, right: String, _ inputs: TemplateInputs
  ) throws(TaskFailure) -> Template.Rendering

  /// Evaluates a string of `config`, and throws its first error. The arguments are those of `DriverText.evaluate`.
  func evaluate(_ text: String, steps: inout Int, variable: @escaping (String) -> String?) throws(TaskFailure) -> String
}

/// Interprets in the calling process, which is the agent's child, the simulator or a test.
public struct InProcessInterpreter: Interpreter {
  public init() {}

  /// See `Interpreter`.
  public func render(_ text: String, left: String, right: String, _ inputs: TemplateInputs) -> Template.Rendering {
    Template.render(text, left: left, right: right, inputs)
  }

  /// See `Interpreter`.
  public func evaluate(
    _ text: String, steps: inout Int, variable: @escaping (String) -> String?
  ) throws(TaskFailure) -> String {
    try DriverText.evaluate(text, steps: &steps, variable: variable).mapError { error in
      TaskFailure.config(error.diagnostics.first.map { "\($0.summary): \($0.detail)" } ?? error.text)
    }.get()
  }
}
