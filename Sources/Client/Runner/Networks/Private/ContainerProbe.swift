import Base
import Client
import Mesh
import Workload

/// Asks another node for an echo from inside a container. That takes the path of the containers' traffic, through the
/// engine's bridge and its rules, which the node's own probes do not.
struct ContainerProbe: Sendable {
  private var misses = 0
  private var ticks = 0

  /// Containers take turns, so that one which filters its own traffic raises no alarm for the others.
  private static let missesToReport = 4
  private static let ticksPerProbe = 3

  var fault: NetworkFault? { misses >= Self.missesToReport ? NetworkFault(.containersCutOff) : nil }

  /// Call it at a steady pace, with the nodes that answer the host. Blocks for up to a second.
  mutating func probe(from containers: [(address: IPAddress, processes: TaskProcesses)], to peers: [IPAddress]) {
    ticks += 1
    guard !containers.isEmpty, !peers.isEmpty else { return misses = 0 }
    guard misses > 0 || ticks % Self.ticksPerProbe == 0 else { return }
    let container = containers[(ticks / Self.ticksPerProbe + misses) % containers.count]
    // A container that has just ended says nothing about the network.
    guard let namespace = TaskNamespace.of(container.processes),
      let socket = try? EchoSocket(from: container.address, series: 2, in: namespace)
    else { return }
    for peer in peers.prefix(3) { socket.send(TunnelPeers.Echo(peer, isFull: false)) }
    misses = socket.awaitReply() ? 0 : misses + 1
  }
}
