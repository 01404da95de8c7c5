import ACL
import Base
import Diagnostics
import State
import Wire
import Workload

/// Queries about nodes.
enum NodeReads {
  /// `Node.List`.
  static func list(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead {
    let state = core.replica.state
    let options = request.options
    // The fast path serves a short, unfiltered list whose page token is empty or a UUID (36 characters).
    guard state.nodeCount <= LongList.length, options.filter.isEmpty, options.perPage >= 0,
      [0, 36].contains(options.nextToken.count), !request.from.rights.isTenant
    else {
      return try CombinedLists.nodes(request, core)
    }
    let prefix = try NodeIDPrefix(options.prefix)
    let first = options.nextToken.isEmpty ? nil : try NodeID(options.nextToken)
    let fields = try request.decoded(as: NodeListRequest.self).fields ?? NodeStubFields()
    return PreparedRead(topic: .nodes, index: state.nodesIndex) { meta in
      var out: [UInt8] = []
      state.packNodeList(prefix, fields: fields, from: first, limit: Int(options.perPage), meta, into: &out)
      return out
    }
  }

  /// `Node.GetNode`.
  static func node(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws -> PreparedRead {
    let state = core.replica.state
    let id = try state.checkNodeQuery(request.body)
    if case let rights = request.from.rights, rights.isTenant {
      return PreparedRead(.node(id), index: state.index(ofNode: id)) {
        EncodedFields(reply: .node, state.node(id)?.shown(toTenantWith: rights, in: state))
      }
    }
    return PreparedRead(topic: .node(id), index: state.index(ofNode: id)) { meta in
      var out: [UInt8] = []
      state.packGetNode(id, meta, into: &out)
      return out
    }
  }

  /// `Node.GetClientAllocs`, the blocking query that every client keeps open. A client stops each allocation that is
  /// not listed.
  static func allocationIndexes(_ request: borrowing AuthorizedRequest, _ core: ServerCore) throws
    -> PreparedRead
  {
    let state = core.replica.state
    let id = try state.checkAllocationQuery(request.body)
    guard state.unreplacedAllocations(on: id).isEmpty else {
      // With this code the client asks again after its next heartbeat, by which the leader keeps those allocations.
      throw RequestError.refused(RPCErrorCode.leaderNotReady.rawValue + " a node that is down, until its heartbeat")
    }
    let address = state.node(id)?.httpAddress ?? ""
    // The epoch changes when the state is restored or the node's address changes. The client sends the last one it saw.
    let epoch = core.replica.epoch ^ UInt64(CRC32.checksum(Array(address.utf8).bytes))
    let seen = try request.body.field(NodeDigest.epochField, or: UInt64(0))
    // Indexes do not reveal a restore, so a client that has seen another epoch is answered at once.
    let isNewEpoch = seen != 0 && seen != epoch
    return PreparedRead(topic: isNewEpoch ? nil : .allocations(id), index: state.index(ofAllocationsOf: id)) { meta in
      var out: [UInt8] = []
      state.packClientAllocations(
        of: id, meta, digestEpoch: isNewEpoch ? epoch : nil, migrateToken: state.migrateToken, into: &out)
      return out
    }
  }
}

extension Node {
  /// The record without its secret, the names of what fills its disks, and the volumes that the tenant may not mount,
  /// with their former copies.
  func shown(toTenantWith rights: Rights, in state: StateStore) -> Node {
    func mayMount(_ name: String) -> Bool { rights.allowsMounting(hostVolume: name, readOnly: true) }
    var node = withoutSecret.showingVolumes { mayMount($0.name) }
    let copies = formerCopies
    if attribute(Pressure.attribute) != nil || !copies.isEmpty {
      // The records also know the volumes that have been deleted.
      let known: [VolumeHistory] = copies.isEmpty ? [] : BackupCatalog(state).histories().filter { !$0.needsManagement }
      let own = Set(known.map(\.volume.config).filter { mayMount($0.name) }.map(\.id))
      let names = copies.filter { own.contains($0.volumeID) }.map(\.entry)
      var kept = (try? attributes.decoded()) ?? [:]
      kept[Pressure.attribute] = nil
      kept[FormerCopy.attribute] = names.isEmpty ? nil : names.joined(separator: ",")
      node.attributes = Encoded(kept)
    }
    return node
  }
}
