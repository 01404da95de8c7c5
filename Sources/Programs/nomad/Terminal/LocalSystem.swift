import Base
import Glibc
import JobFile

/// A command's access to the local system, apart from the network. Tests substitute their own.
struct LocalSystem {
  /// Nanoseconds since 1970.
  var now: () -> Int64
  /// Waits for a number of milliseconds.
  var pause: (Int) -> Void
  /// Runs two long-running tasks concurrently.
  var concurrently: (() -> Void, () -> Void) -> Void
  /// `nil` when input or output is not a terminal.
  var terminalSize: () -> TerminalSize?
  var runWebSocket: WebSocketSession
  var standardInput: () -> [UInt8]
  var environment: () -> [String: String]
  /// The base for relative paths.
  var currentDirectory: String
  /// Starts a child process, given the program's name and its arguments.
  var start: ([String]) throws(SystemError) -> any RunningProgram
  /// Like `start`, for a program that must outlive neither its deadline nor the CLI.
  var startWatched: ([String]) throws(SystemError) -> any StoppableProgram
  let ssh = SSHLogin()
  let retries: Retries = .init()
  /// The folder into which somebody else's archive was unpacked. What its files ask for has to be inside it.
  var archive: String?
  /// The absolute path of the file that is read in the place of the current directory's `.env`.
  var variablesFile: String?

  static var real: LocalSystem {
    LocalSystem(
      now: unixNanosecondsNow, pause: sleep(milliseconds:), concurrently: runConcurrently,
      terminalSize: nomad.terminalSize, runWebSocket: runWebSocketOverTCP,
      standardInput: { readStandardInput(bytesMax: textBytesMax) },
      environment: allEnvironmentVariables, currentDirectory: nomad.currentDirectory(),
      start: { words throws(SystemError) in try ChildProgram(words, environment: allEnvironmentVariables()) },
      startWatched: { words throws(SystemError) in try WatchedProgram(words, environment: allEnvironmentVariables()) })
  }

  /// The limit of the parser of job files, which is also more than any policy, variable or certificate can have.
  static let sourceBytesMax = 4 << 20

  func read(_ path: String, bytesMax: Int = sourceBytesMax) throws(SystemError) -> [UInt8] {
    do throws(SystemError) {
      return try readFile(absolute(path), bytesMax: bytesMax)
    } catch {
      // Messages show the path as it was typed.
      throw SystemError(text: error.text.replacing(absolute(path), with: path))
    }
  }

  /// Standard input, within the limit of a file.
  func input(bytesMax: Int = sourceBytesMax) throws(SystemError) -> [UInt8] {
    let bytes = standardInput()
    guard bytes.count > bytesMax else { return bytes }
    throw SystemError(text: "read stdin: it is larger than the limit of \(bytesMax >> 20) MiB")
  }

  /// The text of a file, or of standard input for `-`, without a byte order mark.
  func text(_ path: String) throws(SystemError) -> String {
    path == "-" ? try savedText(input(), of: "stdin") : try savedText(read(path), of: path)
  }

  func exists(_ path: String) -> Bool { fileExists(absolute(path)) }

  func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : currentDirectory + "/" + path }

  /// The file system for HCL functions that read files.
  var files: JobFileSystem {
    let (directory, archive) = (currentDirectory, archive)
    @Sendable func absolute(_ path: String) -> String { path.hasPrefix("/") ? path : directory + "/" + path }
    @Sendable func isVisible(_ path: String) -> Bool { archive.map { Self.leads(absolute(path), into: $0) } ?? true }
    return JobFileSystem(
      currentDirectory: directory, homeDirectory: environment()["HOME"] ?? "/",
      read: { path in
        guard isVisible(path) else { return .failure(.unreadable) }
        guard fileExists(absolute(path)) else { return .failure(.missing) }
        do throws(SystemError) { return .success(try readFile(absolute(path), bytesMax: textBytesMax)) } catch {
          return .failure(error.isTooLarge ? .tooLarge : .unreadable)
        }
      },
      list: { isVisible($0) ? listFiles(below: absolute($0)) : [] })
  }

  /// Where an absolute path leads when its links are followed, as far as it exists.
  static func resolve(_ path: String) -> String {
    if let real = unsafe realpath(path, nil) {
      defer { unsafe free(real) }
      return unsafe String(cString: real)
    }
    guard let slash = path.lastIndex(of: "/"), slash > path.startIndex else { return path }
    return (resolve(String(path[..<slash])) + path[slash...]).normalizedPath
  }

  static func leads(_ path: String, into folder: String) -> Bool {
    (resolve(path) + "/").hasPrefix(resolve(folder) + "/")
  }
}
