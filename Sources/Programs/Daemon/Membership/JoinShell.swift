import Base
import Configuration
import Crypto
import Joining
import Reactor

/// The I/O layer that runs a `JoinDialer` outside an agent, as `nomadd join` does.
final class JoinShell: LoopDelegate {
  private let loop: Loop
  private let network: NetworkShell
  private var effects = Effects(seed: 0)
  private var dialer: JoinDialer

  /// Runs the dialer that `start` makes until it has an outcome, and returns it.
  static func run(as given: AgentConfiguration, _ start: (Instant, inout Effects) -> JoinDialer) throws -> JoinDialer {
    let loop = try Loop()
    defer { loop.shutDown() }
    let network = try NetworkShell(loop: loop)
    // Dial from the bind address, because a client's certificate names the source address that the server sees.
    let own = try ResolvedAddresses(given).bindRPC.host
    if !own.isUnspecified { network.dialFrom = [own] }
    network.dialsWithSmallPackets = true
    let shell = JoinShell(loop, network) { effects in start(loop.now, &effects) }
    defer { withExtendedLifetime(shell) { _ = loop.shutDown() } }
    loop.run(shell)
    return shell.dialer
  }

  private init(_ loop: Loop, _ network: NetworkShell, _ start: (inout Effects) -> JoinDialer) {
    self.loop = loop
    self.network = network
    dialer = start(&effects)
  }

  func secured(_ id: ConnectionID, _ peer: TLSPeer) { dialer.handleSecured(id, peer, at: loop.now, effects: &effects) }
  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    dialer.handleReceived(id, bytes, at: loop.now, effects: &effects)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    dialer.handleDisconnected(id, end, at: loop.now, effects: &effects)
  }

  func deadlineReached() { dialer.handleTimeout(at: loop.now, effects: &effects) }

  func turnEnded() {
    network.perform(&effects.outbox)
    loop.setDeadline(dialer.deadline)
    if dialer.outcome != nil { loop.stop() }
  }

  // The remaining callbacks do nothing: this shell has no listeners, and signals end the process.
  func makeConnectionID() -> ConnectionID { effects.outbox.makeConnectionID() }
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func connected(_ id: ConnectionID) {}
  func signal(_ signal: LoopSignal) {}
}

extension JoinQueries {
  /// Creates queries that go over this host's network.
  package init(servers: [SocketAddress], given: AgentConfiguration, region: String? = nil) {
    self.init(servers: servers, name: given.name, region: region) { try JoinShell.run(as: given, $0) }
  }
}

extension ClusterAuthority {
  /// The same as `ownCredential(uses:at:)`, by this host's clock.
  package func ownCredential(uses: UInt8 = 0) throws(CryptoError) -> JoinDialer.Credential {
    try ownCredential(uses: uses, at: Loop.wallNow())
  }
}
