import Base
import Wire
import Workload

/// Reads. None changes the state; costs other than O(log n) are noted.
extension StateStore {
  /// The number of registered nodes, whatever their status; O(1).
  public var nodeCount: Int { nodes.count }

  /// Nil if no such node is registered.
  public func node(_ id: NodeID) -> Node? { nodes[id] }

  /// Every node in the order of the IDs. O(n).
  public func forEachNode(_ body: (Node) -> Void) { nodes.forEach(body) }

  /// At most `limit` nodes, from the first whose ID is not below `start`. Returns the ID to continue with, nil at the
  /// end.
  public func forEachNode(from start: NodeID, limit: Int, _ body: (Node) -> Void) -> NodeID? {
    nodes.forEach(from: start, limit: limit, body)
  }

  /// Last index at which a table changed, by Nomad's name of the table; 0 when it never did.
  public func index(ofTable name: String) -> UInt64 { indexes[name] }

  /// The log index of the last change to any node.
  public var nodesIndex: UInt64 { indexes[TableIndexes.nodes] }

  /// Index of `Node.GetNode`: of the node, or of the table while the node is unknown.
  public func index(ofNode id: NodeID) -> UInt64 { nodes[id]?.modifyIndex ?? nodesIndex }

  /// Appends the reply of `Node.GetNode`; an unknown node is nil. The index of `meta` is replaced.
  public func packGetNode(_ id: NodeID, _ meta: QueryMeta, into out: inout [UInt8]) {
    var meta = meta
    meta.index = index(ofNode: id)
    Fields.write(into: &out) { field in
      field.embed(&meta)
      field.derived(ReplyField.node.name, nodes[id]?.withoutSecret)
    }
  }

  /// Appends the reply of `Node.List`. `limit` 0 means all; a shorter page sets the next token. The index of `meta` is
  /// replaced. O(nodes in the answer).
  public func packNodeList(
    _ prefix: NodeIDPrefix, fields: NodeStubFields, from first: NodeID? = nil, limit: Int = 0, _ meta: QueryMeta,
    into out: inout [UInt8]
  ) {
    var meta = meta
    meta.index = nodesIndex
    var positions = nodes.positions(prefix)
    if let first { positions = positions.clamped(to: nodes.lowerBound(first)..<nodes.count) }
    if limit > 0, positions.count > limit {
      let end = positions.lowerBound + limit
      meta.nextToken = nodes[at: end].id.description
      positions = positions.lowerBound..<end
    }
    let listed = nodes.list([positions])
    Fields.write(into: &out) { field in
      field.embed(&meta)
      field.derived(ReplyField.nodes.name, count: listed.count) { position, out in
        listed.read(at: position) { NodeStub.pack($0, fields, into: &out) }
      }
    }
  }

  /// Appends the reply of `Operator.SchedulerGetConfiguration`.
  public func packScheduler(_ meta: QueryMeta, into out: inout [UInt8]) {
    var meta = meta
    meta.index = scheduler?.modifyIndex ?? 0
    Fields.write(into: &out) { field in
      field.embed(&meta)
      field.derived("SchedulerConfig", scheduler)
    }
  }

  // MARK: Read requests

  /// Checks the body of `Node.GetNode` and `Node.GetAllocs` and returns the ID.
  public func checkNodeQuery(_ body: RawSpan) throws(RequestError) -> NodeID {
    let request = try NodeRequest(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.id) }
    return try Self.nodeID(request.nodeID)
  }

  /// Checks the body of `Node.GetClientAllocs` and returns the ID. An unknown node is not an error: a lagging server
  /// returns an empty result.
  public func checkAllocationQuery(_ body: RawSpan) throws(RequestError) -> NodeID {
    let request = try NodeRequest(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.allocationsID) }
    guard !request.secretID.isEmpty else { throw .missing(.allocationsSecretID) }
    let id = try Self.nodeID(request.nodeID)
    if let node = nodes[id], node.secretID != request.secretID { throw .secretMismatch }
    return id
  }
}
