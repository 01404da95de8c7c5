import Base
import HTTP

/// The form in which `GET /v1/agent/monitor` sends log lines.
public struct APIMonitor: Hashable, Sendable {
  /// The least severe level that is sent.
  public var level: LogLevel
  /// Lines are JSON objects.
  public var isJSON: Bool
  /// Raw lines instead of `{"Data":...,"FileEvent":"log"}` frames.
  public var isPlain: Bool

  /// Selects the lines of severity `level` and above.
  public init(level: LogLevel, isJSON: Bool, isPlain: Bool) {
    self.level = level
    self.isJSON = isJSON
    self.isPlain = isPlain
  }

  /// The first frame of a log stream, which is also its keepalive. Empty for plain logs.
  public var heartbeat: [UInt8] { isPlain ? [] : Array("{}".utf8) }

  /// Encodes complete log lines, each with its newline, as one frame.
  public func frame(of lines: [UInt8]) -> [UInt8] {
    if isPlain { return lines }
    var writer = JSONWriter()
    writer.beginObject()
    writer.name("Data")
    writer.write(Base64.encode(lines.bytes))
    writer.name("FileEvent")
    writer.write("log")
    writer.endObject()
    return writer.finish()
  }
}
