import Base
import Raft
import Region
import Wire

/// Makes a leader give way if no other server can reach it. Raft does not notice that, because the leader opens all of
/// Raft's connections, while writes and heartbeats need connections to the leader.
///
/// Any forwarded request shows that the way is open. If none arrives, the leader asks the other voters a question that
/// they must forward to it.
struct ReachabilityCheck: Service {
  /// Whether another server has forwarded a request since the last round.
  var wasReached: Bool = false
  private var roundAt: Instant = .start
  private var silentRounds: Int = 0
  /// It doubles with each transfer, in case no server is better off, and outlasts the term for that reason.
  private var silentRoundsMax: Int = Self.silentRoundsMin

  private static let silentRoundsMin: Int = 5

  func deadline(_ core: ServerCore) -> Instant? {
    core.region.isEstablished && core.region.raft.configuration.servers.count > 1 ? roundAt : nil
  }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) { silentRounds = 0 }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    // Raft's timeout grows on slow links and busy hosts.
    let interval = core.region.raft.heartbeatTimeout * 3
    roundAt = core.now.instant + interval
    silentRounds = wasReached ? 0 : silentRounds + 1
    if wasReached { silentRoundsMax = Self.silentRoundsMin }
    wasReached = false
    guard silentRounds > 1 else { return }
    guard silentRounds < silentRoundsMax else {
      silentRounds = 0
      silentRoundsMax = min(silentRoundsMax * 2, Self.silentRoundsMin * 32)
      return core.region.giveWay(effects: &effects)
    }
    var body: [UInt8] = []
    QueryOptions(region: core.configuration.region.name).pack(into: &body)
    for peer in core.region.raft.peers(at: core.now.instant) where peer.isVoter && peer.lastContact < interval {
      guard let address = SocketAddress(peer.address) else { continue }
      // Only the request's arrival matters, and not the answer.
      core.call(.statusLeader, to: address, within: interval, body, &effects) { _, _, _ in }
    }
  }
}
