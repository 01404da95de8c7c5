import ACL
import Archive
import Base
import RPC
import Raft
import State
import Wire

/// Identifies a streaming RPC that the I/O layer opened for HTTP.
public struct LocalStreamID: Hashable, Sendable {
  public var number: UInt64
  /// The HTTP client's address.
  public var host: IPAddress

  public init(number: UInt64, host: IPAddress = .loopback) {
    self.number = number
    self.host = host
  }
}

/// Identifies a subscriber to this server's log.
public struct MonitorID: Hashable, Sendable {
  let number: UInt64
}

struct StreamTaskID: Hashable, Comparable, Sendable {
  let number: UInt64
  static func < (a: StreamTaskID, b: StreamTaskID) -> Bool { a.number < b.number }
}

/// Bytes passing through this server in one direction. The source may send more only after they are forwarded.
struct StreamPipe: Sendable {
  private var bytes: [UInt8] = []
  private var offset = 0
  /// Bytes received from the source and not yet credited back to its window.
  var uncreditedBytes = 0
  /// The source has ended.
  var isEnded = false
  /// The end was forwarded.
  var isDone = false

  /// The most bytes written to the connection at a time.
  static let chunkBytes = 64 << 10
  /// The most bytes that may wait for the peer's window.
  static let backlogMax = 256 << 10

  var isEmpty: Bool { offset == bytes.count }
  var count: Int { bytes.count - offset }

  mutating func append(_ more: RawSpan) { bytes.append(contentsOf: more) }
  mutating func append(_ more: [UInt8]) { if bytes.isEmpty { bytes = more } else { bytes += more } }

  /// The next chunk; empty when there is none.
  mutating func next(_ most: Int = chunkBytes) -> [UInt8] {
    let end = offset + min(most, count)
    let piece = end - offset == bytes.count ? bytes : Array(bytes[offset..<end])
    offset = end
    if offset == bytes.count {
      bytes = []
      offset = 0
    }
    return piece
  }
}

/// The form of a stream's answer, and so of its errors.
enum StreamReplies {
  /// `StreamChunk` objects.
  case pieces
  /// One `SnapshotReply`.
  case snapshot
}

/// One streaming RPC that this server serves or forwards.
struct StreamTask: Sendable {
  enum Opener: Hashable, Sendable {
    case remote(StreamHandle)
    case local(LocalStreamID)
  }

  enum Stage: Hashable, Sendable {
    /// The request is not complete. Next: held, locatingClient, opening, collecting, queued, monitoring, ending.
    case request
    /// Waits for a leader. Next: as `request`.
    case held(until: Instant)
    /// Asking the other servers which one is connected to the client. Next: opening, ending.
    case locatingClient
    /// The next hop has not answered. Next: relaying, ending.
    case opening
    /// Bytes pass both ways. Next: ending.
    case relaying
    /// Receiving an archive. Next: queued, ending.
    case collecting
    /// Waits until no other archive is being packed or unpacked. Next: working.
    case queued
    /// Waiting for another thread or Raft. Next: sending, ending.
    case working
    /// Sending the chunks of `source`. Next: ending.
    case sending
    /// Sending log lines or events. Next: ending.
    case monitoring
    /// Flushing the remaining bytes.
    case ending
  }

  let caller: Opener
  let origin: Origin
  let method: RPCMethod
  /// The token and the target with which the stream passed the ACL check. The stream ends when they no longer pass it.
  var grant: (token: String, target: Caller.Target)?
  /// Whether this is an `exec` whose caller had `alloc-node-exec` when it began.
  var beganWithNodeExec = false
  /// The delegation token that the node was sent instead of the caller's token; empty for none.
  var delegation = ""
  /// The connection of the node that serves the stream. The stream ends when that is no longer the node's.
  var nodeConnection: NodeConnection?
  var stage = Stage.request
  /// Received but not yet consumed.
  var input: [UInt8] = []
  /// Remembers how much of the request has been scanned, since a caller can send it one byte at a time.
  var requestScanner = MessagePackScanner(values: 1)
  var hasCallerEnded = false
  var request: [UInt8] = []
  /// The part of a restore's archive received so far.
  var archive = Spool()
  var source: StreamSource?
  /// Another thread builds the next chunk of `source`, or writes `archive`.
  var isBusy = false
  /// The stream to the next hop, if this RPC is relayed to another server or a client.
  var next: StreamHandle?
  var toNext = StreamPipe()
  var toCaller = StreamPipe()
  /// The local caller has paused reading.
  var isPaused = false
  /// When to disconnect a peer that sends no request, stalls a long transfer, or does not close its side.
  var closeBy: Instant?

  var deadline: Instant? { if case .held(let until) = stage { earliest(until, closeBy) } else { closeBy } }

  var host: IPAddress { origin.host }
  /// Whether everything queued for the caller has been sent, and the caller has not paused the stream.
  var isReadyForOutput: Bool { toCaller.isEmpty && !isPaused }
  var isSnapshot: Bool { if case .stream(.snapshot, _) = method.row { true } else { false } }

  init(_ caller: Opener, _ method: RPCMethod, from origin: Origin) {
    self.caller = caller
    self.origin = origin
    self.method = method
  }
}

/// All streaming RPCs, and what they wait for.
struct StreamService: Service {
  /// The most snapshots that are saved or restored at once. Each takes disk space.
  static let snapshotsMax = 16
  /// A request must be complete within this time.
  static let requestTimeout = Interval.seconds(10)
  /// The size limit of a stream's initial request.
  static let requestBytesMax = 64 << 10
  /// How long a peer may leave its side of a finished stream open.
  static let closeTimeout = Interval.seconds(30)
  /// How long the reader of a list or an archive, or of the end of any stream, may take nothing. A reader may pause, as
  /// behind `less`. If its host dies, the connection ends sooner.
  static let pauseTimeout: Interval = .minutes(15)
  /// How long the upload of an archive may make no progress.
  static let stallTimeout = Interval.minutes(2)

  var tasks: [StreamTaskID: StreamTask] = [:]
  private var callers: [StreamTask.Opener: StreamTaskID] = [:]
  private var tasksByNextHop: [StreamHandle: StreamTaskID] = [:]
  private var addressCounts = PerAddressCounter()
  /// Only one archive is packed or unpacked at a time, to leave threads and memory for other work.
  var isArchiving = false
  /// The deadline of the last backup that waits for a majority to confirm this leader.
  var backupsHeldUntil: Instant?
  var backup = PendingBackup()
  var monitors: [MonitorID: StreamTaskID] = [:]
  var subscribers = EventSubscribers()
  /// The streams that are sending a list, with the addresses of their callers.
  var lists: [StreamTaskID: IPAddress] = [:]
  /// Restores that wait for a log entry to be applied.
  var restores: [LogIndex: PendingRestore] = [:]
  /// May be earlier than anything is due, never later.
  var deadline: Instant?
  /// When the tokens of open streams are next checked.
  var permissionCheckAt: Instant?
  private var nextNumber: UInt64 = 1

  func deadline(_ core: ServerCore) -> Instant? {
    earliest(earliest(deadline, permissionCheckAt), subscribers.heartbeatAt)
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    expire(&core, &effects)
    if core.isDue(subscribers.heartbeatAt) { sendEventHeartbeats(&core, &effects) }
    if core.isDue(permissionCheckAt) { recheckPermissions(&core, &effects) }
  }

  /// The results of a backup's two threads: the checksum of the verified state, and the compressed state.
  struct PendingBackup {
    var description: (metadata: SnapshotArchiveMetadata, unixSeconds: Int64)?
    var checksum: Result<[UInt8]?, any Error>?
    var writer: Result<SnapshotArchive.Writer, any Error>?
  }

  /// A restore waiting on Raft.
  struct PendingRestore: Sendable {
    var task: StreamTaskID
    /// Nil once the snapshot is installed locally, and waits for a majority.
    var snapshot: UnpackedSnapshot?
  }

  mutating func makeNumber() -> UInt64 {
    defer { nextNumber += 1 }
    return nextNumber
  }

  /// The error if the stream would exceed a limit; nil otherwise.
  func refusal(of task: StreamTask, _ limits: StreamLimits) -> String? {
    limits.refusal(open: tasks.count, ofAddress: addressCounts[task.host])
  }

  /// Precondition: there is no `refusal`.
  @discardableResult
  mutating func insert(_ task: StreamTask) -> StreamTaskID {
    deadline = earliest(deadline, task.closeBy)
    addressCounts.add(1, to: task.host)
    let id = StreamTaskID(number: makeNumber())
    tasks[id] = task
    callers[task.caller] = id
    return id
  }

  /// Restarts the timeout of a transfer, because it has made progress.
  mutating func renew(_ id: StreamTaskID, at now: Instant) {
    let due: Instant = now + (tasks[id]?.stage == .sending ? Self.pauseTimeout : Self.stallTimeout)
    tasks[id]?.closeBy = due
    deadline = earliest(deadline, due)
  }

  mutating func setNext(_ handle: StreamHandle, of id: StreamTaskID) {
    tasks[id]?.next = handle
    tasksByNextHop[handle] = id
  }

  mutating func forgetNext(of id: StreamTaskID) {
    guard let handle = tasks[id]?.next else { return }
    tasksByNextHop[handle] = nil
    tasks[id]?.next = nil
  }

  func task(ofCaller handle: StreamHandle) -> StreamTaskID? { callers[.remote(handle)] }
  func task(ofCaller id: LocalStreamID) -> StreamTaskID? { callers[.local(id)] }
  func task(ofNext handle: StreamHandle) -> StreamTaskID? { tasksByNextHop[handle] }

  /// Removes a task and returns its monitors.
  mutating func remove(_ id: StreamTaskID) -> [MonitorID] {
    guard let task = tasks.removeValue(forKey: id) else { return [] }
    addressCounts.add(-1, to: task.host)
    lists[id] = nil
    callers[task.caller] = nil
    if let next = task.next { tasksByNextHop[next] = nil }
    let ended = monitors.filter { $0.value == id }.keys
    for monitor in ended { monitors[monitor] = nil }
    return Array(ended)
  }
}
