import Base
import Descriptors
import Glibc

/// Where log lines go.
public enum LogDestination: Hashable, Sendable {
  case standardOutput
  case standardError
  /// Appended to; created with mode 0640 if missing.
  case file(String)
}

/// The log file cannot be opened.
public struct LogFileError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The file that could not be opened.
  public let path: String
  /// The errno value.
  public let code: Int32
  /// The operation that failed.
  var action = "open"

  public var description: String { "cannot \(action) log file \(path): \(unsafe String(cString: strerror(code)))" }
}

/// Writes log lines to a file descriptor: formatted into one buffer, written with one system call per `flush`.
///
/// When the destination accepts no more (a full disk, a closed pipe), lines are lost and counted, but the process goes
/// on.
public struct LogPrinter: ~Copyable {
  public let destination: LogDestination
  private var rotation: LogRotation
  /// Bytes that could not be written.
  public private(set) var lostBytes = 0

  private var formatter: LogFormatter
  private var buffer: [UInt8]
  private var descriptor: Int32

  /// A buffer larger than this is written at once instead of at the next `flush`.
  static let bufferBytes = 65_536

  /// `rotating` only matters for files.
  public init(
    _ form: LogFormatter.Form = .text, to destination: LogDestination, rotating rotation: LogRotation = LogRotation()
  ) throws(LogFileError) {
    // Swift 6.2.3 compiles these lines only in this order.
    descriptor = try Self.open(destination)
    buffer = []
    formatter = LogFormatter(form)
    self.destination = destination
    self.rotation = rotation
    if case .file = destination { self.rotation.opened(holding: Self.size(of: descriptor)) }
  }

  /// Adds one line, which becomes visible after `flush`.
  public mutating func print(_ line: LogLine, at wall: WallTime) {
    rotateIfDue(at: wall)
    formatter.append(line, at: wall, to: &buffer)
    if buffer.count >= Self.bufferBytes { flush() }
  }

  /// Writes the lines of a sink at `level` and above, and empties it. Adds a warning if the sink dropped lines.
  public mutating func print(_ sink: inout LogSink, at wall: WallTime, from level: LogLevel = .trace) {
    guard !sink.lines.isEmpty || sink.dropped > 0 else { return }
    if sink.dropped > 0 {
      var notice = LogSink(minimum: .warn)
      notice.log(.warn, "agent", "log lines lost", ["count": String(sink.dropped)])
      for line in notice.lines { print(line, at: wall) }
    }
    for line in sink.lines where line.level >= level { print(line, at: wall) }
    sink.drain { _ in }
    flush()
  }

  /// Writes the buffer out and empties it. What cannot be written is added to `lostBytes`.
  public mutating func flush() {
    guard !buffer.isEmpty else { return }
    let written = Descriptor.writeUntilFailure(buffer, to: descriptor)
    rotation.wrote(written)
    lostBytes += buffer.count - written
    buffer.removeAll(keepingCapacity: buffer.capacity <= 2 * Self.bufferBytes)
  }

  /// Moves the file away and starts a new one when it is old or large enough, then deletes surplus old files. If that
  /// fails, logging continues in the old file, with a line about the failure.
  private mutating func rotateIfDue(at wall: WallTime) {
    guard case .file(let path) = destination, rotation.isDue(adding: buffer.count, at: wall) else { return }
    flush()
    do throws(LogFileError) {
      try rotation.rotateFile(path, at: wall)
      let fresh = try Self.open(destination)
      close(descriptor)
      descriptor = fresh
      rotation.opened(holding: 0)
    } catch {
      // Count from zero again, so that the next attempt comes only when rotation is due again.
      rotation.opened(holding: 0)
      var notice = LogSink(minimum: .warn)
      notice.log(.warn, "agent", "cannot rotate the log file", ["error": "\(error)"])
      for line in notice.lines { formatter.append(line, at: wall, to: &buffer) }
    }
  }

  private static func size(of descriptor: Int32) -> Int {
    var status = stat()
    return unsafe fstat(descriptor, &status) == 0 ? Int(clamping: status.st_size) : 0
  }

  /// Reopens the file after it was moved away. Keeps the old one if that fails.
  public mutating func reopen() throws(LogFileError) {
    guard case .file = destination else { return }
    flush()
    let fresh = try Self.open(destination)
    close(descriptor)
    descriptor = fresh
    rotation.opened(holding: Self.size(of: fresh))
  }

  deinit {
    if case .file = destination { close(descriptor) }
  }

  private static func open(_ destination: LogDestination) throws(LogFileError) -> Int32 {
    switch destination {
    case .standardOutput: return STDOUT_FILENO
    case .standardError: return STDERR_FILENO
    case .file(let path):
      let descriptor = unsafe Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o640)
      guard descriptor >= 0 else { throw LogFileError(path: path, code: errno) }
      return descriptor
    }
  }
}
