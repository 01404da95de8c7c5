import API
import Base
import Diagnostics
import HTTP
import Wire

/// The overview for one token, computed once and shared by all its viewers.
final class OverviewFeed: DashboardSession {
  struct Key: Hashable {
    let region: String
    let token: String
  }

  private struct Viewer {
    let id: HTTPRequestID
    let isLive: Bool
    let isPretty: Bool
    /// Whether the viewer needs a full overview, because it is new or missed a change while paused.
    var needsFullOverview = true
    var isPaused = false
    var sentAt: Instant
  }

  let owner: SessionOwner
  let key: Key
  private(set) var isOver = false
  /// Always false: slow viewers do not pause the fetching of last log lines.
  let isPaused = false
  /// When the last viewer left; nil while the feed has viewers.
  private(set) var dormantSince: Instant?
  private var viewers: [Viewer] = []

  private var source: OverviewSource
  private var lines: LastLines
  private var usage: NodeUsages
  /// The latest overview from the servers, which stays cached while they are unreachable.
  private var latest: Overview?
  /// Whether `latest` has been updated since the feed was last dormant.
  private var isFresh = false
  /// When `latest` was last known to be current, in Unix milliseconds.
  private var currentAt: Int64?
  /// The deadline until which a one-shot request waits for log lines and node usage.
  private var detailsDue = Instant.start

  private var lastRendering: OverviewRendering?
  private var isRendering = false
  /// Whether the current rendering has the details that one-shot requests wait for.
  private var isComplete = false
  /// When to render and send the pending changes; nil if there are none.
  private var renderAt: Instant?

  private static let dormantLifetime = Interval.minutes(30)
  private static let detailsTimeout = Interval.milliseconds(500)

  init(_ owner: SessionOwner, _ key: Key) {
    self.owner = owner
    self.key = key
    var options = QueryOptions(region: key.region, allowStale: true)
    options.authToken = key.token
    source = OverviewSource(owner, options)
    lines = LastLines(owner, options)
    usage = NodeUsages(owner, options)
  }

  // MARK: Viewers

  func add(_ id: HTTPRequestID, _ context: APIContext, isLive: Bool, _ outbox: inout DashboardOutbox) {
    viewers.append(Viewer(id: id, isLive: isLive, isPretty: context.isPretty, sentAt: outbox.now.instant))
    // A response that arrived after the last viewer left is stale: the token may have expired since.
    if dormantSince != nil { stop(&outbox) }
    dormantSince = nil
  }

  func remove(_ viewer: HTTPRequestID, _ outbox: inout DashboardOutbox) { viewers.removeAll { $0.id == viewer } }

  func pause(_ viewer: HTTPRequestID, _ isPaused: Bool, _ outbox: inout DashboardOutbox) {
    if let position = viewers.firstIndex(where: { $0.id == viewer }) { viewers[position].isPaused = isPaused }
  }

  private func end(_ failure: APIFailure, _ outbox: inout DashboardOutbox) {
    for viewer in viewers { outbox.dismiss(viewer.id, .failure(failure)) }
    viewers = []
    stop(&outbox)
    isOver = true
  }

  private func stop(_ outbox: inout DashboardOutbox) {
    source.stop(&outbox)
    lines.stop(&outbox)
    usage.stop(&outbox)
    isFresh = false
  }

  // MARK: Input

  func restartQueries(_ outbox: inout DashboardOutbox) { source.interrupt(&outbox) }

  func answered(_ ticket: DashboardTicket, _ result: Result<[UInt8], APIFailure>, _ outbox: inout DashboardOutbox) {
    // Delay the rendering, so that the replies of many nodes are sent as one update.
    if usage.answered(ticket, result) { return scheduleRendering(by: outbox.now.instant + .milliseconds(100)) }
    if let failure = source.answered(ticket, result, &outbox) { fail(failure, &outbox) }
  }

  func received(_ ticket: DashboardTicket, _ update: StreamUpdate, _ outbox: inout DashboardOutbox) {
    if lines.received(ticket, update, &outbox) { scheduleRendering(by: outbox.now.instant) }
  }

  func finished(_ product: DashboardWork.Product, _ outbox: inout DashboardOutbox) {
    switch product {
    case .overview(let result):
      switch source.decoded(result, &outbox) {
      case .success(let overview)?: handleOverview(overview, &outbox)
      case .failure(let failure)?: fail(failure, &outbox)
      case nil: break
      }
    case .rendering(.success(let rendering)): publish(rendering, &outbox)
    case .rendering(.failure(let error)): end(APIFailure("cannot encode the overview: \(error)"), &outbox)
    case .tasks: break
    }
  }

  private func handleOverview(_ new: Overview, _ outbox: inout DashboardOutbox) {
    var overview = new
    if new.cluster.state == .ready {
      currentAt = outbox.now.wall.unixMilliseconds
    } else {
      // A server that has just started or is partitioned may have older state than the cached overview.
      if let latest, latest.index > new.index {
        overview = latest
        overview.set(new.cluster)
      }
      // `asOf` is when stale data was last current, or 0 for current data. Keep the time at which the outage began.
      overview.asOf = latest.flatMap { $0.asOf > 0 ? $0.asOf : nil } ?? (isFresh ? currentAt : nil) ?? new.asOf
      if overview.asOf == 0, new.cluster.state != .forming { overview.asOf = outbox.now.wall.unixMilliseconds }
    }
    adopt(overview, &outbox)
  }

  private func fail(_ failure: APIFailure, _ outbox: inout DashboardOutbox) {
    if failure.isDenial { return end(failure.asDenial, &outbox) }
    if failure.code == .noPathToRegion { return end(failure, &outbox) }
    var overview = latest ?? Overview()
    var cluster = overview.cluster
    cluster.state = .unreachable
    cluster.region = key.region
    cluster.leader = ""
    // The error text contains addresses, so only tokens that may see the servers get it.
    cluster.cause = overview.grants.showsServers || !outbox.settings.hasACLs ? failure.text : ""
    // A server is reachable, but its error says nothing about the other servers.
    if failure.code == .noLeader {
      cluster.state = .leaderless
      cluster.voters = 0
    }
    overview.set(cluster)
    if overview.asOf == 0 { overview.asOf = currentAt ?? 0 }
    adopt(overview, &outbox)
  }

  private func adopt(_ overview: Overview, _ outbox: inout DashboardOutbox) {
    if !isFresh { detailsDue = outbox.now.instant + Self.detailsTimeout }
    latest = overview
    isFresh = true
    scheduleRendering(by: outbox.now.instant)
  }

  private func scheduleRendering(by time: Instant) { renderAt = earliest(renderAt, time) }

  // MARK: Output

  func advance(_ outbox: inout DashboardOutbox) {
    guard !isOver else { return }
    if !viewers.isEmpty { serve(&outbox) }
    guard viewers.isEmpty, !isOver else { return }
    if dormantSince == nil { stop(&outbox) }
    let since = dormantSince ?? outbox.now.instant
    dormantSince = since
    isOver = latest == nil || outbox.isDue(since + Self.dormantLifetime)
  }

  private func serve(_ outbox: inout DashboardOutbox) {
    if let failure = source.advance(&outbox) { fail(failure, &outbox) }
    if let latest, isFresh {
      // Check the token's expiry locally too, because the servers may be unreachable.
      if latest.grants.expiresAt > 0, latest.grants.expiresAt < outbox.now.wall.unixMilliseconds {
        return end(APIFailure("ACL token expired", status: 403), &outbox)
      }
      // Nomad servers forward the caller's token to the node, so automatic node queries would expose it.
      if key.token.isEmpty || !(outbox.hasNomadServers || source.assumesNomad) {
        lines.advance(latest, &outbox)
        if usage.advance(latest, &outbox) { scheduleRendering(by: outbox.now.instant) }
      }
      render(latest, &outbox)
    }
    for position in viewers.indices where viewers[position].isLive {
      guard outbox.isDue(viewers[position].sentAt + DashboardOutbox.keepAlive) else { continue }
      if !viewers[position].isPaused { outbox.directives.append(.send(viewers[position].id, DashboardOutbox.alive)) }
      viewers[position].sentAt = outbox.now.instant
      outbox.scheduleWakeUp(at: outbox.now.instant + DashboardOutbox.keepAlive)
    }
  }

  /// Whether the log lines and the node usage have arrived, or the wait for them has timed out.
  private func hasDetails(_ outbox: inout DashboardOutbox) -> Bool {
    !(lines.isWaiting || usage.isWaiting) || outbox.isDue(detailsDue)
  }

  private func render(_ latest: Overview, _ outbox: inout DashboardOutbox) {
    guard !isRendering else { return }
    let hasDetails = hasDetails(&outbox)
    // Whether any viewer needs the full overview now, rather than only the changes.
    let withWhole = viewers.contains { $0.isLive ? $0.needsFullOverview && !$0.isPaused : hasDetails }
    guard withWhole || (viewers.contains(where: \.isLive) && renderAt.map { outbox.isDue($0) } == true) else { return }
    isRendering = true
    renderAt = nil
    isComplete = hasDetails
    let before = lastRendering?.overview
    let now = outbox.now.wall.unixMilliseconds
    let lines = lines.byDiagnostic
    let used = usage.byNode
    let withPretty = withWhole && viewers.contains(where: \.isPretty)
    outbox.work(for: owner) {
      var overview = latest
      overview.now = now
      for (position, diagnostic) in latest.diagnostics.enumerated() {
        lines[diagnostic.key]?.add(to: &overview.diagnostics[position])
      }
      for (position, node) in latest.nodes.enumerated() { overview.nodes[position].used = used[node.id] }
      return .rendering(
        Result { () throws(WireError) in
          try OverviewRendering(overview, after: before, withWhole: withWhole, withPretty: withPretty)
        })
    }
  }

  private func publish(_ rendering: OverviewRendering, _ outbox: inout DashboardOutbox) {
    isRendering = false
    lastRendering = rendering
    guard isFresh else { return }
    let replacement = viewers.contains { $0.isLive && $0.needsFullOverview } ? rendering.replacement : nil
    for position in viewers.indices where viewers[position].isLive {
      let viewer = viewers[position]
      guard let message = viewer.needsFullOverview ? replacement : rendering.change else { continue }
      // A slow viewer skips incremental changes, and gets a full overview once it has caught up.
      viewers[position].needsFullOverview = viewer.isPaused
      guard !viewer.isPaused else { continue }
      outbox.directives.append(.send(viewer.id, message))
      viewers[position].sentAt = outbox.now.instant
    }
    viewers.removeAll { viewer in
      guard !viewer.isLive, isComplete, let json = viewer.isPretty ? rendering.pretty : rendering.fullJSON else {
        return false
      }
      outbox.dismiss(viewer.id, .success(json))
      return true
    }
  }
}
