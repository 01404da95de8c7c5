import Base

/// Deviations for simulations and tests. No configuration file, flag or peer can set them: the property has package
/// access, and a server never uses it.
package struct TestOverrides: Hashable, Sendable {
  /// A deliberate bug, to show that the checkers find it. In a release it is always nil.
  package var plantedBug: PlantedBug? {
    get { PlantedBugs.areCompiledIn ? requestedBug : nil }
    set { requestedBug = newValue }
  }
  private var requestedBug: PlantedBug?
  /// Behaves like older versions, without pre-votes and server IDs in headers: closes the connection on a pre-vote,
  /// starts elections without one, and never sends its ID.
  package var isOldGeneration = false
  /// Simulates a HashiCorp Nomad server, which supports every kind of replicated data.
  package var isNomad = false

  package init(plantedBug: PlantedBug? = nil, isOldGeneration: Bool = false) {
    requestedBug = plantedBug
    self.isOldGeneration = isOldGeneration
  }
}

/// Classic bugs of Raft implementations, and some of our own. Each is found by a simulation: the first group by that of
/// consensus alone (`Tests/Protocols/Raft/PlantedBugTests.swift`), the second by that of whole agents.
package enum PlantedBug: String, CaseIterable, Hashable, Sendable {
  /// Grants a vote without writing it to disk first.
  case voteNotPersisted
  /// Votes for a candidate whose log lacks entries of ours.
  case voteIgnoresLog
  /// A leader commits entries of earlier terms by counting copies (figure 8 of the Raft paper).
  case oldTermCommittedByCounting
  /// Accepts a second configuration change while the first is not committed.
  case twoConfigurationChanges
  /// Confirms entries to the leader before they are durable.
  case answerBeforeSync
  /// Accepts entries although the one before them differs from the leader's.
  case previousTermIgnored
  /// A follower commits up to its own last entry, verified or not.
  case commitBeyondVerified
  /// Installs a snapshot but keeps log entries that contradict it.
  case snapshotKeepsConflictingLog
  /// A leader reads its state without checking that it still leads.
  case readWithoutLease
  /// Starts the lease when the confirmation arrives instead of when the heartbeat was sent.
  case leaseFromArrival
  /// A leader answers reads from a restored state that no majority has yet.
  case restoreReadEarly
  /// A server that installed a restored state confirms entries which that state replaced, and which it does not have.
  case restoreHidesGap

  // Bugs of the server around Raft.

  /// Saves a snapshot under the last delivered index although the state does not contain all of that yet.
  case snapshotClaimsMore
  /// A new leader waits for an entry that is rejected while too many others wait to be committed.
  case barrierRefused
  /// A host replaced under its old address is added and removed again forever.
  case replacedServerFlaps
  /// A client behind NAT sends only its heartbeats to the address that works, and stays ready.
  case detourForgotten
  /// The heap of heartbeat timers grows with many of the heartbeats.
  case heartbeatTimersGrow
  /// A new server bootstraps a cluster without looking for an existing one, and cluster IDs are not compared.
  case clustersMix
  /// Each address of a name counts as a host that might form another first quorum.
  case addressesCountAsMachines
  /// One of several changes that are applied together does not reach the catalog's feed.
  case catalogChangeLost
  /// A subscriber to the catalog goes on receiving after its token has been revoked.
  case subscriberUnreviewed
  /// A new leader does not know which times of a group's schedule have had their runs.
  case runsForgotten

  // Bugs in finding the other servers.

  /// `retry_max` and `start_join` end a server that has a cluster, or that is in its own list.
  case joinLimitEndsMembers
  /// The leader removes a voter whose address another voter has taken, however few are left.
  case movedVoterEvictsAnother
  /// A server that has moved does not look for the others at its former address.
  case formerAddressNotDialled
  /// An address that has once led to this server is never dialled again.
  case ownAddressIsFinal
  /// A restart forgets the members that were out of reach.
  case restartForgetsFailed
  /// No join entry is dialled before the slowest has been looked up.
  case slowEntryHoldsUpAll
  /// A client without tasks does not follow its configuration to a rebuilt cluster.
  case idleClientStays
  /// A server without TLS admits every address.
  case strangersAreAdmitted

  // Bugs in outliving machines.

  /// A leader marks its clients as down although most of them have fallen silent together.
  case leaderNeverDoubts
  /// A server that has met a cluster bootstraps another once that is out of sight.
  case metClusterIsForgotten
  /// A server passes its health check before it has a vote.
  case healthyWithoutVote

  // Bugs in running jobs, one of each kind.

  /// A write is accepted although it is nested too deeply for a snapshot.
  case nestingUnchecked
  /// A write is decided from a state that lacks an earlier, proposed write to the same job.
  case writesDoNotWait
  /// A periodic job that is parameterized too is launched without a dispatch.
  case parentsLaunch
  /// A task that fails at once is started again in the same turn.
  case restartsDoNotPause
  /// A restart is answered before its `shutdown_delay` has passed.
  case restartAnsweredEarly
  /// The record of a task's exit is removed before the agent has stored it.
  case exitForgotten

  // Bugs in the care of users' data.

  /// A volume's record names the new node before that node has adopted its copy.
  case commitBeforeAdopt
  /// A volume is restored elsewhere without a look at whether its silent node still runs.
  case silenceCountsAsDeath
  /// Nobody is told that a node has returned with writes that its replaced volume lacks.
  case changedCopyIsForgotten
  /// A move or a restore stops a database while a step of its job runs.
  case changeIgnoresStep
  /// A restore is only in its leader's memory, so that no other leader finishes it.
  case restoreIsNotRecorded
  /// A node obeys an order to remove data, although a later order to keep it has arrived first.
  case lateRemovalObeyed
  /// A mirror takes over although the primary has gone on without it.
  case outdatedMirrorPromoted
  /// A deposed primary lets its frozen writes complete before it has ended its tasks.
  case earlyResume

  // Bugs in releases and reboots.

  /// Garbage collection deletes the allocation that shows that a step has run.
  case finishedStepCollected
  /// A release does not make a service wait for its step to end.
  case stepNotAwaited
  /// A node that does not answer counts as having fetched its images.
  case silenceCountsAsFetched
  /// Stops and starts push releases out of an application's history.
  case pausesCountAsReleases
  /// A rolling restart runs the steps again.
  case restartRepeatsSteps
  /// A reboot takes every server for healthy.
  case rebootIgnoresHealth

  /// The bugs found by the simulation of accidents with addresses.
  package static let ofAccidents: [PlantedBug] = [
    .joinLimitEndsMembers, .movedVoterEvictsAnother, .formerAddressNotDialled, .ownAddressIsFinal,
    .restartForgetsFailed, .slowEntryHoldsUpAll, .idleClientStays, .strangersAreAdmitted,
    .leaderNeverDoubts, .metClusterIsForgotten, .healthyWithoutVote,
  ]
  /// The bugs found by the simulation of moves, restores and pushes.
  package static let ofData: [PlantedBug] = [
    .commitBeforeAdopt, .lateRemovalObeyed, .silenceCountsAsDeath, .changedCopyIsForgotten, .changeIgnoresStep,
  ]
  /// The bugs found by the simulation of mirrors.
  package static let ofMirrors: [PlantedBug] = [.outdatedMirrorPromoted, .earlyResume]
  /// The bugs found by the simulation of releases and reboots.
  package static let ofReleases: [PlantedBug] = [
    .finishedStepCollected, .stepNotAwaited, .silenceCountsAsFetched, .rebootIgnoresHealth,
  ]
  /// The bugs found by the simulation of rollbacks, restarts and restores.
  package static let ofRollbacks: [PlantedBug] = [.pausesCountAsReleases, .restartRepeatsSteps, .restoreIsNotRecorded]
  /// The bugs found by the simulation of failing tasks.
  package static let ofTasks: [PlantedBug] = [
    .nestingUnchecked, .writesDoNotWait, .parentsLaunch, .restartsDoNotPause, .restartAnsweredEarly, .exitForgotten,
  ]
  /// The bugs found by the simulation of whole agents; the others are found with Raft alone.
  package static let ofAgents: [PlantedBug] = [
    .snapshotClaimsMore, .barrierRefused, .replacedServerFlaps, .heartbeatTimersGrow, .clustersMix,
    .addressesCountAsMachines, .detourForgotten, .catalogChangeLost, .subscriberUnreviewed, .runsForgotten,
  ]
  package static let ofConsensus = allCases.filter {
    !(ofAgents + ofAccidents + ofTasks + ofData + ofReleases).contains($0)
  }
}
