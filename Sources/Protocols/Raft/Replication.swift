import Base
import MessagePack

/// The state of replication to each peer. Empty while another server leads.
struct Replication {
  var peers: [PeerProgress] = []
  /// The no-op entry of this term. Once it is committed, configuration changes are allowed.
  var firstIndex: LogIndex = 0
  var transfer: Transfer?
  /// TimeoutNow was sent in this term. A server that obeys it, however late, gets votes even from followers that have
  /// just heard from us. So the leader lease no longer holds, and each read waits for a round of heartbeats.
  var hasSentTimeoutNow = false
  /// When this leader last found a heartbeat long overdue, because it was busy or paused itself.
  var resumedAt = Instant.start

  struct Transfer: Hashable {
    var target: String
    var deadline: Instant
    /// TimeoutNow was sent; all that remains is to wait.
    var isSent = false
  }

  func position(of id: String) -> Int? { peers.firstIndex { $0.server.id == id } }
}

/// Replication to one peer.
struct PeerProgress {
  enum State: Hashable {
    /// One request at a time, until one succeeds.
    case probe
    /// Several requests in flight; `nextIndex` runs ahead.
    case pipeline
    /// The state machine was asked for a snapshot.
    case awaitingSnapshot
    case sendingSnapshot
  }

  var server: RaftServer
  var state = State.probe
  var nextIndex: LogIndex
  /// Highest entry that the peer is known to have stored durably.
  var matchIndex: LogIndex = 0
  /// Requests in flight in this epoch. Replies from earlier epochs do not count.
  var inFlight = 0
  /// Counts the calls of `restart`, so that replies to earlier requests can be recognised.
  var epoch = 0
  /// The commit index in the newest request; `confirmedCommit` is the one the peer has confirmed.
  var sentCommit: LogIndex = 0
  var confirmedCommit: LogIndex = 0
  var lastContact: Instant
  /// Since when the peer has had requests, or a snapshot, without storing anything. Failures do not reset it.
  var waitingSince: Instant?
  var failures = 0
  /// Earliest time for the next replication request.
  var retryAt: Instant
  /// When to send an empty request if nothing else was sent.
  var refreshAt: Instant
  /// When a request is next padded beyond one Ethernet frame, to detect a link that drops large packets. Nil before the
  /// first request.
  var paddingAt: Instant?
  /// When to send a request that only announces a new commit index.
  var commitNoticeAt: Instant?
  var heartbeatAt: Instant
  var isHeartbeatInFlight = false
  var heartbeatSentAt = Instant.start
  var heartbeatFailures = 0
  /// When we sent the newest heartbeat that the peer has answered: it followed us at that time or later.
  var followedAt: Instant?
  /// Set while a snapshot is being sent, and until the peer has the entries after it: the log keeps all entries after
  /// this index.
  var retainsLogAfter: LogIndex?
  /// The server was removed. We keep replicating to it until this time, so that it learns of its removal.
  var removalDeadline: Instant?

  init(_ server: RaftServer, nextIndex: LogIndex, at now: Instant) {
    self.server = server
    self.nextIndex = nextIndex
    lastContact = now
    retryAt = now
    refreshAt = now
    heartbeatAt = now
  }

  /// When to send an empty request to a peer that has answered everything.
  var nextRequestAt: Instant { min(refreshAt, commitNoticeAt ?? .distantFuture) }

  var isReceivingSnapshot: Bool { state == .awaitingSnapshot || state == .sendingSnapshot }

  func stall(at now: Instant) -> Interval { waitingSince.map { now - $0 } ?? .zero }

  mutating func madeProgress(at now: Instant) { waitingSince = inFlight > 0 ? now : nil }

  /// Whether the request that is sent now must be padded. One request in each `interval` is padded.
  mutating func takePadding(at now: Instant, every interval: Interval) -> Bool {
    let isDue = paddingAt.map { $0 <= now } ?? false
    if isDue || paddingAt == nil { paddingAt = now + interval }
    return isDue
  }

  /// Starts over after requests in flight were lost or became obsolete.
  mutating func restart() {
    epoch += 1
    inFlight = 0
    if state == .pipeline { nextIndex = matchIndex.next }
    if state != .awaitingSnapshot { state = .probe }
    sentCommit = confirmedCommit
  }
}
