/// Why a command was not run.
public enum FlagError: Error {
  /// Help was requested; this is its text.
  case help(String)
  /// One sentence that says what is wrong and how to fix it.
  case misuse(String)
}

/// Exits a program that has already printed its output.
public struct ExitStatus: Error {
  /// The exit code of the process.
  public let code: Int32

  public init(_ code: Int32) { self.code = code }
}

/// Prints the error, unless it was already printed, and returns the exit status.
public func exitStatus(of program: String, after error: any Error) -> Int32 {
  switch error {
  case FlagError.help(let text):
    print(text)
    return 0
  case let status as ExitStatus: return status.code
  case FlagError.misuse(let sentence): StandardError.print("\(program): \(sentence)")
  default: StandardError.print("\(program): \(error)")
  }
  return 1
}
