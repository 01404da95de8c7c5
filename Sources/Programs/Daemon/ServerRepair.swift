import Base
import Configuration
import Crypto
import Durable
import Raft
import Reactor
import Server
import Workload

/// Opens a server's directory, and repairs any damage before Raft reads it.
///
/// A server that has lost a vote or an acknowledged entry must not take part under its old ID. If the cluster has other
/// voters, the server moves its store aside, rejoins under a new ID and receives the state from the leader. A sole
/// voter refuses to start, because only an operator can accept data loss, by providing `raft/peers.json`. The CA's key,
/// the gossip keys and the backups are never touched. Each repair can be interrupted and repeated.
struct ServerRepair {
  /// A directory that is ready for Raft.
  struct OpenedStorage {
    let storage: ServerStorage
    let id: String
    let restored: ServerRestoredState
    /// The server has discarded its store, and must rejoin its cluster rather than bootstrap a new one.
    var isRejoining = false
    var warnings: [String] = []
  }

  private let directory: String
  @Shared private var configuration: AgentConfiguration
  private let resolved: ResolvedAddresses
  private let lock: DirectoryLock
  /// The high-water mark: a file outside the Raft store that records which server wrote the log, how far it was
  /// written, and the stage of any repair in progress.
  private var mark: HighWaterMark.Content?
  private var warnings: [String] = []

  static func open(_ configuration: AgentConfiguration, _ resolved: ResolvedAddresses) throws(StartFailure)
    -> OpenedStorage
  {
    do {
      guard let directory = configuration.serverDirectory else {
        let storage = try ServerStorage(directory: nil)
        return OpenedStorage(storage: storage, id: try ServerStorage.newID(), restored: try storage.load().state)
      }
      var repair = ServerRepair(
        directory: directory, configuration: configuration, resolved: resolved, lock: try DirectoryLock(directory))
      var opened = try repair.run()
      opened.warnings = repair.warnings + opened.warnings
      MappedFileFault.report(for: directory + "/raft/data.mdb")
      return opened
    } catch {
      throw StartFailure(sentence: "\(error)")
    }
  }

  private var markPath: String { ServerStorage.highWaterMarkPath(in: directory) }
  private var idFile: SmallFile { SmallFile(directory + "/node-id") }
  private var usesAddressesAsIDs: Bool { configuration.server.region.raftProtocol < 3 }

  private func identity(_ id: String) -> ServerStorage.RecoveryIdentity {
    ServerStorage.RecoveryIdentity(configuration.server.region.raftProtocol, id: id, resolved)
  }

  private mutating func run() throws -> OpenedStorage {
    do throws(DurableError) { mark = try ServerStorage.mark(in: directory) } catch {
      guard case .damaged = error else { throw error }
      warnings.append("\(error.cause); it is written again")
    }
    if mark?.stage == .discarding { _ = try finishDiscarding() }
    do {
      try reconcileIdentity()
      return try openStore()
    } catch let error as DurableError {
      guard case .damaged = error else { throw error }
      try repair(after: error.cause)
      return try openStore()
    }
  }

  /// Throws `DurableError.damaged` if the store cannot be used as it is.
  private mutating func openStore() throws -> OpenedStorage {
    let storage = try ServerStorage(directory: directory, lock: lock, mustReach: mark)
    let (restored, found) = try storage.load()
    var skipped = found
    let raft = restored.region.raft
    let hasLog = raft.bounds != nil || raft.snapshot != nil
    let isRejoining = mark?.stage == .rejoining && !hasLog
    if isRejoining, try singleServerPeersFile() != nil {
      throw DurableError.damaged(path: directory + "/raft", what: "it was set aside, and no leader has replaced it")
    }
    let stored = try ServerStorage.storedID(in: directory)
    let id = try stored ?? mark?.owner ?? ServerStorage.newID()
    if stored == nil {
      if SmallFile.exists(idFile.path) { warnings.append("\(idFile.path) held no UUID; this server is now \(id)") }
      try idFile.replace(Array(id.utf8))
    }
    var content = mark ?? HighWaterMark.Content(owner: id)
    content.owner = id
    content.stage = isRejoining ? .rejoining : .normal
    content.snapshotIndex = raft.snapshot?.index.value ?? 0
    if content.owner != mark?.owner || content.snapshotIndex < mark?.snapshotIndex ?? 0, SmallFile.exists(markPath) {
      try HighWaterMark.replace(markPath, with: content)
    }
    do throws(DurableError) { try storage.log.attach(HighWaterMark(markPath, content)) } catch {
      skipped.append("\(error.cause); until the next start, a loss at the end of the log would not be noticed")
    }
    return OpenedStorage(storage: storage, id: id, restored: restored, isRejoining: isRejoining, warnings: skipped)
  }

  /// Reconciles `node-id` and the `HighWaterMark` with the log's Raft configuration. Another server's mark is dropped.
  private mutating func reconcileIdentity() throws {
    let stored = try ServerStorage.storedID(in: directory)
    guard stored == nil || stored != mark?.owner, SmallFile.exists(directory + "/raft") else {
      if let stored, stored != mark?.owner { mark = nil }
      return
    }
    let log = try LogStore(directory: directory + "/raft")
    let raft = try ServerStorage.readRaft(log, SnapshotStore(directory: directory + "/raft/snapshots"), directory).0
    let members = try RaftSummary(raft, StoredLogReader(log), directory + "/raft").configuration
    let id = members.isEmpty || usesAddressesAsIDs ? stored ?? mark?.owner : try owner(stored: stored, of: members)
    if id != mark?.owner { mark = nil }
    guard let id, id != stored else { return }
    try idFile.replace(Array(id.utf8))
    warnings.append("\(idFile.path) did not hold this server's ID, which is \(id); it is written again")
  }

  /// The ID of the server that wrote the log.
  private func owner(stored: String?, of members: RaftConfiguration) throws(DurableError) -> String {
    // The address does not depend on the ID, so an empty ID is passed.
    let address = identity("").address
    let marked = mark.flatMap { members.server(id: $0.owner) }
    if let stored, members.server(id: stored) != nil, marked == nil { return stored }
    if let mark {
      // If the address differs as well as the ID, the directory is a copy, and the original server may be running.
      if members.servers.count == 1 || marked?.address ?? address == address { return mark.owner }
    } else if members.servers.count == 1, let only = members.servers.first, stored == nil || only.address == address {
      return only.id
    } else if let stored {
      // The server has been removed, or has not been added yet.
      return stored
    }
    throw .damaged(path: idFile.path, what: "it does not name the server that wrote the log")
  }

  // MARK: Repairs

  private mutating func repair(after damage: String) throws {
    let id = try mark?.owner ?? ServerStorage.storedID(in: directory)
    if let bytes = try singleServerPeersFile() { return try salvage(as: id, peers: bytes, after: damage) }
    guard try wasWritten() else {
      let folder = try DamagedFiles(directory: directory).quarantine(["raft"])
      return warnings.append("\(damage). Nothing had been stored in it yet, and it is now in \(folder)")
    }
    let recover = "'nomadd operator raft recover -data-dir \(directory)'"
    let manually = "move raft, node-id and bootstrap out of \(directory) and start it again, which keeps the CA's key"
    guard hasOtherVoters(than: id) else {
      throw StartFailure(
        sentence: "\(damage). No other server is known to have the state, so nothing was changed. Put back a copy of "
          + "the whole directory, or run \(recover), which shows what is left in the log and the backups and what "
          + "would be lost, and asks. If other servers of this cluster do have a leader, \(manually)")
    }
    guard !usesAddressesAsIDs else {
      throw StartFailure(
        sentence: "\(damage). Under raft_protocol 2 a server cannot take a new ID. Take it out with 'nomad operator "
          + "raft remove-peer' on another server, then \(manually)")
    }
    var content = mark ?? HighWaterMark.Content(owner: "")
    content.owner = try ServerStorage.newID()
    content.stage = .discarding
    try resetHighWaterMark(content, snapshotIndex: 0)
    // Write the old ID first, so that it is set aside together with the store that it belongs to.
    if let id { try idFile.replace(Array(id.utf8)) }
    let folder = try finishDiscarding()
    warnings.append(
      "\(damage). This server has moved its Raft files to \(folder), and returns with the new ID \(content.owner); the "
        + "leader of the other servers sends it the state. Remove that folder once it is a voter again")
  }

  /// Resets the high-water mark for a new log. The highest term and index are kept for a later `Salvage`.
  private mutating func resetHighWaterMark(_ former: HighWaterMark.Content, snapshotIndex: UInt64) throws(DurableError)
  {
    var content = former
    content.log.sequence = 0
    content.log.transaction = 0
    content.log.index = max(former.log.index, former.snapshotIndex)
    content.snapshotIndex = snapshotIndex
    try HighWaterMark.replace(markPath, with: content)
    mark = content
  }

  /// Moves the Raft store aside and adopts the new server ID from the mark. Returns the folder with the former store.
  private mutating func finishDiscarding() throws(DurableError) -> String {
    guard var content = mark else { return "" }
    // The bootstrap record names the former ID, and would bootstrap the cluster a second time.
    var names = ["bootstrap", "raft"]
    if try ServerStorage.storedID(in: directory) != content.owner { names.insert("node-id", at: 0) }
    let folder = try DamagedFiles(directory: directory).quarantine(names)
    try idFile.replace(Array(content.owner.utf8))
    content.stage = .rejoining
    try resetHighWaterMark(content, snapshotIndex: 0)
    return folder
  }

  /// False for a store that broke before its first write, as in a power cut during the first start.
  private func wasWritten() throws(DurableError) -> Bool {
    if let mark, mark.log.transaction > 0 || mark.snapshotIndex > 0 { return true }
    return try !FileDirectory(directory + "/raft/snapshots").names().isEmpty
      || ["journal", "peers.info"].contains { SmallFile.exists(directory + "/raft/" + $0) }
  }

  private func hasOtherVoters(than id: String?) -> Bool {
    let file = ServerStorage.currentPeersFile(in: directory)
    // If `peers.info` is unreadable too, `bootstrap_expect` shows whether the server was meant to be alone.
    guard let bytes = try? file.read(), let peers = try? RecoveryPeers.parse(bytes, path: file.path) else {
      return configuration.server.region.bootstrapExpect != 1
    }
    let isAlone = peers.count == 1 && id == nil
    return !isAlone && peers.contains { $0.isVoter && $0.id != id && $0.address != identity("").address }
  }

  /// The content of `peers.json`, if it names exactly one server. A damaged store must not be recovered together with
  /// other servers, because its log could win an election against their intact logs.
  private func singleServerPeersFile() throws -> [UInt8]? {
    let file = ServerStorage.recoveryFile(in: directory)
    guard let bytes = try file.read() else { return nil }
    return try RecoveryPeers.parse(bytes, path: file.path).count == 1 ? bytes : nil
  }

  /// Replaces the store by one snapshot of the salvaged state. The snapshot's index and term exceed any that the store
  /// has held, so that none is reused.
  private mutating func salvage(as known: String?, peers: [UInt8], after damage: String) throws {
    let file = ServerStorage.recoveryFile(in: directory)
    let id = try known ?? ServerStorage.newID()
    let members = try ServerStorage.readPeers(peers, file.path, identity(id)).servers
    let found = try Salvage(
      directory: directory, id: identity(id).raftID, mark: mark, backups: configuration.server.backup.directory)
    try found.requireConfirmedIndex(in: directory, backups: configuration.server.backup.directory)
    guard found.state.canSnapshot else {
      throw StartFailure(
        sentence: "\(directory)/raft: the log holds work that this version does not model, and a recovery would lose "
          + "it; recover on a Nomad server in this region")
    }
    let metadata = SnapshotMetadata(
      index: found.formerIndex.next, term: Term(found.formerTerm.value + 1), configuration: members,
      configurationIndex: found.formerIndex.next, cluster: try found.summary.cluster(afterRecoveryTo: members))
    let snapshots = try SnapshotStore(directory: directory + "/raft/snapshots")
    var bytes = snapshots.makeSpool()
    var state = found.state
    // The lost entries may have launched periodic jobs, so missed launches are skipped.
    state.skipLaunches(until: Loop.wallNow())
    try state.writeSnapshot { chunk in
      bytes.append(chunk)
      bytes.spill()
    }
    try snapshots.save(metadata, bytes)
    let folder = try DamagedFiles(directory: directory).quarantine([
      "raft/journal", "raft/data.mdb", "raft/commit-mark",
    ])
    try LogStore(directory: directory + "/raft").perform([.hardState(StoredHardState(term: metadata.term.value))])
    try resetHighWaterMark(HighWaterMark.Content(owner: id), snapshotIndex: metadata.index.value)
    try file.remove()
    try Salvage.confirmedIndexFile(in: directory).remove()
    warnings.append(
      "\(damage). As peers.json asks, this server goes on alone, with the state from \(found.origin) up to index "
        + "\(found.summary.lastIndex). \(found.lossDescription) The former log is in \(folder)")
  }
}
