import Base

/// Failures to fetch the node's work that have lasted since the last success.
struct FetchFailure: Sendable {
  var since: Instant
  /// Heartbeats have been answered meanwhile, so this is no outage of the servers.
  var isLasting = false
}

/// The scheduler gives work to every node that is `ready`. One that can send heartbeats but cannot fetch its
/// allocations says `initializing` instead, which moves nothing that runs.
extension ClientMachine {
  var nodeStatus: String {
    let cannotFetch = poll.failure?.isLasting == true || pull.failure?.isLasting == true
    return cannotFetch && !configuration.forgetsDetours ? "initializing" : "ready"
  }

  /// Returns what `failure` becomes after one more.
  mutating func prolong(
    _ failure: FetchFailure?, by answer: Answer, from address: SocketAddress?, at now: Instant, effects: inout Effects
  ) -> FetchFailure? {
    if ServerFailure.isLeaderless(answer.errorText) { return failure }
    guard var failure else { return FetchFailure(since: now) }
    // The next heartbeat tries another server.
    if let address { servers.moveToEnd(address) }
    guard !failure.isLasting, now - failure.since >= ClientTiming.fetchPatience,
      status.lastHeartbeat ?? .start > failure.since
    else { return failure }
    failure.isLasting = true
    effects.log.log(
      .error, Self.logModule, "cannot fetch this node's allocations; it takes no new work until it can",
      [
        "error": "\(address?.description ?? "server"): \(answer.errorText)",
        "remedy": "see the log of that server, and of any proxy on the way; running tasks are not affected",
      ])
    return failure
  }

  /// Brings the next heartbeat forward if it has a new status to report.
  mutating func announceStatus(at now: Instant) {
    if nodeStatus != announcedStatus, nextRound != nil, servers.first != nil { nextRound = now }
  }
}
