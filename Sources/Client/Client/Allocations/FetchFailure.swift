import Base

/// Failures to fetch the node's work since the last success.
///
/// The scheduler gives work to every node that is `ready`. One that can send heartbeats but cannot fetch its
/// allocations says `initializing` instead, which moves nothing that runs.
struct FetchFailure: Sendable {
  private var since: Instant?
  /// Heartbeats have been answered meanwhile, so this is no outage of the servers.
  private(set) var isLasting = false

  /// Counts one more.
  mutating func prolong(
    by answer: Answer, from server: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects
  ) {
    if answer.errorCode?.isLeaderless == true { return }
    guard let since else {
      since = core.now
      return
    }
    // The next heartbeat tries another server.
    core.servers.moveToEnd(server)
    guard !isLasting, core.now - since >= ClientTiming.fetchPatience, core.status.lastHeartbeat ?? .start > since
    else { return }
    isLasting = true
    effects.log.log(
      .error, ClientCore.logModule, "cannot fetch this node's allocations; it takes no new work until it can",
      [
        "error": "\(server): \(answer.errorText)",
        "remedy": "see the log of that server, and of any proxy on the way; running tasks are not affected",
      ])
  }

  /// Fetching cannot be blamed while heartbeats fail too.
  mutating func excuse() { if !isLasting { since = nil } }
}
