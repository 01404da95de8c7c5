import Base
import Wire

// The requests about nodes, which are also the bodies of their log entries. `pack(with:into:)` adds the options. IDs
// stay text, because each request has its own error message for an ID that is missing or invalid.

/// `Node.Register` (type 0).
public struct NodeRegistration: Record, Sendable {
  /// The node's whole record, as its client describes it.
  public var node = Encoded<Node>()
  /// An event to add to the node's events, if any.
  public var event = Encoded<NodeEvent>()
  /// Set by the leader when the node's pool does not exist yet.
  public var createsPool = false

  public init() {}
  public init(_ node: Encoded<Node>) { self.node = node }

  public mutating func declare(_ field: inout Fields) {
    field("CreateNodePool", &createsPool, .sparse)
    field("Node", &node)
    field("NodeEvent", &event)
  }
}

/// A request that names one node: `Node.Deregister` (type 1), `Node.Evaluate`, `Node.GetNode`, `Node.GetClientAllocs`.
public struct NodeRequest: Record, Sendable {
  public var nodeID = ""
  /// Set only when a client asks about its own node.
  public var secretID = ""

  public init() {}
  public init(_ nodeID: String, secretID: String = "") {
    self.nodeID = nodeID
    self.secretID = secretID
  }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("SecretID", &secretID, .sparse)
  }
}

/// `Node.BatchDeregister` (type 31).
public struct NodeBatchDeregistration: Record, Sendable {
  /// The UUIDs of the nodes to remove.
  public var nodeIDs: [String] = []

  public init() {}
  public init(_ nodeIDs: [String]) { self.nodeIDs = nodeIDs }

  public mutating func declare(_ field: inout Fields) {
    field("NodeIDs", &nodeIDs, .neverNil)
  }
}

/// `Node.UpdateStatus`, the heartbeat (type 2).
public struct NodeStatusUpdate: Record, Sendable {
  public var nodeID = ""
  /// One of `Node.initializing`, `ready`, `down` and `disconnected`.
  public var status = ""
  /// Unix seconds; the leader sets it.
  public var updatedAt: Int64 = 0
  /// An event to add to the node's events, if any.
  public var event = Encoded<NodeEvent>()

  public init() {}
  public init(_ nodeID: String, status: String) {
    self.nodeID = nodeID
    self.status = status
  }

  public mutating func declare(_ field: inout Fields) {
    field("NodeEvent", &event)
    field("NodeID", &nodeID)
    field("Status", &status)
    field("UpdatedAt", &updatedAt)
  }
}

/// `Node.UpdateEligibility` (type 28).
public struct NodeEligibilityUpdate: Record, Sendable {
  public var nodeID = ""
  /// `Node.eligible` or `Node.ineligible`.
  public var eligibility = ""
  /// Unix seconds; the leader sets it.
  public var updatedAt: Int64 = 0
  /// An event to add to the node's events, if any.
  public var event = Encoded<NodeEvent>()

  public init() {}
  public init(_ nodeID: String, eligibility: String) {
    self.nodeID = nodeID
    self.eligibility = eligibility
  }

  public mutating func declare(_ field: inout Fields) {
    field("Eligibility", &eligibility)
    field("NodeEvent", &event)
    field("NodeID", &nodeID)
    field("UpdatedAt", &updatedAt)
  }
}

/// The drain of one node in a batch.
public struct DrainUpdate: Record, Sendable {
  /// Nil ends the drain.
  public var strategy: DrainStrategy?
  /// Whether the node becomes eligible again when its drain is removed.
  public var marksEligible = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("DrainStrategy", &strategy)
    field("MarkEligible", &marksEligible)
  }
}

/// `Node.UpdateDrain` (type 3).
public struct NodeDrainUpdate: Record, Sendable {
  public var nodeID = ""
  /// The drain to start, change or end.
  public var drain = DrainUpdate()
  /// The operator's notes, which are kept in the node's `lastDrain`.
  public var meta: NameMap<String> = [:]
  /// Unix seconds; the leader sets it.
  public var updatedAt: Int64 = 0
  /// An event to add to the node's events, if any.
  public var event = Encoded<NodeEvent>()

  public init() {}

  /// Starts or changes a drain; a nil `strategy` ends it.
  public init(_ nodeID: String, strategy: DrainStrategy?, marksEligible: Bool = false) {
    self.nodeID = nodeID
    drain.strategy = strategy
    drain.marksEligible = marksEligible
  }

  public mutating func declare(_ field: inout Fields) {
    field.embed(&drain)
    field("Meta", &meta, .neverNil)
    field("NodeEvent", &event)
    field("NodeID", &nodeID)
    field("UpdatedAt", &updatedAt)
  }
}

/// Drains that end together (type 29).
public struct DrainBatch: Record, Sendable {
  /// By node ID.
  public var updates: NameMap<DrainUpdate> = [:]
  /// By node ID.
  public var events: NameMap<Encoded<NodeEvent>> = [:]
  /// Unix seconds; the leader sets it.
  public var updatedAt: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NodeEvents", &events, .neverNil)
    field("UpdatedAt", &updatedAt)
    field("Updates", &updates, .neverNil)
  }
}

/// `Node.EmitEvents` (type 25).
public struct NodeEventBatch: Record, Sendable {
  /// By node ID.
  public var events: NameMap<[Encoded<NodeEvent>]> = [:]

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NodeEvents", &events, .neverNil)
  }
}
