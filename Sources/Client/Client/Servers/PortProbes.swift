import Base
import Wire

/// Finds out what listens at an address that was given as a server's and does not speak RPC. Every wrong port just
/// closes the connection or keeps silent, so the client sends the opening message of each likely protocol.
struct PortProbes: Sendable {
  enum ProbeResult: Hashable, Sendable {
    case gossip, http, https, tls
    /// The HTTP port of an agent that runs no server.
    case client
    case otherProtocol
    /// Nothing answered any greeting.
    case nothing
  }

  private enum Greeting: CaseIterable {
    case http, gossip, tls
  }

  private struct Probe {
    /// The address that the operator gave.
    let configured: SocketAddress
    /// The address that is probed: `configured`, or the HTTP port of its host.
    let target: SocketAddress
    var greetings: ArraySlice<Greeting>
    var deadline: Instant
    var received: [UInt8] = []
  }

  private var probes: [ConnectionID: Probe] = [:]
  private(set) var results: [SocketAddress: ProbeResult] = [:]
  /// Addresses with a new result that `Heartbeats` has yet to log.
  var unloggedResults: [SocketAddress] = []

  private static let timeout = Interval.seconds(3)
  private static let countMax = 8
  private static let answerBytesMax = 4096

  /// The first bytes of memberlist's messages, as in `GossipMessageKind`. A client needs nothing else of `Gossip`.
  private static let gossipPing: UInt8 = 0
  private static func isGossipKind(_ byte: UInt8) -> Bool { byte <= 13 || byte == 244 }

  var deadline: Instant? { probes.values.map(\.deadline).min() }

  func owns(_ id: ConnectionID) -> Bool { probes[id] != nil }

  /// Probes an address, unless that has been done or is under way. If the address refuses connections, the standard
  /// HTTP port of the same host is probed instead.
  mutating func examine(_ address: SocketAddress, refuses: Bool, at now: Instant, effects: inout Effects) {
    guard results[address] == nil, probes.count < Self.countMax,
      !probes.values.contains(where: { $0.configured == address }), !refuses || address.port == StandardPort.rpc
    else { return }
    let target = refuses ? SocketAddress(address.host, port: StandardPort.http) : address
    let greetings = refuses ? [.http] : Greeting.allCases
    dial(Probe(configured: address, target: target, greetings: greetings[...], deadline: now), at: now, &effects)
  }

  mutating func forget(_ address: SocketAddress) { if !results.isEmpty { results[address] = nil } }
  mutating func forgetAll() { results = [:] }

  mutating func handleConnected(_ id: ConnectionID, effects: inout Effects) {
    guard let greeting = probes[id]?.greetings.first else { return }
    effects.outbox.send(id, bytes: Self.bytes(of: greeting))
  }

  mutating func handleReceived(_ id: ConnectionID, _ bytes: RawSpan, at now: Instant, effects: inout Effects) {
    probes[id]?.received.append(contentsOf: bytes)
    guard let received = probes[id]?.received else { return }
    // An HTTP server closes the connection after its body.
    if received.starts(with: "HTTP/".utf8), received.count < Self.answerBytesMax { return }
    effects.outbox.close(id)
    handleDisconnected(id, at: now, effects: &effects)
  }

  mutating func handleDisconnected(_ id: ConnectionID, at now: Instant, effects: inout Effects) {
    guard var probe = probes.removeValue(forKey: id) else { return }
    var finding = Self.finding(in: probe.received)
    probe.greetings = probe.greetings.dropFirst()
    if finding == .nothing, !probe.greetings.isEmpty { return dial(probe, at: now, &effects) }
    if probe.target != probe.configured, finding != .client { finding = .nothing }
    results[probe.configured] = finding
    if finding != .nothing { unloggedResults.append(probe.configured) }
  }

  mutating func handleTimeout(at now: Instant, effects: inout Effects) {
    for id in probes.filter({ $0.value.deadline <= now }).keys.sorted() {
      effects.outbox.abort(id)
      handleDisconnected(id, at: now, effects: &effects)
    }
  }

  mutating func stop(effects: inout Effects) {
    for id in probes.keys.sorted() { effects.outbox.abort(id) }
    self = PortProbes()
  }

  private mutating func dial(_ probe: Probe, at now: Instant, _ effects: inout Effects) {
    var probe = probe
    probe.deadline = now + Self.timeout
    probes[effects.outbox.connect(to: probe.target, within: Self.timeout)] = probe
  }

  private static func bytes(of greeting: Greeting) -> [UInt8] {
    switch greeting {
    case .http: return Array("GET /v1/agent/health?type=server&stale HTTP/1.0\r\n\r\n".utf8)
    case .gossip: return [gossipPing] + EncodedFields("SeqNo", 1).packed
    case .tls:
      // The RPC mode byte for TLS, then a ClientHello of TLS 1.2 with one cipher suite (RFC 5246, 7.4.1.2).
      // Its fields are the version, 32 bytes of "random", an empty session ID, the suite, and no compression.
      let hello: [UInt8] = [3, 3] + [UInt8](repeating: 0, count: 32) + [0, 0, 2, 0xC0, 0x2F, 1, 0]
      return [
        // The record header has a type, a version and a 2-byte length; the handshake header has type 1 and a 3-byte
        // length.
        TLSHandshake.agentByte, TLSHandshake.recordByte, 3, 1, 0, UInt8(hello.count + 4), 1, 0, 0, UInt8(hello.count),
      ] + hello
    }
  }

  /// Classifies the response to a probe. Agents send no codes, so this is the one place that searches its text.
  private static func finding(in answer: [UInt8]) -> ProbeResult {
    guard let first = answer.first else { return .nothing }
    if answer.starts(with: "HTTP/".utf8) {
      let text = String(decoding: answer, as: UTF8.self)
      if text.contains("HTTPS") { return .https }
      return text.contains("server not enabled") ? .client : .http
    }
    // The TLS records of an alert and of a handshake.
    if first == 21 || first == 22 { return .tls }
    return isGossipKind(first) ? .gossip : .otherProtocol
  }
}

/// The ports that agents use unless they are configured otherwise.
enum StandardPort {
  static let http: UInt16 = 4646
  static let rpc: UInt16 = 4647
}
