import Base
import Glibc
import HTTP

/// Sends a command's requests over one connection. A new one would cost each request two more round trips.
package final class KeptConnection {
  private struct Idle {
    let connection: AgentConnection
    let address: Address
    let tls: CommandTLS
    let tunnel: (any Tunnel)?
    /// A forked child must not share its parent's connection.
    let process = getpid()
    let since: Duration

    func leads(where request: OutgoingRequest) -> Bool {
      address == request.address && tls == request.tls && tunnel === request.tunnel && process == getpid()
    }
  }

  private var idle: Idle?
  private let now: () -> Duration

  /// Far below the time after which proxies close an idle connection, so that no write meets that moment.
  private static let idleTimeMax = Duration.seconds(2)

  /// `now` reads a monotonic clock.
  package init(now: @escaping () -> Duration) { self.now = now }

  /// A `Transport`. If the other end has closed the connection meanwhile, a read is repeated on a new one.
  package func send(_ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse {
    if let idle = idle.take(), idle.leads(where: request), now() - idle.since < Self.idleTimeMax,
      idle.connection.prepareReuse(for: request)
    {
      do { return try send(request, over: idle.connection, sink) } catch {
        guard request.method == "GET", idle.connection.mayHaveBeenStale else { throw error }
      }
    }
    return try send(request, over: AgentConnection(for: request), sink)
  }

  private func send(_ request: OutgoingRequest, over connection: AgentConnection, _ sink: (([UInt8]) -> Void)?)
    throws(TransportError) -> HTTPResponse
  {
    // An upload may be refused before its end, which leaves the rest in the connection.
    let (response, isOpen) = try transact(request, over: connection, keepingOpen: request.upload == nil, sink)
    if isOpen {
      idle = Idle(
        connection: connection, address: request.address, tls: request.tls, tunnel: request.tunnel, since: now())
    }
    return response
  }
}
