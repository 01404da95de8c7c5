import Base
import Gossip

/// Decides which members may be in the pool.
public enum AdmissionRule: Hashable, Sendable {
  /// Only Nomad servers: tag `role` is `nomad`, and the tags that peers require are valid.
  case nomadServers
  /// All members; for tests with plain Serf agents.
  case anybody
}

/// Settings of a membership machine. `gossip` has the name, address and timing of the layer below.
public struct MembershipConfiguration: Sendable {
  /// The settings of the memberlist layer.
  public var gossip: GossipConfiguration
  /// The tags to announce, at most 512 bytes when encoded; check with `MembershipMachine.fits`.
  public var tags: [String: String]
  /// Decides which members may be in the pool.
  public var admission = AdmissionRule.nomadServers
  /// Other regions whose servers may be in the pool; nil means all.
  public var federation: [String]?
  /// Other addresses of ours, such as those of all interfaces when bound to the unspecified address.
  public var localAddresses: [SocketAddress] = []
  /// Whether a restarted server rejoins the members that it knew, even though it had left the pool gracefully.
  public var rejoinAfterLeave = false

  /// The longest wait for each of our leave messages to be gossiped.
  public var broadcastTimeout: Interval = .seconds(5)
  /// Minimum time between our leave intent and memberlist's own leave message. A peer that gets the latter first takes
  /// it for a failure, and datagrams can overtake each other.
  public var leaveIntentLeadTime: Interval = .milliseconds(200)
  /// How long we keep running after our leave messages, so that they can spread.
  public var leavePropagateDelay: Interval = .seconds(1)
  /// Time between checks for failed and departed members that can be forgotten.
  public var reapInterval: Interval = .seconds(15)
  /// Time between attempts to reach a failed member.
  public var reconnectInterval: Interval = .seconds(30)
  /// How long a failed member is remembered. After a restart, that time begins again.
  public var reconnectTimeout: Interval = .hours(72)
  /// How long a member that left is remembered.
  public var tombstoneTimeout: Interval = .hours(24)
  /// How long a join or leave intent is kept for a member that we do not know yet.
  public var recentIntentTimeout: Interval = .minutes(5)
  /// A query waits this many gossip intervals times `ceil(log10(members + 1))` for responses.
  public var queryTimeoutMultiplier = 16
  /// If set, a keyring change is confirmed only after `MembershipMachine.keyringStored`.
  public var awaitsKeyringStorage = false
  /// Number of Lamport times for which events and queries are remembered.
  public var bufferSlots = 512
  /// Number of different events or queries remembered for one Lamport time.
  public var entriesPerSlotMax = 64
  /// The most messages that a broadcast queue holds.
  public var queuedBroadcastsMax = 4096
  /// The limit on members in any status. More than memberlist's nodes, because failed members and those that left are
  /// remembered for days.
  public var membersMax = 20_000
  /// Total size of the names and payloads of all remembered user events.
  public var rememberedEventBytesMax = 8 << 20
  /// How often the Lamport clocks are written to Serf's snapshot, the file from which a restarted server rejoins.
  public var snapshotClockInterval: Interval = .milliseconds(500)
  /// Concurrent dials of all joins together.
  public var concurrentDialsMax = 32
  /// Delays between rounds of rejoining the members of the snapshot. `reconnectInterval` follows the last one.
  public var rejoinDelays: [Interval] = [
    .milliseconds(200), .milliseconds(500), .seconds(1), .seconds(2), .seconds(4), .seconds(8), .seconds(15),
  ]
  /// Members of the snapshot to dial in one round.
  public var rejoinMembersMax = 16

  public init(gossip: GossipConfiguration, tags: [String: String]) {
    self.gossip = gossip
    self.tags = tags
  }
}
