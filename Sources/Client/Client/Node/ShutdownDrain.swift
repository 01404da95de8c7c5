import Base
import RPC
import Wire
import Workload

/// `drain_on_shutdown`: how a client drains its own node before its agent exits.
public struct ShutdownDrain: Hashable, Sendable {
  /// After this time the servers stop whatever is left.
  public var deadline: Interval
  /// Stop everything at once, without waiting for replacements.
  public var isForced: Bool
  /// Whether the allocations of system jobs are left running.
  public var ignoresSystemJobs: Bool

  public init(deadline: Interval, isForced: Bool, ignoresSystemJobs: Bool) {
    self.deadline = deadline
    self.isForced = isForced
    self.ignoresSystemJobs = ignoresSystemJobs
  }

  /// The longest that the drain can take after a server has accepted it.
  func timeMax(_ rules: AllocationRules) -> Interval { deadline + rules.killTimeoutMax + ClientTiming.callTimeout }
}

/// The progress of the client's last step before its agent exits: draining the node, or stopping its tasks because the
/// host is shutting down.
struct DrainProgress: Sendable {
  enum Step {
    case inProgress
    /// The drain has ended. `failure` is set if tasks may still be running.
    case finished(failure: String?)
  }

  /// What a host that shuts down has yet to hand over to others.
  struct Duties {
    var holdsAddress: Bool
    var sharesMirror: Bool
  }

  private enum Stage: Hashable {
    /// No server has accepted the drain yet.
    case requesting
    case draining
    /// The servers have told every allocation to stop.
    case stopping
    /// The host is shutting down. Its tasks go on until the floating address has left, or until the given time.
    case servingVisitors(Instant)
    /// The client stops the tasks by itself. Until the given time, it also waits for their services to be deregistered.
    case shuttingDown(Instant)
    /// The tasks have ended. Until the given time, the leader may hand the mirrors over.
    case handingOver(Instant)
  }

  private var settings = ShutdownDrain(deadline: .zero, isForced: true, ignoresSystemJobs: false)
  /// For a shutdown of the host: how long the tasks may take.
  private(set) var shutdownTimeMax: Interval?
  private var stage = Stage.requesting
  private(set) var call: CallID?
  /// Nil while a call is in flight.
  private var nextAt: Instant?
  /// When the client stops waiting.
  private var endsAt: Instant
  private var lastError = "no server can be reached"

  /// The timeout for requesting the drain. A host that shuts down together with its servers must not wait for them.
  static let requestTime = Interval.seconds(15)
  private static let pollInterval = Interval.milliseconds(250)
  /// The limits for servers that are gone, or that find no other host.
  private static let addressTime: Interval = .seconds(10)
  private static let mirrorTime: Interval = .seconds(15)

  /// Nil if no drain is configured, if the client has stopped, or if the servers reject this agent as a duplicate.
  init?(draining core: ClientCore, at now: Instant, _ effects: inout Effects) {
    guard let settings = core.configuration.shutdownDrain, !core.isStopped, core.status.refusal.isEmpty else {
      return nil
    }
    effects.log.log(
      .info, ClientCore.logModule, "draining this node before shutting down; a second signal exits at once",
      ["deadline": "\(settings.deadline.seconds)s"])
    self.settings = settings
    nextAt = now
    endsAt = now + Self.requestTime
  }

  /// Has the host hand its duties over and stop its tasks. Nil if it has neither.
  init?(stoppingTasksOf core: inout ClientCore, _ duties: Duties, at now: Instant) {
    let longest = core.allocations.shutdownTimeMax
    guard !core.isStopped, longest != nil || duties.sharesMirror else { return nil }
    // Drivers clean up after a task before they report its exit.
    let time = (longest ?? .zero) + .seconds(15) + (duties.holdsAddress ? Self.addressTime : .zero)
    shutdownTimeMax = time + Self.mirrorTime
    stage = .servingVisitors(now + Self.addressTime)
    nextAt = now
    endsAt = now + time
    if !duties.holdsAddress { stopTasks(&core, at: now) }
  }

  /// Makes the allocations stop their tasks at their next step.
  private mutating func stopTasks(_ core: inout ClientCore, at now: Instant) {
    core.allocations.isHostShuttingDown = true
    core.allocations.advancesAt = now
    stage = .shuttingDown(now + AllocationServices.deregistrationTimeout)
  }

  var deadline: Instant { min(nextAt ?? endsAt, endsAt) }

  /// Takes the next step of the drain. `isReporting` is true while an allocation update is in flight to the servers.
  mutating func advance(isReporting: Bool, _ duties: Duties, _ core: inout ClientCore, _ effects: inout Effects) -> Step
  {
    if case .servingVisitors(let limit) = stage {
      nextAt = core.now + Self.pollInterval
      if !duties.holdsAddress || core.now >= limit { stopTasks(&core, at: core.now) }
      return .inProgress
    }
    if case .shuttingDown(let deregisteredBy) = stage {
      nextAt = core.now + Self.pollInterval
      // CSI plugins, and groups that others need, wait for the tasks of other allocations.
      core.allocations.advancesAt = core.now
      if core.allocations.machines.values.contains(where: { $0.tasks.contains(where: \.isActiveInDriver) }) {
        return core.now < endsAt
          ? .inProgress : .finished(failure: "some tasks have not exited after their kill_timeout")
      }
      guard core.allocations.inCatalog.isEmpty || core.now >= deregisteredBy else { return .inProgress }
      endsAt = core.now + Self.mirrorTime
      stage = .handingOver(endsAt)
    }
    if case .handingOver(let limit) = stage {
      nextAt = core.now + Self.pollInterval
      return duties.sharesMirror && core.now < limit ? .inProgress : .finished(failure: nil)
    }
    guard core.now < endsAt else {
      return .finished(
        failure: stage == .requesting
          ? "the node was not drained (\(lastError)); its tasks keep running"
          : "the drain did not end within its deadline; tasks may still be running, or disks migrating")
    }
    nextAt = core.now + Self.pollInterval
    if stage == .stopping {
      let table = core.allocations
      let isBusy = table.machines.values.contains {
        !$0.hasEnded && ($0.mustStop || !settings.ignoresSystemJobs || $0.job.specification.type != .system)
      }
      if table.isServingDisk(at: core.clock) { return .inProgress }
      return isBusy || isReporting || !table.unreported.isEmpty || !table.missing.ids.isEmpty
        ? .inProgress : .finished(failure: nil)
    }
    guard let server = core.servers.first else { return .inProgress }
    let (method, body): (RPCMethod, _) =
      stage == .requesting ? (.nodeUpdateDrain, request(core)) : (.nodeGetNode, nodeQuery(core))
    nextAt = nil
    call = core.call(method.name, to: server, for: .drain, within: ClientTiming.callTimeout, &effects) { $0 += body }
    return .inProgress
  }

  mutating func finish(_ answer: Answer, _ core: ClientCore, _ effects: inout Effects) -> Step {
    call = nil
    nextAt = core.now + Self.pollInterval
    do throws(WireError) {
      switch (answer, stage) {
      case (.reply, .requesting):
        stage = .draining
        endsAt = core.now + settings.timeMax(core.configuration.rules)
      case (.reply(let bytes), _):
        let node = try bytes.bytes.field(.node, or: DrainedNode?.none)
        guard node?.strategy == nil else { break }
        guard let node, node.lastStatus != "canceled" else {
          return .finished(failure: "the drain was canceled; tasks may still be running")
        }
        stage = .stopping
      default: lastError = answer.errorText
      }
    } catch {
      effects.log.logRateLimited(
        .warn, ClientCore.logModule, "cannot decode the node", ["error": "\(error)"], at: core.now)
      // Without the node's record, the states of the local tasks decide when the drain is over.
      stage = .stopping
    }
    return .inProgress
  }

  private func request(_ core: ClientCore) -> [UInt8] {
    // In Nomad's API, a negative deadline forces the drain.
    let strategy = DrainStrategy(
      deadline: settings.isForced ? .seconds(-1) : settings.deadline, ignoresSystemJobs: settings.ignoresSystemJobs)
    var update = NodeDrainUpdate(core.persisted.nodeID, strategy: strategy)
    var bytes = [UInt8]()
    update.meta = ["message": "shutting down"]
    update.pack(with: core.writeRequest, into: &bytes)
    return bytes
  }

  private func nodeQuery(_ core: ClientCore) -> [UInt8] {
    var bytes: [UInt8] = []
    NodeRequest(core.persisted.nodeID).pack(with: core.queryOptions(), into: &bytes)
    return bytes
  }
}

/// The drain fields of a node.
private struct DrainedNode: Record {
  var strategy: Untyped?
  var lastStatus = ""

  mutating func declare(_ field: inout Fields) {
    field("DrainStrategy", &strategy)
    field.group("LastDrain") { $0("Status", &lastStatus) }
  }
}
