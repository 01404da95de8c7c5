import Base
import MessagePack

/// A server's part in the current term. A pre-candidate asks whether it could win before it raises the term.
public enum RaftRole: String, Hashable, Sendable {
  case follower, preCandidate, candidate, leader
}

/// The server that a node believes to be the leader.
public struct RaftLeader: Hashable, Sendable {
  /// Empty if the leader is an older server and not in our configuration.
  public var id: String
  /// The Raft address, `ip:port`.
  public var address: String

  public init(id: String, address: String) {
    self.id = id
    self.address = address
  }
}

/// When a peer last answered, and when it last failed to.
public struct RaftContact: Hashable, Sendable {
  /// Nil if the peer has never answered.
  public var answeredAt: Instant?
  /// Nil if no exchange has failed.
  public var failedAt: Instant?

  public init() {}
}

/// Term and vote. They must survive a restart before anything that depends on them is sent.
public struct HardState: Hashable, Sendable {
  /// The latest term that this server has seen; 0 before any.
  public var term: Term
  /// Address of the candidate voted for in `term`, as bytes. A node with a new address counts as another candidate.
  public var vote: String?

  public init(term: Term = 0, vote: String? = nil) {
    self.term = term
    self.vote = vote
  }
}

/// What a snapshot covers. The state itself is opaque here.
public struct SnapshotMetadata: Hashable, Sendable {
  /// The index of the last log entry that the snapshot covers.
  public var index: LogIndex
  /// The term of the last log entry that the snapshot covers.
  public var term: Term
  /// The servers as of the snapshot's last entry.
  public var configuration: RaftConfiguration
  /// The index of the log entry that set `configuration`.
  public var configurationIndex: LogIndex
  /// See `RaftNode.cluster`: the snapshot keeps it when the first entry is gone.
  public var cluster: String?
  /// If a leader's snapshot has replaced a conflicting log here (a rollback), that leader's term; otherwise 0. This
  /// server has dropped entries that it had acknowledged. So it votes only for candidates whose last entry has at least
  /// this term, because their logs contain all of those entries that were committed.
  public var minLastTermForVote: Term = 0

  public init(
    index: LogIndex, term: Term, configuration: RaftConfiguration, configurationIndex: LogIndex, cluster: String? = nil
  ) {
    self.cluster = cluster
    self.index = index
    self.term = term
    self.configuration = configuration
    self.configurationIndex = configurationIndex
  }
}

/// The last entry that a server has applied and has on its own disk. Raft learns only from a leader what is committed,
/// so without this a server that restarts during an outage would know nothing newer than its last snapshot.
public struct CommitMark: Hashable, Sendable {
  public var index: LogIndex
  /// The term of the entry. A mark that does not match the log is ignored.
  public var term: Term

  public init(index: LogIndex, term: Term) {
    self.index = index
    self.term = term
  }
}

/// What the owner found on disk. For an empty node: `RaftRestoredState()`.
public struct RaftRestoredState: Hashable, Sendable {
  /// The term and vote that were last made durable.
  public var hardState: HardState
  /// First and last stored index; `nil` if no entry is stored.
  public var bounds: ClosedRange<LogIndex>?
  /// The newest readable snapshot. The owner restores the replicated state from it *before* it creates the node.
  public var snapshot: SnapshotMetadata?
  /// The last result of `takeCommitMark`, or an earlier one; nil if the disk has none.
  public var commitMark: CommitMark?

  public init(
    hardState: HardState = HardState(), bounds: ClosedRange<LogIndex>? = nil, snapshot: SnapshotMetadata? = nil
  ) {
    self.hardState = hardState
    self.bounds = bounds
    self.snapshot = snapshot
  }
}

/// Why a node refuses a command or cannot start.
public enum RaftError: Error, Hashable, Sendable {
  case notLeader
  case leadershipTransferInProgress
  case notPristine
  case invalidConfiguration(RaftConfiguration.Defect)
  /// A change is not committed yet, or no entry of our own term is; try again soon.
  case configurationChangeInProgress
  case unknownServer
  case tooLarge
  /// Too many uncommitted entries.
  case busy
  case noTransferTarget
  /// A write failed earlier; the node no longer takes part.
  case storageFailed
  /// The data on disk contradicts itself.
  case damaged(RaftDamage)

  /// The error message for RPC callers and the log.
  public var text: String {
    switch self {
    case .notLeader: "node is not the leader"
    case .leadershipTransferInProgress: "leadership transfer in progress"
    case .notPristine: "bootstrap only works on new clusters"
    case .invalidConfiguration(.noVoter): "need at least one voter in configuration"
    case .invalidConfiguration(let defect): "invalid configuration: \(defect)"
    case .configurationChangeInProgress: "configuration change in progress"
    case .unknownServer: "server is not in the configuration"
    case .tooLarge: "command is too large"
    case .busy: "timed out enqueuing operation"
    case .noTransferTarget: "cannot find peer"
    case .storageFailed: "raft storage failed"
    case .damaged(let damage): "raft state is damaged: \(damage)"
    }
  }
}

/// How the stored log and snapshot are unusable.
public enum RaftDamage: Hashable, Sendable {
  /// Entries between the snapshot and the log are missing.
  case gapAfterSnapshot
  case unreadableEntry(LogIndex)
  case unreadableConfiguration(LogIndex)
}

/// Identifies one disk directive; completions arrive in the order of the tickets.
public struct StorageTicket: Hashable, Comparable, Sendable {
  /// Grows with each directive.
  public let number: UInt64
  @inlinable public init(number: UInt64) { self.number = number }
  @inlinable public static func < (a: StorageTicket, b: StorageTicket) -> Bool { a.number < b.number }
}

/// What must become durable. Carry these out strictly in order and report each through `storageCompleted` in the same
/// order. Several may be combined into one transaction, but each ticket must still be completed.
public enum StorageDirective: Hashable, Sendable {
  case write(StorageTicket, LogWrite)
  case saveSnapshot(StorageTicket, SnapshotMetadata, Spool)
  /// Delete all entries up to and including the index.
  case compact(StorageTicket, through: LogIndex)

  /// What to pass to `storageCompleted` when the directive has been carried out.
  public var ticket: StorageTicket {
    switch self {
    case .write(let ticket, _): ticket
    case .saveSnapshot(let ticket, _, _): ticket
    case .compact(let ticket, _): ticket
    }
  }
}

/// One atomic change: first the hard state, then the truncation, then the entries.
public struct LogWrite: Hashable, Sendable {
  /// Nil if term and vote are unchanged.
  public var hardState: HardState?
  /// Delete this entry and everything after it.
  public var truncateFrom: LogIndex?
  /// Entries with consecutive indexes. They follow the last stored entry, or start anywhere if the log is empty.
  public var append: [LogEntry]

  public init(hardState: HardState? = nil, truncateFrom: LogIndex? = nil, append: [LogEntry] = []) {
    self.hardState = hardState
    self.truncateFrom = truncateFrom
    self.append = append
  }

  /// Merges a later write, so that the result has the same effect as both in turn.
  mutating func merge(_ later: LogWrite) {
    if let state = later.hardState { hardState = state }
    if let cut = later.truncateFrom {
      while let last = append.last, last.index >= cut { append.removeLast() }
      truncateFrom = min(truncateFrom ?? cut, cut)
    }
    append.append(contentsOf: later.append)
  }
}

/// The outcome of one `StorageDirective`.
public enum StorageResult: Hashable, Sendable {
  case done
  /// The text is for the operator. After a failed write, the node no longer takes part.
  case failed(String)
}

/// Events for the owner, in order.
public enum RaftEvent: Hashable, Sendable {
  /// Entries of every kind, in order and without gaps (except across `restoreSnapshot`). Apply the commands and answer
  /// waiting requests by index.
  case committed(entries: [LogEntry])
  /// `first` is the first entry of our own term. Once it is applied, everything that an earlier leader acknowledged is
  /// applied too, and the owner may serve requests.
  case leadershipGained(term: Term, first: LogIndex)
  /// Emitted before `proposalsFailed`.
  case leadershipLost(term: Term)
  case leaderChanged(RaftLeader?)
  /// The latest configuration changed or was committed.
  case configurationChanged
  /// Entries proposed by this node whose result it can no longer report; they may still be committed elsewhere.
  case proposalsFailed(ClosedRange<LogIndex>)
  /// Answer with `provideSnapshot`: a peer needs entries that the log no longer has, or the log has grown.
  case snapshotWanted
  /// The leader sent a snapshot. Before it replaces anything, answer with `snapshotChecked` whether it can be read.
  case snapshotReceived(SnapshotMetadata, Spool)
  /// Replace the whole state with this one; entries follow from `metadata.index + 1`.
  case restoreSnapshot(SnapshotMetadata, Spool)
  /// A leadership transfer timed out; proposals are accepted again.
  case transferFailed
  /// A disk write failed; the node no longer takes part.
  case storageFailed(String)
}

/// Replication state of one peer, for operators.
public struct RaftPeerProgress: Hashable, Sendable {
  /// The server's ID in Raft's configuration.
  public var id: String
  /// The Raft address, `ip:port`.
  public var address: String
  /// Whether the server counts in elections and for commits.
  public var isVoter: Bool
  /// The highest index known to be replicated on the peer.
  public var matchIndex: LogIndex
  /// The index of the next entry to send to the peer.
  public var nextIndex: LogIndex
  /// Time since the peer last answered anything.
  public var lastContact: Interval
  /// True if the peer has stored nothing of what it was sent for `stallTimeout`, even if it answers heartbeats.
  public var isStalled: Bool
}

/// A change to one server of the configuration.
public enum RaftConfigurationChange: Hashable, Sendable {
  /// Adds a voter, promotes a non-voter, or changes the address of a voter.
  case addVoter(RaftServer)
  /// Adds a non-voter; for a voter, only changes its address.
  case addNonvoter(RaftServer)
  /// Gives each of two servers the other's address. All keep their votes, so one entry may change both.
  case swapAddresses(id: String, with: String)
  case demote(id: String)
  case remove(id: String)
}

/// Reads durable entries. Implemented by the log store and by the simulator's disk.
public protocol LogReader: AnyObject {
  /// Entries from `range.lowerBound` on, in order: at least one, at most those in `range`, and about `byteCountMax`.
  /// Empty if the first one is missing or unreadable.
  func entries(in range: ClosedRange<LogIndex>, byteCountMax: Int) -> [LogEntry]
  /// `nil` if the entry is missing or unreadable.
  func term(at index: LogIndex) -> Term?
}
