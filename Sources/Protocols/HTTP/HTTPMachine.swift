import Base

/// Events for the owner of an `HTTPMachine`.
public enum HTTPEvent: Hashable, Sendable {
  /// A request has arrived. Answer it with `respond` (or `beginStreaming`, or `upgrade`), now or later, in any order.
  case request(HTTPRequestID, HTTPRequest)
  /// A message on the WebSocket that this request was upgraded to.
  case message(HTTPRequestID, [UInt8])
  /// The peer disconnected before the response was complete. Stop working on the request; a response is now ignored.
  case abandoned(HTTPRequestID)
  /// The state machine has answered a request with 413 by itself. The request has no body, and needs no response.
  case tooLarge(HTTPRequestID, HTTPRequest)
}

/// Limits on the resources that peers may use.
public struct HTTPLimits: Hashable, Sendable {
  /// Bounds on request bodies.
  public var bodies = HTTPBodyLimits()
  /// `limits.http_max_conns_per_client`; 0 means no limit. A connection above it is answered with 429 and closed.
  /// Nomad's default is 100 (observed with 1.1.2), which a proxy or a few dozen followed logs use up.
  public var connectionsPerAddress = 2048
  /// Maximum number of connections in total; further ones are closed immediately.
  public var connections = 32_768
  /// Total size of bodies and queued responses on all connections. Above it, the address using the most loses its
  /// largest connection.
  public var heldBytes = 512 << 20
  /// The part of `heldBytes` that unfinished requests of unauthenticated callers may use, enforced in the same way. If
  /// nil, there is no such limit, and `takeLargeHeads` returns nothing.
  public var unauthenticatedBytes: Int?
  /// Time for a complete request head after its first byte; for the first request, after the connection was accepted.
  public var headerTimeout = Interval.seconds(60)
  /// `limits.https_handshake_timeout`: time for the first byte on an HTTPS connection, and again for the handshake.
  /// Zero means `headerTimeout`.
  public var handshakeTimeout = Interval.seconds(5)
  /// Time between requests. Go's client keeps connections for 90 seconds, and retries if one has been closed.
  public var idleTimeout = Interval.minutes(2)
  /// A peer that reads a long response slowly is not idle; it gets the time needed to read at this rate.
  public var answerBytesPerSecond = 16 << 10
  /// After this time, a body must keep arriving at `bodyBytesPerSecond`.
  public var bodyGrace = Interval.seconds(10)
  /// The slowest average rate at which a body may arrive after `bodyGrace`. Must be positive.
  public var bodyBytesPerSecond = 1024

  public init() {}

  var handshakeLimit: Interval { handshakeTimeout > .zero ? handshakeTimeout : headerTimeout }
}

/// The HTTP/1.1 server on top of byte streams: reads requests and sends the responses in the order of the requests.
///
/// Call `handleAccepted` once for each connection, then `handleReceived` for its bytes in chunks of any size, and drain
/// `takeEvents()` after each call. Every request must be answered exactly once unless `.abandoned` was emitted.
/// Requests of one connection are dispatched concurrently only while all of them are `GET` or small chunks of images.
/// Any other request waits for the responses before it, so that a pipelined read sees the write before it. So does a
/// request for a WebSocket.
public struct HTTPMachine {
  private var connections: [ConnectionID: HTTPConnection] = [:]
  private var perAddress: [IPAddress: Int] = [:]
  /// Counts connections like `perAddress`, but treats an IPv6 /64 as one address.
  private var perNetwork = PerAddressCounter()
  private var events: [HTTPEvent] = []
  private var heldBytes = 0
  private var unauthenticatedBytes = 0
  private var largeHeads: [(connection: ConnectionID, head: HTTPRequest)] = []
  /// When to check all connections for overdue ones. This is done rarely, instead of using a timer for each request.
  private var timeoutCheckDue: Instant?
  static let timeoutCheckInterval = Interval.seconds(5)
  private let limits: HTTPLimits

  public init(limits: HTTPLimits = HTTPLimits()) { self.limits = limits }

  /// Open connections.
  public var connectionCount: Int { connections.count }

  /// The IDs of the open connections, in no particular order.
  public var openConnections: [ConnectionID] { Array(connections.keys) }

  /// Whether the connection was accepted and the machine has not dropped it since.
  public func isOpen(_ id: ConnectionID) -> Bool { connections.keys.contains(id) }

  /// The requests of a connection that are not completely answered, oldest first.
  public func openRequests(of id: ConnectionID) -> [HTTPRequestID] {
    connections[id]?.openRequests.map { HTTPRequestID(connection: id, sequence: $0) } ?? []
  }

  /// The body of the response when an address has too many connections.
  private var tooManyConnections: String {
    "Your IP is issuing too many concurrent connections, please rate limit your calls: "
      + "limits.http_max_conns_per_client is \(limits.connectionsPerAddress)\n"
  }

  /// Events since the last call, in order.
  public mutating func takeEvents() -> [HTTPEvent] {
    guard !events.isEmpty else { return [] }
    defer { events = [] }
    return events
  }

  /// The heads of the requests since the last call whose large bodies are still arriving. Call `markAuthenticated` for
  /// each request whose sender is authenticated.
  public mutating func takeLargeHeads() -> [(connection: ConnectionID, head: HTTPRequest)] {
    guard !largeHeads.isEmpty else { return [] }
    defer { largeHeads = [] }
    return largeHeads
  }

  /// The request that is arriving on this connection no longer counts against `HTTPLimits.unauthenticatedBytes`.
  public mutating func markAuthenticated(for id: ConnectionID) {
    guard let connection = connections[id], connection.trust == .offered else { return }
    unauthenticatedBytes -= connection.countedUnauthenticatedBytes
    connections[id]?.countedUnauthenticatedBytes = 0
    connections[id]?.trust = .authenticated
  }

  // MARK: External events

  /// Registers an accepted connection. With a `handshake` it uses HTTPS, and no request is read before `handleSecured`.
  public mutating func handleAccepted(
    _ id: ConnectionID, from remote: SocketAddress, securing handshake: TLSHandshake? = nil, at now: Instant,
    effects: inout Effects
  ) {
    if connections.count >= limits.connections {
      effects.log.logRateLimited(
        .warn, "http", "too many connections, closing one from the address that has the most",
        ["limit": "\(limits.connections)", "remedy": "raise limits.max_streams: the limit is four times as high"],
        at: now)
      guard perNetwork[remote.host] < perNetwork.share(of: limits.connections, atLeast: 1) else {
        return effects.outbox.abort(id)
      }
      // The address with the most connections loses one, unless the new connection comes from that address.
      var counts = connections.values.map { (id: $0.id, host: $0.remote.host, amount: 1) }
      counts.append((id, remote.host, 1))
      guard let largestConsumer = PerAddressCounter.largestConsumer(of: counts), largestConsumer != id else {
        return effects.outbox.abort(id)
      }
      end(largestConsumer, effects: &effects)
    }
    let open = perAddress[remote.host] ?? 0
    if limits.connectionsPerAddress > 0, open >= limits.connectionsPerAddress {
      effects.log.logRateLimited(
        .warn, "http", "too many connections from one address",
        ["address": "\(remote.host)", "limits.http_max_conns_per_client": "\(open)"], at: now)
      guard handshake == nil else { return effects.outbox.abort(id) }
      let text = tooManyConnections
      effects.outbox.send(id) {
        $0.appendHead(
          status: 429, headers: [HTTPHeader("Content-Type", "text/plain")], minorVersion: 1,
          length: .exactly(text.utf8.count), keepAlive: false)
        $0.append(contentsOf: text.utf8)
      }
      return effects.outbox.close(id)
    }
    perAddress[remote.host] = open + 1
    perNetwork.add(1, to: remote.host)
    connections[id] = HTTPConnection(id: id, remote: remote, limits: limits.bodies, securing: handshake, at: now)
    if timeoutCheckDue == nil { timeoutCheckDue = now + Self.timeoutCheckInterval }
  }

  /// The handshake has succeeded; ignored if the connection is unknown.
  public mutating func handleSecured(_ id: ConnectionID, _ peer: TLSPeer, at now: Instant) {
    connections[id]?.handleSecured(peer, at: now)
  }

  /// Handles bytes of a connection; ignored if it is unknown.
  public mutating func handleReceived(
    _ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects
  ) {
    guard var connection = connections.removeValue(forKey: id) else { return }
    if connection.isReadable {
      connection.receive(bytes, events: &events, effects: &effects)
    } else {
      connection.beginHandshake(bytes, within: limits.handshakeLimit, at: now, effects: &effects)
    }
    putBack(connection, at: now, effects: &effects)
  }

  /// The stream ended, and its open requests are abandoned. Ignored if the connection is unknown.
  public mutating func handleDisconnected(
    _ id: ConnectionID, _ end: StreamEnd, at now: Instant, effects: inout Effects
  ) {
    guard let connection = connections.removeValue(forKey: id) else { return }
    forget(connection)
  }

  /// Closes connections that have timed out.
  public mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    guard let due = timeoutCheckDue, due <= now else { return }
    for id in connections.values.filter({ $0.isOverdue(at: now, limits) }).map(\.id).sorted() {
      guard let connection = connections.removeValue(forKey: id) else { continue }
      // A reader that has paused may not have the end of its last response yet, which a reset would discard.
      if connection.awaited == .request { effects.outbox.close(id) } else { effects.outbox.abort(id) }
      forget(connection)
    }
    timeoutCheckDue = connections.isEmpty ? nil : now + Self.timeoutCheckInterval
  }

  /// When to call `handleTimeout`.
  public var deadline: Instant? { timeoutCheckDue }

  // MARK: Commands

  /// Answers a request. Ignored if the request was abandoned.
  public mutating func respond(
    _ id: HTTPRequestID, _ response: HTTPResponse, at now: Instant, effects: inout Effects
  ) {
    change(id, at: now, effects: &effects) { $0.respond(id.sequence, response) }
  }

  /// Returns the body bytes of a partial request that have arrived since the last call. Reading pauses while too many
  /// are buffered. Returns nil if the request is answered or abandoned, and after the last chunk.
  public mutating func takeBody(
    _ id: HTTPRequestID, at now: Instant, effects: inout Effects
  ) -> (bytes: [UInt8], isLast: Bool)? {
    var chunk: (bytes: [UInt8], isLast: Bool)?
    change(id, at: now, effects: &effects) { chunk = $0.takeBody(id.sequence) }
    return chunk
  }

  /// Starts a response whose body is sent in chunks; follow with `stream` and `endStreaming`. The head is sent
  /// immediately.
  public mutating func beginStreaming(
    _ id: HTTPRequestID, status: Int, headers: [HTTPHeader], at now: Instant, effects: inout Effects
  ) {
    change(id, at: now, effects: &effects) { $0.beginStreaming(id.sequence, status: status, headers: headers) }
  }

  /// Turns the connection into a WebSocket; `acceptance` is from `WebSocket.acceptance`. Then `.message` events arrive,
  /// `stream` sends one message, and `closeWebSocket` or `.abandoned` ends it. With `awaitsMessage`, the first message
  /// must arrive within `HTTPLimits.headerTimeout`.
  public mutating func upgrade(
    _ id: HTTPRequestID, acceptance: String, awaitsMessage: Bool, at now: Instant, effects: inout Effects
  ) {
    change(id, at: now, effects: &effects) {
      $0.upgrade(id.sequence, acceptance: acceptance, awaitsMessage: awaitsMessage)
    }
  }

  /// Lets a WebSocket carry the input of a command. Any other is closed when more than 128 frames arrive at once.
  public mutating func expectInput(_ id: HTTPRequestID) { connections[id.connection]?.expectInput() }

  /// Sends the close frame of a WebSocket, and closes its connection.
  public mutating func closeWebSocket(
    _ id: HTTPRequestID, _ status: WebSocket.Status, reason: String, at now: Instant, effects: inout Effects
  ) {
    change(id, at: now, effects: &effects) { $0.closeWebSocket(status, reason: reason) }
  }

  /// Sends a chunk of a streamed body; empty chunks are ignored.
  public mutating func stream(_ id: HTTPRequestID, _ bytes: [UInt8], at now: Instant, effects: inout Effects) {
    guard !bytes.isEmpty else { return }
    change(id, at: now, effects: &effects) { $0.stream(id.sequence, bytes) }
  }

  /// Like `stream`, but writes straight into the outbox if no earlier response is in the way.
  public mutating func stream(_ id: HTTPRequestID, borrowing bytes: RawSpan, at now: Instant, effects: inout Effects) {
    guard !bytes.isEmpty, connections[id.connection]?.sendAtOnce(id.sequence, bytes, effects: &effects) == false
    else { return }
    stream(id, bytes.copy(), at: now, effects: &effects)
  }

  /// Completes a streamed response.
  public mutating func endStreaming(_ id: HTTPRequestID, at now: Instant, effects: inout Effects) {
    change(id, at: now, effects: &effects) { $0.endStreaming(id.sequence) }
  }

  /// Resets a connection; its open requests are abandoned.
  public mutating func end(_ id: ConnectionID, effects: inout Effects) {
    guard let connection = connections.removeValue(forKey: id) else { return }
    effects.outbox.abort(id)
    forget(connection)
  }

  // MARK: Helpers

  private mutating func change(
    _ id: HTTPRequestID, at now: Instant, effects: inout Effects, _ body: (inout HTTPConnection) -> Void
  ) {
    guard var connection = connections.removeValue(forKey: id.connection) else { return }
    body(&connection)
    connection.advance(events: &events, effects: &effects)
    putBack(connection, at: now, effects: &effects)
  }

  /// Returns a connection to the table and enforces the memory limits. Callers take it out while they change it, so
  /// that its buffers are not copied.
  private mutating func putBack(_ connection: consuming HTTPConnection, at now: Instant, effects: inout Effects) {
    if connection.isClosed { return forget(connection) }
    connection.updateAwaited(at: now)
    let held = connection.heldBytes
    heldBytes += held - connection.accountedBytes
    connection.accountedBytes = held
    if limits.unauthenticatedBytes != nil {
      if let head = connection.takeLargeRequestHead() { largeHeads.append((connection.id, head)) }
      unauthenticatedBytes += connection.unauthenticatedBytes - connection.countedUnauthenticatedBytes
      connection.countedUnauthenticatedBytes = connection.unauthenticatedBytes
    }
    connections[connection.id] = connection
    while let largestConsumer = connectionOverLimit {
      effects.log.logRateLimited(
        .warn, "http", "requests are using too much memory, closing the largest connection",
        ["from": connections[largestConsumer].map { "\($0.remote)" } ?? ""], at: now)
      end(largestConsumer, effects: &effects)
    }
  }

  /// The connection to close in order to free memory; nil while both limits on memory hold.
  private var connectionOverLimit: ConnectionID? {
    let isFull = heldBytes > limits.heldBytes
    guard isFull || unauthenticatedBytes > limits.unauthenticatedBytes ?? .max else { return nil }
    return PerAddressCounter.largestConsumer(
      of: connections.values.lazy.map {
        (id: $0.id, host: $0.remote.host, amount: isFull ? $0.accountedBytes : $0.countedUnauthenticatedBytes)
      })
  }

  /// Precondition: the connection is no longer in the table.
  private mutating func forget(_ connection: HTTPConnection) {
    heldBytes -= connection.accountedBytes
    unauthenticatedBytes -= connection.countedUnauthenticatedBytes
    perNetwork.add(-1, to: connection.remote.host)
    for sequence in connection.openRequests {
      events.append(.abandoned(HTTPRequestID(connection: connection.id, sequence: sequence)))
    }
    let open = (perAddress[connection.remote.host] ?? 1) - 1
    perAddress[connection.remote.host] = open > 0 ? open : nil
  }
}
