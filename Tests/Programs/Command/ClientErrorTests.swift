import Base
import Testing

@testable import nomad

@Suite struct ClientErrorTests {
  @Test func `an agent's message becomes a code`() {
    let cases: [(status: Int, message: String, code: ClientError.Code)] = [
      (500, "rpc error: No cluster leader", .noLeader),
      (500, "No path to region", .noPathToRegion),
      (500, "Invalid UUID: odd length", .invalidID),
      (400, "job scaling blocked due to active deployment", .scalingBlocked),
      (501, "Invalid method", .notAServer),
      (405, "Invalid method", .other),
      (400, "Client sent an HTTP request to an HTTPS server.", .httpsRequired),
      (500, "rpc: Enforcing job modify index 3", .jobIndexConflict(explanation: "Enforcing job modify index 3")),
    ]
    for (status, message, code) in cases { #expect(ClientError.Code(status: status, message: message) == code) }
  }

  @Test func `a broken TLS connection is not a rejected handshake`() {
    #expect(TransportError(TLSFailure.notTLS).code == .handshakeRejected)
    #expect(TransportError(TLSFailure.broken("reset")).code == .other)
  }
}
