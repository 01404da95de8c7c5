import Base

/// A member of the gossip pool.
public struct ServerMember: Record, Sendable {
  /// `NODE.REGION`
  public var name = ""
  /// The 4 or 16 bytes of its gossip address.
  public var address: [UInt8] = []
  /// The port on which the member gossips.
  public var port: UInt16 = 0
  /// `alive`, `leaving`, `left` or `failed`.
  public var status = "none"
  /// What the member announces about itself, such as `region` and `dc`.
  public var tags: NameMap<String> = [:]
  /// The range of memberlist protocol versions that the member understands, and the version that it speaks.
  public var memberlist = (oldest: 0, newest: 0, current: 0)
  /// The Serf protocol versions that the member speaks. Nomad's `DelegateMin`, `DelegateMax` and `DelegateCur`.
  public var serf = (oldest: 0, newest: 0, current: 0)

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Addr", &address, json: .optional(.address))
    field("Name", &name)
    field("Port", &port)
    field("Status", &status)
    field("Tags", &tags)
    field("DelegateCur", &serf.current)
    field("DelegateMax", &serf.newest)
    field("DelegateMin", &serf.oldest)
    field("ProtocolCur", &memberlist.current)
    field("ProtocolMax", &memberlist.newest)
    field("ProtocolMin", &memberlist.oldest)
  }
}

/// The reply to `Status.Members`, with the server that answers.
public struct MemberList: Record, Sendable {
  /// The members that the answering server knows, itself included.
  public var members: [ServerMember] = []
  /// The name of the server that answers.
  public var name = ""
  /// The region of the server that answers.
  public var region = ""
  /// The datacenter of the server that answers.
  public var datacenter = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field(ReplyField.members.name, &members, .neverNil)
    field("ServerDC", &datacenter)
    field("ServerName", &name)
    field("ServerRegion", &region)
  }
}

/// A server of Raft's configuration. A request names it by its ID or its address.
public struct RaftPeer: Record, Sendable {
  /// The server's ID in Raft's configuration.
  public var id = ""
  /// The server's Raft address, as `ip:port`.
  public var address = ""

  public init() {}
  public init(id: String, address: String) {
    self.id = id
    self.address = address
  }

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("ID", &id)
  }
}

/// The reply to `Operator.RaftGetConfiguration`.
public struct RaftConfigurationReply: Record, Sendable {
  /// The voters and non-voters of the configuration.
  public var servers: [RaftServerReport] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Servers", &servers, .neverNil)
    field.derived("Index", UInt64(0))
  }
}

/// A server in Raft's configuration.
public struct RaftServerReport: Record, Sendable {
  public var peer = RaftPeer()
  /// The server's name in gossip.
  public var name = ""
  public var isLeader = false
  public var isVoter = false
  /// A number, or `unknown`.
  public var raftProtocol = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.embed(&peer)
    field("Leader", &isLeader)
    field("Node", &name)
    field("RaftProtocol", &raftProtocol)
    field("Voter", &isVoter)
  }
}

/// The reply to `Operator.TransferLeadershipToPeer`.
public struct LeadershipTransferReply: Record, Sendable {
  /// The server that led when the request came.
  public var from = RaftPeer()
  /// The server that was asked to take over.
  public var to = RaftPeer()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("From", &from)
    field("To", &to)
    field.derived("Err", Untyped())
    field.derived("Noop", from.id == to.id)
  }
}

/// The reply to `Operator.ServerHealth`.
public struct ClusterHealthReply: Record, Sendable {
  /// Whether autopilot considers the cluster healthy.
  public var isHealthy = false
  /// How many voters can fail.
  public var failureTolerance = 0
  /// One report for each server of Raft's configuration.
  public var servers: [ServerHealthReport] = []
  /// The leader's Raft ID.
  public var leader = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("FailureTolerance", &failureTolerance)
    field("Healthy", &isHealthy)
    field("Leader", &leader)
    field("Servers", &servers, .neverNil)
    field.derived("Voters", servers.filter(\.isVoter).map(\.peer.id), .neverNil)
  }
}

/// A server as the leader sees it.
public struct ServerHealthReport: Record, Sendable {
  public var peer = RaftPeer()
  /// The server's name in gossip.
  public var name = ""
  /// The version that the server announces in gossip.
  public var version = ""
  /// The Serf status: 1 alive, 2 leaving, 3 left, 4 failed; 0 if gossip does not know the server.
  public var status = 0
  public var isLeader = false
  public var isVoter = false
  /// Whether the server meets autopilot's conditions for a healthy server.
  public var isHealthy = false
  /// When `isHealthy` last changed.
  public var stableSince = GoTime.zero
  /// The time since the server was last in contact with the leader.
  public var lastContact = Interval.zero
  /// The index of its last log entry, as far as the leader knows.
  public var lastIndex: UInt64 = 0
  /// The term of its last log entry, as far as the leader knows.
  public var lastTerm: UInt64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.embed(&peer)
    field("Healthy", &isHealthy)
    field("LastContact", &lastContact, json: .duration)
    field("LastIndex", &lastIndex)
    field("LastTerm", &lastTerm)
    field("Leader", &isLeader)
    field("Name", &name)
    field("SerfStatus", &status, json: .serfStatus)
    field("StableSince", &stableSince, json: .time)
    field("Version", &version)
    field("Voter", &isVoter)
  }
}
