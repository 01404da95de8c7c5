import Wire
import Workload

/// A task's `config` that has more than plain variables, so that the I/O layer must have it interpreted.
public struct ConfigWork: Hashable, Sendable {
  /// The job that this work counts against.
  public let owner: JobKey
  /// As the job has it.
  public let config: NameMap<DriverValue>
  let variables: [String: String]
  let secrets: [String: String]
  @Shared var host: TaskHost

  /// Returns `config` with its expressions replaced. This may take seconds.
  public func evaluate(with interpreter: any Interpreter) throws(TaskFailure) -> NameMap<DriverValue> {
    let interpolation = Interpolation(variables: variables, host: host, secrets: secrets)
    return try config.mapTexts { text throws(TaskFailure) in try interpolation.evaluating(text, with: interpreter) }
  }
}

extension NameMap<DriverValue> {
  /// Transforms the names and the strings at any depth.
  func mapTexts(_ transform: (String) throws(TaskFailure) -> String) throws(TaskFailure) -> NameMap<DriverValue> {
    var pairs: [(name: String, value: DriverValue)] = []
    for (name, value) in self { try pairs.append((name: transform(name), value: value.mapTexts(transform))) }
    return NameMap(pairs)
  }
}

extension DriverValue {
  fileprivate func mapTexts(_ transform: (String) throws(TaskFailure) -> String) throws(TaskFailure) -> DriverValue {
    switch self {
    case .text(let text): return .text(try transform(text))
    case .list(let list): return .list(try list.map { value throws(TaskFailure) in try value.mapTexts(transform) })
    case .map(let map): return .map(try map.mapTexts(transform))
    case .null, .bool, .integer, .number: return self
    }
  }
}
