import Base
import Wire
import Workload

/// A checked request, ready to be proposed by the leader.
public struct PreparedChange: Hashable, Sendable {
  /// Data of the log entry; nil when the request would change nothing, and is answered with zero indexes.
  public var data: [UInt8]?
  /// The node that the request changes; nil for settings and batches.
  public var nodeID: NodeID?
  /// For `Node.Register` and `Node.UpdateStatus`: the status that the node will have. The heartbeat timer is reset
  /// unless it is `down`.
  public var status = ""
  /// For `Node.Register`: the pool that the node joins.
  public var nodePool = ""
  /// For `Node.Register`: the secret that the node will have.
  public var secret = ""
  /// For `Node.Register`: the node's `Links`.
  public var links = NameMap<String>()
  /// For `Node.Register`: the agent that registers.
  public var registrant: Registrant?
  /// The agent that registered the stored record, if it differs from `registrant`.
  public var previousRegistrant: Registrant?
}

/// Validates write requests against the state, and builds their log entries. The body is one encoded map; unknown
/// fields are preserved. `now` is the leader's wall-clock time.
extension StateStore {
  /// `Node.UpdateStatus`, the heartbeat. `proposed` gives a node's status that is in the log but not applied yet.
  public func prepareUpdateStatus(
    _ body: RawSpan, at now: WallTime, proposed: (NodeID) -> String? = { _ in nil }
  ) throws(RequestError) -> PreparedChange {
    var request = try NodeStatusUpdate(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.statusID) }
    guard Self.isValid(status: request.status) else { throw .invalidStatus }
    let id = try Self.nodeID(request.nodeID)
    guard let applied = status(ofNode: id) else { throw .nodeNotFound }
    let status = proposed(id) ?? applied
    var prepared = PreparedChange(data: nil, nodeID: id, status: request.status)
    if status == request.status, applied == status, request.event.isEmptyValue { return prepared }
    try RequestError.checkSize(body.byteCount, of: "the change to the node")
    try Self.check(request.event)
    request.updatedAt = now.unixSeconds
    if status == Node.down, request.event.isEmptyValue {
      request.event = Encoded(NodeEvent(NodeEvent.reregisteredByHeartbeat, at: now))
    }
    prepared.data = try Self.entry(.nodeUpdateStatus, request, over: body)
    return prepared
  }

  /// `Node.UpdateEligibility`.
  public func prepareEligibility(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    var request = try NodeEligibilityUpdate(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.eligibilityID) }
    guard request.event.isEmptyValue else { throw .eventSet }
    guard request.eligibility == Node.eligible || request.eligibility == Node.ineligible else {
      throw .invalidEligibility(request.eligibility)
    }
    let node = try knownNode(request.nodeID)
    if node.isDraining, request.eligibility == Node.eligible { throw .eligibleWhileDraining }
    var prepared = PreparedChange(data: nil, nodeID: node.id)
    if node.eligibility == request.eligibility { return prepared }
    let message =
      request.eligibility == Node.eligible ? NodeEvent.markedEligible : NodeEvent.markedIneligible
    request.updatedAt = now.unixSeconds
    request.event = Encoded(NodeEvent(message, at: now))
    prepared.data = try Self.entry(.nodeUpdateEligibility, request, over: body)
    return prepared
  }

  /// `Node.UpdateDrain`. The leader's node drainer later completes the drain with `StateMessage.drainsComplete`.
  public func prepareDrain(_ body: RawSpan, at now: WallTime) throws(RequestError) -> PreparedChange {
    try Shape.drainUpdate.check(body, named: "request")
    var request = try NodeDrainUpdate(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.drainID) }
    guard request.event.isEmptyValue else { throw .eventSet }
    let node = try knownNode(request.nodeID)
    try RequestError.checkSize(body.byteCount, of: "the change to the node")
    let running = try RequestError.decoding(node.drainStrategy.decoded)
    request.drain.strategy = request.drain.strategy?.started(at: now, changing: running)
    request.updatedAt = now.unixSeconds
    if let message = Self.drainMessage(wanted: request.drain.strategy != nil, isDraining: node.isDraining) {
      request.event = Encoded(NodeEvent(message, subsystem: NodeEvent.drain, at: now))
    }
    return PreparedChange(data: try Self.entry(.nodeUpdateDrain, request, over: body), nodeID: node.id)
  }

  /// `Node.Deregister`.
  public func prepareDeregister(_ body: RawSpan) throws(RequestError) -> PreparedChange {
    let request = try NodeRequest(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.deregistrationID) }
    let node = try knownNode(request.nodeID)
    return PreparedChange(data: try Self.entry(.nodeDeregister, request, over: body), nodeID: node.id)
  }

  /// `Node.BatchDeregister`: the entry and the nodes that it removes.
  public func prepareBatchDeregister(
    _ body: RawSpan
  ) throws(RequestError) -> (change: PreparedChange, nodeIDs: [NodeID]) {
    let request = try NodeBatchDeregistration(request: body)
    guard !request.nodeIDs.isEmpty else { throw .missing(.deregistrationIDs) }
    let ids = try request.nodeIDs.map(knownNode).map(\.id)
    return (PreparedChange(data: try Self.entry(.nodeBatchDeregister, request, over: body)), ids)
  }

  /// `Node.Evaluate`: checks the request and returns the node's ID. The caller creates the evaluations.
  public func prepareEvaluate(_ body: RawSpan) throws(RequestError) -> NodeID {
    let request = try NodeRequest(request: body)
    guard !request.nodeID.isEmpty else { throw .missing(.evaluationID) }
    return try knownNode(request.nodeID).id
  }

  /// `Node.EmitEvents`.
  public func prepareEvents(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    let request = try NodeEventBatch(request: body)
    guard !request.events.isEmpty else { throw .noEvents }
    if let empty = request.events.first(where: \.value.isEmpty) { throw .noEventsForNode(empty.name) }
    // An ID has many spellings, and every server would copy the node's stored events once for each of them.
    var seen: Set<NodeID> = []
    for text in request.events.names {
      guard let id = try? NodeID(text) else { continue }
      guard seen.insert(id).inserted else { throw .coded(400, "node \(id) is named twice: join its lists of events") }
    }
    for event in request.events.values.joined() { try Self.check(event) }
    return try Self.entry(.upsertNodeEvents, request, over: body)
  }

  /// `Operator.AutopilotSetConfiguration`; the result of the entry is the reply's bare bool.
  public func prepareAutopilot(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    try Self.entry(.autopilot, ConfigurationChange<AutopilotConfiguration>(request: body), over: body)
  }

  /// `Operator.SchedulerSetConfiguration`; the result of the entry is the reply's `Updated`.
  public func prepareScheduler(_ body: RawSpan) throws(RequestError) -> [UInt8] {
    try RequestError.checkSize(body.byteCount, of: "the scheduler configuration")
    try ConfigurationChange<SchedulerConfiguration>.shape.check(body, named: "request")
    let request = try ConfigurationChange<SchedulerConfiguration>(request: body)
    let algorithm = request.configuration?.algorithm ?? ""
    guard ["", "binpack", "spread"].contains(algorithm) else { throw .invalidAlgorithm(algorithm) }
    return try Self.entry(.schedulerConfiguration, request, over: body)
  }

  // MARK: Helpers

  static func check(_ event: Encoded<NodeEvent>) throws(RequestError) {
    try RequestError.checkSize(event.bytes.count, of: "a node event")
    try Shape.nodeEvent.check(event, named: "NodeEvent")
    // Stored events are decoded for each change of their node and each query of the catalog.
    let valuesMax = 256
    let encoded = event.bytes
    if let text = try? MessagePackText(of: encoded.bytes, limit: 0), text.valueCount > valuesMax {
      throw .coded(400, "a node event has more than \(valuesMax) keys and values: shorten its details")
    }
  }

  /// The statuses that a request may name; `disconnected` is set only by the leader.
  static func isValid(status: String) -> Bool {
    status == Node.ready || status == Node.initializing || status == Node.down
  }

  /// `Node.eligible` or `Node.ineligible`; nil for an unknown node.
  public func eligibility(ofNode id: NodeID) -> String? { nodes.read(id) { $0.eligibility } }
  /// The status as its word on the wire; nil for an unknown node.
  public func status(ofNode id: NodeID) -> String? { nodes.read(id) { $0.status } }

  /// The node's present secret; nil for an unknown node. Copies no record.
  public func secret(ofNode id: NodeID) -> String? { nodes.read(id) { $0.secretID } }

  /// The Raft index at which the node's present record was created; nil for an unknown node. Copies no record.
  public func createIndex(ofNode id: NodeID) -> UInt64? { nodes.read(id) { $0.createIndex } }

  func knownNode(_ text: String) throws(RequestError) -> Node {
    guard let node = nodes[try Self.nodeID(text)] else { throw .nodeNotFound }
    return node
  }

  static func nodeID(_ text: String) throws(RequestError) -> NodeID {
    do throws(NodeIDError) { return try NodeID(text) } catch { throw .nodeID(error) }
  }

  /// The entry for a request as the leader has completed it. Fields of `body` that it does not know are kept.
  static func entry(_ type: MessageType, _ request: some Record, over body: RawSpan) throws(RequestError) -> [UInt8] {
    do throws(WireError) { return try [type.rawValue] + WithoutAuthToken(request: request).packed(over: body) } catch {
      throw .undecodable(error)
    }
  }

  private static func drainMessage(wanted: Bool, isDraining: Bool) -> String? {
    switch (wanted, isDraining) {
    case (true, false): NodeEvent.drainSet
    case (true, true): NodeEvent.drainUpdated
    case (false, true): NodeEvent.drainDisabled
    case (false, false): nil
    }
  }
}

/// A request without its `AuthToken`. The Raft log is stored and replicated, and must not hold the tokens of callers.
private struct WithoutAuthToken<Request: Record>: Record {
  var request = Request()

  mutating func declare(_ field: inout Fields) {
    field.embed(&request)
    field.derived("AuthToken", "")
  }
}
