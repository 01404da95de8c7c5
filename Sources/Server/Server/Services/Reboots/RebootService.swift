import ACL
import Base
import Diagnostics
import Raft
import Region
import State
import Wire
import Workload

/// Carries out `nomad node reboot` on the leader. `RebootPlan` accepts a run and `RebootStep` decides its steps. All
/// that must outlast this leader is in the `RebootRun`, which is stored before it is acted on.
struct RebootService: Service {
  /// Nil unless a run is under way.
  private var stepDue: Instant?
  private var isStepDue = false
  private var progressAt = Instant.start
  private var steadySince: Instant?
  /// When the current host is told again to reboot.
  private var orderDue: Instant?
  private var hasOfferedLeadership = false
  private var refusal: String?

  private static let stepInterval = Interval.seconds(1)
  private static let orderInterval = Interval.seconds(5)

  func deadline(_ core: ServerCore) -> Instant? { core.region.isEstablished ? stepDue : nil }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    stepDue = core.now.instant + Self.stepInterval
    isStepDue = true
  }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    self = RebootService()
    if OwnTables.reboot.hasRows(in: core.replica.state) { restartWaits(core) }
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { self = RebootService() }

  private mutating func restartWaits(_ core: ServerCore) {
    self = RebootService()
    progressAt = core.now.instant
    stepDue = core.now.instant + Self.stepInterval
  }

  // MARK: Requests

  /// `Nomadd.RebootStatus`. The reply's `Run` is nil if there has been none.
  static func status(_ query: StateQuery) throws -> PreparedRead {
    let run = try OwnTables.reboot.row(in: query.state)
    return PreparedRead(nil, index: max(1, query.state.lastIndex)) { EncodedFields("Run", run) }
  }

  /// `Nomadd.Reboot`. It is answered when the run is stored.
  mutating func serve(
    _ request: borrowing AuthorizedRequest, _ planning: inout PlanningService, _ core: inout ServerCore,
    _ effects: inout Effects
  ) throws {
    if core.deferIfWritePending(request, until: [.reboot], &effects) { return }
    let wanted = try request.decoded(as: RebootRequest.self)
    let (caller, state, now) = (request.caller, core.replica.state, core.now.wall)
    let last = try OwnTables.reboot.row(in: state)
    if wanted.cancels {
      guard var run = last, run.isOpen, !wanted.isDryRun else { throw RequestError.invalid("no reboot is under way") }
      let host = run.turn.map { run.hosts[$0] }.flatMap { $0.phase == .rebooting && run.status == .running ? $0 : nil }
      run.end(as: .cancelled, "Cancelled." + (host.map { " \($0.name) may already be rebooting." } ?? ""), at: now)
      // A stopped run has given its node back already, and the operator may have closed it since.
      if last?.status == .running { try Self.setEligibility(for: run, &core, &effects) }
      return try Self.store(run, for: caller, &core, &effects)
    }
    guard !state.unsupportedTables.contains(.allocations) else { throw RequestError.unsupported }
    let id = "\(RecordID<RebootRun>(using: &effects.random))"
    let plan = try RebootPlan(wanted, after: last, RebootServers(core.region), state, newID: id, at: now)
    if wanted.isDryRun {
      let snapshot = PlannerSnapshot(state, planning.currentFleet(state))
      return core.offLoop("forecast", in: .replies) {
        RebootForecast(plan, snapshot)
      } then: { server, forecast, effects in
        server.core.respond(caller, &effects, with: forecast)
      }
    }
    guard !plan.run.hosts.isEmpty else { throw RequestError.invalid(plan.notes.joined(separator: " ")) }
    var run = plan.run
    if !plan.continues { run.author = core.author(request.from).name }
    try Self.store(run, for: caller, &core, &effects)
    if last?.status != .running { restartWaits(core) }
  }

  private static func store(_ run: RebootRun, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    var run = run
    run.updatedAt = core.now.wall
    try OwnTables.reboot.write(run, for: caller, &core, &effects)
    core.recordChange(to: [.reboot])
  }

  // MARK: Steps

  /// Takes a step if one is due, and returns whether it was.
  mutating func advance(
    _ nodes: inout NodeService, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) -> Bool {
    if !nodes.shuttingDown.isEmpty {
      Self.replaceInstances(on: exchange(&nodes.shuttingDown, with: []), &planning, &core, &effects)
      return true
    }
    guard isStepDue else { return false }
    isStepDue = false
    guard core.region.isEstablished, !core.hasPostponed, core.pending.first(of: [.reboot]) == nil else { return false }
    do { try step(&nodes, &planning, &core, &effects) } catch {
      effects.log.logRateLimited(
        .error, "nomad.reboot", "cannot continue the reboot", ["error": RequestError(error).text], at: core.now.instant)
    }
    return true
  }

  /// The agent of a host that shuts down stops its tasks, so their replacements need not wait for the silence.
  @inline(never)
  private static func replaceInstances(
    on nodes: Set<NodeID>, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard core.region.isEstablished else { return }
    let snapshot = PlannerSnapshot(core.replica.state, planning.currentFleet(core.replica.state))
    let instances = nodes.sorted().flatMap { Evacuation(of: $0, snapshot).replaceableAtShutdown }
    if !instances.isEmpty { Evacuation.migrate(instances, Trigger.nodeDrain, &core, &effects) }
  }

  private mutating func step(
    _ nodes: inout NodeService, _ planning: inout PlanningService, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    let (state, now) = (core.replica.state, core.now.instant)
    guard let stored = try OwnTables.reboot.row(in: state), stored.status == .running else { return stepDue = nil }
    let observed = RebootStep.Observed(
      waited: now - progressAt, steady: steadySince.map { now - $0 } ?? .zero, refusal: refusal,
      volumeActivities: core.volumeActivities)
    let snapshot = PlannerSnapshot(state, planning.currentFleet(state))
    let next = RebootStep(stored, snapshot, RebootServers(core.region), observed, at: core.now.wall)
    let run = next.run
    steadySince = next.isSteady ? steadySince ?? now : nil
    if run.hosts.map(\.phase) != stored.hosts.map(\.phase) || !next.migrations.isEmpty { restartWaits(core) }
    // The record comes before what it must remember, and the node is given back before the record that ends the run.
    if run.status != .running { try Self.setEligibility(for: run, &core, &effects) }
    if run != stored || !next.migrations.isEmpty { try Self.store(run, for: nil, &core, &effects) }
    if run.text != stored.text {
      effects.log.log(run.status == .stopped ? .error : .info, "nomad.reboot", run.status.rawValue, ["step": run.text])
    }
    guard run.status == .running else { return }
    try Self.setEligibility(for: run, &core, &effects)
    if !next.migrations.isEmpty {
      Evacuation.migrate(next.migrations, run.turn == nil ? Trigger.allocationStop : Trigger.nodeDrain, &core, &effects)
      core.recordChange(to: [.reboot])
    }
    guard let turn = run.turn, run.hosts[turn].phase == .rebooting, stored.hosts[turn].phase == .rebooting else {
      return
    }
    let id = try NodeID(run.hosts[turn].id)
    // The node is expected to be silent. If it counted as down, the instances that wait for it would be lost.
    let ttl = NodeService.baseTTL(nodes: state.nodeCount, core.configuration)
    nodes.livenessTracker.timers.arm(id, at: now + ttl + ttl + core.configuration.heartbeatGrace + Self.orderInterval)
    if next.mayOrder, now >= orderDue ?? now { order(run.hosts[turn], id, &core, &effects) }
  }

  private mutating func order(
    _ host: RebootRun.Host, _ id: NodeID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    orderDue = core.now.instant + Self.orderInterval
    if !hasOfferedLeadership, offerLeadership(leaving: host, &core, &effects) { return hasOfferedLeadership = true }
    let isSafe: @Sendable (ServerCore) -> Bool = { core in
      core.region.isEstablished
        && core.replica.state.node(id).map { RebootServers(core.region).obstacle(toOrdering: $0) == nil } == true
    }
    NodeCall.reboot.send(RebootOrder(ending: host.bootID), to: id, &core, &effects, isStillWanted: isSafe) {
      [progressAt] server, answer, _ in
      // A call that fails is repeated, because the shutdown itself may have cut it off.
      guard case .success(let reply) = answer, server.reboots.progressAt == progressAt else { return }
      server.reboots.orderDue = server.core.now.instant + .hours(48)
      if !reply.failure.isEmpty { server.reboots.refusal = String(reply.failure.prefix(500)) }
    }
  }

  /// Spares the cluster an election if the leader's own host is next. The new leader then gives the order.
  private func offerLeadership(leaving host: RebootRun.Host, _ core: inout ServerCore, _ effects: inout Effects) -> Bool
  {
    let servers = zip(RebootServers(core.region).all, core.region.serverHealth)
    guard servers.contains(where: { $0.0.isLeader && host.voters.contains($0.0.name) }),
      let heir = servers.first(where: { $0.0.isVoter && $0.0.isHealthy && !host.voters.contains($0.0.name) })?.1
    else { return false }
    do throws(RaftError) {
      try core.region.raft.transferLeadership(to: heir.server.id, at: core.now.instant, effects: &effects)
    } catch {
      effects.log.log(.warn, "nomad.reboot", "cannot hand the leadership over first", ["error": error.text])
    }
    return true
  }

  private static func setEligibility(for run: RebootRun, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let state = core.replica.state
    guard let (node, isEligible) = RebootStep.eligibility(for: run, in: state) else { return }
    var body: [UInt8] = []
    let change: PreparedChange
    if node.isDraining {
      // `drain_on_shutdown` has begun this drain.
      NodeDrainUpdate("\(node.id)", strategy: nil, marksEligible: true).pack(with: core.leaderWriteOptions, into: &body)
      change = try state.prepareDrain(body.bytes, at: core.now.wall)
    } else {
      NodeEligibilityUpdate("\(node.id)", eligibility: isEligible ? Node.eligible : Node.ineligible)
        .pack(with: core.leaderWriteOptions, into: &body)
      change = try state.prepareEligibility(body.bytes, at: core.now.wall)
    }
    guard let data = change.data else { return }
    core.proposeInternal(data, &effects)
    core.recordChange(to: [.reboot, .drain(node.id)])
  }

  // MARK: The overview

  /// Reports a run that has not ended. Its text names jobs of all namespaces, so only a management token sees that.
  static func diagnostics(in state: StateStore, rights: Rights) -> [Diagnostic] {
    guard rights.isManagement, let run = try? OwnTables.reboot.row(in: state), run.isOpen else { return [] }
    let host = run.turn.map { (id: run.hosts[$0].id, name: run.hosts[$0].name) }
    return [
      Diagnostic(
        rebootOf: host, target: run.target, text: run.text, isStopped: run.status == .stopped, since: run.updatedAt)
    ]
  }
}
