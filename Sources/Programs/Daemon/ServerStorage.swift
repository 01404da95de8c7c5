import Base
import Crypto
import Durable
import Raft
import Region
import Server
import State
import Wire

/// Everything a server keeps on disk, in Nomad's layout where Nomad has one:
/// `node-id`, `serf/snapshot`, `raft/` (log and term), `raft/snapshots/`, and `bootstrap` for the first quorum that
/// was promised.
final class ServerStorage {
  let directory: String
  let log: LogStore
  let snapshots: SnapshotStore
  let bootstrapFile: SmallFile
  let gossipFile: SmallFile
  /// Nomad's `serf.keyring`: a JSON list of base64 keys, the first is the primary.
  let keyringFile: SmallFile
  /// A ready `peers.json` of the last committed configuration.
  let currentPeersFile: SmallFile
  let commitMarkFile: CommitMarkFile
  /// The gossip snapshot is rewritten when this much has been appended.
  static let gossipCompactionBytes = 128 << 10
  private var gossipBytes = 0
  private let ephemeral: EphemeralDirectory?
  private let lock: DirectoryLock

  /// Creates what is missing. `directory` nil: state that ends with the process.
  init(directory: String?) throws(DurableError) {
    if let directory {
      ephemeral = nil
      self.directory = directory
    } else {
      let temporary = try EphemeralDirectory(name: "nomadd")
      ephemeral = temporary
      self.directory = temporary.path
    }
    lock = try DirectoryLock(self.directory)
    log = try LogStore(directory: self.directory + "/raft")
    snapshots = try SnapshotStore(directory: self.directory + "/raft/snapshots")
    commitMarkFile = try CommitMarkFile(path: self.directory + "/raft/commit-mark")
    try SmallFile.makeDirectory(self.directory + "/serf")
    bootstrapFile = SmallFile(self.directory + "/bootstrap")
    gossipFile = SmallFile(self.directory + "/serf/snapshot")
    keyringFile = SmallFile(self.directory + "/serf.keyring")
    currentPeersFile = Self.currentPeersFile(in: self.directory)
  }

  /// For the thread pool: a disk that hangs must not stop the loop. Nil: nothing is missing.
  func makeCheck() -> @Sendable () -> String? {
    let lock = lock
    let directory = directory
    return {
      guard lock.isInPlace else { return directory }
      return SmallFile.exists(directory + "/raft/data.mdb") ? nil : directory + "/raft"
    }
  }

  /// The server's ID: made at the first start, kept forever. Text that is not a UUID stops the start.
  func identity() throws(DurableError) -> String {
    let file = SmallFile(directory + "/node-id")
    if let bytes = try file.read() {
      let text = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }.lowercased()
      do throws(NodeIDError) {
        _ = try NodeID(text)
        return text
      } catch {
        throw .unusable(
          path: file.path, what: "it holds \"\(text)\", which is not a UUID",
          remedy: "write this server's ID into it, as 'nomad operator raft list-peers' or raft/peers.info shows it")
      }
    }
    guard let id = SecureRandom.uuid() else {
      throw .failed(operation: "generate an ID for", path: file.path, reason: "cannot read random bytes")
    }
    try file.replace(Array(id.utf8))
    return id
  }

  /// The gossip keys: those of the file, else the configured one, which is stored. A file wins over the configuration;
  /// `warning` says so when they differ.
  func keyring(configured: [UInt8]?) throws(DurableError) -> (keyring: GossipKeyring?, warning: String?) {
    if let bytes = try keyringFile.read() {
      guard let keys = KeyringFile.decode(bytes), let keyring = GossipKeyring(keys: keys) else {
        throw .unusable(
          path: keyringFile.path, what: "it is not a list of gossip keys in base64",
          remedy: "copy it from another server, or remove this one file and set encrypt")
      }
      let differs = configured.map { $0 != keys.first } ?? false
      return (keyring, differs ? "encrypt is ignored: \(keyringFile.path) has a different primary key" : nil)
    }
    guard let configured else { return (nil, nil) }
    try keyringFile.replace(KeyringFile.encode([configured]))
    return (GossipKeyring(keys: [configured]), nil)
  }

  /// What the disk holds, and a warning for each snapshot file that had to be skipped.
  func load() throws(DurableError) -> (state: ServerRestoredState, warnings: [String]) {
    var restored = ServerRestoredState()
    var state = StateStore()
    let (raft, skipped) = try Self.readRaft(log, snapshots, directory) { snapshot in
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
    if let bytes = try bootstrapFile.readChecked() {
      do throws(WireError) {
        var reader = MessagePackReader(bytes.bytes)
        restored.region.bootstrap = try BootstrapRecord(&reader)
      } catch {
        throw .damaged(path: bootstrapFile.path, what: "it cannot be decoded (\(error))")
      }
    }
    if let bytes = try gossipFile.read() {
      gossipBytes = bytes.count
      restored.region.gossipSnapshot = bytes.split(separator: UInt8(ascii: "\n")).map {
        String(decoding: $0, as: UTF8.self)
      }
    }
    return (restored, skipped.map { "skipping an unreadable snapshot: \($0)" })
  }

  /// Raft's part of the directory, and newer snapshots that cannot be used. An older one stands in for them when the
  /// log continues from there and reaches as far: what this server has confirmed to a leader must still be there.
  static func readRaft(
    _ log: LogStore, _ snapshots: SnapshotStore, _ directory: String,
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
    if let snapshot = newest.snapshot {
      do throws(WireError) { raft.snapshot = try SnapshotMetadata(decoding: snapshot.metadata.bytes) } catch {
        throw .damaged(
          path: snapshots.directory, what: "the metadata of the newest snapshot cannot be decoded (\(error))")
      }
    }
    return (raft, newest.skipped)
  }

  /// Blocks until everything is durable, and returns a result per directive; for the thread pool. Snapshots and log
  /// steps keep their order.
  ///
  /// A failed snapshot write is harmless unless it was to replace the log. Nothing is attempted after a failed log
  /// write.
  static func perform(
    _ directives: [StorageDirective], log: LogStore, snapshots: SnapshotStore
  ) -> [StorageResult] {
    var results: [StorageResult] = []
    var steps: [StoreOperation] = []
    var lostSnapshot: DurableError?
    /// As one transaction, of the directives that have no result yet up to `end`.
    func finishSteps(before end: Int) throws(DurableError) {
      if !steps.isEmpty { try log.perform(steps) }
      steps.removeAll()
      while results.count < end { results.append(.done) }
    }
    do throws(DurableError) {
      for (position, directive) in directives.enumerated() {
        if case .saveSnapshot(_, let metadata, let state) = directive {
          try finishSteps(before: position)
          lostSnapshot = nil
          do throws(DurableError) { try snapshots.save(metadata, state) } catch { lostSnapshot = error }
          results.append(lostSnapshot.map { .failed("\($0)") } ?? .done)
          continue
        }
        if let lostSnapshot, case .write(_, let change) = directive, change.truncateFrom == 1 {
          try finishSteps(before: position)
          throw lostSnapshot
        }
        steps += directive.operations
      }
      try finishSteps(before: directives.count)
    } catch {
      while results.count < directives.count { results.append(.failed("\(error)")) }
    }
    return results
  }

  /// Appends lines of the gossip snapshot. True when the file has grown enough to be rewritten with `compactGossip`.
  func appendGossip(_ lines: [String]) throws(DurableError) -> Bool {
    let bytes = Array(lines.map { $0 + "\n" }.joined().utf8)
    try gossipFile.append(bytes)
    gossipBytes += bytes.count
    return gossipBytes > Self.gossipCompactionBytes
  }

  func compactGossip(_ lines: [String]) throws(DurableError) {
    let bytes = Array(lines.map { $0 + "\n" }.joined().utf8)
    try gossipFile.replace(bytes)
    gossipBytes = bytes.count
  }
}

extension SnapshotStore {
  /// Makes one of Raft's snapshots durable. Blocks.
  func save(_ metadata: SnapshotMetadata, _ state: Spool) throws(DurableError) {
    let encoded = metadata.encoded(paddedTo: Self.metadataRoom)
    try save(StoredSnapshot(index: metadata.index.value, term: metadata.term.value, metadata: encoded, state: state))
  }
}
