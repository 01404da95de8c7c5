import Base
import Daemon
import Joining
import Reactor

/// The I/O layer that sends one round of `nomadd rotate-ca` requests and collects the responses.
final class RotationShell: LoopDelegate {
  private let loop: Loop
  private let network: NetworkShell
  private var effects = Effects(seed: 0)
  private var round: OrderRound

  /// Sends the requests after the pause, and returns the responses in the same order. Connections come from `host`
  /// unless that is unspecified, because firewalls between servers know a server by the address that it listens on.
  static func sendRequests(_ requests: [OrderRequest], after pause: Interval, from host: IPAddress) throws
    -> [OrderAnswer]
  {
    let loop = try Loop()
    defer { loop.shutDown() }
    let network = try NetworkShell(loop: loop)
    if !host.isUnspecified { network.dialFrom = [host] }
    let shell = RotationShell(loop, network, OrderRound(requests, startingAt: loop.now + pause))
    defer { withExtendedLifetime(shell) { _ = loop.shutDown() } }
    loop.run(shell)
    guard let answers = shell.round.answers else {
      throw StartFailure(sentence: "the rotation was interrupted; run the command again")
    }
    return answers
  }

  private init(_ loop: Loop, _ network: NetworkShell, _ round: OrderRound) {
    self.loop = loop
    self.network = network
    self.round = round
  }

  func secured(_ id: ConnectionID, _ peer: TLSPeer) { round.handleSecured(id, peer, effects: &effects) }
  func received(_ id: ConnectionID, _ bytes: RawSpan) { round.handleReceived(id, bytes, effects: &effects) }
  func disconnected(_ id: ConnectionID, _ end: StreamEnd) { round.handleDisconnected(id, end) }
  func deadlineReached() { round.handleTimeout(at: loop.now, effects: &effects) }

  func turnEnded() {
    network.perform(&effects.outbox)
    loop.setDeadline(round.deadline)
    if round.answers != nil { loop.stop() }
  }

  // `LoopDelegate` requires the rest. The empty ones are not needed: this shell has no listeners, and signals end the
  // process.
  func makeConnectionID() -> ConnectionID { effects.outbox.makeConnectionID() }
  func received(datagram: RawSpan, from: SocketAddress, on: ListenerTag) {}
  func accepted(_ id: ConnectionID, from: SocketAddress, on: ListenerTag) {}
  func connected(_ id: ConnectionID) {}
  func signal(_ signal: LoopSignal) {}
}
