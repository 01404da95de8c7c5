import Base
import Membership
import Metrics
import Raft
import Wire

/// A server's settings for itself and its region, fixed at startup. Addresses are resolved and checked by the I/O
/// layer.
public struct RegionConfiguration: Sendable {
  /// Name of the region.
  public var name: String
  /// Name of this server; its gossip name is `serverName.name`.
  public var serverName: String
  public var datacenter: String
  /// Lower-case UUID from the data directory.
  public var id: String
  /// Version without `v`, as the gossip tag `build` carries it.
  public var build: String
  /// The source revision of this build; may be empty.
  public var revision: String = ""
  /// nomadd's own version, whereas `build` is the Nomad release that peers see; may be empty.
  public var release: String = ""

  /// The advertised gossip address; its host with the port of `rpcAdvertise` is the Raft address too.
  public var gossipAdvertise: SocketAddress
  /// Further gossip addresses of this server: what the listener is bound to.
  public var ownGossipAddresses: [SocketAddress] = []
  /// The gossip port on the host's other addresses, if the listener is bound to all of them.
  public var otherGossipAddresses: [SocketAddress] = []
  /// The RPC address that is advertised to clients.
  public var rpcAdvertise: SocketAddress

  /// With 0, the server waits to be added by a leader.
  public var bootstrapExpect: Int = 0
  /// Where the value was set (`server.hcl:4:3`, `--bootstrap-expect`), for the error about a mismatch.
  public var bootstrapExpectSource: String = "bootstrap_expect"
  /// The server's cluster is known to have formed, even if the log is empty. Such a server takes part in no first
  /// quorum, so `bootstrapExpect` only says how many servers the region is meant to have.
  public var hasFormed = false
  /// False for a server that receives the log but is not to vote.
  public var isVoter = true
  /// A witness votes, and leads only while no other server can.
  public var isWitness = false
  /// Whether the server has a receiver for notifications.
  public var sendsAlerts = false
  /// The setting `raft_protocol`.
  public var raftProtocol: Int = 3
  /// The setting `raft_multiplier`, which scales Raft's timers.
  public var raftMultiplier: Int = 1
  /// Bounds on what Raft keeps and sends.
  public var raftLimits = RaftLimits()
  /// Written by the first leader; the replicated settings apply from then on.
  public var autopilot = AutopilotConfiguration()
  /// Port of the gossip listener, which replaces a missing one in messages of other members.
  public var gossipBindPort: UInt16?
  /// `RegionMachine.reducedSize` as it was when the server last ran.
  public var reducedSize: Int?
  /// The setting `rejoin_after_leave`: rejoin the previous members even after a graceful leave.
  public var rejoinAfterLeave = false
  /// Other regions whose servers may be in the pool; nil: all.
  public var federation: [String]?
  /// The setting `redundancy_zone`; empty if there is none.
  public var redundancyZone: String = ""
  /// The setting `upgrade_version`; empty if there is none.
  public var upgradeVersion: String = ""
  /// Which addresses to join, and how often to retry.
  public var join = JoinLoop.Configuration()
  /// The setting `trusted_networks`.
  public var trustedNetworks: [IPNetwork] = []
  /// Nil: gossip is not encrypted.
  public var keyring: GossipKeyring?

  /// What a simulation does differently; empty in a real server.
  package var testOverrides = TestOverrides()
  /// The clock for timing metrics; the default measures nothing.
  public var stopwatch = Stopwatch()

  public init(
    name: String, serverName: String, datacenter: String, id: String, build: String, gossipAdvertise: SocketAddress,
    rpcAdvertise: SocketAddress
  ) {
    self.name = name
    self.serverName = serverName
    self.datacenter = datacenter
    self.id = id
    self.build = build
    self.gossipAdvertise = gossipAdvertise
    self.rpcAdvertise = rpcAdvertise
  }

  /// The name in the gossip pool: `<server>.<region>`.
  public var gossipName: String { serverName + "." + name }
  /// The host advertised for gossip with the port advertised for RPC, which is how peers derive it
  /// (docs/internals/protocol/gossip.md, the tag `port`).
  public var raftAddress: SocketAddress { SocketAddress(gossipAdvertise.host, port: rpcAdvertise.port) }
  /// The server's ID under Raft protocol 3, its address under protocol 2.
  public var raftID: String { raftProtocol >= 3 ? id : "\(raftAddress)" }

  /// Whether the gossip tags fit into the 512 bytes that other members accept.
  public var tagsFit: Bool {
    // The server's ID serves as a placeholder for the cluster ID, which has the same length.
    MembershipMachine.fits(
      ServerEntry.tags(of: self, .init(cluster: id, build: build, isFounder: bootstrapExpect == 1)))
  }

  /// Whether this server bootstraps a cluster alone, which the gossip tag `bootstrap` announces. A server that has join
  /// addresses may yet become a member of another cluster, and Nomad's leaders do not add a second server with that
  /// tag.
  func isFounder(of raft: RaftConfiguration) -> Bool {
    bootstrapExpect == 1 && (!join.hasEntries || raft.servers.map(\.id) == [raftID])
  }
}
