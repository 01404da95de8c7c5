import Glibc

/// Why the harness itself failed, not the agent under test.
public enum HarnessError: Error, Equatable, CustomStringConvertible {
  /// A system call failed: the action and the system's message.
  case system(String, String)
  /// An agent's process exited unexpectedly: its name, how it exited, and the last lines of its output.
  case agentEnded(String, String, output: String)
  /// Something did not happen in time: what was expected, and what was seen instead.
  case timedOut(String)
  /// An HTTP response violated the protocol or the stated limits.
  case badAnswer(String)
  /// This process received SIGINT, SIGTERM or SIGHUP.
  case interrupted(signal: Int32)

  public var description: String {
    switch self {
    case .system(let action, let reason): "cannot \(action): \(reason)"
    case .agentEnded(let name, let end, let output): "agent \(name) \(end); its last output:\n\(output)"
    case .timedOut(let what): "timed out: \(what)"
    case .badAnswer(let what): "bad HTTP answer: \(what)"
    case .interrupted(let signal): "interrupted by signal \(signal)"
    }
  }

  /// Builds the error for a call that reports through `errno`.
  static func system(_ action: String, code: Int32 = errno) -> HarnessError {
    .system(action, unsafe String(cString: strerror(code)))
  }
}
