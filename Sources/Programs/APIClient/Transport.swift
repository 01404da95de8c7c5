import Base
import HTTP

/// Why a request got no response, worded like Go's `net` package: `dial tcp 127.0.0.1:4646: connect: connection
/// refused`.
package struct TransportError: Error {
  package var text: String
  package var code: ClientError.Code
  /// The details of a TLS failure.
  package var tls: TLSFailure?

  package init(text: String, code: ClientError.Code = .other, tls: TLSFailure? = nil) {
    self.text = text
    self.code = code
    self.tls = tls
  }

  package init(_ failure: TLSFailure) {
    self.init(text: "tls: \(failure)", code: ClientError.Code(failure), tls: failure)
  }

  init(_ failure: HTTPClient.Failure) {
    switch failure {
    case .truncated: self.init(text: "EOF")
    case .malformed: self.init(text: "malformed HTTP response")
    case .tooLarge: self.init(text: "the response is too large")
    }
  }
}

/// One request to send.
package struct OutgoingRequest {
  package var method: String
  package var address: Address
  /// Path and query.
  package var target: String
  package var headers: [HTTPHeader]
  package var body: [UInt8]?
  /// A file of any size that is streamed in place of `body`.
  package var upload: Spool?
  package var timeouts = RequestTimeouts()
  package var tls = CommandTLS()
  package var tunnel: (any Tunnel)?
  /// The targets of the reads that follow this one, whatever it answers. A transport may send them along.
  package var nextTargets: [String] = []

  package init(method: String, address: Address, target: String, headers: [HTTPHeader] = [], body: [UInt8]? = nil) {
    self.method = method
    self.address = address
    self.target = target
    self.headers = headers
    self.body = body
  }

  /// The head and `body`. `connection` is the value of the header of that name.
  package func encoded(connection: String = "close") -> [UInt8] {
    let common = [
      HTTPHeader("User-Agent", "nomad"), HTTPHeader("Accept-Encoding", "identity"),
      HTTPHeader("Connection", connection),
    ]
    return HTTPClient.request(
      method, target, host: address.authority, headers: common + headers, body: body ?? [],
      following: upload?.count ?? 0)
  }
}

/// How long a request may wait, in seconds.
package struct RequestTimeouts {
  package var connect: Int32
  /// The timeout for each read of the response; `nil` for no timeout.
  package var read: Int32?

  /// The defaults are those of Go's HTTP client.
  package init(connect: Int32 = 30, read: Int32? = nil) {
    self.connect = connect
    self.read = read
  }
}

/// Sends a request. The parts of a body with status 200 go to the sink, if there is one, as they arrive.
package typealias Transport = (OutgoingRequest, (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse

/// Sends one request over a new connection and by default waits without a timeout: blocking queries take minutes.
package func exchangeOverTCP(
  _ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?
) throws(TransportError) -> HTTPResponse {
  try transact(request, over: AgentConnection(for: request), keepingOpen: false, sink).response
}

/// `isOpen` says whether the connection can carry a further request.
func transact(
  _ request: OutgoingRequest, over connection: AgentConnection, keepingOpen: Bool, _ sink: (([UInt8]) -> Void)?
) throws(TransportError) -> (response: HTTPResponse, isOpen: Bool) {
  try connection.send(request.encoded(connection: keepingOpen ? "keep-alive" : "close"))
  do {
    try request.upload?.forEachChunk { try connection.send($0.copy()) }
  } catch is TransportError {
    // An agent may reject the request before the upload ends. Its response explains more than the write error.
  } catch {
    throw TransportError(text: "\(error)")
  }
  var parser = HTTPClient()
  while true {
    let received = try connection.receive()
    do throws(HTTPClient.Failure) {
      guard let received else { return (try parser.finish(), false) }
      if received.isEmpty { continue }
      var offset = 0
      if let response = try parser.parse(received.bytes, from: &offset) {
        if let sink, response.status == 200 { sink(response.body) }
        return (response, keepingOpen && parser.keepsAlive && offset == received.count)
      }
      if let sink, let part = parser.takePartialBody() { sink(part) }
    } catch {
      throw TransportError(error)
    }
  }
}
