import Base

/// Request methods that this server distinguishes.
public enum HTTPMethod: String, Hashable, Sendable {
  case get = "GET"
  case head = "HEAD"
  case post = "POST"
  case put = "PUT"
  case delete = "DELETE"
  case options = "OPTIONS"
  case patch = "PATCH"
  case trace = "TRACE"
  case connect = "CONNECT"
  /// A method that the parser knows (WebDAV and the like) but no endpoint accepts.
  case other = "OTHER"

  /// Case-sensitive; an unknown name becomes `.other`.
  public init(name: String) { self = HTTPMethod(rawValue: name) ?? .other }
}

/// One header field as sent; names are compared case-insensitively.
public struct HTTPHeader: Hashable, Sendable {
  /// The name in the sender's own letter case, without the colon.
  public var name: String
  /// The text after the colon.
  public var value: String

  public init(_ name: String, _ value: String) {
    self.name = name
    self.value = value
  }
}

extension Array where Element == HTTPHeader {
  /// The value of the first field with this name, which must be given in lower case.
  public func first(named lowercaseName: String) -> String? {
    // Each request is asked for many headers that it lacks. Comparing lengths in place copies no header.
    let length = lowercaseName.utf8.count
    for position in indices where self[position].name.utf8.count == length {
      if self[position].name.equalsIgnoringCase(lowercaseName) { return self[position].value }
    }
    return nil
  }
}

/// Identifies one request on one connection, so that it can be answered.
public struct HTTPRequestID: Hashable, Comparable, Sendable {
  /// The connection that carries the request and its response.
  public let connection: ConnectionID
  /// Counts the requests of the connection, starting at 0.
  public let sequence: UInt64

  public init(connection: ConnectionID, sequence: UInt64) {
    self.connection = connection
    self.sequence = sequence
  }

  public static func < (a: HTTPRequestID, b: HTTPRequestID) -> Bool {
    (a.connection, a.sequence) < (b.connection, b.sequence)
  }
}

/// A request: head and body.
public struct HTTPRequest: Hashable, Sendable {
  /// Whether `body` is only the beginning of a large snapshot; `HTTPMachine.takeBody` gives the rest.
  public var isPartial = false
  public var method: HTTPMethod
  /// The request target as sent, for the access log: `/v1/nodes?prefix=ab`.
  public var target: String
  /// Decoded path, always starting with `/` (or `*` for `OPTIONS *`).
  public var path: String
  /// The decoded parameters after the `?`.
  public var query: HTTPQuery
  /// In the order sent; a name may occur more than once.
  public var headers: [HTTPHeader]
  /// The content without transfer framing; empty if there is none.
  public var body: [UInt8]
  /// The address of the peer that sent the request.
  public var remote: SocketAddress
  /// Whether the caller has presented a TLS client certificate issued by our CA.
  public var hasClientCertificate = false
  /// Whether the request has arrived over TLS.
  public var isEncrypted = false

  /// Splits `target` into path and query; throws if it is malformed.
  public init(
    method: HTTPMethod, target: String, headers: [HTTPHeader] = [], body: [UInt8] = [],
    remote: SocketAddress = SocketAddress(.loopback, port: 0)
  ) throws(HTTPTargetError) {
    let parts = try HTTPTarget(target)
    self.method = method
    self.target = target
    self.path = parts.path
    self.query = parts.query
    self.headers = headers
    self.body = body
    self.remote = remote
  }

  /// The value of the first header with this lower-case name.
  public func header(_ lowercaseName: String) -> String? { headers.first(named: lowercaseName) }

  /// Whether `Accept-Encoding` names gzip with a weight above zero (RFC 9110, section 12.5.3).
  public var acceptsGzip: Bool {
    guard let offers = header("accept-encoding") else { return false }
    // Most programs send one of these two.
    if offers == "gzip" || offers == "identity" { return offers == "gzip" }
    return offers.utf8.split(separator: UInt8(ascii: ",")).contains { offer in
      let text = String(decoding: offer.filter { $0 != 0x20 && $0 != 0x09 }, as: UTF8.self).lowercased()
      return text == "gzip" || (text.hasPrefix("gzip;q=") && Double(text.dropFirst("gzip;q=".count)) ?? 0 > 0)
    }
  }
}

extension HTTPRequest {
  /// Whether the request may be open together with others of its connection. A WebSocket needs the connection alone.
  /// The chunks of an image name their places, so their order does not matter.
  var isConcurrent: Bool {
    method == .get ? webSocketKey == nil : body.count <= 256 << 10 && path == "/v1/images/chunk"
  }

  /// The approximate memory of the head. The target is kept as sent, in parts, and decoded.
  public var decodedHeadBytes: Int {
    var bytes = 3 * target.utf8.count + query.items.count * MemoryLayout<HTTPQuery.Item>.stride
    for header in headers {
      bytes += MemoryLayout<HTTPHeader>.stride + header.name.utf8.count + header.value.utf8.count
    }
    return bytes
  }
}
