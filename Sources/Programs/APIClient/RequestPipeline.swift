import Base
import HTTP

/// Sends requests over one connection without waiting for their responses, which come in the same order.
///
/// Sending blocks, so either the requests or the responses must be small.
package struct RequestPipeline {
  private let connection: AgentConnection
  private var parser = HTTPClient()
  private var unparsed: [UInt8] = []

  /// Whether the connection can carry further requests, once all responses have been received.
  var isOpen: Bool { parser.keepsAlive && unparsed.isEmpty }

  package init(over connection: AgentConnection) { self.connection = connection }

  package func send(_ requests: [OutgoingRequest]) throws(TransportError) {
    try connection.send(requests.flatMap { $0.encoded(connection: "keep-alive") })
  }

  /// Waits for the response to the oldest request that has had none.
  package mutating func receive() throws(TransportError) -> HTTPResponse {
    while true {
      let received = exchange(&unparsed, with: [])
      var offset = 0
      do throws(HTTPClient.Failure) {
        if let response = try parser.parse(received.bytes, from: &offset) {
          unparsed = Array(received[offset...])
          return response
        }
      } catch {
        throw TransportError(error)
      }
      guard let more = try connection.receive() else { throw TransportError(.truncated) }
      unparsed = more
    }
  }
}
