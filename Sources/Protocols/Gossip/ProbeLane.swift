import Base

/// The two probing loops. Neighbours have their own, with the timing of `GossipConfiguration.near`.
enum ProbeScope: CaseIterable {
  case far, near
}

/// One probing loop.
struct ProbeLane: Sendable {
  /// The next tick.
  var next: Instant
  var current: Probe?

  var deadline: Instant { current.map { $0.deadline } ?? next }
}
