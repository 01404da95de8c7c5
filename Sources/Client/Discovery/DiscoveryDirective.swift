import Base

/// Who has sent a DNS query, and how.
public struct DNSCaller: Hashable, Sendable {
  /// The way back to the caller.
  public enum Route: Hashable, Sendable {
    /// The UDP socket with this local address.
    case datagram(SocketAddress)
    case stream(ConnectionID)
  }

  public let address: SocketAddress
  public let route: Route
  let listener: DiscoveryMachine.Listener

  var usesTCP: Bool { if case .stream = route { true } else { false } }
}

/// What a `DiscoveryMachine` wants done, apart from the stream actions in its outbox.
public enum DiscoveryDirective: Hashable, Sendable {
  /// Send a datagram from the listening socket with the address `from`.
  case send([UInt8], to: SocketAddress, from: SocketAddress)
  /// Send a query to another name server from a new socket, and pass what comes back to `handleForwarded`.
  case forward(id: UInt64, [UInt8], to: SocketAddress, overTCP: Bool)
  /// Close all sockets of a forwarded query.
  case endForward(id: UInt64)
  /// Cancel the last call to the servers if it is still under way, and make this one.
  case call(CatalogCall)
}
