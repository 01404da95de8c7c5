/// Why a task could not be started.
public struct TaskFailure: Error, Hashable, Sendable {
  /// The stage at which the start failed.
  public enum Step: Hashable, Sendable {
    case validation, hook, setup, driver
  }

  public var step: Step
  /// The cause, as the task's events show it.
  public var text: String
  /// Retrying cannot help.
  public var isFinal: Bool
  /// The exit code of the tool that has failed, such as curl; nil for other causes.
  public var exitCode: Int32?
  /// Whether the cause lies in the host, and no change of the job would help.
  public private(set) var isHostFault = false

  /// The same failure with `isHostFault`.
  public var blamingHost: TaskFailure {
    var failure = self
    failure.isHostFault = true
    return failure
  }

  public init(_ step: Step, _ text: String, isFinal: Bool = true) {
    self.step = step
    self.text = text
    self.isFinal = isFinal
  }

  /// An error in the task's `config` block, in the frame recorded in `Tests/Client/Runner/Corpus/docker.jsonl`.
  public static func config(_ message: String) -> TaskFailure {
    TaskFailure(.validation, "2 errors occurred:\n\t* failed to parse config: \n\t* \(message)\n\n")
  }
}
