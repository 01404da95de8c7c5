import Base
import Crypto
import Durable
import Raft
import Region
import Server
import State
import Wire

/// Everything a server keeps on disk, in Nomad's layout where Nomad has one:
/// `node-id`, `serf/snapshot`, `raft/` (log and term), `raft/snapshots/`, and `bootstrap` for the initial voters
/// that this server has agreed to bootstrap with.
package final class ServerStorage {
  let directory: String
  let log: LogStore
  package let snapshots: SnapshotStore
  package let bootstrapFile: SmallFile
  package let gossipFile: SmallFile
  /// Nomad's `serf.keyring`: a JSON list of base64 keys, the first is the primary.
  package let keyringFile: SmallFile
  /// The last committed Raft configuration, in a form that can be used as `peers.json`.
  let currentPeersFile: SmallFile
  /// Holds the index and term of the last entry known to be committed.
  let commitMarkFile: CommitMarkFile
  /// The gossip snapshot is rewritten when this much has been appended.
  static let gossipCompactionBytes = 128 << 10
  /// The size of the gossip snapshot, less what its last compaction has left.
  private var gossipBytes = 0
  private var unwrittenGossip: [UInt8] = []
  private var replacesGossip = false
  private let ephemeral: EphemeralDirectory?
  private let lock: DirectoryLock
  private let snapshotIndexMin: UInt64

  /// Opens the storage and creates missing files. If `directory` is nil, the state is temporary. Pass `lock` if the
  /// caller already holds the directory's lock. Throws `.damaged`, here or in `load`, if the store ends before `mark`;
  /// see `ServerRepair`.
  package init(directory: String?, lock: DirectoryLock? = nil, mustReach mark: HighWaterMark.Content? = nil)
    throws(DurableError)
  {
    if let directory {
      ephemeral = nil
      self.directory = directory
    } else {
      let temporary = try EphemeralDirectory(name: "nomadd")
      ephemeral = temporary
      self.directory = temporary.path
    }
    self.lock = if let lock { lock } else { try DirectoryLock(self.directory) }
    snapshotIndexMin = mark?.snapshotIndex ?? 0
    log = try LogStore(directory: self.directory + "/raft", mustReach: mark?.log ?? LogPosition())
    snapshots = try SnapshotStore(directory: self.directory + "/raft/snapshots")
    commitMarkFile = try CommitMarkFile(path: self.directory + "/raft/commit-mark")
    try SmallFile.makeDirectory(self.directory + "/serf")
    bootstrapFile = SmallFile(self.directory + "/bootstrap")
    gossipFile = SmallFile(self.directory + "/serf/snapshot")
    keyringFile = SmallFile(self.directory + "/serf.keyring")
    currentPeersFile = Self.currentPeersFile(in: self.directory)
  }

  /// Returns a check that yields the path of a removed or replaced file, or nil. Run it on the thread pool, so that a
  /// hanging disk does not block the loop. It also renews the log's reserve.
  func makeCheck() -> @Sendable () -> String? {
    let lock = lock
    let directory = directory
    let log = log
    let keepsReserve = ephemeral == nil
    return {
      if keepsReserve { log.renewReserve() }
      return lock.isInPlace ? log.removedOrReplacedFile : directory
    }
  }

  /// The content of `node-id`, which is made at the first start; nil if it is missing or holds no UUID.
  static func storedID(in directory: String) throws(DurableError) -> String? {
    let bytes = try SmallFile(directory + "/node-id").read() ?? []
    let text = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }.lowercased()
    return (try? NodeID(text)) == nil ? nil : text
  }

  static func newID() throws(DurableError) -> String {
    guard let id = SecureRandom.uuid() else {
      throw .failed(operation: "generate", path: "a server's ID", reason: "cannot read random bytes")
    }
    return id
  }

  package static func highWaterMarkPath(in directory: String) -> String { directory + "/high-water" }

  /// The high-water mark, which records how far the log was written; nil if there is none. The mark is ignored once
  /// both the ID and the store are gone, which is how an operator makes a new server.
  static func mark(in directory: String) throws(DurableError) -> HighWaterMark.Content? {
    let mark = try HighWaterMark.read(highWaterMarkPath(in: directory))
    let isInUse = ["node-id", "raft/data.mdb", "raft/journal"].contains { SmallFile.exists(directory + "/" + $0) }
    return isInUse || mark?.stage == .discarding ? mark : nil
  }

  /// The gossip keys: those of the file, else the configured one, which is stored. The file takes precedence over the
  /// configuration; `warning` says so when they differ.
  func keyring(configured: [UInt8]?) throws(DurableError) -> (keyring: GossipKeyring?, warning: String?) {
    if let bytes = try keyringFile.read() {
      guard let keys = KeyringFile.decode(bytes), let keyring = GossipKeyring(keys: keys) else {
        throw .unusable(
          path: keyringFile.path, what: "it is not a list of gossip keys in base64",
          remedy: "copy it from another server, or remove this one file and set encrypt")
      }
      let differs = configured.map { $0 != keys.first } ?? false
      let warning =
        "encrypt is ignored: \(keyringFile.path) has a different primary key. This is expected after a key "
        + "rotation; if this server cannot reach the others, copy the file from one of them"
      return (keyring, differs ? warning : nil)
    }
    guard let configured else { return (nil, nil) }
    try keyringFile.replace(KeyringFile.encode([configured]))
    return (GossipKeyring(keys: [configured]), nil)
  }

  /// Returns the stored state, and warnings about damage that was tolerated, such as a skipped snapshot.
  func load() throws(DurableError) -> (state: ServerRestoredState, warnings: [String]) {
    var restored = ServerRestoredState()
    var state = StateStore()
    let (raft, skipped) = try Self.readRaft(log, snapshots, directory, mustReach: snapshotIndexMin) { snapshot in
      do {
        state = try StateStore(snapshot: snapshot.state, index: snapshot.index)
        return nil
      } catch {
        return "its state cannot be decoded (\(error))"
      }
    }
    restored.region.raft = raft
    restored.state = state
    if let mark = try commitMarkFile.read(), raft != RaftRestoredState() {
      restored.region.raft.commitMark = CommitMark(index: LogIndex(mark.index), term: Term(mark.term))
    }
    var warnings = skipped.map { "skipping an unreadable snapshot: \($0.cause)" }
    if let index = log.lastUnreadableIndex {
      warnings.append("\(directory)/raft/data.mdb is damaged: entry \(index) is unreadable, but the snapshot covers it")
    }
    do throws(DurableError) { restored.region.bootstrap = try readBootstrapRecord() } catch {
      guard case .damaged(let path, let what) = error else { throw error }
      guard raft.bounds != nil || raft.snapshot != nil else {
        throw .unusable(path: path, what: what, remedy: "remove it and node-id, which makes this a new server")
      }
      try bootstrapFile.remove()
      warnings.append("\(error.cause); it was removed, because the cluster has formed")
    }
    if let bytes = try gossipFile.read() {
      gossipBytes = bytes.count
      restored.region.gossipSnapshot = bytes.split(separator: UInt8(ascii: "\n")).map {
        String(decoding: $0, as: UTF8.self)
      }
    }
    return (restored, warnings)
  }

  private func readBootstrapRecord() throws(DurableError) -> BootstrapRecord {
    guard let bytes = try bootstrapFile.readChecked() else { return BootstrapRecord() }
    do throws(WireError) {
      var reader = MessagePackReader(bytes.bytes)
      return try BootstrapRecord(&reader)
    } catch {
      throw .damaged(path: bootstrapFile.path, what: "it cannot be decoded (\(error))")
    }
  }

  /// Reads Raft's stored state, and returns an error for each unusable snapshot that was skipped. An older snapshot is
  /// accepted only if the log continues from it up to the skipped index, because entries acknowledged to a leader must
  /// not be lost. `marked` is the index of the last snapshot that is known to have been saved.
  static func readRaft(
    _ log: LogStore, _ snapshots: SnapshotStore, _ directory: String, mustReach marked: UInt64 = 0,
    defect: (StoredSnapshot) -> String? = { _ in nil }
  ) throws(DurableError) -> (RaftRestoredState, skipped: [DurableError]) {
    var raft = RaftRestoredState()
    let stored = try log.load()
    if let hard = stored.hardState {
      raft.hardState = HardState(
        term: Term(hard.term), vote: hard.vote.map { String(decoding: $0, as: UTF8.self) })
    }
    raft.bounds = stored.bounds.map { LogIndex($0.lowerBound)...LogIndex($0.upperBound) }
    let newest = try snapshots.newest(defect)
    if let lost = newest.lost, let error = newest.skipped.first {
      let next = (newest.snapshot?.index ?? 0) + 1
      guard let bounds = stored.bounds, bounds.lowerBound <= next, bounds.upperBound >= lost else { throw error }
    }
    let covered = newest.snapshot?.index ?? 0
    if let index = log.lastUnreadableIndex, index > covered {
      throw .damaged(path: directory + "/raft/data.mdb", what: "entry \(index) is unreadable")
    }
    guard stored.bounds?.lowerBound ?? 0 <= covered + 1, max(covered, stored.bounds?.upperBound ?? 0) >= marked else {
      throw .damaged(path: snapshots.directory, what: "the newest snapshot is missing, and the log does not replace it")
    }
    // Check the log's end against the stored commit index too, since a crash may have lost the high-water mark along
    // with the last entries. That index only names durable entries, which only a leader of a later term can remove.
    let last = max(covered, stored.bounds?.upperBound ?? 0)
    if let term = stored.hardState?.term, let applied = try CommitMarkFile.read(directory + "/raft/commit-mark"),
      last > 0, applied.index > last, applied.term >= term
    {
      throw .damaged(
        path: directory + "/raft/journal", what: "the log ends with entry \(last), but \(applied.index) were applied")
    }
    if let snapshot = newest.snapshot {
      do throws(WireError) { raft.snapshot = try SnapshotMetadata(decoding: snapshot.metadata.bytes) } catch {
        throw .damaged(
          path: snapshots.directory, what: "the metadata of the newest snapshot cannot be decoded (\(error))")
      }
    }
    return (raft, newest.skipped)
  }

  /// Executes the directives in order, and returns a result for each. Blocks until all snapshots and log writes are
  /// durable, so it runs on the storage thread.
  ///
  /// A failed snapshot write is harmless unless it was to replace the log. Nothing is attempted after a failed log
  /// write.
  static func perform(
    _ directives: [StorageDirective], log: LogStore, snapshots: SnapshotStore
  ) -> [StorageResult] {
    var results: [StorageResult] = []
    var steps: [StoreOperation] = []
    var snapshotError: DurableError?
    /// Commits the collected log steps in one transaction, and marks the directives before `end` as done.
    func finishSteps(before end: Int) throws(DurableError) {
      if !steps.isEmpty { try log.perform(steps) }
      steps.removeAll()
      while results.count < end { results.append(.done) }
    }
    do throws(DurableError) {
      for (position, directive) in directives.enumerated() {
        if case .saveSnapshot(_, let metadata, let state) = directive {
          try finishSteps(before: position)
          snapshotError = nil
          do throws(DurableError) { try snapshots.save(metadata, state, beside: log) } catch { snapshotError = error }
          results.append(snapshotError.map { .failed("\($0)") } ?? .done)
          continue
        }
        // Truncating from index 1 discards the whole log, which is safe only if the snapshot was saved.
        if let snapshotError, case .write(_, let change) = directive, change.truncateFrom == 1 {
          try finishSteps(before: position)
          throw snapshotError
        }
        steps += directive.operations
      }
      try finishSteps(before: directives.count)
    } catch {
      while results.count < directives.count { results.append(.failed("\(error)")) }
    }
    return results
  }

  /// Queues lines for the gossip snapshot. When the file has grown enough, it is compacted: the lines from `all`
  /// replace the file and the queue.
  func queueGossip(_ lines: [String], all: () -> [String]) {
    let bytes = lines.map { $0 + "\n" }.joined().utf8
    unwrittenGossip += bytes
    gossipBytes += bytes.count
    guard gossipBytes > Self.gossipCompactionBytes else { return }
    unwrittenGossip = Array(all().map { $0 + "\n" }.joined().utf8)
    gossipBytes = 0
    replacesGossip = true
  }

  /// Returns a closure for the thread pool that writes the queued lines; nil if none are queued.
  func takeGossipWrite() -> (@Sendable () -> DurableError?)? {
    guard !unwrittenGossip.isEmpty else { return nil }
    defer {
      unwrittenGossip = []
      replacesGossip = false
    }
    return { [file = gossipFile, bytes = unwrittenGossip, replaces = replacesGossip] in
      do throws(DurableError) {
        if replaces { try file.replace(bytes) } else { try file.append(bytes) }
        return nil
      } catch {
        return error
      }
    }
  }
}

extension SnapshotStore {
  /// Saves a snapshot, and records its index in the high-water mark that `log` maintains.
  func save(_ metadata: SnapshotMetadata, _ state: Spool, beside log: LogStore) throws(DurableError) {
    try log.saveSnapshot(metadata.index.value) { () throws(DurableError) in try save(metadata, state) }
  }

  /// Makes one of Raft's snapshots durable. Blocks.
  package func save(_ metadata: SnapshotMetadata, _ state: Spool) throws(DurableError) {
    let encoded = metadata.encoded(paddedTo: Self.reservedMetadataBytes)
    try save(StoredSnapshot(index: metadata.index.value, term: metadata.term.value, metadata: encoded, state: state))
  }
}
