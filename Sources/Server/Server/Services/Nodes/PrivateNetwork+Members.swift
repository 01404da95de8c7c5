import Base
import State
import Wire
import Workload

/// The servers' part of the private network. A node's subnet is one of its attributes, so the lease ends with the
/// node's record, and Nomad's servers meet no log entry that they do not know.
extension PrivateNetwork {
  /// The body of a `Node.Register` in which the node has a subnet and a key that no other node has. Nil if the node
  /// claims no part in the network. O(nodes).
  func leasing(_ registration: RawSpan, in state: StateStore) throws -> [UInt8]? {
    guard var node = try NodeRegistration(decoding: registration).node.decoded(),
      [Attribute.range, Attribute.subnet, Attribute.key].contains(where: { node.attribute($0) != nil })
    else { return nil }
    var key = node.attribute(Attribute.key)
    var taken: Set<Subnet> = []
    state.forEachNode { other in
      guard other.id != node.id, let held = subnet(other.attribute(Attribute.subnet)) else { return }
      taken.insert(held)
      if other.attribute(Attribute.key) == key { key = nil }
    }
    // The client's own wish counts for a node that was collected, or is newer than a restored backup.
    let leasable = nodeSubnets
    let wish = subnet(node.attribute(Attribute.subnet)).flatMap { leasable.contains($0) ? $0 : nil }
    let former = [subnet(state.node(node.id)?.attribute(Attribute.subnet)), wish].compactMap(\.self)
    // Gaps are filled last, because their nodes may return.
    let unused = leasable.last(where: taken.contains).map { highest in leasable.filter { $0 > highest } } ?? []
    let lease = (former + unused + leasable).first { !taken.contains($0) }
    var attributes = NameMap<String>()
    for (name, value) in try node.attributes.decoded() ?? [:] { attributes[name] = value }
    attributes[Attribute.key] = key
    attributes[Attribute.subnet] = node.attribute(Attribute.range) == description ? lease?.description : nil
    node.attributes = Encoded(attributes)
    return try [UInt8].patched(registration) { $0.set("Node") { $0 += node.packed } }
  }

  /// `Nomadd.NetworkMembers`, the blocking query of nodes that the catalog's feed does not list yet.
  static func readMembers(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead {
    guard let network = core.configuration.privateNetwork else {
      throw RequestError.refused("this server has no private_network")
    }
    let state = core.replica.state
    var read = PreparedRead(topic: .nodes, index: state.nodesIndex) { meta in
      var out: [UInt8] = []
      var members: [Member] = []
      state.forEachNode { node in
        if let member = network.member(for: node, in: state) { members.append(member) }
      }
      EncodedFields("Members", Member.resolvingSightings(members)).pack(with: meta, into: &out)
      return out
    }
    read.isLong = { state.nodeCount > 16 }
    return read
  }

  /// A node that is down stays a member, because its tasks may be running. A banned one does not.
  func member(for node: Node, in state: StateStore) -> Member? {
    guard let own = subnet(node.attribute(Attribute.subnet)), !state.isBanned(node.id) else { return nil }
    func list(_ name: String) -> [String] {
      String(decoding: (node.attribute(name) ?? "").utf8.prefix(4096), as: UTF8.self).split(separator: ",").map(
        String.init)
    }
    var member = Member()
    member.nodeID = node.idAsRegistered
    member.subnet = own.description
    member.key = node.attribute(Attribute.key).flatMap { $0.utf8.count == 44 ? $0 : nil } ?? ""
    member.endpoints = list(Attribute.endpoints).prefix(Member.endpointsMax).compactMap {
      SocketAddress($0)?.description
    }
    member.sightings = list(Attribute.observed)
    return member
  }
}
