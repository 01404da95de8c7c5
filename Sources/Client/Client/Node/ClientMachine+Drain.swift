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
  public var ignoresSystemJobs: Bool

  public init(deadline: Interval, isForced: Bool, ignoresSystemJobs: Bool) {
    (self.deadline, self.isForced, self.ignoresSystemJobs) = (deadline, isForced, ignoresSystemJobs)
  }
}

/// A drain that the client has begun.
struct DrainProgress: Sendable {
  enum Stage {
    /// No server has accepted it yet.
    case requesting
    case draining
    /// The servers have told every allocation to stop.
    case stopping
  }

  let settings: ShutdownDrain
  var stage = Stage.requesting
  var call: CallID?
  /// Nil while a call is in flight.
  var nextAt: Instant?
  /// When the client stops waiting.
  var endsAt: Instant
  var lastError = "no server can be reached"

  /// A machine that shuts down together with its servers must not wait for them.
  static let requestTime = Interval.seconds(15)
  static let spacing = Interval.milliseconds(250)

  var deadline: Instant { min(nextAt ?? endsAt, endsAt) }
}

extension ClientMachine {
  /// The longest time that `beginDrain` can take; nil if the node is not drained at shutdown.
  public var drainTimeMax: Interval? {
    configuration.shutdownDrain.map { DrainProgress.requestTime + $0.deadline + stoppingTimeMax }
  }

  private var stoppingTimeMax: Interval { configuration.rules.killTimeoutMax + ClientTiming.callTimeout }

  public var isDraining: Bool { drain != nil }

  /// Drains the node if that is configured; then `.drained` follows. Returns false otherwise.
  public mutating func beginDrain(at now: Instant, effects: inout Effects) -> Bool {
    guard let settings = configuration.shutdownDrain, drain == nil, !isStopped else { return false }
    effects.log.log(
      .info, Self.logModule, "draining this node before shutting down; a second signal exits at once",
      ["deadline": "\(settings.deadline.seconds)s"])
    drain = DrainProgress(settings: settings, nextAt: now, endsAt: now + DrainProgress.requestTime)
    return true
  }

  mutating func advanceDrain(at now: Instant, effects: inout Effects) {
    guard var progress = drain else { return }
    guard now < progress.endsAt else {
      let failure =
        progress.stage == .requesting
        ? "the node was not drained (\(progress.lastError)); its tasks keep running"
        : "the drain did not end within its deadline; tasks may still be running"
      return endDrain(failure: failure, at: now, effects: &effects)
    }
    progress.nextAt = now + DrainProgress.spacing
    if progress.stage == .stopping {
      let isBusy = allocationTable.machines.values.contains {
        !$0.hasEnded && ($0.mustStop || !progress.settings.ignoresSystemJobs || $0.job.specification.type != .system)
      }
      guard isBusy || reports.call != nil || !allocationTable.unreported.isEmpty || !allocationTable.missing.ids.isEmpty
      else {
        return endDrain(failure: nil, at: now, effects: &effects)
      }
    } else if let address = servers.first {
      let body = progress.stage == .requesting ? request(for: progress.settings) : nodeQuery
      progress.nextAt = nil
      progress.call = rpc.call(
        progress.stage == .requesting ? .nodeUpdateDrain : .nodeGetNode, to: address,
        deadline: now + ClientTiming.callTimeout, at: now, effects: &effects
      ) { $0 += body }
    }
    drain = progress
  }

  mutating func finishDrainCall(_ answer: Answer, at now: Instant, effects: inout Effects) {
    guard var progress = drain else { return }
    (progress.call, progress.nextAt) = (nil, now + DrainProgress.spacing)
    do throws(WireError) {
      switch (answer, progress.stage) {
      case (.reply, .requesting):
        (progress.stage, progress.endsAt) = (.draining, now + progress.settings.deadline + stoppingTimeMax)
      case (.reply(let bytes), _):
        let node = try DriverValue(member: "Node", of: bytes.bytes)
        guard node["DrainStrategy"] == .null else { break }
        guard node["LastDrain"]["Status"].string != "canceled", node != .null else {
          drain = progress
          return endDrain(failure: "the drain was canceled; tasks may still be running", at: now, effects: &effects)
        }
        progress.stage = .stopping
      default: progress.lastError = answer.errorText
      }
    } catch {
      effects.log.logSparingly(.warn, Self.logModule, "cannot decode the node", ["error": "\(error)"], at: now)
      // The tasks themselves show when the drain is over.
      progress.stage = .stopping
    }
    drain = progress
  }

  mutating func endDrain(failure: String?, at now: Instant, effects: inout Effects) {
    guard let progress = drain else { return }
    if let call = progress.call { rpc.cancel(call, at: now, effects: &effects) }
    drain = nil
    emit(.drained(failure: failure))
  }

  private func request(for settings: ShutdownDrain) -> [UInt8] {
    var write = WriteRequest(region: configuration.region)
    write.authToken = token
    var bytes: [UInt8] = []
    bytes.packMapHeader(write.fieldCount + 3)
    bytes.pack("NodeID")
    bytes.pack(persisted.nodeID)
    bytes.pack("DrainStrategy")
    bytes.packMapHeader(2)
    bytes.pack("Deadline")
    bytes.pack(settings.isForced ? Interval.seconds(-1) : settings.deadline)
    bytes.pack("IgnoreSystemJobs")
    bytes.pack(settings.ignoresSystemJobs)
    bytes.pack("Meta")
    bytes.pack(meta: ["message": .text("shutting down")])
    write.encodeFields(into: &bytes)
    return bytes
  }

  private var nodeQuery: [UInt8] {
    var query = QueryOptions(region: configuration.region)
    query.authToken = token
    var bytes: [UInt8] = []
    bytes.packMapHeader(query.fieldCount + 1)
    bytes.pack("NodeID")
    bytes.pack(persisted.nodeID)
    query.encodeFields(into: &bytes)
    return bytes
  }
}
