import Base
import State
import Wire
import Workload

/// When most nodes were down, they return over some seconds. Without a pause, the scheduler would replace all their
/// instances on the first one.
struct ReturningNodes {
  /// A client without a server tries again at least every 15 seconds.
  private static let pause: Interval = .seconds(20)

  /// The nodes that are still down, and would keep an allocation if they returned.
  private var awaited: Set<NodeID> = []
  private var pausedAt: Instant?

  func pausesPlanning(at now: Instant) -> Bool { !awaited.isEmpty && now < (pausedAt ?? .start) + Self.pause }

  /// The node is no longer down. O(nodes) while no pause has begun recently.
  mutating func recordReturn(of id: NodeID, in state: StateStore, at now: Instant) {
    awaited.remove(id)
    // Nodes that keep going and coming must not hold up the scheduler again and again.
    if let pausedAt, now < pausedAt + HeartbeatCensus.patience { return }
    var down: [NodeID] = []
    state.forEachNode { if $0.status == Node.down { down.append($0.id) } }
    guard down.count + 1 > state.nodeCount / 2 else { return }
    awaited = Set(down.filter { !state.unreplacedAllocations(on: $0).isEmpty })
    if !awaited.isEmpty { pausedAt = now }
  }
}
