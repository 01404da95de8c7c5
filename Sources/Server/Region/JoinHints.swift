import Base
import Membership

/// Joins of addresses that a third party, Consul, lists as servers.
///
/// Such a list keeps dead servers for days, and names those of other regions. So unlike a join entry, a hint that does
/// not answer never counts as a server that could form another quorum.
struct JoinHints: Sendable {
  private var dials: [JoinID: SocketAddress] = [:]
  /// The unfinished dials of the first list, and until when the first quorum waits for them. Otherwise new servers that
  /// start together could form a cluster before the existing one has answered.
  private var first: (dials: Set<JoinID>, until: Instant)?

  /// Leaves half of gossip's streams to its members.
  private static let dialsMax = 64

  func isAwaited(at now: Instant) -> Bool { first.map { !$0.dials.isEmpty && now < $0.until } ?? false }

  mutating func dial(
    _ addresses: [SocketAddress], with membership: inout MembershipMachine, at now: Instant, effects: inout Effects
  ) {
    for address in addresses where dials.count < Self.dialsMax && !dials.values.contains(address) {
      dials[membership.join([address], at: now, effects: &effects)] = address
    }
    if first == nil, !dials.isEmpty { first = (Set(dials.keys), now + JoinAddresses.firstDialTimeout) }
  }

  /// Returns false if the join was not a hint's.
  mutating func finish(_ id: JoinID) -> Bool {
    first?.dials.remove(id)
    return dials.removeValue(forKey: id) != nil
  }
}
