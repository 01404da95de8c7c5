import Base
import RPC
import Region
import Wire

/// How to handle the response to an outgoing RPC.
enum CallPurpose: Sendable {
  /// Another server was asked to answer a request.
  case relay(Relay)
  /// This server made the call for itself, and the callback gets the response.
  case then(Continuation<PeerResponse>)
}

/// A request that another server is asked to answer.
struct Relay: Sendable {
  var caller: CallerID
  var method = RPCMethod.unrecognized
  /// The method's name on the wire, which is also set for methods that nomadd does not know.
  var name = ""
  /// The body as it was sent; empty if it must not be sent a second time.
  var body: [UInt8] = []
  /// Empty if the request went to the leader of our own region.
  var region = ""
  /// Whether the request is a blocking query.
  var isBlocking = false
  /// Whether the request is a restart by a caller who may not read the job, and so not its health checks.
  var hidesChecks = false
  /// Whether the request is a registration that a client of this region has sent over its own connection.
  var isDirectRegistration = false
  var tried: [SocketAddress] = []
  var deadline = Instant.start
  /// Deadline for waiting for another leader.
  var holdUntil = Instant.start

  /// The caller's address. The body counts against that address's memory limit in `RequestTable`.
  var host = IPAddress.loopback

  /// The size of the body in whole KiB.
  var weight: Int { body.count / 1024 }

  init(for caller: CallerID) { self.caller = caller }

  /// The request, to be routed again.
  func retained(until: Instant) -> RequestTable.RetainedRequest {
    RequestTable.RetainedRequest(caller: caller, host: host, method: method, name: name, body: body, until: until)
  }
}
