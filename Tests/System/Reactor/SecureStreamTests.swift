import Base
import Crypto
import Testing

@testable import Reactor

/// TLS between two ends of one station, which therefore show the same certificate.
@Suite struct SecureStreamTests {
  private let authority: CertificateAuthority

  init() throws { authority = try CertificateAuthority.create(from: Loop.wallNow(), for: .hours(1)) }

  private func context(
    _ name: String = "server.global.nomad", by issuer: CertificateAuthority? = nil, for life: Interval = .hours(1)
  ) throws -> TLSContext {
    let key = try PrivateKey.generate()
    let start = WallTime(unixNanoseconds: Loop.wallNow().unixNanoseconds - 60_000_000_000)
    let certificate = try (issuer ?? authority).issue(to: key.publicKey, names: [name], from: start, for: life)
    return try TLSContext(trusting: [authority.certificate], showing: .init(chain: [certificate], key: key))
  }

  /// Listens as a server does: after the first byte, the rest belongs to the handshake.
  private func serve(
    _ station: Station, _ handshake: TLSHandshake = .acceptAgent(region: "global"),
    within limit: Interval = .seconds(20)
  ) throws -> SocketAddress {
    var begun: Set<ConnectionID> = []
    station.onReceived = { id in
      guard station.accepted.contains(id), begun.insert(id).inserted, let bytes = station.received[id] else { return }
      station.received[id] = nil
      station.outbox.secure(id, handshake, received: bytes.bytes(1..<bytes.count), within: limit)
    }
    return try station.listen()
  }

  private func dial(
    _ station: Station, _ address: SocketAddress,
    _ handshake: TLSHandshake = .dialServer(region: "global", orPlain: false)
  ) -> ConnectionID {
    station.outbox.connect(to: address, within: .seconds(20), securing: handshake)
  }

  @Test func `bytes keep their order around a large payload, and the end comes last`() throws {
    try Station.with { station in
      station.network.tls = try context()
      let client = dial(station, try serve(station))
      let large = (0..<5 << 20).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 8) }
      station.outbox.send(client, bytes: [1])
      station.wait { station.connected == [client] }
      station.outbox.send(client, bytes: [2])
      station.outbox.send(client, bytes: large)
      station.outbox.send(client, bytes: [3])
      station.outbox.close(client)
      let server = try #require(station.accepted.first)
      station.wait { station.ends[server] != nil }
      #expect(station.ends[server] == .finished)
      let isComplete = station.received[server] == [1, 2] + large + [3]
      #expect(isComplete)
      #expect(station.peers[server]?.identity.isNamed(.server, of: "global") == true)
      station.wait("nothing is left") { station.network.closingCount == 0 }
      #expect(station.network.totalQueuedBytes == 0 && station.network.handshakes.inProgress.total == 0)
    }
  }

  @Test func `streams of a rejected peer end, also one whose handshake is under way`() throws {
    try Station.with { station in
      station.network.tls = try context()
      let address = try serve(station)
      let open = dial(station, address)
      station.wait { station.peers.count == 2 }
      let pin = authority.certificate.publicKey.fingerprint
      let peer = try #require(station.peers[open])
      #expect(peer.authorityFingerprint == pin)
      #expect(try peer.keyFingerprint == Certificate(der: peer.certificate).publicKey.fingerprint)
      station.network.endStreams { $0.authorityFingerprint != pin }
      #expect(station.network.streams.values.allSatisfy { if case .open = $0.state { true } else { false } })

      // The first bytes reach the listener when the dialer's session exists, and before it can be complete.
      let begin = station.onReceived
      station.onReceived = { id in
        station.network.endStreams { $0.authorityFingerprint == pin }
        begin(id)
      }
      let late = dial(station, address)
      station.wait { station.ends[open] != nil && station.ends[late] != nil }
      #expect(station.peers[late] == nil)
    }
  }

  /// Both ends' reasons.
  private func failures(
    _ context: TLSContext, _ dialing: TLSHandshake, _ accepting: TLSHandshake = .acceptAgent(region: "global")
  ) throws -> [TLSFailure?] {
    var found: [TLSFailure?] = []
    try Station.with { station in
      station.network.tls = context
      let client = dial(station, try serve(station, accepting), dialing)
      station.wait { station.ends.count == 2 }
      found = ([client] + station.accepted).map { if case .tls(let why, _) = station.ends[$0] { why } else { nil } }
      #expect(station.accepted.allSatisfy { station.peers[$0] == nil })
    }
    return found
  }

  @Test func `a client's certificate does not make a server`() throws {
    let peer = PeerIdentity(names: ["client.global.nomad", "client.global.nomad"])
    #expect(
      try failures(context("client.global.nomad"), .dialServer(region: "global", orPlain: true)) == [
        .misnamed(peer, wanted: "server.global.nomad"), .refused(alert: "bad certificate"),
      ])
  }

  @Test func `a client of another region learns that it was refused`() throws {
    let found = try failures(context("client.west.nomad"), .dialServer(region: nil, orPlain: true))
    #expect(found[0] == .refused(alert: "bad certificate"))
    #expect(found[1]?.description.hasPrefix(#"its certificate is for "client.west.nomad", not for"#) == true)
  }

  @Test func `another CA and an expired certificate are named`() throws {
    let foreign = try CertificateAuthority.create(from: Loop.wallNow(), for: .hours(1))
    let unknown = try failures(context(by: foreign), .dialServer(region: nil, orPlain: false))
    #expect(unknown[0]?.description.contains("unknown CA") == true && unknown[1] == .refused(alert: "unknown CA"))
    let expired = try failures(context(for: .seconds(1)), .dialServer(region: nil, orPlain: false))
    #expect(expired[0]?.description.contains("it expired at") == true)
    #expect(expired[1] == .refused(alert: "certificate expired"))
  }

  @Test func `a joiner trusts only a server of the pinned CA`() throws {
    let pin = authority.certificate.publicKey.fingerprint
    try Station.with { station in
      station.network.tls = try context()
      let address = try serve(station, .acceptJoiner)
      let clients = (0..<2).map { _ in dial(station, address, .dialToJoin(pins: [pin])) }
      station.wait { station.peers.count == 4 }
      let secrets = Set(clients.map { station.peers[$0]?.sessionSecret })
      #expect(secrets.count == 2 && secrets == Set(station.accepted.map { station.peers[$0]?.sessionSecret }))
      #expect(station.accepted.allSatisfy { station.peers[$0]?.identity.names == [] })
    }
    let foreign = try CertificateAuthority.create(from: Loop.wallNow(), for: .hours(1))
    let wrongPin = try failures(
      context(), .dialToJoin(pins: [foreign.certificate.publicKey.fingerprint]), .acceptJoiner)
    #expect(wrongPin[0] == .untrusted("its CA is not the one that the join token names"))
    // The CA's certificate is public, so anybody can show it beside one of their own.
    #expect(
      try failures(context(by: foreign), .dialToJoin(pins: [pin]), .acceptJoiner)[0]?.description.contains("unknown CA")
        == true)
    let client = try failures(context("client.global.nomad"), .dialToJoin(pins: [pin]), .acceptJoiner)
    #expect(client[0]?.description.hasSuffix("not for server.<region>.nomad") == true)
  }

  @Test(arguments: [false, true])
  func `a peer that hangs up is dialed without TLS only if that is allowed`(orPlain: Bool) throws {
    try Station.with { station in
      station.network.tls = try context()
      station.onReceived = { if station.received[$0]?.first == TLSHandshake.agentByte { station.outbox.close($0) } }
      let address = try station.listen()
      let client = dial(station, address, .dialServer(region: "global", orPlain: orPlain))
      station.outbox.send(client, bytes: [6])
      station.wait { station.ends[client] != nil || station.received.values.contains([6]) }
      #expect(station.ends[client] == (orPlain ? nil : .tls(.hungUp, peer: address)))
      #expect(station.connected == (orPlain ? [client] : []) && station.peers.isEmpty)
    }
  }

  @Test func `new certificates leave running streams alone, and plain ones can be ended`() throws {
    try Station.with { station in
      station.network.tls = try context()
      let address = try serve(station)
      let old = dial(station, address)
      station.wait { station.peers.count == 2 }
      let plain = try #require(station.makeStream(to: address))
      station.network.tls = try context()
      station.network.endPlainStreams(acceptedOn: .rpc)
      let new = dial(station, address)
      station.outbox.send(old, bytes: [7])
      station.wait { station.peers.count == 4 && station.received[station.accepted[0]] == [7] }
      #expect(station.peers[old]?.certificate != station.peers[new]?.certificate)
      #expect(station.ends == [plain.client: .local, plain.server: .local])
    }
  }

  @Test func `a handshake that stalls is ended`() throws {
    try Station.with { station in
      station.network.tls = try context()
      let peer = RawSocket()
      #expect(peer.connect(to: try serve(station, within: .milliseconds(50)).port) && peer.send("\u{4}\u{16}"))
      station.wait { station.ends.count == 1 }
      guard case .tls(.timedOut, _) = station.ends.values.first else { return #expect(station.ends.isEmpty) }
    }
  }

  @Test func `a crowd of handshakes takes many turns`() throws {
    try Station.with { station in
      station.network.tls = try context()
      let address = try serve(station)
      for _ in 0..<200 { _ = dial(station, address) }
      var (before, most) = (0, 0)
      station.wait {
        (before, most) = (station.peers.count, max(most, station.peers.count - before))
        return station.peers.count == 400
      }
      // Each takes well over a tenth of a millisecond. Without the budget, 64 finish together, as they are accepted.
      #expect(most < 50)
    }
  }

  @Test func `urgent handshakes go first, and begun ones take turns with new ones`() {
    var queue = HandshakeQueue()
    for number: UInt64 in 1...5 {
      queue.append(ConnectionID(number: number), of: .loopback, isUrgent: number == 5, hasBegun: number > 2)
    }
    #expect((0..<6).map { _ in queue.popFirst()?.number } == [5, 1, 3, 2, 4, nil])
  }
}
