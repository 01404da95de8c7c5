import Base

/// A response with its whole body.
public struct HTTPResponse: Hashable, Sendable {
  /// The status code, such as 200.
  public var status: Int
  /// The headers, without `Content-Length` and `Connection`, which the machine adds.
  public var headers: [HTTPHeader]
  /// The content without transfer framing; may be empty.
  public var body: [UInt8]

  public init(status: Int, headers: [HTTPHeader] = [], body: [UInt8] = []) {
    self.status = status
    self.headers = headers
    self.body = body
  }

  /// A plain text response in the form of Go's `http.Error`, without a trailing newline.
  public init(status: Int, text: String) {
    self.init(
      status: status, headers: [HTTPHeader("Content-Type", "text/plain; charset=utf-8")], body: Array(text.utf8))
  }

  /// The reason phrase of RFC 9110 for the codes in use, otherwise empty.
  public static func reason(_ status: Int) -> StaticString {
    switch status {
    case 100: "Continue"
    case 200: "OK"
    case 204: "No Content"
    case 301: "Moved Permanently"
    case 304: "Not Modified"
    case 307: "Temporary Redirect"
    case 400: "Bad Request"
    case 403: "Forbidden"
    case 404: "Not Found"
    case 405: "Method Not Allowed"
    case 413: "Request Entity Too Large"
    case 415: "Unsupported Media Type"
    case 429: "Too Many Requests"
    case 431: "Request Header Fields Too Large"
    case 500: "Internal Server Error"
    case 501: "Not Implemented"
    case 503: "Service Unavailable"
    case 505: "HTTP Version Not Supported"
    default: ""
    }
  }
}

/// How the end of a response body is marked.
enum HTTPBodyLength: Hashable {
  case exactly(Int)
  case chunked
  /// Streams to HTTP/1.0 clients end with the connection.
  case untilClose
}

extension Array where Element == UInt8 {
  /// Appends status line and header block.
  mutating func appendHead(
    status: Int, reason: String? = nil, headers: [HTTPHeader], minorVersion: Int, length: HTTPBodyLength,
    keepAlive: Bool
  ) {
    append(minorVersion == 0 ? "HTTP/1.0 " : "HTTP/1.1 ")
    append(text: String(status))
    append(0x20)
    if let reason { append(contentsOf: reason.utf8) } else { append(HTTPResponse.reason(status)) }
    append("\r\n")
    for header in headers {
      append(text: header.name)
      append(": ")
      // Line breaks in a value are replaced, so that a value from a configuration or a peer cannot end the header
      // block.
      let start = count
      append(text: header.value)
      for position in start..<count where self[position] == 0x0D || self[position] == 0x0A { self[position] = 0x20 }
      append("\r\n")
    }
    switch length {
    case .exactly(let count):
      // RFC 9110 section 8.6 forbids Content-Length with 204, and with 304 allows only the length of the omitted
      // content.
      if status != 204, status != 304 {
        append("Content-Length: ")
        append(text: String(count))
        append("\r\n")
      }
    case .chunked: append("Transfer-Encoding: chunked\r\n")
    case .untilClose: break
    }
    if !keepAlive {
      append("Connection: close\r\n")
    } else if minorVersion == 0 {
      append("Connection: keep-alive\r\n")
    }
    append("\r\n")
  }

  private mutating func append(text: String) { text.withBytes { append(contentsOf: $0) } }

  mutating func appendChunk(_ bytes: RawSpan) {
    append(contentsOf: String(bytes.byteCount, radix: 16).utf8)
    append("\r\n")
    append(contentsOf: bytes)
    append("\r\n")
  }
}
