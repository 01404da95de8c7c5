import Base

/// Reply to `Node.Register`, `Node.UpdateStatus`, `Node.Deregister`, `Node.BatchDeregister` and `Node.Evaluate`.
public struct NodeUpdateResponse: Record, Hashable, Sendable {
  /// Delay before the next heartbeat. Never send zero: Nomad's own clients would then send heartbeats without pause.
  public var heartbeatTTL = Interval.zero
  /// The evaluations that the change has caused; nil for none.
  public var evalIDs: [String]?
  /// The log index of those evaluations; 0 without any.
  public var evalCreateIndex: UInt64 = 0
  /// Raft index if the node changed, otherwise 0.
  public var nodeModifyIndex: UInt64 = 0
  /// Raft address of the leader. If it is empty, clients look for servers elsewhere.
  public var leaderRPCAddress = ""
  /// The number of nodes in the region, by which clients pace their rebalancing.
  public var numNodes: Int32 = 0
  /// Replaces the client's list: every server of the region, including the one that answers.
  public var servers: [ServerInfo]?
  /// Is written in place of `servers`. The list is most of a reply, and rarely changes.
  public var encodedServers: Encoded<[ServerInfo]>?
  /// The bits of Nomad Enterprise's licensed features.
  public var features: UInt64 = 0
  /// Nonzero only when something was committed. After its first heartbeat, a client takes a nonzero index as a sign
  /// that it missed one.
  public var index: UInt64 = 0
  /// How long ago the answering server heard from the leader; zero on the leader.
  public var lastContact = Interval.zero
  /// Whether the answering server knows of a leader.
  public var knownLeader = false
  /// Sent by newer Nomad servers, never by nomadd's. The client adopts it if it is not empty.
  public var schedulingEligibility = ""
  /// If not empty, the token that the client must present from now on.
  public var signedIdentity = ""
  /// nomadd only: the ID of the cluster, in the reply to a registration or a heartbeat.
  public var cluster = ""
  /// nomadd only: the cluster ID that Raft compares, sent along with `cluster`; empty if Raft has none.
  public var raftCluster = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ClusterID", &cluster, [.sparse, .hidden])
    field("EvalCreateIndex", &evalCreateIndex)
    field("EvalIDs", &evalIDs)
    field("Features", &features)
    field("HeartbeatTTL", &heartbeatTTL)
    field("Index", &index)
    field("KnownLeader", &knownLeader)
    field("LastContact", &lastContact)
    field("LeaderRPCAddr", &leaderRPCAddress)
    field.unread("NextToken", String.self)
    field("NodeModifyIndex", &nodeModifyIndex)
    field("NumNodes", &numNodes)
    field("RaftClusterID", &raftCluster, [.sparse, .hidden])
    field("SchedulingEligibility", &schedulingEligibility, .sparse)
    if let encodedServers { field.derived("Servers", encodedServers) } else { field("Servers", &servers) }
    field("SignedIdentity", &signedIdentity, .sparse, json: .optional(.string))
  }

  /// Throws `.tooLarge` if the list of servers is too long.
  public mutating func finishReading() throws(WireError) { try ServerInfo.check(servers ?? []) }
}

/// Reply to `Node.UpdateDrain` and `Node.UpdateEligibility`. For eligibility, `nodeModifyIndex` stays 0.
public struct NodeChangeResponse: Record, Hashable, Sendable {
  /// The log index of the change.
  public var index: UInt64 = 0
  /// The Raft index at which the node changed.
  public var nodeModifyIndex: UInt64 = 0

  public init(index: UInt64, nodeModifyIndex: UInt64 = 0) {
    self.index = index
    self.nodeModifyIndex = nodeModifyIndex
  }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.derived("EvalCreateIndex", UInt64(0))
    field.derived("EvalIDs", [String]())
    field("Index", &index)
    field("NodeModifyIndex", &nodeModifyIndex)
  }
}
