import Base
import Wire
import Workload

/// Effects of the node messages.
extension StateStore {
  mutating func deregisterNode(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    try remove([try Self.id(NodeRequest(entry: body).nodeID)], &change)
  }

  mutating func deregisterNodes(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let texts = try NodeBatchDeregistration(entry: body).nodeIDs
    guard !texts.isEmpty else { throw .missingNodeIDs }
    try remove(try texts.map(Self.id), &change)
  }

  /// Removes all of the nodes, or none if one of them is unknown.
  private mutating func remove(_ ids: [NodeID], _ change: inout Change) throws(ApplyError) {
    for id in ids where nodes[id] == nil { throw .nodeNotFound }
    for id in ids {
      forgetSecret(of: id)
      if nodes.remove(id)?.gcVolumesOnNodeGC == true {
        for volume in hostVolumes(on: id) { removeVolume(volume.key, &change) }
      }
      updateVolumeStates(on: id, &change)
      if catalog.csi.update(id, from: nil) { touchCSI(&change) }
      change.touchNode(id)
    }
    indexes[TableIndexes.nodes] = change.index
    indexes[TableIndexes.csiPlugins] = change.index
  }

  mutating func updateStatus(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeStatusUpdate(entry: body)
    var node = try stored(request.nodeID)
    node.status = request.status
    // A stale `lastMissedHeartbeatIndex` would make a later Nomad leader wait for a report that has long arrived.
    if node.status == Node.ready, node.lastMissedHeartbeatIndex != nil { node.lastMissedHeartbeatIndex = 0 }
    node.statusUpdatedAt = request.updatedAt
    try node.append(request.event, index: change.index)
    store(node, &change)
  }

  mutating func updateEligibility(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeEligibilityUpdate(entry: body)
    var node = try stored(request.nodeID)
    if node.isDraining, request.eligibility == Node.eligible { throw .eligibleWhileDraining }
    node.eligibility = request.eligibility
    node.statusUpdatedAt = request.updatedAt
    try node.append(request.event, index: change.index)
    store(node, &change)
  }

  mutating func updateDrain(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeDrainUpdate(entry: body)
    var node = try stored(request.nodeID)
    try node.append(request.event, index: change.index)
    try node.drain(request.drain, at: request.updatedAt, meta: request.meta, ending: "canceled")
    store(node, &change)
  }

  mutating func updateDrains(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let batch = try DrainBatch(entry: body)
    var changed: [Node] = []
    for (text, update) in batch.updates {
      var node = try stored(text)
      try node.append(batch.events[text] ?? Encoded(), index: change.index)
      try node.drain(update, at: batch.updatedAt, meta: [:], ending: "complete")
      changed.append(node)
    }
    for node in changed { store(node, &change) }
  }

  mutating func upsertEvents(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    var changed: [Node] = []
    for (text, events) in try NodeEventBatch(entry: body).events {
      // Unknown nodes and invalid IDs are ignored.
      guard var node = nodes[text] else { continue }
      for event in events.suffix(Node.eventsMax) { try node.append(event, index: change.index) }
      changed.append(node)
    }
    for node in changed { store(node, &change) }
  }

  mutating func store(_ node: Node, _ change: inout Change) {
    var node = node
    node.modifyIndex = change.index
    // The service catalog omits instances on unreachable nodes, so its blocking queries must wake.
    if catalog.services.count > 0, let old = self.node(node.id), old.isUnreachable != node.isUnreachable {
      touch(CatalogTable.services, &change)
    }
    nodes.store(node)
    if catalog.csi.update(node.id, from: node, isRegistration: false) { touchCSI(&change) }
    indexes[TableIndexes.nodes] = change.index
    change.touchNode(node.id)
  }

  private func stored(_ text: String) throws(ApplyError) -> Node {
    guard let node = nodes[try Self.id(text)] else { throw .nodeNotFound }
    return node
  }

  static func id(_ text: String) throws(ApplyError) -> NodeID {
    do throws(NodeIDError) { return try NodeID(text) } catch { throw .invalidNodeID(error) }
  }
}

extension NodeTable {
  /// Also nil for an invalid ID.
  subscript(text: String) -> Node? {
    do throws(NodeIDError) { return self[try NodeID(text)] } catch { return nil }
  }
}

extension Node {
  /// Copies the fields of the stored record that survive a new registration of the client.
  mutating func keepStoredFields(of stored: Node) {
    createIndex = stored.createIndex
    events = stored.events
    eligibility = stored.eligibility
    drainStrategy = stored.drainStrategy
    lastDrain = stored.lastDrain
    lastMissedHeartbeatIndex = stored.lastMissedHeartbeatIndex ?? lastMissedHeartbeatIndex
    lastAllocUpdateIndex = stored.lastAllocUpdateIndex ?? lastAllocUpdateIndex
  }

  /// Events created by the store use the status update time that the leader put in the request.
  func event(_ message: String) -> NodeEvent {
    NodeEvent(message, at: WallTime(unixNanoseconds: statusUpdatedAt.multipliedClamping(by: 1_000_000_000)))
  }

  mutating func append(_ event: Encoded<NodeEvent>, index: UInt64) throws(ApplyError) {
    if let event = try ApplyError.decoding(event.decoded) { append(event, at: index) }
  }

  /// Sets or ends a drain. `ending` is the word for `LastDrain` when a running drain ends.
  mutating func drain(
    _ update: DrainUpdate, at unixSeconds: Int64, meta: NameMap<String>, ending: String
  ) throws(ApplyError) {
    let wasDraining = isDraining
    let draining = update.strategy != nil
    if draining || wasDraining {
      var record = LastDrain()
      if wasDraining { record = try ApplyError.decoding(lastDrain.decoded) ?? record }
      record.updatedAt = GoTime(unixSeconds: unixSeconds)
      if !wasDraining { record.startedAt = record.updatedAt }
      record.status = draining ? "draining" : ending
      if !meta.isEmpty { record.meta = meta }
      lastDrain = Encoded(record)
    }
    drainStrategy = update.strategy.map { Encoded($0) } ?? Encoded()
    if draining {
      eligibility = Node.ineligible
    } else if update.marksEligible {
      eligibility = Node.eligible
    }
    statusUpdatedAt = unixSeconds
  }
}

extension Int64 {
  func multipliedClamping(by factor: Int64) -> Int64 {
    let (product, overflow) = multipliedReportingOverflow(by: factor)
    return overflow ? ((self > 0) == (factor > 0) ? .max : .min) : product
  }
}

extension Node {
  /// Whether the node is disconnected or does not answer, although it is not down. Decodes the node's events.
  public var isUnreachable: Bool { status == Self.disconnected || unresponsiveSince != nil }
}
