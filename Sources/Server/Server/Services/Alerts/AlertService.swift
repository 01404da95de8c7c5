import Base
import Diagnostics
import JSON
import Metrics
import Region
import State
import Wire
import Workload

/// Notifies the operator's receiver of problems (docs/guide/observe.md). `AlertMachine` decides what is sent and when.
///
/// The leader announces the region's problems, and then records that in a variable, which Nomad's servers replicate
/// too. So a leader that is lost between the two steps causes a duplicate notification, and never a missed one. The
/// lack of a leader cannot be recorded anywhere, so the server that announces it also announces its end.
struct AlertService: Service {
  private enum Topic {
    case region, outage
  }

  /// Tracks alerts about the region's jobs, nodes and servers. Nil unless this server leads.
  private var region: AlertMachine?
  /// Tracks the alert that there is no leader, on every server.
  private var outage: AlertMachine?
  /// Incremented at each loss of leadership, so that results of work begun before it are ignored.
  private var generation = 0
  private var checkDue = Instant.start
  private var isScanning = false
  /// The latest announcement has not been written to the variable yet.
  private var needsRecording = false

  func deadline(_ core: ServerCore) -> Instant? { core.configuration.alertReceiver == nil ? nil : checkDue }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    guard core.configuration.alertReceiver != nil else { return }
    var announced: [Alert] = []
    do {
      announced = try OwnTables.alerts.row(in: core.replica.state)?.alerts ?? []
    } catch {
      effects.log.log(
        .warn, "nomad.alerts", "cannot read the notification history, so current problems are announced again",
        ["error": RequestError(error).text])
    }
    if let current = region?.announced {
      // This server was leading already, so a snapshot was restored. That takes back nothing that the receiver knows.
      needsRecording = !current.isEmpty || !announced.isEmpty
    } else {
      region = AlertMachine(core.configuration.alerts.policy, announced: announced, at: core.now.instant)
    }
    core.keyringRequests.ensureRootKey(in: core.replica.state)
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    region = nil
    generation += 1
    needsRecording = false
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    checkDue = core.now.instant + core.configuration.alerts.policy.checkInterval
    checkForOutage(&core)
    record(&core, &effects)
    guard region != nil, !isScanning, let scan = HealthScan(core) else { return }
    isScanning = true
    core.offLoop("alerts", in: .bulk) {
      scan.diagnostics().map { Alert($0) }
    } then: { [generation] server, problems, _ in
      server.alerts.healthScanFinished(problems, generation: generation, &server.core)
    }
  }

  private mutating func healthScanFinished(_ problems: [Alert], generation: Int, _ core: inout ServerCore) {
    isScanning = false
    guard generation == self.generation, let notifications = region?.handleProblems(problems, at: core.now.instant)
    else {
      return
    }
    deliver(notifications, about: .region, &core)
  }

  private mutating func checkForOutage(_ core: inout ServerCore) {
    let now = core.now.instant
    var machine = outage ?? AlertMachine(core.configuration.alerts.policy, at: now)
    var problem: Alert?
    if core.region.raft.leader == nil {
      let cluster = core.region.cluster
      if !machine.announced.isEmpty || Self.isOutageAnnouncer(for: cluster, core) { problem = Alert(outageOf: cluster) }
    }
    let notifications = machine.handleProblems(problem.map { [$0] } ?? [], at: now)
    outage = machine
    deliver(notifications, about: .outage, &core)
  }

  /// Whether this server announces an outage: of the servers that have a receiver and reach each other, the first by
  /// name does. Gossip alone would take most of a minute to notice a dead server.
  private static func isOutageAnnouncer(for cluster: Overview.Cluster, _ core: ServerCore) -> Bool {
    let own = core.configuration.region.gossipName
    let reachable = cluster.servers.filter(\.isReachable).map(\.address)
    return !core.region.directory.localAlive.contains {
      $0.sendsAlerts && $0.gossipName < own && reachable.contains("\($0.address)")
    }
  }

  private func deliver(_ alerts: [Alert], about topic: Topic, _ core: inout ServerCore) {
    guard !alerts.isEmpty, let receiver = core.configuration.alertReceiver else { return }
    let own = core.configuration.region
    let message = AlertMessage(alerts, region: own.name, server: own.serverName)
    core.offLoop("alerts", in: .outside) {
      receiver.deliver(message)
    } then: { [generation] server, result, effects in
      var succeeded = false
      switch result {
      case .success:
        succeeded = true
        effects.log.log(.info, "nomad.alerts", "sent a notification", ["title": message.title])
      case .failure(let error):
        effects.log.log(
          .error, "nomad.alerts", "cannot send a notification; trying again",
          ["title": message.title, "error": error.text])
      }
      server.alerts.delivered(about: topic, succeeded: succeeded, generation: generation, &server.core, &effects)
    }
  }

  private mutating func delivered(
    about topic: Topic, succeeded: Bool, generation: Int, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    switch topic {
    case .outage: outage?.handleDelivery(succeeded: succeeded, at: core.now.instant)
    case .region:
      guard generation == self.generation else { return }
      region?.handleDelivery(succeeded: succeeded, at: core.now.instant)
      needsRecording = needsRecording || succeeded
      record(&core, &effects)
    }
  }

  /// Stores the announced alerts in the variable. Does nothing until the root key that `didBecomeLeader` has requested
  /// exists.
  private mutating func record(_ core: inout ServerCore, _ effects: inout Effects) {
    guard needsRecording, let announced = region?.announced, !core.replica.state.lacksRootKey else { return }
    needsRecording = false
    do {
      if announced.isEmpty { return try OwnTables.alerts.delete("", &core, &effects) }
      try OwnTables.alerts.write(AnnouncedAlerts(alerts: announced), &core, &effects)
    } catch {
      effects.log.log(
        .error, "nomad.alerts", "cannot save the notification history, so the next leader will repeat notifications",
        ["error": RequestError(error).text])
    }
  }

  func measure(_ core: ServerCore, into metrics: inout Metrics) {
    guard core.configuration.alertReceiver != nil else { return }
    metrics.gauge("nomad.alerts.failed_deliveries", max(region?.failures ?? 0, outage?.failures ?? 0))
  }
}

extension ServerMachine {
  /// A function that sends a test notification to this server's receiver, and blocks meanwhile; nil if there is no
  /// receiver.
  public var alertTest: (@Sendable () -> Result<String, RPCErrorMessage>)? {
    guard let receiver = core.configuration.alertReceiver else { return nil }
    let own = core.configuration.region
    let message = AlertMessage([.test(from: own.serverName)], region: own.name, server: own.serverName)
    let hasNomad = core.region.directory.localAlive.contains(where: \.isNomad)
    let caveat = hasNomad ? ", but no problem is announced while one of Nomad's servers leads" : ""
    return { receiver.deliver(message).map { $0 + caveat } }
  }
}
