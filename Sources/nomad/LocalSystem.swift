import Base
import JobFile

/// What a command uses of the computer that it runs on, besides the network. Tests bring their own.
struct LocalSystem {
  /// Nanoseconds since 1970.
  var now: () -> Int64
  /// Waits for a number of milliseconds.
  var pause: (Int) -> Void
  /// Runs two endless tasks at the same time.
  var sideBySide: (() -> Void, () -> Void) -> Void
  /// `nil` when input or output is no terminal.
  var terminalSize: () -> TerminalSize?
  var converse: Conversation
  var standardInput: () -> [UInt8]
  var environment: () -> [String: String]
  /// Relative paths begin here.
  var currentDirectory: String
  var start: ([String]) throws(SystemError) -> any RunningProgram

  static var real: LocalSystem {
    LocalSystem(
      now: unixNanosecondsNow, pause: sleep(milliseconds:), sideBySide: runSideBySide,
      terminalSize: nomad.terminalSize, converse: converseOverTCP, standardInput: readStandardInput,
      environment: allEnvironmentVariables, currentDirectory: nomad.currentDirectory(),
      start: { words throws(SystemError) in try ChildProgram(words, environment: allEnvironmentVariables()) })
  }

  func read(_ path: String) throws(SystemError) -> [UInt8] {
    do throws(SystemError) {
      return try readFile(absolute(path))
    } catch {
      // Messages show the path as it was typed.
      throw SystemError(text: error.text.replacing(absolute(path), with: path))
    }
  }

  func exists(_ path: String) -> Bool { fileExists(absolute(path)) }

  func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : currentDirectory + "/" + path }

  /// For the functions of job files that read files.
  var files: JobFileSystem {
    let folder = currentDirectory
    @Sendable func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : folder + "/" + path }
    return JobFileSystem(
      currentDirectory: folder, homeDirectory: environment()["HOME"] ?? "/",
      read: { path in
        guard fileExists(absolute(path)) else { return .failure(.missing) }
        guard let bytes = try? readFile(absolute(path)) else { return .failure(.unreadable) }
        return .success(bytes)
      },
      list: { listFiles(below: absolute($0)) })
  }
}
