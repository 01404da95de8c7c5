import Archive
import Base
import Configuration
import Crypto
import Daemon
import Durable
import Joining
import RPC
import Raft
import Reactor
import Server
import State
import Wire

/// The backup file given to `init --from-backup`, which becomes a server's first snapshot before that server starts. So
/// the server never serves an empty state, and needs neither a leader nor a token to be restored.
struct BackupSeed {
  let path: String
  /// Nil for a file written by `nomad operator snapshot save`, which holds no keys and names no region.
  let backup: ClusterBackup?
  /// Distinguishes a repeat of the same command from a restore of a different backup.
  let digest: String
  /// The number of Raft voters when the backup was taken.
  let voters: Int
  private let archive: Spool

  /// Reads and checks the whole file.
  init(_ path: String) throws(StartFailure) {
    self.path = path
    do {
      guard !SmallFile.directoryExists(path) else { throw StartFailure(sentence: "it is a directory") }
      let file = try Spool(reading: path)
      backup = try ClusterBackup.isBackup(file) ? ClusterBackup(reading: file) : nil
      archive = backup?.snapshot ?? file
      voters = try SnapshotArchive.read(archive) { _ in }.configuration.voterCount
      digest = try SnapshotArchive.digest(of: archive)
    } catch {
      throw StartFailure(sentence: "the backup \(path) cannot be used: \(error); name another file")
    }
  }

  /// What `InitPlan` needs to know. The CA acts for `region`.
  func summary(for region: String) throws(StartFailure) -> InitPlan.Backup {
    var summary = InitPlan.Backup()
    summary.path = path
    summary.digest = digest
    summary.voters = voters
    summary.gossipKey = backup?.gossipKeys.first
    summary.clientsAwaitedUntil = Loop.wallNow().unixSeconds + Int64(ServerConfiguration.clientsAwaitedFor.seconds)
    guard let text = backup?.authority else { return summary }
    do throws(CryptoError) { summary.authority = try ClusterAuthority(pem: text, region: region) } catch {
      throw StartFailure(sentence: "the CA in the backup \(path) cannot be used: \(error); name another file")
    }
    return summary
  }

  /// Decodes the whole state.
  func state() throws -> StateStore {
    var decoder = SnapshotDecoder(index: 1)
    _ = try SnapshotArchive.read(archive) { try decoder.feed($0) }
    return try decoder.finish()
  }

  /// Installs the snapshot as the state of a single-server cluster, and returns that state. `beforeWriting` is called
  /// once the state has been decoded. Precondition: the server has no log and is not running.
  ///
  /// The server and the Raft cluster get new IDs, so that lost servers which come back are rejected. The cluster ID in
  /// the state is kept, so that the clients recognize their cluster.
  func installAsFirstSnapshot(in given: AgentConfiguration, beforeWriting: () throws -> Void) throws -> StateStore {
    let secrets = try ServerSecrets(given)
    let storage = try ServerStorage(directory: secrets.directory)
    var bytes = storage.snapshots.makeSpool()
    let saved = try SnapshotArchive.read(archive) { chunk in
      bytes.append(chunk)
      // Flush to the temporary file, so that a large snapshot is not held in memory.
      bytes.spill()
    }
    var state: StateStore
    do { state = try StateStore(snapshot: bytes, index: saved.index.value) } catch {
      throw StartFailure(sentence: "the state in the backup \(path) cannot be decoded (\(error)); name another file")
    }
    guard !state.isRedacted else {
      throw StartFailure(
        sentence: "the snapshot \(path) is redacted and lacks its root keys; name one that was saved without -redact")
    }
    guard saved.index.value < Int64.max, saved.term.value < Int64.max else {
      throw StartFailure(sentence: "the backup \(path) has an impossible index or term; name another file")
    }
    // A state with records that only Nomad can encode is left unmodified.
    if state.canSnapshot {
      state.markNodesInitializing(in: given.region, at: Loop.wallNow())
      state.skipLaunches(until: Loop.wallNow())
      state.suspendCopiedTokens(
        replicatesOtherRegion: given.acl.authoritativeRegion != given.region, at: Loop.wallNow())
      bytes = storage.snapshots.makeSpool()
      try state.writeSnapshot { chunk in
        bytes.append(chunk)
        bytes.spill()
      }
    }
    try beforeWriting()

    guard let id = SecureRandom.uuid(), let uuid = SecureRandom.uuid() else {
      throw StartFailure(sentence: "cannot read random bytes from the system")
    }
    let cluster = RecoveryGeneration.raftCluster(uuid, succeeding: backup?.manifest.cluster ?? "", at: Loop.wallNow())
    for file in [storage.bootstrapFile, storage.gossipFile] { try file.remove() }
    try secrets.identityFile.replace(Array(id.utf8))
    if let keys = backup?.gossipKeys, !keys.isEmpty { try storage.keyringFile.replace(KeyringFile.encode(keys)) }
    let identity = try given.serverIdentity() ?? AgentIdentity()
    let servers = RaftConfiguration([RaftServer(id: given.raftID(of: identity), address: identity.address)])
    let metadata = SnapshotMetadata(
      index: max(saved.index, LogIndex(state.lastIndex)).next, term: saved.term, configuration: servers,
      configurationIndex: 1, cluster: cluster)
    try storage.snapshots.save(metadata, bytes)
    return state
  }
}
