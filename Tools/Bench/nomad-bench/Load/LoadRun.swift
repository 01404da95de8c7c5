import APIClient
import Base
import Glibc
import HTTP
import MessagePack
import Reactor

/// Plays the stages of a load test: grows the fleet, starts its services, and measures.
final class LoadRun {
  /// Clients take turns to send one more heartbeat this often, which is the precision of a gap.
  private static let probePeriod = Interval.milliseconds(50)

  private(set) var report = LoadReport()
  private let fleet: SimulatedFleet
  private let users: SimulatedUsers
  private let progress: ProgressLine
  private var loop: BenchLoop { fleet.loop }
  private var plan: LoadPlan { fleet.plan }

  init(_ fleet: SimulatedFleet, progress: ProgressLine) {
    self.fleet = fleet
    self.progress = progress
    users = SimulatedUsers(beside: fleet)
    let cluster = fleet.cluster
    report.run = fleet.scope.name
    report.label = Set(cluster.servers.map(\.program)).sorted().joined(separator: " and ")
    report.cluster =
      "\(quantity(cluster.servers.count, "server")) at \(cluster.url), "
      + "\(cluster.handshake == nil ? "no" : "mutual") TLS, \(cluster.hasACLs ? "ACLs" : "no ACLs")"
    report.startedAt = CalendarTime(clamping: Loop.wallNow().unixSeconds).text + "Z"
    report.limitMillis = plan.limit.milliseconds
    report.isRamp = plan.isRamp
  }

  /// Ends after the first stage that misses a limit. Throws if nothing could be measured.
  func play() throws {
    progress.say("Testing \(report.label): \(report.cluster)")
    progress.say("The namespace and node pool are \(report.run). Ctrl-C stops the test and removes them.")
    let record = fleet.scope.record(region: fleet.cluster.region, host: CleanCommand.host, pid: getpid())
    try fleet.api.ask(.init("/v1/namespace/\(report.run)", posting: record))
    try fleet.api.ask(.init("/v1/node/pool/\(report.run)", posting: record))
    for size in plan.sizes where !loop.isInterrupted && report.stages.allSatisfy(\.hasPassed) {
      var stage = StageReport()
      stage.clients = size
      do {
        try prepare(&stage)
        try measure(&stage)
      } catch {
        if report.stages.isEmpty, stage.rows.isEmpty { throw error }
        if !loop.isInterrupted { stage.problems.append("\(error)") }
      }
      if let defect = fleet.defect { throw defect }
      // A ramp keeps only the stages that it has finished.
      if loop.isInterrupted, !report.stages.isEmpty { break }
      report.stages.append(stage)
      if plan.isRamp { progress.say("  \(quantity(size, "client")): \(stage.problems.first ?? stage.slowest)") }
    }
    if report.stages.isEmpty { throw BenchFailure.stopped }
    report.conclude(wasInterrupted: loop.isInterrupted)
  }

  private func prepare(_ stage: inout StageReport) throws {
    let size = stage.clients
    let services = plan.services(at: size)
    let start = loop.now
    fleet.catalog = nil
    let joining = size - fleet.clients.count
    progress.show { [fleet] in "registering clients: \(fleet.clients.count) of \(size)" }
    try fleet.grow(to: size)
    stage.joinsPerSecond = Double(joining) / (loop.now - start).seconds
    stage.connections = fleet.servers.reduce(0) { $0 + $1.connectionCount }
    noteLimitations(of: stage)
    progress.show { [users] in "starting services: \(users.serviceCount) of \(services)" }
    try users.grow(to: services)
    stage.allocations = services * RunScope.serviceSize
    stage.userRate = plan.rate(at: size)
    // The reports that the last services are healthy belong to the preparation.
    loop.wait(atMost: .milliseconds(1500)) { false }
    loop.wait(atMost: .seconds(5)) { fleet.openCount == 0 }
    try followCatalog()
  }

  private func followCatalog() throws {
    guard fleet.cluster.servers.allSatisfy({ $0.program == "nomadd" }) else {
      return note("The clients registered services, but did not follow the catalog, because Nomad's do not.")
    }
    let followers = Array(fleet.clients.prefix(plan.followersMax))
    if followers.count < fleet.clients.count {
      note("The catalog was followed by \(quantity(followers.count, "client")). On a private network, all follow it.")
    }
    guard !followers.isEmpty else { return }
    progress.show { "reading the catalog" }
    fleet.catalog = try FleetCatalog(followedBy: followers, of: fleet)
    if fleet.catalog?.isTruncated == true {
      throw BenchFailure("the instances exceed a namespace's share of the clients' catalog; lower -allocations")
    }
  }

  private func measure(_ stage: inout StageReport) throws {
    let meters = fleet.api.endpoints.map { UsageMeter($0, on: loop) }
    func readMeters() {
      for meter in meters { meter.read() }
      loop.wait(atMost: .seconds(5)) { !meters.contains(where: \.isReading) }
    }
    readMeters()
    if loop.isInterrupted { throw BenchFailure.stopped }
    let log = StageLog(from: loop.now, for: plan.duration)
    let spent = clock()
    fleet.log = log
    schedule(log, meters)
    showProgress(of: log)
    loop.wait(atMost: plan.duration) { false }
    log.end = min(log.end, loop.now)
    stage.toolCores = Double(clock() - spent) / 1e6 / (loop.now - log.start).seconds
    readMeters()
    if log.openCount > 0 { progress.show { "waiting for \(quantity(log.openCount, "answer"))" } }
    loop.wait(atMost: BenchLoop.patience) { log.openCount == 0 }
    fleet.log = nil
    log.summarize(into: &stage, at: loop.now, wasCutShort: loop.isInterrupted)
    stage.servers = meters.compactMap(\.usage).sorted { $0.name < $1.name }
    defer {
      stage.nodesDown = fleet.downNodes.count
      stage.judge(by: plan)
    }
    let down = try fleet.api.ask(fleet.scope.nodes(#"and Status != "ready""#)).array ?? []
    fleet.downNodes.formUnion(down.map { $0.text("ID") })
    if stage.servers.isEmpty {
      note("The servers' usage is unknown: it needs telemetry { prometheus_metrics = true }.")
    }
  }

  private func schedule(_ log: StageLog, _ meters: [UsageMeter]) {
    func every(_ period: Interval, after delay: Interval = .zero, _ action: @escaping (Instant) -> Void) {
      loop.every(period, from: log.start + delay) { [fleet] due in
        guard due < log.end, fleet.log === log else { return false }
        action(due)
        return true
      }
    }
    let actions = [LoadOperation.read: users.read, .dispatch: users.dispatch, .deploy: users.deploy]
    for (operation, action) in actions {
      let rate = plan.rate(of: operation, at: fleet.clients.count)
      if rate > 0 { every(.seconds(fraction: 1 / rate), after: loop.random.interval(.zero, Self.probePeriod), action) }
    }
    every(.seconds(15), after: .seconds(5)) { _ in for meter in meters { meter.read() } }
    // The probes go on while the last answers are awaited, since an outage may reach into that time.
    loop.every(Self.probePeriod, from: log.start) { [self] due in
      log.lag.add(loop.now - due)
      fleet.clients[loop.random.below(fleet.clients.count)].beat(due: due)
      return fleet.log === log
    }
  }

  private func showProgress(of log: StageLog) {
    var shownAt = log.start
    progress.show { [self] in
      let times = exchange(&log.recent, with: LatencyHistogram())
      let elapsed = loop.now - exchange(&shownAt, with: loop.now)
      let rate = decimal(Double(times.count) / max(0.001, elapsed.seconds), places: 0)
      return "measuring \(quantity(fleet.clients.count, "client")): "
        + "\(Int((loop.now - log.start).seconds)) of \(Int(plan.duration.seconds)) s"
        + (times.count == 0 ? "" : ", \(rate)/s, p99 \(timeText(times.quantile(0.99).milliseconds))")
        + (log.failedCount == 0 ? "" : ", \(log.failedCount) failed")
        + (log.outages.isEmpty ? "" : ", " + quantity(log.outages.count, "outage"))
    }
  }

  private func noteLimitations(of stage: StageReport) {
    for server in fleet.servers {
      if let loss = server.loss {
        note("\(server.target.name) got no clients: \(loss).")
      } else if !fleet.cluster.apis.contains(where: { $0.server == server.target.name }) {
        note("Users did not ask \(server.target.name) directly, because its HTTP port was not found.")
      }
      guard stage.connections < stage.clients, server.connectionCount == server.connectionsMax else { continue }
      let remedy =
        server.connectionsMax < FleetServer.connectionsAllowed(by: server.target)
        ? "raise this host's limit of open files (ulimit -n)"
        : "set limits { rpc_max_conns_per_client = 0 } on the servers"
      note("Clients share connections, so the servers need less memory than for real ones. To avoid that, \(remedy).")
    }
    let own = HostSystem.interfaces().map(\.address)
    if fleet.cluster.servers.contains(where: { $0.address.host.isLoopback || own.contains($0.address.host) }) {
      note("The tool shares its host, which has \(quantity(HostSystem.processorCount, "core")), with a server.")
    }
  }

  private func note(_ text: String) { if !report.notes.contains(text) { report.notes.append(text) } }
}
