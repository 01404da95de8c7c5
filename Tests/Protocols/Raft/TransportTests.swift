import Base
import MessagePack
import Testing

@testable import Raft

@Suite struct TransportTests {
  let now = Instant(nanoseconds: 5_000_000_000)
  let peer = RaftServer(id: "n2", address: "127.0.0.2:4647")

  private func makeTransport() -> (RaftTransport, Effects) {
    (RaftTransport(timings: RaftTimings(), limits: RaftLimits()), Effects(seed: 1, logLevelMin: .error))
  }

  private var heartbeat: RaftRequest {
    .appendEntries(AppendEntriesRequest(header: RaftHeader(protocolVersion: 3), term: 2, leader: "127.0.0.1:4647"))
  }

  private func response(_ index: LogIndex) -> RaftReply {
    RaftReply(
      .appendEntries(
        AppendEntriesResponse(header: RaftHeader(protocolVersion: 3), term: 2, lastIndex: index, success: true)))
  }

  @Test func `dials once and writes the first byte once`() throws {
    var (transport, effects) = makeTransport()
    transport.send(heartbeat, to: peer, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    transport.send(heartbeat, to: peer, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    guard case .connect(let id, let address, _)? = effects.outbox.directives.first else { throw WireError.malformed }
    #expect(effects.outbox.directives.count == 1 && address.description == peer.address)
    #expect(transport.owns(id))
    effects.outbox.removeAll()
    transport.handleConnected(id, at: now, effects: &effects)
    var expected: [UInt8] = [2]
    heartbeat.encode(into: &expected)
    heartbeat.encode(into: &expected)
    #expect(effects.outbox.arena == expected)
  }

  @Test func `heartbeats and replication use separate connections`() {
    var (transport, effects) = makeTransport()
    transport.send(heartbeat, to: peer, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    transport.send(heartbeat, to: peer, .replication, .vote(2), at: now, effects: &effects)
    #expect(effects.outbox.directives.count == 2)
  }

  @Test func `a timeout ends the exchange and the connection`() throws {
    var (transport, effects) = makeTransport()
    transport.send(heartbeat, to: peer, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    guard case .connect(let id, _, _)? = effects.outbox.directives.first else { throw WireError.malformed }
    transport.handleConnected(id, at: now, effects: &effects)
    #expect(transport.deadline == now + .seconds(1))
    transport.handleTimeout(at: now + .seconds(1), effects: &effects)
    #expect(effects.outbox.directives.last == .abort(id))
    #expect(transport.arrivals.count == 1 && !transport.owns(id))
    guard case .failure(.heartbeat(2), "n2", false)? = transport.arrivals.first else { throw WireError.malformed }
  }

  @Test func `replies without a request end the connection`() throws {
    var (transport, effects) = makeTransport()
    transport.send(heartbeat, to: peer, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    guard case .connect(let id, _, _)? = effects.outbox.directives.first else { throw WireError.malformed }
    transport.handleConnected(id, at: now, effects: &effects)
    var bytes: [UInt8] = []
    response(1).encode(into: &bytes)
    response(2).encode(into: &bytes)
    transport.handleReceived(id, bytes.bytes, at: now, effects: &effects)
    #expect(transport.arrivals.count == 1 && !transport.owns(id))
  }

  @Test func `undecodable requests are logged once`() {
    var (transport, effects) = makeTransport()
    let unknownType: [UInt8] = [99]
    for id in (1...20).map({ ConnectionID(number: $0) }) {
      transport.handleAccepted(id, from: SocketAddress(.loopback, port: 1), at: now, effects: &effects)
      transport.handleReceived(id, unknownType.bytes, at: now, effects: &effects)
      #expect(!transport.owns(id))
    }
    #expect(effects.log.lines.map(\.message) == ["failed to decode incoming command"])
  }

  @Test func `replies are sent in request order`() {
    var (transport, effects) = makeTransport()
    let id = ConnectionID(number: 77)
    transport.handleAccepted(id, from: SocketAddress(.loopback, port: 1), at: now, effects: &effects)
    var bytes: [UInt8] = []
    for _ in 0..<3 { heartbeat.encode(into: &bytes) }
    transport.handleReceived(id, bytes.bytes, at: now, effects: &effects)
    #expect(transport.arrivals.count == 3)
    func reply(_ sequence: UInt64) {
      transport.reply(
        response(LogIndex(sequence)), to: ReplyToken(connection: id, sequence: sequence), effects: &effects)
    }
    reply(2)
    reply(1)
    #expect(effects.outbox.arena.isEmpty)
    reply(0)
    var expected: [UInt8] = []
    for index in UInt64(0)..<3 { response(LogIndex(index)).encode(into: &expected) }
    #expect(effects.outbox.arena == expected)
  }

  @Test func `a flood of unanswered requests pauses reading`() {
    var (transport, effects) = makeTransport()
    let id = ConnectionID(number: 77)
    transport.handleAccepted(id, from: SocketAddress(.loopback, port: 1), at: now, effects: &effects)
    var bytes: [UInt8] = []
    for _ in 0..<(RaftTransport.unansweredMax + 50) { heartbeat.encode(into: &bytes) }
    transport.handleReceived(id, bytes.bytes, at: now, effects: &effects)
    #expect(transport.arrivals.count == RaftTransport.unansweredMax)
    #expect(effects.outbox.directives == [.pauseReading(id)])
    for sequence in 0..<RaftTransport.unansweredMax {
      transport.reply(response(1), to: ReplyToken(connection: id, sequence: UInt64(sequence)), effects: &effects)
    }
    #expect(effects.outbox.directives.contains(.resumeReading(id)))
    #expect(transport.arrivals.count == RaftTransport.unansweredMax + 50)
  }

  @Test func `garbage closes the accepted connection`() {
    var (transport, effects) = makeTransport()
    let id = ConnectionID(number: 77)
    transport.handleAccepted(id, from: SocketAddress(.loopback, port: 1), at: now, effects: &effects)
    let garbage = Array("GET / HTTP/1.1".utf8)
    transport.handleReceived(id, garbage.bytes, at: now, effects: &effects)
    #expect(effects.outbox.directives == [.abort(id)])
    #expect(!transport.owns(id))
  }

  @Test func `the longest-idle connection is closed when there are too many`() {
    var (transport, effects) = makeTransport()
    for number in 0...RaftTransport.acceptedMax {
      transport.handleAccepted(
        ConnectionID(number: UInt64(number + 1)), from: SocketAddress(.loopback, port: 1),
        at: now + .milliseconds(Int64(number)), effects: &effects)
    }
    #expect(transport.accepted.count == RaftTransport.acceptedMax)
    #expect(effects.outbox.directives == [.abort(ConnectionID(number: 1))])
  }

  @Test func `unknown connections are ignored`() {
    var (transport, effects) = makeTransport()
    let bytes: [UInt8] = [1, 2, 3]
    transport.handleReceived(ConnectionID(number: 5), bytes.bytes, at: now, effects: &effects)
    transport.handleConnected(ConnectionID(number: 5), at: now, effects: &effects)
    transport.handleDisconnected(ConnectionID(number: 5), .reset, effects: &effects)
    #expect(effects.outbox.isEmpty && transport.arrivals.isEmpty)
  }

  @Test func `an invalid address fails immediately`() {
    var (transport, effects) = makeTransport()
    let server = RaftServer(id: "n2", address: "server.example:4647")
    transport.send(heartbeat, to: server, .heartbeat, .heartbeat(2), at: now, effects: &effects)
    #expect(transport.arrivals.count == 1 && effects.outbox.isEmpty)
  }
}
