import Base
import Raft
import Wire

/// What a leader keeps about the servers of its region, for as long as it leads.
struct LeaderDuties: Sendable {
  /// The periodic reconciliation is only a fallback, since every membership change triggers one at once.
  static let reconcileInterval = Interval.seconds(60)
  /// The retry delay while another configuration change is in progress.
  static let retryInterval = Interval.milliseconds(50)
  static let healthInterval = Interval.seconds(2)
  static let stepAsideMin = Interval.milliseconds(500)
  /// Nothing can be written while leadership is being transferred, so a server that cannot take it is tried less and
  /// less often.
  static let stepAsideMax = Interval.minutes(1)

  /// When this server became the leader.
  let since: Instant
  var reconcileAt: Instant
  var healthAt: Instant
  /// When a server that should not lead next tries to hand over.
  var stepAsideAt: Instant?
  private var stepAsideWait = Self.stepAsideMin
  /// No better server can take leadership, and that was logged.
  var isStopgap = false
  /// When each server, by Raft ID, became healthy.
  var healthySince: [String: Instant] = [:]
  /// The last log index at the previous health check. Later entries may still be in flight, so they do not count as
  /// lag.
  var healthIndex = LogIndex.none
  /// The configuration change that is being confirmed.
  var configurationQuery: ConfigurationQuery?
  private var refusals: [ConfigurationPlan.Step: Instant] = [:]

  init(at now: Instant) {
    since = now
    reconcileAt = now
    healthAt = now
  }

  var deadline: Instant? { earliest(min(reconcileAt, healthAt), stepAsideAt) }

  func refusedSteps(at now: Instant) -> Set<ConfigurationPlan.Step> {
    Set(refusals.filter { now - $0.value < ConfigurationQuery.refusalMemory }.keys)
  }

  mutating func refuse(_ step: ConfigurationPlan.Step, at now: Instant) {
    refusals = refusals.filter { now - $0.value < ConfigurationQuery.refusalMemory }
    if refusals.count < ConfigurationQuery.refusalsMax { refusals[step] = now }
  }

  mutating func stepAsideLater(at now: Instant) { stepAsideAt = now + stepAsideWait }

  mutating func transferFailed(at now: Instant) {
    guard stepAsideAt != nil else { return }
    stepAsideWait = min(stepAsideWait * 2, Self.stepAsideMax)
    stepAsideLater(at: now)
  }
}

extension RegionMachine {
  /// This server leads, and has applied everything that earlier leaders committed.
  public mutating func leadershipEstablished() {
    duties = LeaderDuties(at: now.instant)
    updateLeaderFitness()
  }

  /// Whether this server is the leader and has applied its barrier: from `leadershipEstablished` until it steps down.
  public var isEstablished: Bool { duties != nil }

  /// Does what is due, if this server leads.
  mutating func performDuties(_ effects: inout Effects) {
    guard raft.role == .leader, let duties else { return }
    let instant = now.instant
    if duties.healthAt <= instant {
      self.duties?.healthAt = instant + LeaderDuties.healthInterval
      raft.probeIdleDisk(at: instant, effects: &effects)
      checkHealth(&effects)
    }
    if duties.stepAsideAt.isDue(at: instant) {
      self.duties?.stepAsideLater(at: instant)
      stepAside(&effects)
    }
    if duties.reconcileAt <= instant {
      self.duties?.reconcileAt = instant + LeaderDuties.reconcileInterval
      reconcile(&effects)
    }
  }

  /// Raft's events, as far as the region is concerned. Entries and snapshots are the owner's.
  public mutating func note(_ event: RaftEvent, _ effects: inout Effects) {
    switch event {
    case .committed, .proposalsFailed, .snapshotWanted, .snapshotReceived, .restoreSnapshot: return
    case .leadershipGained(let term, _):
      effects.log.log(.info, "nomad", "cluster leadership acquired", ["term": "\(term)"])
    case .leadershipLost:
      effects.log.log(.info, "nomad", "cluster leadership lost")
      duties = nil
      departed = [:]
    case .leaderChanged(let leader):
      if let leader {
        if leader.address != lastLeader { leaderBeforeLast = lastLeader }
        lastLeader = leader.address
        effects.log.log(.info, "nomad.raft", "leader known", ["address": leader.address])
      } else {
        joins.loop.retrySoon(at: now.instant)
      }
      updateLeaderFitness()
      continueLeaving(&effects)
    case .configurationChanged:
      checkIdentities(&effects)
      updateLeaderFitness()
      duties?.reconcileAt = now.instant
      updateBootstrapView(&effects)
      continueLeaving(&effects)
      reportConfiguration()
    case .transferFailed:
      duties?.transferFailed(at: now.instant)
      leaving.transferFailed(at: now.instant)
    case .storageFailed(let text):
      effects.log.log(.error, "nomad.raft", "storage failed, shutting down", ["error": text])
      events.append(.fatal(storageFailure(text)))
    }
    status.isStale = true
  }

  private func storageFailure(_ text: String) -> String {
    guard raft.isContradicted else { return "cannot write the Raft store: \(text)" }
    return "\(text): this server and its leader have conflicting logs. Compare the servers first: 'nomad operator "
      + "raft list-peers' and 'nomad node status' on each, and save a snapshot of those that are right. Only when the "
      + "others agree without this one, set its data directory aside and let it join again"
  }

  /// Updates the region's copy of the replicated settings that decide which servers vote and lead.
  public mutating func follow(_ facts: RegionFacts, _ effects: inout Effects) {
    guard facts != self.facts else { return }
    self.facts = facts
    checkIdentities(&effects)
    updateLeaderFitness()
  }
}
