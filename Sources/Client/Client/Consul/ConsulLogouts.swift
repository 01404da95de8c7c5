import Base

/// Logs out of the Consul tokens that no allocation needs any more, one at a time. Does no I/O.
struct ConsulLogouts: Sendable {
  private var pending: [String] = []
  /// The token whose logout is under way.
  private var current: String?
  private var retryAt = Instant.start

  private static let retryInterval = Interval.seconds(5)
  /// If Consul accepts logins but fails logouts, only this many are remembered.
  static let pendingMax = 10_000

  /// Queues the tokens that have ended or disappeared since the former announcement.
  mutating func take(_ announcement: ConsulAnnouncement, after former: ConsulAnnouncement?) {
    let ended = announcement.endedTokens.subtracting(former?.endedTokens ?? [])
    pending += ended.union(former?.tokens ?? []).subtracting(announcement.tokens).sorted()
    pending.removeFirst(max(0, pending.count - Self.pendingMax))
  }

  /// The logout that is due, if any. Those of the tokens `inUse` wait.
  mutating func nextCall(inUse: some Sequence<String>, at now: Instant) -> ConsulTokenCall? {
    guard current == nil, !pending.isEmpty, now >= retryAt else { return nil }
    let inUse = Set(inUse)
    guard let index = pending.firstIndex(where: { !inUse.contains($0) }) else { return nil }
    current = pending.remove(at: index)
    return current.map { ConsulTokenCall(path: "logout", token: $0, body: .null) }
  }

  /// Returns Consul's error if the logout will be repeated.
  mutating func handle(_ reply: ConsulMachine.Reply, at now: Instant) -> String? {
    // With 401 Consul has no ACLs any more, and with 403 it does not have the token.
    guard let token = current.take(), case .failure(let status, let message) = reply, status != 401, status != 403
    else { return nil }
    pending.append(token)
    retryAt = now + Self.retryInterval
    return message
  }
}
