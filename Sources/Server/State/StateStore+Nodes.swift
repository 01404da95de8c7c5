import Base
import Wire

/// Effects of the node messages.
extension StateStore {
  mutating func deregisterNode(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeChange(decoding: body)
    try remove([try request.nodeID()], &change)
  }

  mutating func deregisterNodes(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    var texts: [String] = []
    try Self.pairs(of: body) { key, values throws(ApplyError) in
      try ApplyError.decoding { () throws(WireError) in
        guard key.equals("NodeIDs") else { return _ = try values.skip() }
        for _ in 0..<(try values.readArrayHeader()) { texts.append(try values.readString()) }
      }
    }
    guard !texts.isEmpty else { throw .missingNodeIDs }
    var ids: [NodeID] = []
    for text in texts { ids.append(try Self.id(text)) }
    try remove(ids, &change)
  }

  /// All or nothing.
  private mutating func remove(_ ids: [NodeID], _ change: inout Change) throws(ApplyError) {
    for id in ids where nodes[id] == nil { throw .nodeNotFound }
    for id in ids {
      forgetSecret(of: id)
      nodes.remove(id)
      change.touchNode(id)
    }
    indexes[TableIndexes.nodes] = change.index
    indexes[TableIndexes.csiPlugins] = change.index
  }

  mutating func updateStatus(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeChange(decoding: body)
    var node = try stored(try request.nodeID())
    node.status = request.status
    // Left in place, it would make a later Nomad leader wait for a report that has long arrived.
    if node.status == Node.ready, node.lastMissedHeartbeatIndex != nil { node.lastMissedHeartbeatIndex = 0 }
    node.statusUpdatedAt = request.updatedAt
    try node.append(request.event, index: change.index)
    store(node, &change)
  }

  mutating func updateEligibility(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeChange(decoding: body)
    var node = try stored(try request.nodeID())
    if node.isDraining, request.eligibility == Node.eligible { throw .eligibleWhileDraining }
    node.eligibility = request.eligibility
    node.statusUpdatedAt = request.updatedAt
    try node.append(request.event, index: change.index)
    store(node, &change)
  }

  mutating func updateDrain(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let request = try NodeChange(decoding: body)
    var node = try stored(try request.nodeID())
    try node.append(request.event, index: change.index)
    try node.drain(
      request.drainStrategy, markEligible: request.markEligible, at: request.updatedAt, meta: request.meta,
      ending: "canceled")
    store(node, &change)
  }

  mutating func updateDrains(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    let batch = try DrainBatch(decoding: body)
    var changed: [Node] = []
    for (text, update) in batch.updates {
      var node = try stored(try Self.id(text))
      try node.append(batch.events.last { $0.id == text }?.event, index: change.index)
      try node.drain(
        update.drainStrategy, markEligible: update.markEligible, at: batch.updatedAt, meta: nil, ending: "complete")
      changed.append(node)
    }
    for node in changed { store(node, &change) }
  }

  mutating func upsertEvents(_ body: RawSpan, _ change: inout Change) throws(ApplyError) {
    var changed: [Node] = []
    try Self.pairs(of: body) { key, values throws(ApplyError) in
      guard key.equals("NodeEvents") else {
        return try ApplyError.decoding { () throws(WireError) in _ = try values.skip() }
      }
      try Self.forEachPair(&values) { text, events throws(ApplyError) in
        try ApplyError.decoding { () throws(WireError) in
          // Unknown nodes and invalid IDs are ignored.
          var node = nodes[text.text()]
          for _ in 0..<(try events.readArrayHeader()) {
            if try events.readNil() { continue }
            let event = try events.skip()
            try node?.events.append(event, createIndex: change.index)
          }
          if let node { changed.append(node) }
        }
      }
    }
    for node in changed { store(node, &change) }
  }

  mutating func store(_ node: Node, _ change: inout Change) {
    var node = node
    node.modifyIndex = change.index
    nodes.store(node)
    indexes[TableIndexes.nodes] = change.index
    change.touchNode(node.id)
  }

  private func stored(_ id: NodeID) throws(ApplyError) -> Node {
    guard let node = nodes[id] else { throw .nodeNotFound }
    return node
  }

  static func id(_ text: String) throws(ApplyError) -> NodeID {
    do throws(NodeIDError) { return try NodeID(text) } catch { throw .invalidNodeID(error) }
  }

  static func pairs(
    of body: RawSpan, _ visit: (RawSpan, inout MessagePackReader) throws(ApplyError) -> Void
  ) throws(ApplyError) {
    var reader = MessagePackReader(body)
    try forEachPair(&reader, visit)
  }

  static func forEachPair(
    _ reader: inout MessagePackReader, _ visit: (RawSpan, inout MessagePackReader) throws(ApplyError) -> Void
  ) throws(ApplyError) {
    let count: Int
    do throws(WireError) { count = try reader.readMapHeader() } catch { throw .undecodable(error) }
    for _ in 0..<count {
      let key: RawSpan
      do throws(WireError) { key = try reader.readRaw() } catch { throw .undecodable(error) }
      try visit(key, &reader)
    }
  }
}

extension NodeTable {
  /// Also nil for an invalid ID.
  subscript(text: String) -> Node? {
    do throws(NodeIDError) { return self[try NodeID(text)] } catch { return nil }
  }
}

extension Node {
  /// What a stored record keeps when its client registers again.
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

  mutating func append(_ event: [UInt8]?, index: UInt64) throws(ApplyError) {
    guard let event else { return }
    do throws(WireError) {
      try events.append(event.bytes, createIndex: index)
    } catch {
      throw .undecodable(error)
    }
  }

  /// Sets or ends a drain. `ending` is the word for `LastDrain` when a running drain ends.
  mutating func drain(
    _ strategy: [UInt8]?, markEligible: Bool, at unixSeconds: Int64, meta: [UInt8]?, ending: StaticString
  ) throws(ApplyError) {
    let wasDraining = isDraining
    if strategy != nil || wasDraining {
      let draining = strategy != nil
      var record = LastDrain()
      if wasDraining, let lastDrain { record = try LastDrain(decoding: lastDrain) }
      if draining, !wasDraining { record.startedAt = unixSeconds }
      record.updatedAt = unixSeconds
      record.status = draining ? "draining" : String(describing: ending)
      if let meta { record.meta = meta }
      lastDrain = record.encoded()
    }
    drainStrategy = strategy
    if strategy != nil {
      eligibility = Node.ineligible
    } else if markEligible {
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
