import Base
import Raft
import Region
import Scheduler
import State
import Wire

/// This server's copy of the replicated state, the queries that wait for it to change, and its snapshots.
struct Replica: Sendable {
  var state: StateStore
  /// Changes at a restart and when a snapshot replaces `state`. Within one epoch the state only moves forward, which
  /// `NodeDigest` relies on.
  var epoch: UInt64 = 0
  var watches = WatchTable()
  /// What clients replicate of `state`; nil until `CatalogFeed` has made it.
  var catalog: CatalogProjection?
  /// What the last search for problems has found in `state`.
  let health: HealthCache.Shared = HealthCache.Shared()
  /// The state differs from the majority's: this server answers no reads, leads only if nobody else can, and asks for
  /// the leader's state.
  var hasDiverged = false
  var snapshots = Snapshots()
  /// The state has been as new as a leader's since this process started.
  var hasCaughtUp = false
  /// After a start, stale reads of jobs and their records wait for a leader until this time. When a whole region
  /// restarts, a follower may not know yet that the last write was committed, and would report an existing job as not
  /// found.
  var awaitsLeaderUntil = Instant.start
  /// What has already been warned about: the Nomad tables that nomadd does not support, and the number of unreadable
  /// records.
  var reportedTables = UnsupportedTables.none
  var reportedUnreadable = 0

  struct Snapshots: Sendable {
    /// A snapshot is being written; everything else that wants a snapshot gets the same one.
    var isEncoding = false
    /// The snapshot that is being encoded will be discarded, because the state has been replaced meanwhile.
    var isObsolete = false
    var begunAt: Instant?
    /// The last snapshot could not be read back.
    var wasUnreadable = false
    /// The state of a leader's snapshot that was checked and is on its way to the disk.
    var checked: Box<StateStore>?
  }

  init(_ state: StateStore) { self.state = state }

  /// The index of the last applied entry. Later committed entries may still wait in Raft's event queue.
  var appliedIndex: LogIndex { LogIndex(state.lastIndex) }
}

extension StateStore {
  /// The part of the state that `RegionMachine` (Raft, gossip and autopilot) needs. This is a property because passing
  /// the state to an initializer would copy it.
  var regionSettings: ReplicatedRegionSettings {
    // Legacy root keys do not count as unmodelled data, because a leader adds their key material by itself.
    let isRepairable = unsupportedTables == .variables && rootKeys.allSatisfy(\.isLegacy)
    var facts = ReplicatedRegionSettings(
      autopilot: autopilot, cluster: cluster?.clusterID, hasUnsupportedData: hasUnsupportedData && !isRepairable)
    facts.hasUnsignedAllocations = hasUnsignedAllocations
    return facts
  }
}
