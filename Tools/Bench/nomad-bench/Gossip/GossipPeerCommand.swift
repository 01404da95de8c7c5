import Base
import CBench
import Flags
import Gossip
import Harness
import Membership
import Reactor

/// `nomad-bench gossip-peer`: the peer that `nomad-bench gossip` measures, as a separate process.
struct GossipPeerCommand {
  static let command = Command(
    "nomad-bench gossip-peer", synopsis: "", help: "Answers gossip pings until it is stopped.",
    options: [
      Option("echo", help: "Only echo packets, directly through libuv."),
      Option("address", .string, "<ip:port>", "IPv4 address and port to listen on.", isRequired: true),
    ])

  let flags: Flags

  func run() throws {
    guard let at = SocketAddress(flags.string("address")) else {
      throw FlagError.misuse("-address must be an IPv4 address with a port")
    }
    if flags.bool("echo") {
      let code = unsafe cbench_echo("\(at.host)", at.port)
      throw HarnessError.system("echo at \(at)", "libuv error \(code)")
    }
    let peer = try GossipPeer(at: at)
    peer.run()
  }
}

/// A single pool member on the product's event loop and sockets.
final class GossipPeer: LoopDelegate {
  private let loop: Loop
  private let shell: NetworkShell
  private var effects: Effects
  private var machine: MembershipMachine

  init(at address: SocketAddress) throws {
    loop = try Loop()
    shell = try NetworkShell(loop: loop)
    effects = Effects(seed: try Loop.randomSeed(), logLevelMin: .error)
    try shell.listen(.gossip, at: [address])
    var configuration = MembershipConfiguration(
      gossip: .wan(name: "bench.global", address: address), tags: ["role": "nomad"])
    configuration.admission = .anybody
    machine = MembershipMachine(configuration: configuration, at: loop.now, effects: &effects)
  }

  func run() {
    loop.setDeadline(machine.deadline)
    loop.run(self)
    loop.shutDown()
  }

  func received(datagram: RawSpan, from peer: SocketAddress, on: ListenerTag) {
    machine.handleDatagram(datagram, from: peer, at: loop.now, effects: &effects)
  }

  func makeConnectionID() -> ConnectionID { effects.outbox.makeConnectionID() }

  func accepted(_ id: ConnectionID, from peer: SocketAddress, on: ListenerTag) {
    machine.handleAccepted(id, from: peer, at: loop.now, effects: &effects)
  }

  func connected(_ id: ConnectionID) { machine.handleConnected(id, at: loop.now, effects: &effects) }

  func received(_ id: ConnectionID, _ bytes: RawSpan) {
    machine.handleReceived(id, bytes, at: loop.now, effects: &effects)
  }

  func disconnected(_ id: ConnectionID, _ end: StreamEnd) {
    machine.handleDisconnected(id, end, at: loop.now, effects: &effects)
  }

  func deadlineReached() { machine.handleTimeout(at: loop.now, effects: &effects) }

  func signal(_ signal: LoopSignal) {}

  func turnEnded() {
    _ = machine.takeEvents()
    shell.perform(&effects.outbox)
    effects.log.drain { _ in }
    loop.setDeadline(machine.deadline)
  }
}
