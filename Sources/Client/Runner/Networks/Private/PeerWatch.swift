import Base
import Client
import Mesh
import Reactor
import Workload

/// Sends the probes of `PeerReach`. It runs on the loop, so that no slow program delays it.
final class PeerWatch {
  var changed: () -> Void = {}
  /// The IDs of the nodes that do not answer.
  private(set) var unreached: Set<String> = []
  /// `PeerReach.distances`, by the IDs of the nodes.
  private(set) var distances: [String: Interval] = [:]

  private let loop: Loop
  private var reach = PeerReach()
  private var nodes: [IPAddress: String] = [:]
  private var socket: EchoSocket?
  private var timer: DelayedCall?

  init(on loop: Loop) { self.loop = loop }

  func follow(_ members: [PrivateNetwork.Member], in network: PrivateNetwork, own: PrivateNetwork.Subnet) {
    let peers = members.compactMap { member in network.subnet(member.subnet).map { ($0.node, member.nodeID) } }
      .filter { $0.0 != own.node }
    if peers.isEmpty {
      socket = nil
    } else if socket?.address != own.node {
      // `TunnelRound` opens such a socket too, and reports the failure.
      socket = try? EchoSocket(from: own.node, series: 1)
    }
    nodes = Dictionary(peers) { first, _ in first }
    reach.follow(socket == nil ? [] : peers.map(\.0))
    if timer == nil { probe() }
  }

  func close() { timer?.cancel() }

  private func probe() {
    let replies = socket?.takeReplies { peer, roundTrip in self.reach.record(roundTrip, to: peer) } ?? []
    for peer in reach.probe(answered: Set(replies.map(\.address))) {
      socket?.send(TunnelPeers.Echo(peer, isFull: false))
    }
    timer = reach.pause.flatMap { DelayedCall(on: loop, after: $0) { [weak self] in self?.probe() } }
    let found = Set(reach.unreached.compactMap { nodes[$0] })
    var measured: [String: Interval] = [:]
    for (peer, distance) in reach.distances { if let node = nodes[peer] { measured[node] = distance } }
    guard found != unreached || measured != distances else { return }
    (unreached, distances) = (found, measured)
    changed()
  }
}
