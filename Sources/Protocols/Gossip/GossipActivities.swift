import Base

/// The periodic loops of a member. memberlist runs each in its own thread, so one that hangs does not stop the others.
public struct GossipActivities: OptionSet, Sendable {
  public let rawValue: UInt8
  public init(rawValue: UInt8) { self.rawValue = rawValue }

  /// Failure detection: pinging one node after the other.
  public static let probing = GossipActivities(rawValue: 1)
  /// Sending queued broadcasts to random nodes.
  public static let gossiping = GossipActivities(rawValue: 2)
  /// The periodic exchange of full state (push/pull).
  public static let exchanging = GossipActivities(rawValue: 4)
  /// Every loop, as on a member that works normally.
  public static let all: GossipActivities = [.probing, .gossiping, .exchanging]
}

extension GossipMachine {
  /// Skips the gossip ticks before `now` without a wake-up and keeps their phase, for simulations that count every tick
  /// as memberlist does. Precondition: there was nothing to gossip at those ticks.
  public mutating func passGossipTicks(until now: Instant) {
    guard nextGossip < now else { return }
    let interval = configuration.gossipInterval.nanoseconds
    nextGossip += .nanoseconds(((now - nextGossip).nanoseconds + interval - 1) / interval * interval)
  }
}
