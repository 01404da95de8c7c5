import Base
import RPC
import Region
import Wire

/// What the answer to one of our calls is for.
enum CallPurpose: Sendable {
  /// Another server was asked to answer a request.
  case relay(Relay)
  /// This server asked on its own account.
  case then(Continuation<PeerAnswer>)
}

/// A request that another server is asked to answer.
struct Relay: Sendable {
  var caller: CallerID
  var method = RPCMethod.unrecognized
  var name = ""
  /// As it was sent; empty if it must not be sent a second time.
  var body: [UInt8] = []
  /// Empty: it went to the leader of our own region.
  var region = ""
  var tried: [SocketAddress] = []
  var deadline = Instant.start
  /// Deadline for waiting for another leader.
  var holdUntil = Instant.start

  /// Whose share the body counts against.
  var host = IPAddress.loopback

  var weight: Int { body.count / 1024 }

  init(for caller: CallerID) { self.caller = caller }
}
