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
    /// The responses to reads that were sent ahead, by the bytes of their requests.
    var responses: [[UInt8]: HTTPResponse] = [:]

    func leads(where request: OutgoingRequest) -> Bool {
      address == request.address && tls == request.tls && tunnel === request.tunnel && process == getpid()
    }
  }

  private var idle: Idle?
  private let now: () -> Duration

  /// Far below the time after which proxies close an idle connection, so that no write meets that moment.
  private static let idleTimeMax = Duration.seconds(2)
  /// A proxy that does not answer pipelined requests costs this many seconds.
  private static let readAheadTimeout: Int32 = 5

  /// `now` reads a monotonic clock.
  package init(now: @escaping () -> Duration) { self.now = now }

  /// A `Transport`. If the other end has closed the connection meanwhile, a read is repeated on a new one.
  package func send(_ request: OutgoingRequest, _ sink: (([UInt8]) -> Void)?) throws(TransportError) -> HTTPResponse {
    if let kept = idle, !kept.leads(where: request) || now() - kept.since >= Self.idleTimeMax { idle = nil }
    if request.method == "GET", sink == nil {
      if !request.nextTargets.isEmpty, let kept = idle.take() { idle = readAhead(request, over: kept) }
      if let response = idle?.responses.removeValue(forKey: request.encoded()) { return response }
    }
    // Any other request ends the responses that are left, so that no read misses an earlier write.
    if let idle = idle.take(), idle.connection.prepareReuse(for: request) {
      do { return try send(request, over: idle.connection, sink) } catch {
        guard request.method == "GET", idle.connection.mayHaveBeenStale else { throw error }
      }
    }
    return try send(request, over: AgentConnection(for: request), sink)
  }

  /// Sends the request with its `nextTargets`. Nil unless all are answered. Each is then made on its own, and reports
  /// its own failure.
  private func readAhead(_ request: OutgoingRequest, over kept: Idle) -> Idle? {
    var read = request
    read.timeouts.read = min(request.timeouts.read ?? .max, Self.readAheadTimeout)
    let reads = ([request.target] + request.nextTargets).map { target in
      read.target = target
      return read
    }
    var pipeline = RequestPipeline(over: kept.connection)
    guard kept.connection.prepareReuse(for: read), (try? pipeline.send(reads)) != nil else { return nil }
    var responses: [[UInt8]: HTTPResponse] = [:]
    for read in reads {
      guard let response = try? pipeline.receive() else { return nil }
      responses[read.encoded()] = response
    }
    guard pipeline.isOpen else { return nil }
    return Idle(
      connection: kept.connection, address: kept.address, tls: kept.tls, tunnel: kept.tunnel, since: now(),
      responses: responses)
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
