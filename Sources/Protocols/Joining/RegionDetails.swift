import Base
import Records

/// What a server tells a joining host about the region. A host with existing data uses it to decide what it may keep.
public struct RegionDetails: Record, Hashable, Sendable {
  /// Whether the answering server follows a leader and is up to date, so that the other fields are current.
  public var hasLeader = false
  /// The cluster ID in the replicated state, which clients compare with the one they know. It survives a snapshot
  /// restore, and is empty before the first leader.
  public var stateCluster = ""
  /// The cluster ID that Raft compares; empty before the first quorum.
  public var raftCluster = ""
  /// The range of the private network; empty if there is none.
  public var privateNetwork = ""
  /// Why the private network takes no further node, with the remedy; empty if it does.
  public var newNodeRefusal = ""
  /// The ID of the server that answers. This field and those marked "for a server" are sent only to joining servers.
  public var serverID = ""
  /// For a server: the name of the server that answers, without the region.
  public var serverName = ""
  /// For a server: the Raft configuration; empty before the first quorum.
  public var members: [AgentIdentity] = []
  /// For a server: the Raft addresses of the servers that gossip shows alive, by their names without the region.
  public var addressesByName: [String: String] = [:]
  /// For a server: how many servers the region is meant to have; 0 or 1 if that is not configured.
  public var expectedServers = 0
  /// For a server: `ServerConfiguration.clientsAwaitedUntil` in seconds since 1970; 0 for none.
  public var clientsAwaitedUntil: Int64 = 0
  /// For a server: the region that owns the ACLs; empty if this region owns them.
  public var authoritativeRegion = ""
  /// For a server: the secret with which the region replicates the ACLs.
  public var replicationToken = ""
  /// For a server: valid management tokens, the most suitable first. The server will get them with the state anyway.
  public var managementTokens: [ManagementToken] = []

  /// The limit on `managementTokens`, since a grant must fit into one message.
  public static let tokensMax = 16

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AddressesByName", &addressesByName, .omitEmpty)
    field("AuthoritativeRegion", &authoritativeRegion, .omitEmpty)
    field("ClientsAwaitedUntil", &clientsAwaitedUntil, .omitEmpty)
    field("ExpectedServers", &expectedServers, .omitEmpty)
    field("HasLeader", &hasLeader)
    field("ManagementTokens", &managementTokens, .omitEmpty)
    field("Members", &members, .omitEmpty)
    field("NewNodeRefusal", &newNodeRefusal, .omitEmpty)
    field("PrivateNetwork", &privateNetwork, .omitEmpty)
    field("RaftCluster", &raftCluster, .omitEmpty)
    field("ReplicationToken", &replicationToken, .omitEmpty)
    field("ServerID", &serverID, .omitEmpty)
    field("ServerName", &serverName, .omitEmpty)
    field("StateCluster", &stateCluster, .omitEmpty)
  }

  /// The subset of the details that may be sent to a client.
  var forClients: RegionDetails {
    var details = RegionDetails()
    details.hasLeader = hasLeader
    details.stateCluster = stateCluster
    details.raftCluster = raftCluster
    details.privateNetwork = privateNetwork
    details.newNodeRefusal = newNodeRefusal
    return details
  }
}

/// A server or a client, as the cluster knows it.
public struct AgentIdentity: Record, Hashable, Sendable {
  /// A server's ID, or a client's node ID.
  public var id = ""
  /// A server's Raft address as `ip:port`; empty for a client.
  public var address = ""
  /// A client's HTTP address as `ip:port`, and its host's boot ID, which distinguish the client from a clone with the
  /// same node ID. Empty if they are not to be compared.
  public var httpAddress = "", bootID = ""

  public init() {}

  public init(id: String, address: String = "") {
    self.id = id
    self.address = address
  }

  public mutating func declare(_ field: inout Fields) {
    field("Address", &address)
    field("BootID", &bootID, .omitEmpty)
    field("HTTPAddress", &httpAddress, .omitEmpty)
    field("ID", &id)
  }
}

/// An ACL token that may do everything and does not expire.
public struct ManagementToken: Record, Hashable, Sendable {
  /// The token's `SecretID`.
  public var secret = ""
  /// Whether the token is valid in all regions.
  public var isGlobal = false

  public init() {}

  public init(secret: String, isGlobal: Bool) {
    self.secret = secret
    self.isGlobal = isGlobal
  }

  public mutating func declare(_ field: inout Fields) {
    field("Global", &isGlobal)
    field("Secret", &secret)
  }
}

/// A new region that is being federated with the authoritative region.
public struct NewRegion: Record, Hashable, Sendable {
  public var name = ""
  /// The secret for the region's replication token, a UUID.
  public var replicationToken = ""

  public init() {}

  public init(name: String, replicationToken: String) {
    self.name = name
    self.replicationToken = replicationToken
  }

  public mutating func declare(_ field: inout Fields) {
    field("Name", &name)
    field("ReplicationToken", &replicationToken)
  }
}
