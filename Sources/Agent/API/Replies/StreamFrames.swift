import Base
import HTTP
import Wire

/// The frames of streaming responses: log lines and events. Send them with `HTTPMachine.stream`, one frame at a time.
extension APIMachine {
  /// Response headers of `GET /v1/agent/monitor`.
  public func headers(for monitor: APIMonitor) -> [HTTPHeader] {
    [
      HTTPHeader("Content-Type", monitor.isPlain ? "text/plain" : "application/json"),
      HTTPHeader("Vary", "Accept-Encoding"),
    ] + settings.responseHeaders
  }

  /// Response headers of `GET /v1/event/stream`.
  private var eventHeaders: [HTTPHeader] {
    [
      HTTPHeader("Content-Type", "application/json"), HTTPHeader("Cache-Control", "no-cache"),
      HTTPHeader("Vary", "Accept-Encoding"),
    ] + settings.responseHeaders
  }

  /// Response headers of files and logs. Nothing that a task wrote may run as a page in a browser.
  public func headers(for stream: APIFileStream) -> [HTTPHeader] {
    if stream.rpc.method == RPCMethod.eventStream.name { return eventHeaders }
    guard stream.hidesFailures else {
      return [
        HTTPHeader("Content-Type", stream.contentType),
        HTTPHeader("X-Content-Type-Options", "nosniff"), HTTPHeader("Vary", "Accept-Encoding"),
      ] + settings.responseHeaders
    }
    return [
      HTTPHeader("Content-Type", "text/plain; charset=utf-8"),
      HTTPHeader("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; sandbox"),
      HTTPHeader("X-Content-Type-Options", "nosniff"), HTTPHeader("X-XSS-Protection", "1; mode=block"),
      HTTPHeader("Vary", "Accept-Encoding"),
    ] + settings.responseHeaders
  }

  /// The first frame of a log, which also keeps it alive. Empty for plain logs.
  public static func heartbeat(for monitor: APIMonitor) -> [UInt8] { monitor.isPlain ? [] : Array("{}".utf8) }

  /// Encodes complete log lines, each with its newline, as one frame.
  public static func frame(of lines: [UInt8], for monitor: APIMonitor) -> [UInt8] {
    if monitor.isPlain { return lines }
    var writer = JSONWriter()
    writer.beginObject()
    writer.name("Data" as StaticString)
    writer.write(Base64.encode(lines.bytes))
    writer.name("FileEvent" as StaticString)
    writer.write("log")
    writer.endObject()
    return writer.finish()
  }
}

extension APIFileStream {
  /// Nomad declares the frames of a log as JSON, but not those of a file.
  fileprivate var contentType: String {
    isPlain ? "text/plain" : rpc.method == "FileSystem.Stream" ? "text/plain; charset=utf-8" : "application/json"
  }
}
