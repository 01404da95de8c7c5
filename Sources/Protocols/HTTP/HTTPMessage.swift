import Base

/// Why a peer's bytes are not an HTTP message we accept.
enum HTTPParseError: Error, Hashable {
  case malformed
  case headTooLarge
  case bodyTooLarge
}

/// Maximum body sizes.
public struct HTTPBodyLimits: Hashable, Sendable {
  /// `limits.http_max_body_size`: the limit for every body except a snapshot.
  public var ordinaryBytes = 16 << 20
  /// `limits.max_snapshot_size`: the limit for `PUT /v1/operator/snapshot`, whose body is passed on in chunks.
  public var snapshotBytes = 1 << 40

  public init() {}
}

/// A partly read message, filled by the parser's callbacks.
struct HTTPMessage {
  var limits = HTTPBodyLimits()
  var methodName = ""
  var url: [UInt8] = []
  var status = 0
  var reason: [UInt8] = []
  var majorVersion = 1
  var minorVersion = 1
  var keepAlive = false
  var headers: [HTTPHeader] = []
  var body: [UInt8] = []
  var isHeadComplete = false
  var isComplete = false
  var error: HTTPParseError?

  private var name: [UInt8] = []
  private var value: [UInt8] = []
  private var isReadingValue = false
  private(set) var isSnapshot = false
  private var bodyLimit: Int { isSnapshot ? limits.snapshotBytes : limits.ordinaryBytes }

  /// Names the setting that limits this body, and its value.
  var bodyLimitText: String {
    "limits.\(isSnapshot ? "max_snapshot_size" : "http_max_body_size") is \(bodyLimit) bytes"
  }

  static let snapshotPath = Array("/v1/operator/snapshot".utf8)

  /// True between the first byte of a message and its end.
  var hasBegun: Bool { !url.isEmpty || isHeadComplete || !headers.isEmpty || !name.isEmpty }

  /// Memory used by the unfinished message.
  var heldBytes: Int { body.count + url.count + headBytes + headers.count * MemoryLayout<HTTPHeader>.stride }
  private var headBytes = 0

  /// Whether the sender waits for `100 Continue` before it sends the body.
  var expectsContinue: Bool {
    isHeadComplete && minorVersion > 0 && body.isEmpty
      && headers.first(named: "expect")?.equalsIgnoringCase("100-continue") == true
  }

  mutating func appendHeaderName(_ bytes: some Collection<UInt8>) {
    if isReadingValue { endHeader() }
    headBytes += bytes.count
    name.append(contentsOf: bytes)
  }

  mutating func appendHeaderValue(_ bytes: some Collection<UInt8>) {
    isReadingValue = true
    headBytes += bytes.count
    value.append(contentsOf: bytes)
  }

  mutating func completeHead(contentLength: UInt64) {
    endHeader()
    isHeadComplete = true
    isSnapshot =
      (methodName == "PUT" || methodName == "POST")
      && url.prefix { $0 != UInt8(ascii: "?") }.elementsEqual(Self.snapshotPath)
    if contentLength > UInt64(bodyLimit) { error = .bodyTooLarge }
  }

  mutating func appendBody(_ bytes: some Collection<UInt8>) {
    guard bytes.count <= bodyLimit - body.count else {
      error = .bodyTooLarge
      return
    }
    body.append(contentsOf: bytes)
  }

  private mutating func endHeader() {
    defer {
      name.removeAll(keepingCapacity: true)
      value.removeAll(keepingCapacity: true)
      isReadingValue = false
    }
    // Trailers of a chunked body are dropped, because nothing here uses them.
    guard !name.isEmpty, !isHeadComplete else { return }
    guard headers.count < HTTPMessageParser.headersMax else {
      error = .headTooLarge
      return
    }
    // Trims trailing spaces and tabs.
    while value.last == 0x20 || value.last == 0x09 { value.removeLast() }
    let text = String(decoding: value, as: UTF8.self).streamSafe
    // Each byte that is not valid UTF-8 has become three.
    headBytes += max(0, text.utf8.count - value.count)
    headers.append(HTTPHeader(String(decoding: name, as: UTF8.self), text))
  }
}
