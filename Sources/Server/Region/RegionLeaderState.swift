import Base
import Raft
import Wire

/// What a leader keeps about the servers of its region, for as long as it leads.
struct RegionLeaderState: Sendable {
  /// The periodic reconciliation is only a fallback, since every membership change triggers one at once.
  static let reconcileInterval = Interval.seconds(60)
  /// The retry delay while another configuration change is in progress.
  static let retryInterval = Interval.milliseconds(50)
  static let healthInterval = Interval.seconds(2)
  static let yieldDelayMin = Interval.milliseconds(500)
  /// Nothing can be written while leadership is being transferred, so a server that cannot take it is tried less and
  /// less often.
  static let yieldDelayMax = Interval.minutes(1)

  /// When this server became the leader.
  let since: Instant
  var reconcileAt: Instant
  var healthAt: Instant
  /// When a low-priority leader, such as a witness, next tries to transfer leadership.
  var yieldAt: Instant?
  private var yieldDelay = Self.yieldDelayMin
  /// Whether this server has logged that it leads only because no higher-priority server can.
  var isFallbackLeader = false
  /// Whether most clients have fallen silent together.
  var areClientsSilent: Bool = false
  /// When each server, by Raft ID, became healthy.
  var healthySince: [String: Instant] = [:]
  /// The last log index at the previous health check. Later entries may still be in flight, so they do not count as
  /// lag.
  var healthIndex = LogIndex.none
  /// The configuration change that is being confirmed.
  var verification: MembershipVerification?
  /// The steps that are not tried again before these times.
  private var refusals: [ConfigurationPlan.Step: Instant] = [:]

  init(at now: Instant) {
    since = now
    reconcileAt = now
    healthAt = now
  }

  var deadline: Instant? { earliest(min(reconcileAt, healthAt), yieldAt) }

  func refusedSteps(at now: Instant) -> Set<ConfigurationPlan.Step> {
    Set(refusals.filter { now < $0.value }.keys)
  }

  mutating func refuse(_ step: ConfigurationPlan.Step, for time: Interval, at now: Instant) {
    refusals = refusals.filter { now < $0.value }
    if refusals.count < MembershipVerification.refusalsMax { refusals[step] = now + time }
  }

  mutating func scheduleYield(at now: Instant) { yieldAt = now + yieldDelay }

  mutating func transferFailed(at now: Instant) {
    guard yieldAt != nil else { return }
    yieldDelay = min(yieldDelay * 2, Self.yieldDelayMax)
    scheduleYield(at: now)
  }
}

extension RegionMachine {
  /// This server leads, and has applied everything that earlier leaders committed.
  public mutating func leadershipEstablished() {
    leaderState = RegionLeaderState(at: now.instant)
    updateLeaderPriority()
  }

  /// Whether this server is the leader and has applied its barrier: from `leadershipEstablished` until it steps down.
  public var isEstablished: Bool { leaderState != nil }

  /// Does what is due, if this server leads.
  mutating func runLeaderTasks(_ effects: inout Effects) {
    guard raft.role == .leader, let leaderState else { return }
    let instant = now.instant
    if leaderState.healthAt <= instant {
      self.leaderState?.healthAt = instant + RegionLeaderState.healthInterval
      raft.probeIdleDisk(at: instant, effects: &effects)
      checkHealth(&effects)
    }
    if leaderState.yieldAt.isDue(at: instant) {
      self.leaderState?.scheduleYield(at: instant)
      yieldLeadership(&effects)
    }
    if leaderState.reconcileAt <= instant {
      self.leaderState?.reconcileAt = instant + RegionLeaderState.reconcileInterval
      reconcile(&effects)
    }
  }

  /// Handles the Raft events that affect membership and leadership. The owner handles entries and snapshots.
  public mutating func observe(_ event: RaftEvent, _ effects: inout Effects) {
    switch event {
    case .committed, .proposalsFailed, .snapshotWanted, .snapshotReceived, .restoreSnapshot: return
    case .leadershipGained(let term, _):
      effects.log.log(.info, "nomad", "cluster leadership acquired", ["term": "\(term)"])
    case .leadershipLost:
      effects.log.log(.info, "nomad", "cluster leadership lost")
      leaderState = nil
      departed = [:]
      announce(&effects)
    case .leaderChanged(let leader):
      if let leader {
        if leader.address != lastLeader { previousLeader = lastLeader }
        lastLeader = leader.address
        effects.log.log(.info, "nomad.raft", "leader known", ["address": leader.address])
      } else {
        joins.loop.retrySoon(at: now.instant)
      }
      updateLeaderPriority()
      continueLeaving(&effects)
    case .configurationChanged:
      checkIdentities(&effects)
      updateLeaderPriority()
      leaderState?.reconcileAt = now.instant
      updateBootstrapView(&effects)
      continueLeaving(&effects)
      reportConfiguration()
    case .transferFailed:
      leaderState?.transferFailed(at: now.instant)
      leaving.transferFailed(at: now.instant)
    case .storageFailed(let text):
      effects.log.log(.error, "nomad.raft", "storage failed, shutting down", ["error": text])
      events.append(.fatal(storageFailure(text)))
    }
    status.isStale = true
  }

  private func storageFailure(_ text: String) -> String {
    guard raft.hasLogConflict else { return "cannot write the Raft store: \(text)" }
    return "\(text): this server and its leader have conflicting logs. Compare the servers first: 'nomad operator "
      + "raft list-peers' and 'nomad node status' on each, and save a snapshot of those that are right. Only when the "
      + "others agree without this one, set its data directory aside and let it join again"
  }

  /// Updates the region's copy of the replicated settings that decide which servers vote and lead.
  public mutating func applySettings(_ facts: ReplicatedRegionSettings, _ effects: inout Effects) {
    guard facts != self.replicatedSettings else { return }
    self.replicatedSettings = facts
    checkIdentities(&effects)
    updateLeaderPriority()
  }
}
