import Base
import MessagePack
import Metrics

/// Identity, timing and limits of a gossip machine. Start from `wan` (which Nomad uses) or `lan`.
public struct GossipConfiguration: Sendable {
  /// Unique name in the pool, as bytes, because peers compare names byte by byte.
  public var name: [UInt8]
  /// The address announced to peers.
  public var address: SocketAddress
  /// The addresses besides `address` at which this member listens. No other member can have one of them.
  public var otherAddresses: [SocketAddress] = []
  /// Our own listening port, which is also assumed for a peer whose message omits the port.
  public var bindPort: UInt16
  /// The encoded tags announced at start; at most 512 bytes.
  public var metadata: [UInt8] = []
  /// The protocol versions that we announce.
  public var versions = ProtocolVersions.nomad
  /// Separates pools that share a network. Nomad does not use one.
  public var label: [UInt8] = []

  /// The timeout for an entire inbound stream, and for an outbound stream once it is connected.
  public var streamTimeout: Interval = .seconds(30)
  /// The timeout for the dial of an outbound stream.
  public var dialTimeout: Interval = .seconds(3)
  /// Number of helpers asked to ping a node that has not answered us (`k` in the SWIM paper).
  public var indirectChecks = 3
  /// A broadcast is sent in this many packets times `ceil(log10(nodes + 1))`.
  public var retransmitMultiplier = 4
  /// A suspicion lasts at least this many probe intervals, times `log10(nodes)` in a pool of more than ten.
  public var suspicionMultiplier = 6
  /// An unconfirmed suspicion lasts this many times as long as the shortest one.
  public var suspicionMaximumMultiplier = 6
  /// Number of independent confirmations, besides the first accuser, that end a suspicion soonest; nil means
  /// `suspicionMultiplier` minus two.
  public var suspicionConfirmations: Int?
  /// Whether a suspicion that we learn from a state exchange counts as confirmed by us, as in memberlist (observed by
  /// `LikenessTests` in Tests/Interop). It is off by default: we have not probed the suspect ourselves, so a single
  /// accusation that spreads would soon collect all the confirmations it needs.
  public var pushPullConfirmsSuspicion = false
  /// Time between state exchanges in a pool of up to `pushPullScaleThreshold` nodes.
  public var pushPullInterval: Interval = .seconds(60)
  /// Above this many nodes, each doubling of the pool adds one `pushPullInterval` between exchanges.
  public var pushPullScaleThreshold = 32
  /// Approximate time between state exchanges with random nodes while the pool grows fast; nil means only the regular
  /// exchanges.
  public var catchUpInterval: Interval? = .seconds(1)
  /// The number of new nodes since the last catch-up exchange that triggers another.
  public var catchUpNewNodes = 16
  /// Time between the starts of two probes, while our own health is good.
  public var probeInterval: Interval = .seconds(5)
  /// How long to wait for a direct ack before helpers are asked.
  public var probeTimeout: Interval = .seconds(3)
  /// Also pings over TCP when a direct ping gets no ack, if the target supports it.
  public var usesStreamPings = true
  /// Whether a ping to a suspect also carries the suspect message (Lifeguard's buddy system).
  public var notifiesSuspects = true
  /// Whether the ack to a node that we consider dead also carries the dead message, so that the node refutes it at
  /// once.
  public var notifiesDeadNodes = true
  /// While we know no other member, joins the pool of any node that probes us by name.
  public var rejoinsWhenProbed = true
  /// In a large pool, another member's report that a node is dead only starts a suspicion if we had none, so that one
  /// member with packet loss cannot remove a healthy node everywhere. A dead node in a push/pull list is treated in the
  /// same way.
  public var verifiesDeaths = true
  /// In a large pool, an expired suspicion waits up to this long for others that are about to expire.
  public var removalHold: Interval = .seconds(5)
  /// Flap damping. In a large pool, a node that died again within `flapWindow` is reported as back only after it has
  /// stayed alive for this long, and twice as long after each further death. Nil turns this off. It does not apply to
  /// neighbours, the nomadd servers of our region.
  public var probation: Interval? = .seconds(60)
  /// A death within this time of the node's previous one counts as a repeated death; see `probation`.
  public var flapWindow: Interval = .minutes(10)
  /// In a large pool, a poor health score also stretches the time between probes and the wait for a direct ack, as in
  /// the Lifeguard paper. Otherwise the score stretches only the total time of a probe.
  public var scalesProbeInterval = true
  /// A pool with more nodes than this is a large one. In a small pool every member watches every other, and a server
  /// that comes back is needed at once.
  public var smallPoolMaximum = 32
  /// Whether to resend our refutation to a member that sends an outdated accusation of us, and to exchange state with a
  /// suspect that still answers instead of declaring it dead. With packet loss, a refutation may have been lost.
  public var verifiesSuspicions = true
  /// How long a helper waits for an answer to its ping before it sends a nack; nil means `probeTimeout`.
  public var nackTimeout: Interval?
  /// The timing among neighbours, the nomadd servers of our region; nil means the same as for all other members.
  public var near: NearTiming? = NearTiming()
  /// The exclusive upper bound of Lifeguard's local health score, which rises from 0 when this member seems slow.
  public var awarenessMaximum = 8
  /// Time between two regular rounds of gossip.
  public var gossipInterval: Interval = .milliseconds(500)
  /// Gossip interval while we leave, so that our last messages go out soon. Peers cannot tell the difference.
  public var leaveGossipInterval: Interval = .milliseconds(100)
  /// Number of random nodes that receive each round of gossip.
  public var gossipNodes = 4
  /// How long a dead node still receives gossip, so that it can refute its death.
  public var gossipToTheDeadTime: Interval = .seconds(60)
  /// The most bytes that we put into one packet.
  public var packetBudget = GossipLimits.packetBudget
  /// How long a dead node keeps its name when another address claims it; zero means until it is purged.
  public var deadNodeReclaimTime: Interval = .zero

  /// The minimum time between urgent rounds, in which an update is gossiped at once instead of at the next tick.
  public var urgentGossipSpacing: Interval = .milliseconds(10)
  /// Number of nodes that receive such an urgent round in a small pool; larger pools use `gossipNodes`.
  public var urgentGossipNodes = 10
  /// Packets to each node in an urgent round.
  public var urgentGossipPackets = 8
  /// The size of the token bucket that limits urgent rounds. Messages from peers cause such rounds too, so without this
  /// limit an outsider could make us flood the pool.
  public var urgentGossipBurst = 50
  /// The time in which the bucket of `urgentGossipBurst` refills by one round.
  public var urgentGossipRefill: Interval = .milliseconds(200)

  /// Without a gossip key, replies go only to the packet's source or to known members, because anyone can write a
  /// victim's address into an unencrypted packet.
  public var verifiesReplyAddresses = true
  /// With this many nodes on record, new ones are refused.
  public var nodesMax = 10_000
  /// Above this many streams in either direction, the host with the most inbound ones loses its newest.
  public var streamsMax = 128
  /// Inbound streams that one host may have open at once; loopback is exempt.
  public var streamsPerHostMax = 16
  /// Streams that one host may open in a burst; loopback is exempt.
  public var streamBurst = 64
  /// The rate at which a host's `streamBurst` refills.
  public var streamsPerSecond = 16
  /// Bytes that the compressed packets and streams of one host may expand to in a burst.
  public var expansionBurstBytes = 64 << 20
  /// The rate at which a host's `expansionBurstBytes` refills.
  public var expandedBytesPerSecond = 8 << 20
  /// The most indirect pings that we carry out for other members at the same time.
  public var relaysMax = 1024
  /// Total bytes of unfinished inbound messages on all streams.
  public var bufferedBytesMax = 128 << 20

  /// The longest message that fits into a packet of its own, including compound header, label and encryption.
  public var broadcastBytesMax: Int {
    // The compound header of a single part takes 4 bytes, and a label has a type byte and a length byte.
    packetBudget - 4 - (label.isEmpty ? 0 : 2 + label.count) - Self.encryptionBytes
  }

  /// The version byte, the 12-byte nonce and the 16-byte tag.
  private static let encryptionBytes = 29
  /// The clock for timing metrics; the default measures nothing.
  public var stopwatch = Stopwatch()

  /// The `wan` defaults, with the port of `address` as `bindPort`.
  public init(name: String, address: SocketAddress) {
    self.name = Array(name.utf8)
    self.address = address
    self.bindPort = address.port
  }

  /// Timing for servers in regions that are far apart. Nomad uses it everywhere (docs/internals/protocol/gossip.md,
  /// "Timing").
  public static func wan(name: String, address: SocketAddress) -> GossipConfiguration {
    GossipConfiguration(name: name, address: address)
  }

  /// Timing for one local network, the default of Serf agents.
  public static func lan(name: String, address: SocketAddress) -> GossipConfiguration {
    var configuration = GossipConfiguration(name: name, address: address)
    configuration.near = nil
    configuration.streamTimeout = .seconds(10)
    configuration.suspicionMultiplier = 4
    configuration.pushPullInterval = .seconds(30)
    configuration.probeInterval = .seconds(1)
    configuration.probeTimeout = .milliseconds(500)
    configuration.gossipInterval = .milliseconds(200)
    configuration.gossipNodes = 3
    configuration.gossipToTheDeadTime = .seconds(30)
    return configuration
  }
}

/// Failure detection among neighbours (the nomadd servers of one region): as fast as in one local network, even if the
/// rest of the pool is far away.
public struct NearTiming: Hashable, Sendable {
  /// The time from one probe of a neighbour to the next.
  public var probeInterval: Interval = .seconds(1)
  /// How long to wait for a direct ack before helpers are asked.
  public var probeTimeout: Interval = .milliseconds(500)
  /// How long a helper waits before it sends a nack. It is shorter than `probeInterval` minus `probeTimeout`, so that a
  /// helper's answer arrives in time.
  public var nackTimeout: Interval = .milliseconds(400)
  /// Takes the place of `GossipConfiguration.suspicionMultiplier` among neighbours.
  public var suspicionMultiplier = 8
  /// The number of direct pings in one probe: the first at the start, the last when helpers are asked, the others in
  /// between.
  public var pings = 3

  public init() {}
}
