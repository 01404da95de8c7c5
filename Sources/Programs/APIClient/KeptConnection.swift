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
  /// The responses to reads that were sent ahead, each with the bytes of its request. Each serves once.
  private var ahead: (responses: [(request: [UInt8], response: HTTPResponse)], since: Duration)?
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
    // No read may miss an earlier write.
    let isRead = request.method == "GET" && sink == nil
    if !isRead || idle == nil || ahead.map({ now() - $0.since >= Self.idleTimeMax }) == true { ahead = nil }
    if isRead, !request.nextTargets.isEmpty, let kept = idle.take() { idle = readAhead(request, over: kept) }
    if let responses = ahead?.responses, case let bytes = request.encoded(),
      let index = responses.firstIndex(where: { $0.request == bytes })
    {
      ahead?.responses.remove(at: index)
      return responses[index].response
    }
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
    ahead = nil
    var read = request
    read.timeouts.read = min(request.timeouts.read ?? .max, Self.readAheadTimeout)
    let reads = ([request.target] + request.nextTargets).map { target in
      read.target = target
      return read
    }
    var pipeline = RequestPipeline(over: kept.connection)
    guard kept.connection.prepareReuse(for: read), (try? pipeline.send(reads)) != nil else { return nil }
    var responses: [(request: [UInt8], response: HTTPResponse)] = []
    for read in reads {
      guard let response = try? pipeline.receive() else { return nil }
      responses.append((read.encoded(), response))
    }
    guard pipeline.isOpen else { return nil }
    ahead = (responses, now())
    return Idle(connection: kept.connection, address: kept.address, tls: kept.tls, tunnel: kept.tunnel, since: now())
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
