import Base
import Diagnostics
import RPC
import Region
import State
import Wire
import Workload

/// Pings nodes to detect a failure long before the heartbeat expires, since traffic to a dead node's services fails
/// immediately. The result is a node event that the overview and DNS use; nothing is rescheduled.
struct NodePingService: Service {
  /// The results of this leader's pings to one node.
  private struct Contact {
    var hasAnswered = false
    /// The server through which the node answered last; nil for this one.
    var server: SocketAddress?
    var misses = 0
    /// The time of the last answer, or else of the first miss.
    let since: Instant
  }

  private var contacts: [NodeID: Contact] = [:]
  private var pinging: Set<NodeID> = []
  /// Where the next round begins; nil for the first node.
  private var next: NodeID?
  private var roundAt = Instant.start

  private static let interval = Interval.seconds(2)
  private static let missesUntilSilent = 3
  /// How long a node may take to find another server once its heartbeat has failed.
  private static let serverFailoverTime = Interval.seconds(5)
  /// Bounds the cost in a large region, whose nodes take turns.
  private static let nodesPerRound = 32

  func deadline(_ core: ServerCore) -> Instant? {
    core.region.isEstablished && core.replica.state.allocationsIndex > 0 ? roundAt : nil
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { contacts = [:] }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    roundAt = core.now.instant + Self.interval
    // Nomad's servers do not ping the clients that are connected to them.
    guard !core.nomadServers.contains(where: { $0.status == .alive }) else { return }
    for id in chooseNodes(in: core.replica.state) where pinging.insert(id).inserted {
      let hasStartedLookup = core.connectionLookup(id, for: .answering, &effects) { server, connection, effects in
        server.pings.finish(id, connection, &server.core, &effects)
      }
      if !hasStartedLookup { finish(id, nil, &core, &effects) }
    }
  }

  /// The nodes whose turn it is, and those that have just missed a ping.
  private mutating func chooseNodes(in state: StateStore) -> [NodeID] {
    if next == nil { contacts = contacts.filter { state.status(ofNode: $0.key) == Node.ready } }
    let suspectNodes = contacts.filter { (1..<Self.missesUntilSilent).contains($0.value.misses) }.keys
    var chosen = Array(suspectNodes.sorted().prefix(Self.nodesPerRound))
    next = state.forEachNode(from: next ?? NodeID(high: 0, low: 0), limit: Self.nodesPerRound) { node in
      // Nomad's clients would log an error for each ping.
      guard node.status == Node.ready, node.runsNomadd, !chosen.contains(node.id),
        node.attribute(NodeAttribute.sharedConnection.name) == nil
      else { return }
      if state.allocations(on: node.id).contains(where: \.takesRequests) || node.unresponsiveSince != nil {
        chosen.append(node.id)
      }
    }
    return chosen
  }

  private mutating func finish(
    _ id: NodeID, _ connection: ConnectionLookups.Connection?, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    pinging.remove(id)
    guard core.region.isEstablished, let node = core.replica.state.node(id), node.status == Node.ready else {
      contacts[id] = nil
      return
    }
    if let connection {
      contacts[id] = Contact(hasAnswered: true, server: connection.server, since: core.now.instant)
      if node.unresponsiveSince != nil { record(NodeEvent.answersAgain, of: id, &core, &effects) }
      return
    }
    // A ping that could not be sent does not count as missed.
    guard !core.connectionLookups.isFull else { return }
    var contact = contacts[id] ?? Contact(since: core.now.instant)
    contact.misses += 1
    contacts[id] = contact
    guard contact.misses >= Self.missesUntilSilent, node.unresponsiveSince == nil else { return }
    guard !mayBeFailingOver(node, contact, core) else { return }
    // The history tells when the silence began, and not when it became certain.
    record(NodeEvent.stoppedAnswering, of: id, ago: core.now.instant - contact.since, &core, &effects)
  }

  /// A healthy node misses pings too if its server is lost, until its next heartbeat connects it to another server.
  private func mayBeFailingOver(_ node: Node, _ contact: Contact, _ core: ServerCore) -> Bool {
    let servers = core.region.cluster.servers
    // An agent that is both server and client has one name for both, and loses both at once.
    if servers.contains(where: { $0.name == node.name && !$0.isReachable }) { return false }
    let reachable = servers.filter(\.isReachable).map(\.address)
    if contact.hasAnswered, contact.server.map({ reachable.contains("\($0)") }) ?? true { return false }
    let longestTTL = NodeService.baseTTL(nodes: core.replica.state.nodeCount, core.configuration) * 2
    return core.now.instant - contact.since < longestTTL + Self.serverFailoverTime
  }

  private func record(
    _ message: String, of id: NodeID, ago: Interval = .zero, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    let event = NodeEvent(message, at: core.now.wall - ago)
    core.proposeInternal(StateMessage.upsertNodeEvents([id: [event]], write: core.leaderWriteOptions), &effects)
  }
}

extension Allocation {
  fileprivate var takesRequests: Bool {
    guard clientStatus == .running, let group else { return false }
    return !group.networks.isEmpty || !group.services.isEmpty || group.tasks.contains { !$0.services.isEmpty }
  }
}
