import Base

/// The client side of HTTP/1.1, without I/O: it writes requests and turns the bytes of a connection into responses. The
/// `nomad` CLI, the Docker driver, the simulator and the test harness each supply only the connection.
public struct HTTPClient {
  private var parser: HTTPMessageParser
  private var failed = false
  /// Whether the server keeps the connection open after the last response that `parse` has returned.
  public private(set) var keepsAlive = false

  /// Why the bytes are not a valid response.
  public enum Failure: Error, Hashable, Sendable {
    case malformed
    /// Larger than the limit given to the initializer.
    case tooLarge
    /// The stream ended inside a response or before its first byte.
    case truncated
  }

  /// `bodyBytesMax` limits the body of one response; the default is 256 MiB.
  public init(bodyBytesMax: Int = 256 << 20) {
    var limits = HTTPBodyLimits()
    limits.ordinaryBytes = bodyBytesMax
    parser = HTTPMessageParser(response: true, limits: limits)
  }

  /// The bytes of a request. `target` is the path with its query. `following` more bytes of the body are sent later.
  public static func request(
    _ method: String, _ target: String, host: String, headers: [HTTPHeader] = [], body: [UInt8] = [],
    following: Int = 0
  ) -> [UInt8] {
    var head = "\(method) \(target) HTTP/1.1\r\nHost: \(host)\r\n"
    for header in headers { head += "\(header.name): \(header.value)\r\n" }
    if !body.isEmpty || method == "PUT" || method == "POST" { head += "Content-Length: \(body.count + following)\r\n" }
    return Array((head + "\r\n").utf8) + body
  }

  /// Parses `bytes` from `offset`. As soon as a response is complete, returns it and sets `offset` to the byte after
  /// it. `nil` means that all bytes were used and more are needed. Interim responses (1xx) are skipped.
  public mutating func parse(_ bytes: RawSpan, from offset: inout Int) throws(Failure) -> HTTPResponse? {
    while offset < bytes.byteCount {
      guard let response = try take(parser.parse(bytes, from: &offset)) else { continue }
      if response.status >= 200 || response.status == 101 { return response }
    }
    return nil
  }

  /// The peer ended the stream, which completes a response without a declared length.
  public mutating func finish() throws(Failure) -> HTTPResponse {
    guard !failed, parser.message.isHeadComplete, parser.finish() == .complete else { throw .truncated }
    return response(parser.takeMessage())
  }

  /// The response so far, once its head is complete. That is the whole response to `HEAD`, whatever length it declares.
  public var head: HTTPResponse? { parser.message.isHeadComplete ? response(parser.message) : nil }

  /// The status of the latest response if that is final (200 or above), even if the rest is malformed or missing.
  public var finalStatus: Int? { parser.status >= 200 ? parser.status : nil }

  /// Removes and returns the decoded body bytes of an incomplete response with status 200, for endless streams. `nil`
  /// while the head is incomplete, and for other responses.
  public mutating func takePartialBody() -> [UInt8]? {
    guard parser.message.isHeadComplete, parser.message.status == 200 else { return nil }
    defer { parser.message.body.removeAll(keepingCapacity: true) }
    return parser.message.body
  }

  private mutating func take(_ step: HTTPMessageParser.Step) throws(Failure) -> HTTPResponse? {
    guard !failed else { throw .malformed }
    switch step {
    case .needMore: return nil
    case .complete:
      keepsAlive = parser.message.keepAlive
      return response(parser.takeMessage())
    case .failed(let error):
      failed = true
      throw error == .malformed ? .malformed : .tooLarge
    }
  }

  private func response(_ message: HTTPMessage) -> HTTPResponse {
    HTTPResponse(status: message.status, headers: message.headers, body: message.body)
  }
}
