import Base
import Wire

/// An additional program to run inside a task.
public struct ExecRequest: Hashable, Sendable {
  /// What is at the other end of the stream.
  public enum Target: Hashable, Sendable {
    /// The command, inside the running task.
    case task
    /// The command, in a new container.
    indirect case copy(TaskSpecification)
    /// A TCP port of the first of these tasks that listens on it. A trial does not connect.
    case port(UInt16, isTrial: Bool, tasks: [String])
  }

  public var task: TaskID
  /// The program and its arguments; empty only for a port.
  public var command: [String]
  /// Whether the program gets a pseudo-terminal.
  public var hasTerminal: Bool
  public var target = Target.task
}

/// What a user sends to a program.
public struct ExecInput: Record, Hashable, Sendable {
  /// Bytes for the program's standard input.
  public var data: [UInt8] = []
  /// Whether standard input is closed after `data`.
  public var isEnd = false
  /// The new size of the terminal; 0: unchanged.
  public var rows: UInt16 = 0
  /// The terminal's width, in characters.
  public var columns: UInt16 = 0

  static let byteCountMax = 1 << 20

  /// No input.
  public init() {}

  /// Adds what was sent after this.
  public mutating func append(_ later: ExecInput) {
    data += later.data
    isEnd = isEnd || later.isEnd
    if later.rows > 0 { (rows, columns) = (later.rows, later.columns) }
  }

  public mutating func declare(_ field: inout Fields) {
    field.group("Stdin") { stdin in
      stdin("Close", &isEnd)
      stdin("Data", &data)
    }
    field.group("TtySize") { size in
      size.converted("Height", Int64(rows)) { rows = UInt16(clamping: $0) }
      size.converted("Width", Int64(columns)) { columns = UInt16(clamping: $0) }
    }
  }
}
