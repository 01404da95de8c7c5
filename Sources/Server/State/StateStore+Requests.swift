import Base
import Wire

/// A checked request, ready to be proposed by the leader.
public struct PreparedChange: Hashable, Sendable {
  /// Data of the log entry; nil when the request asks for what is already so, and is answered with zero indexes.
  public var data: [UInt8]?
  /// The node it is about; nil for settings and batches.
  public var nodeID: NodeID?
  /// For `Node.Register` and `Node.UpdateStatus`: the status that the node will have. The heartbeat timer is reset
  /// unless it is `down`.
  public var status = ""
  /// For `Node.Register`: the pool that the node joins.
  public var nodePool = ""
  /// For `Node.Register`: the agent that asks.
  public var registrant: Registrant?
  /// The agent that the stored record is of, when it is another one.
  public var rival: Registrant?
}

/// Validates write requests against the state, in Nomad's order and with its error messages, and builds their log
/// entries. The body is one encoded map; unknown fields are preserved. `now` is the leader's wall-clock time.
extension StateStore {
  /// `Node.UpdateStatus`, the heartbeat. `proposed` gives a node's status that is in the log but not applied yet.
  public func prepareUpdateStatus(
    _ body: RawSpan, at now: WallTime, proposed: (NodeID) -> String? = { _ in nil }
  ) throws(RequestError) -> PreparedChange {
    let request = try Self.change(body)
    guard !request.nodeIDText.isEmpty else { throw .missing(.statusID) }
    guard Self.isValid(status: request.status) else { throw .invalidStatus }
    let id = try Self.nodeID(request.nodeIDText)
    guard let applied = status(ofNode: id) else { throw .nodeNotFound }
    let status = proposed(id) ?? applied
    var prepared = PreparedChange(data: nil, nodeID: id, status: request.status)
    if status == request.status, applied == status, request.event == nil { return prepared }
    try Self.check(change: body)
    prepared.data = try RequestError.decoding { () throws(WireError) in
      try Self.entry(.nodeUpdateStatus, body) { patch in
        patch.set("UpdatedAt", signed: now.unixSeconds)
        if status == Node.down, request.event == nil {
          patch.set("NodeEvent") { NodeEvent(NodeEvent.reregisteredByHeartbeat, at: now).pack(into: &$0) }
        }
      }
    }
    return prepared
  }

  /// `Node.UpdateEligibility`.
  public func prepareEligibility(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    let request = try Self.change(body)
    guard !request.nodeIDText.isEmpty else { throw .missing(.eligibilityID) }
    guard request.event == nil else { throw .eventSet }
    guard request.eligibility == Node.eligible || request.eligibility == Node.ineligible else {
      throw .invalidEligibility(request.eligibility)
    }
    let node = try knownNode(request.nodeIDText)
    if node.isDraining, request.eligibility == Node.eligible { throw .eligibleWhileDraining }
    var prepared = PreparedChange(data: nil, nodeID: node.id)
    if node.eligibility == request.eligibility { return prepared }
    let message =
      request.eligibility == Node.eligible ? NodeEvent.markedEligible : NodeEvent.markedIneligible
    prepared.data = try RequestError.decoding { () throws(WireError) in
      try Self.entry(.nodeUpdateEligibility, body) { patch in
        patch.set("UpdatedAt", signed: now.unixSeconds)
        patch.set("NodeEvent") { NodeEvent(message, at: now).pack(into: &$0) }
      }
    }
    return prepared
  }

  /// `Node.UpdateDrain`. When the region runs nothing (`hasForeignData` is false) the leader follows up with
  /// `StateMessage.drainsComplete`.
  public func prepareDrain(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    let request = try Self.change(body)
    guard !request.nodeIDText.isEmpty else { throw .missing(.drainID) }
    guard request.event == nil else { throw .eventSet }
    let node = try knownNode(request.nodeIDText)
    try Self.check(change: body)
    let data = try RequestError.decoding { () throws(WireError) in
      let strategy = try Self.strategy(request.drainStrategy, changing: node.drainStrategy, at: now)
      return try Self.entry(.nodeUpdateDrain, body) { patch in
        patch.set("UpdatedAt", signed: now.unixSeconds)
        if let strategy { patch.set("DrainStrategy", encoded: strategy) }
        if let message = Self.drainMessage(wanted: strategy != nil, isDraining: node.isDraining) {
          patch.set("NodeEvent") { NodeEvent(message, subsystem: NodeEvent.drain, at: now).pack(into: &$0) }
        }
      }
    }
    return PreparedChange(data: data, nodeID: node.id)
  }

  /// `Node.Deregister`.
  public func prepareDeregister(_ body: RawSpan) throws(RequestError) -> PreparedChange {
    let request = try Self.change(body)
    guard !request.nodeIDText.isEmpty else { throw .missing(.deregistrationID) }
    let node = try knownNode(request.nodeIDText)
    let data = try RequestError.decoding { () throws(WireError) in try Self.entry(.nodeDeregister, body) { _ in } }
    return PreparedChange(data: data, nodeID: node.id)
  }

  /// `Node.BatchDeregister`: the entry and the nodes that it removes.
  public func prepareBatchDeregister(
    _ body: RawSpan
  ) throws(RequestError) -> (change: PreparedChange, nodeIDs: [NodeID]) {
    let texts = try RequestError.decoding { () throws(WireError) in
      var texts: [String] = []
      var reader = MessagePackReader(body)
      try reader.readPairs { key, values throws(WireError) in
        guard key.equals("NodeIDs") else { return _ = try values.skip() }
        for _ in 0..<(try values.readArrayHeader()) { texts.append(try values.readString()) }
      }
      return texts
    }
    guard !texts.isEmpty else { throw .missing(.deregistrationIDs) }
    var ids: [NodeID] = []
    for text in texts { ids.append(try knownNode(text).id) }
    let data = try RequestError.decoding { () throws(WireError) in
      try Self.entry(.nodeBatchDeregister, body) { _ in }
    }
    return (PreparedChange(data: data), ids)
  }

  /// `Node.Evaluate`: only checked, there is nothing to evaluate.
  public func prepareEvaluate(_ body: RawSpan) throws(RequestError) -> NodeID {
    let request = try Self.change(body)
    guard !request.nodeIDText.isEmpty else { throw .missing(.evaluationID) }
    return try knownNode(request.nodeIDText).id
  }

  /// `Node.EmitEvents`.
  public func prepareEvents(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    var empty: String?
    var all: [[UInt8]] = []
    var count = 0
    let data = try RequestError.decoding { () throws(WireError) in
      var reader = MessagePackReader(body)
      try reader.readPairs { key, values throws(WireError) in
        guard key.equals("NodeEvents") else { return _ = try values.skip() }
        for _ in 0..<(try values.readMapHeader()) {
          let id = try values.readString()
          let events = try values.readArrayHeader()
          if events == 0, empty == nil { empty = id }
          for _ in 0..<events { all.append(try values.skip().copy()) }
          count += 1
        }
      }
      return try Self.entry(.upsertNodeEvents, body) { _ in }
    }
    guard count > 0 else { throw .noEvents }
    if let empty { throw .noEventsForNode(empty) }
    for event in all { try Self.check(event: event.bytes) }
    return data
  }

  /// `Operator.AutopilotSetConfiguration`; the result of the entry is the reply's bare bool.
  public func prepareAutopilot(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    let data = try RequestError.decoding { () throws(WireError) in
      guard let config = try Self.optionalMap("Config", of: body) else { throw .typeMismatch }
      var reader = MessagePackReader(config.bytes)
      _ = try AutopilotConfiguration(&reader)
      return try Self.entry(.autopilot, body) { _ in }
    }
    return data
  }

  /// `Operator.SchedulerSetConfiguration`; the result of the entry is the reply's `Updated`.
  public func prepareScheduler(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    let (data, algorithm) = try RequestError.decoding { () throws(WireError) in
      guard let config = try Self.optionalMap("Config", of: body) else { throw .typeMismatch }
      var reader = MessagePackReader(config.bytes)
      let algorithm = try SchedulerConfiguration(&reader).algorithm
      return (try Self.entry(.schedulerConfiguration, body) { _ in }, algorithm)
    }
    guard ["", "binpack", "spread"].contains(algorithm) else { throw .invalidAlgorithm(algorithm) }
    try RequestError.checkSize(body.byteCount, of: "the scheduler configuration")
    try FieldType.record(["Config": .schedulerConfiguration]).check(body, named: "request")
    return data
  }

  // MARK: Helpers

  static func check(event: RawSpan) throws(RequestError) {
    try RequestError.checkSize(event.byteCount, of: "a node event")
    try FieldType.nodeEvent.check(event, named: "NodeEvent")
  }

  private static func check(change body: RawSpan) throws(RequestError) {
    try RequestError.checkSize(body.byteCount, of: "the change to the node")
    try FieldType.nodeChange.check(body, named: "request")
  }

  /// The statuses that a request may name; `disconnected` is for a leader alone.
  static func isValid(status: String) -> Bool {
    status == Node.ready || status == Node.initializing || status == Node.down
  }

  public func eligibility(ofNode id: NodeID) -> String? { nodes.read(id) { $0.eligibility } }
  public func status(ofNode id: NodeID) -> String? { nodes.read(id) { $0.status } }

  func knownNode(_ text: String) throws(RequestError) -> Node {
    guard let node = nodes[try Self.nodeID(text)] else { throw .nodeNotFound }
    return node
  }

  static func nodeID(_ text: String) throws(RequestError) -> NodeID {
    do throws(NodeIDError) { return try NodeID(text) } catch { throw .nodeID(error) }
  }

  static func change(_ body: RawSpan) throws(RequestError) -> NodeChange {
    do throws(ApplyError) {
      return try NodeChange(decoding: body)
    } catch {
      guard case .undecodable(let error) = error else { throw .undecodable(.malformed) }
      throw .undecodable(error)
    }
  }

  static func mapField(_ name: StaticString, of body: RawSpan) throws(RequestError) -> [UInt8]? {
    try RequestError.decoding { () throws(WireError) in try optionalMap(name, of: body) }
  }

  private static func optionalMap(_ name: StaticString, of body: RawSpan) throws(WireError) -> [UInt8]? {
    var found: [UInt8]?
    var reader = MessagePackReader(body)
    try reader.readPairs { key, values throws(WireError) in
      if key.equals(name) { found = try values.readEncodedMap() } else { try values.skip() }
    }
    return found
  }

  static func entry(
    _ type: MessageType, _ body: RawSpan, _ set: (inout MessagePackPatch) -> Void
  ) throws(WireError) -> [UInt8] {
    var patch = MessagePackPatch()
    // Logs are kept and copied, and must not hold the secrets of users.
    patch.set("AuthToken", text: "")
    set(&patch)
    var data: [UInt8] = [type.rawValue]
    data.reserveCapacity(body.byteCount + 256)
    try patch.apply(to: body, into: &data)
    return data
  }

  private static func drainMessage(wanted: Bool, isDraining: Bool) -> String? {
    switch (wanted, isDraining) {
    case (true, false): NodeEvent.drainSet
    case (true, true): NodeEvent.drainUpdated
    case (false, true): NodeEvent.drainDisabled
    case (false, false): nil
    }
  }

  /// The leader sets the times: the start stays that of the drain that is only changed.
  private static func strategy(
    _ wanted: [UInt8]?, changing stored: [UInt8]?, at now: WallTime
  ) throws(WireError) -> [UInt8]? {
    guard let wanted else { return nil }
    var reader = MessagePackReader(wanted.bytes)
    let strategy = try DrainStrategy(&reader)
    var started = GoTime(now)
    if let stored {
      var reader = MessagePackReader(stored.bytes)
      started = try DrainStrategy(&reader).startedAt
    }
    return try .patched(wanted.bytes) { patch in
      patch.set("StartedAt") { $0.pack(started) }
      if strategy.deadline > .zero {
        let (end, overflow) = now.unixNanoseconds.addingReportingOverflow(strategy.deadline.nanoseconds)
        patch.set("ForceDeadline") { $0.pack(GoTime(WallTime(unixNanoseconds: overflow ? .max : end))) }
      }
    }
  }
}
