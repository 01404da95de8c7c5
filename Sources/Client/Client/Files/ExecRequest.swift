import Base
import Wire

/// An additional program to run inside a task.
public struct ExecRequest: Hashable, Sendable {
  public var task: TaskID
  /// The program and its arguments; not empty.
  public var command: [String]
  /// Whether the program gets a pseudo-terminal.
  public var hasTerminal: Bool
}

/// What a user sends to a program.
public struct ExecInput: Hashable, Sendable {
  /// Bytes for its standard input.
  public var data: [UInt8] = []
  /// Nothing more follows.
  public var isEnd = false
  /// The new size of the terminal; 0: unchanged.
  public var rows: UInt16 = 0
  /// The terminal's width, in characters.
  public var columns: UInt16 = 0

  static let maximumBytes = 1 << 20

  init(_ reader: inout MessagePackReader) throws(WireError) {
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readString()
      guard key == "Stdin" || key == "TtySize" else {
        try reader.skip()
        continue
      }
      if try reader.readNil() { continue }
      for _ in 0..<(try reader.readMapHeader()) {
        switch try reader.readRaw() {
        case "Data": data = try reader.readNil() ? [] : try reader.readByteArray()
        case "Close": isEnd = try reader.readBool()
        case "Height": rows = UInt16(clamping: try reader.readInt64())
        case "Width": columns = UInt16(clamping: try reader.readInt64())
        default: try reader.skip()
        }
      }
    }
  }
}
