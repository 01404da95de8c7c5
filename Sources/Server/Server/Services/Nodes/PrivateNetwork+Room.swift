import Base
import State
import Wire
import Workload

extension PrivateNetwork {
  /// Whether a further node can get a subnet.
  enum Room: Equatable {
    case free
    /// Once this node is forgotten, which has been down the longest. Its allocations count as lost already.
    case inPlaceOf(NodeID)
    case full
  }

  /// A node with dynamic host volumes keeps its place, because jobs wait for its data. O(nodes).
  func room(in state: StateStore) -> Room {
    guard state.nodeCount >= nodesMax else { return .free }
    var free = Set(nodeSubnets)
    var oldest: Node?
    state.forEachNode { node in
      guard let held = subnet(node.attribute(Attribute.subnet)), free.remove(held) != nil, node.status == Node.down,
        node.statusUpdatedAt < oldest?.statusUpdatedAt ?? .max, state.hostVolumes(on: node.id).isEmpty
      else { return }
      oldest = node
    }
    guard free.isEmpty else { return .free }
    guard let oldest, !state.hasUnsupportedData else { return .full }
    return .inPlaceOf(oldest.id)
  }
}

extension NodeService {
  /// For a registration that needs a new subnet: true if it has been deferred until there may be one. Throws if the
  /// range is full. The client then keeps trying, and takes no work meanwhile.
  mutating func awaitsSubnet(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws -> Bool
  {
    if core.deferIfWritePending(request, until: [.subnets], &effects) { return true }
    let range = try NodeRegistration(decoding: request.body).node.decoded()?.attribute(PrivateNetwork.Attribute.range)
    guard let network = core.configuration.privateNetwork, range == network.description else { return false }
    switch network.room(in: core.replica.state) {
    case .free: return false
    case .full: break
    case .inPlaceOf(let id):
      effects.log.log(.info, "network", "the range is full; forgetting a node that is down", ["node": "\(id)"])
      deregister([id], &core, &effects)
      core.recordChange(to: [.subnets])
      if core.deferIfWritePending(request, until: [.subnets], &effects) { return true }
    }
    throw RequestError.refused(network.refusalWhenFull)
  }
}
