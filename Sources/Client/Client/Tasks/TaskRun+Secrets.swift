import Base
import Workload

extension TaskRun {
  /// Set if `env` names an item that the task's `secret` blocks lack. The task would otherwise take the placeholder,
  /// which anyone can guess, for its password. Secrets are read once, so only another allocation can do better.
  var missingSecret: TaskFailure? {
    guard !task.secrets.isEmpty else { return nil }
    let definitions = TemplateDefinition.all(of: task).enumerated()
    let known = Set(definitions.flatMap { $1.secrets(in: rendered[$0] ?? "").map(\.name) })
    for (variable, text) in task.environment {
      guard let missing = SecretReference.all(in: text).first(where: { !known.contains($0.name) }) else { continue }
      return TaskFailure(.setup, "env \(variable) needs ${\(missing.name)}, but no secret block has this item; add it")
    }
    return nil
  }
}
