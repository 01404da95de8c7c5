import Base
import Client
import Mesh
import Workload

/// One comparison of the tunnel with the members. It blocks, and carries its memory to the next one.
///
/// WireGuard announces no changes, and reading it takes a program. So it is read when the probes give a reason.
struct TunnelRound: Sendable {
  /// What the tunnel is made from.
  struct Input: Equatable, Sendable {
    var subnet: PrivateNetwork.Subnet
    var key: TunnelKey
    var members: [PrivateNetwork.Member]
    var endpoints: [String]
  }

  private let host: PrivateHost
  /// That of the last round.
  private(set) var input: Input?
  private(set) var peers = TunnelPeers()
  private(set) var fault: NetworkFault?
  var containers = ContainerProbe()

  /// The index of the device that has been given `input`.
  private var configured: Int?
  private var socket: EchoSocket?
  private var replies: Set<TunnelPeers.Echo> = []

  init(_ host: PrivateHost) { self.host = host }

  mutating func perform(_ new: Input, _ due: NetworkChecks) {
    var due = due
    if new != input || fault != nil {
      let members = new.key.secret.isEmpty ? [] : new.members
      peers.follow(members, in: host.network, own: new.subnet, hasMoved: new.endpoints != input?.endpoints)
      due.formUnion([.devices, .peers])
    }
    input = new
    do throws(TaskFailure) { fault = try connect(new, due) } catch { fault = NetworkFault(.hostError, error.text) }
  }

  /// Whether a peer that has answered so far has not answered the last probe. Does not block.
  mutating func missesReply() -> Bool {
    replies.formUnion(socket?.takeReplies() ?? [])
    return peers.missesReply(among: replies)
  }

  private mutating func connect(_ input: Input, _ due: NetworkChecks) throws(TaskFailure) -> NetworkFault? {
    guard !peers.isEmpty else {
      if due.contains(.devices) { try host.removeTunnel() }
      return input.key.secret.isEmpty && input.members.count > 1 ? NetworkFault(.noTunnelProgram) : nil
    }
    guard let index = try host.makeTunnel() else { return NetworkFault(.noWireGuard) }
    replies.formUnion(socket?.takeReplies() ?? [])
    var device: TunnelPeers.Device?
    if index != configured || due.contains(.peers) || due.contains(.tick) && peers.needsDevice(after: replies) {
      device = try host.configureTunnel(key: input.key, peers: &peers)
    }
    if index != configured || due.contains(.devices) { try host.raiseTunnel(for: input.subnet) }
    configured = index
    if socket?.address != input.subnet.node { socket = try EchoSocket(from: input.subnet.node) }
    guard due.contains(.tick), let socket else { return nil }
    peers.probe(replies: replies, device).forEach(socket.send)
    replies = []
    return nil
  }
}
