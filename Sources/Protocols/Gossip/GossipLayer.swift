import Base
import MessagePack

/// The callbacks from the gossip machine to the layer above it (Serf). The calls happen inside the machine's
/// `handle...` methods; the layer must not call back.
public protocol GossipLayer {
  /// Decides whether this node may be in the pool. Called for every alive message that changes something, our own
  /// included. Returns `nil` to admit it, otherwise the reason, for the log.
  func refusal(of node: AliveMessage) -> String?
  /// Whether to block a node that is not admitted. We do not answer a blocked ("shunned") node, so that it does not
  /// consider us a member of its pool.
  func shuns(_ node: AliveMessage) -> Bool
  /// Classifies a node by its encoded tags. Called whenever the tags are new.
  func compatibility(of metadata: RawSpan) -> PeerCompatibility
  /// Decides whether an explicit join may bring in this entry. Returns `nil` to admit it; a reason rejects the whole
  /// exchange.
  func refusal(of entry: PushPullNode) -> String?

  /// Decides whether a suspected or dead node whose name is claimed from another address is the same node, back with a
  /// new address.
  func isAddressChange(of record: NodeRecord, _ claim: AliveMessage) -> Bool

  /// A node that was unknown or gone is alive.
  mutating func handleJoined(_ node: NodeRecord, at now: Instant, effects: inout Effects)
  /// The metadata of a live node changed.
  mutating func handleUpdated(_ node: NodeRecord, at now: Instant, effects: inout Effects)
  /// A node died or left; its `state` says which.
  mutating func handleDeparted(_ node: NodeRecord, at now: Instant, effects: inout Effects)
  /// Another address claims the name of a known node; the claim was ignored.
  mutating func handleConflict(
    _ node: NodeRecord, claimedBy address: SocketAddress, at now: Instant, effects: inout Effects)

  /// An application message; never empty.
  mutating func handleUserMessage(_ bytes: RawSpan, at now: Instant, effects: inout Effects)
  /// Appends the layer's own part of a state exchange.
  mutating func appendLocalState(isJoin: Bool, to out: inout [UInt8])
  /// Merges the layer's part of a peer's state. `isOurJoin` is true if we asked to join and this is the answer.
  mutating func mergeRemoteState(_ bytes: RawSpan, isOurJoin: Bool, at now: Instant, effects: inout Effects)
  /// An exchange started by `GossipMachine.exchange` has ended.
  mutating func handleExchangeFinished(
    _ token: ExchangeToken, _ outcome: ExchangeOutcome, at now: Instant, effects: inout Effects)

  /// True while the layer has messages to add to packets.
  var hasBroadcasts: Bool { get }
  /// True while one of the layer's messages was never sent.
  var hasFreshBroadcasts: Bool { get }
  /// Appends complete user messages (type byte included) that fit into `budget` bytes, counting two more bytes for
  /// each.
  mutating func takeBroadcasts(budget: Int, partsMax: Int, into parts: inout [[UInt8]])
}

extension GossipLayer {
  /// By default, a claim from another address is never taken for the same node.
  public func isAddressChange(of record: NodeRecord, _ claim: AliveMessage) -> Bool { false }
  /// By default, every node follows the standard timing (docs/internals/protocol/gossip.md, "Timing").
  public func compatibility(of metadata: RawSpan) -> PeerCompatibility { .memberlist }
  /// By default, no node is shunned.
  public func shuns(_ node: AliveMessage) -> Bool { false }
}

/// The kind of a peer, which decides how fast its failure is detected. The wire format is the same for all.
public enum PeerCompatibility: Hashable, Sendable {
  /// Follows the standard timing (docs/internals/protocol/gossip.md, "Timing").
  case memberlist
  /// A nomadd server of another region.
  case otherRegion
  /// A nomadd server of our region, which is assumed to be in the same local network.
  case neighbour
}

/// Identifies one outbound state exchange between the machine and the layer above.
public struct ExchangeToken: Hashable, Sendable {
  /// An opaque value that only distinguishes this identifier from others.
  public let number: UInt64
  public init(number: UInt64) { self.number = number }
}

/// How an outbound state exchange ended.
public enum ExchangeOutcome: Hashable, Sendable {
  /// The peer's state was merged; `nodes` is the number of entries in its list.
  case merged(nodes: Int)
  /// The peer's list contains only ourselves: we dialed our own address.
  case reachedOurselves
  /// The peer reported an error, or one side's rules forbid the exchange.
  case refused(String)
  /// The address answered, but with a protocol other than gossip.
  case wrongPort(NonGossipService)
  /// The dial failed or the stream ended early.
  case ended(StreamEnd)
}
