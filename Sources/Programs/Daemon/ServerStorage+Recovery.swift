import Base
import Configuration
import Crypto
import Durable
import RPC
import Raft
import Reactor
import Server
import State
import Wire

/// Recovery of a server that lost its quorum: `raft/peers.json`, in Nomad's form.
///
/// Deviations (docs/reference/compatibility.md): Nomad honours the file only when `peers.info` exists and
/// deletes it otherwise; nomadd always applies it, and `peers.info` is not a help text but a ready `peers.json` of the
/// last committed configuration.
extension ServerStorage {
  /// `peers.json`, which the server reads at startup and then removes.
  static func recoveryFile(in directory: String) -> SmallFile { SmallFile(directory + "/raft/peers.json") }
  /// `peers.info`, which is kept current while the server runs.
  static func currentPeersFile(in directory: String) -> SmallFile { SmallFile(directory + "/raft/peers.info") }

  /// The outcome of a recovery, for the log message.
  struct Recovery {
    var index: LogIndex
    var term: Term
    var before: RaftConfiguration
    var after: RaftConfiguration
  }

  /// The identity under which `peers.json` must list this server.
  struct RecoveryIdentity {
    var id: String
    var raftID: String
    var address: String

    func isSelf(_ server: RaftServer) -> Bool {
      server.id == raftID || (server.address == address && server.id == server.address)
    }
  }

  /// Applies `raft/peers.json` if there is one. Nothing is changed before everything is checked, and each step may be
  /// interrupted: the file is removed last, so the next start repeats an unfinished recovery.
  ///
  /// The entire log is applied, even entries not known to be committed, since a majority may have had them.
  func recover(
    _ restored: inout ServerRestoredState, as identity: RecoveryIdentity
  ) throws(StartFailure) -> Recovery? {
    let file = Self.recoveryFile(in: directory)
    guard let bytes = try StartFailure.reporting({ () throws(DurableError) in try file.read() }) else { return nil }
    let (after, listedCluster) = try Self.readPeers(bytes, file.path, identity)
    let summary = try RaftSummary(restored.region.raft, StoredLogReader(log), file.path)
    guard summary.lastIndex > 0 else {
      throw StartFailure(
        sentence: "\(file.path): this server has no log and no snapshot, so there is nothing to recover; remove the "
          + "file and let the server join, or put it on a server that has the data")
    }
    let cluster: String? = if let listedCluster { listedCluster } else { try summary.cluster(afterRecoveryTo: after) }
    // The lost servers may have launched periodic jobs that this log does not show, so missed launches are skipped.
    // Several survivors must reach the same state, so only a sole survivor may use its clock.
    let now = after.servers.count == 1 ? Loop.wallNow() : nil
    let state = try replay(restored, through: summary.lastIndex) { state in
      if summary.configuration.voterCount > 1 { state.skipLaunches(until: now) }
    }
    // With an earlier index for its configuration, a sole survivor would give way to a lost server that returns.
    let metadata = SnapshotMetadata(
      index: summary.lastIndex, term: summary.lastTerm, configuration: after, configurationIndex: summary.lastIndex,
      cluster: cluster)
    let hasLog = restored.region.raft.bounds != nil
    try StartFailure.reporting { () throws(DurableError) in
      try snapshots.save(metadata, state.bytes, beside: log)
      if hasLog { try log.perform([.compact(through: metadata.index.value)]) }
      try file.remove()
    }
    restored.region.raft.snapshot = metadata
    restored.region.raft.bounds = nil
    restored.region.raft.commitMark = CommitMark(index: metadata.index, term: metadata.term)
    restored.state = state.store
    return Recovery(index: metadata.index, term: metadata.term, before: summary.configuration, after: after)
  }

  /// Parses a `peers.json`. Throws unless it is valid and lists this server at its address.
  static func readPeers(
    _ bytes: [UInt8], _ path: String, _ identity: RecoveryIdentity
  ) throws(StartFailure) -> (servers: RaftConfiguration, cluster: String?) {
    let peers: [RecoveryPeer]
    do throws(ConfigurationError) { peers = try RecoveryPeers.parse(bytes, path: path) } catch {
      throw StartFailure(sentence: "\(error); nothing was changed, correct the file or remove it")
    }
    let configuration = RaftConfiguration(peers)
    if let defect = configuration.defect {
      throw StartFailure(sentence: "\(path): invalid configuration (\(defect)); correct the file or remove it")
    }
    guard let own = configuration.servers.first(where: identity.isSelf) else {
      throw StartFailure(
        sentence: "\(path): this server is not in the list; it has the ID \(identity.raftID) and the address "
          + "\(identity.address). Nothing was changed, correct the file or remove it")
    }
    guard own.address == identity.address else {
      throw StartFailure(
        sentence: "\(path): this server is listed with the address \(own.address), but it has "
          + "\(identity.address). Nothing was changed, correct the file or the configured addresses")
    }
    return (configuration, peers.first?.cluster)
  }

  /// Applies the whole log. Returns the encoded snapshot, and the state decoded from it as at the next start.
  private func replay(
    _ restored: ServerRestoredState, through last: LogIndex, adjust: (inout StateStore) -> Void
  ) throws(StartFailure) -> (bytes: Spool, store: StateStore) {
    var state = restored.state
    var watches = WatchTable()
    let reader = StoredLogReader(log)
    var index = (restored.region.raft.snapshot?.index ?? 0).next
    while index <= last {
      let entries = reader.entries(in: index...last, byteCountMax: 4 << 20)
      guard let final = entries.last, entries.first?.index == index else {
        throw StartFailure(
          sentence: "\(directory)/raft: entry \(index) of the log cannot be read, so that the state cannot be "
            + "recovered completely; put peers.json on another server of the cluster")
      }
      for entry in entries { state.apply(entry, waking: &watches) }
      index = final.index.next
    }
    guard state.canSnapshot else {
      throw StartFailure(
        sentence: "\(directory)/raft: the log holds work that this version does not model, and a recovery would lose "
          + "it; recover on a Nomad server in this region")
    }
    adjust(&state)
    do {
      var bytes = snapshots.makeSpool()
      try state.writeSnapshot { chunk in
        bytes.append(chunk)
        bytes.spill()
      }
      return (bytes, try StateStore(snapshot: bytes, index: last.value))
    } catch {
      throw StartFailure(sentence: "\(directory)/raft: the state cannot be written and read again (\(error))")
    }
  }
}

extension StartFailure {
  /// Runs `body`, and converts its storage errors into a `StartFailure` for the operator.
  static func reporting<Value>(_ body: () throws(DurableError) -> Value) throws(StartFailure) -> Value {
    do throws(DurableError) { return try body() } catch { throw StartFailure(sentence: "\(error)") }
  }
}

/// The last entry, Raft configuration and cluster ID of a stored log.
struct RaftSummary {
  var lastIndex: LogIndex
  var lastTerm: Term
  var configuration: RaftConfiguration
  var configurationIndex: LogIndex
  var cluster: String?

  /// `place` is the path that the error names if the log is inconsistent.
  init(_ state: RaftRestoredState, _ reader: any LogReader, _ place: String) throws(StartFailure) {
    do throws(RaftError) {
      var effects = Effects(seed: 1)
      // The node is created only to read the log, and its directives are never executed.
      let node = try RaftNode(
        configuration: RaftNodeConfiguration(id: "", address: ""), restoring: state, reader: reader, at: .start,
        effects: &effects)
      cluster = node.cluster
      lastIndex = node.lastLogIndex
      lastTerm = node.lastLogTerm
      configuration = node.configuration
      configurationIndex = node.configurationIndex
    } catch {
      throw StartFailure(sentence: "\(place): \(error.text)")
    }
  }

  /// The Raft cluster ID to use after recovering to the configuration `after`.
  ///
  /// The removed servers may only be partitioned, and may have continued as a majority. Under the same ID the recovered
  /// server would depose their leader and overwrite acknowledged writes; a new ID keeps the two sides apart. Several
  /// survivors must agree on the ID; see `recoveryClusterID(afterRecoveryTo:)`.
  func cluster(afterRecoveryTo after: RaftConfiguration) throws(StartFailure) -> String? {
    guard let cluster else { return nil }
    guard after.servers.count == 1, configuration.voterCount > configuration.quorum else { return cluster }
    guard let id = SecureRandom.uuid() else { throw StartFailure(sentence: "cannot read random bytes from the system") }
    return RecoveryGeneration.raftCluster(id, succeeding: cluster, at: Loop.wallNow())
  }

  /// The new cluster ID that `peers.json` names for several survivors; nil unless a majority is removed. The survivors'
  /// logs may disagree about the old configuration, so the file decides. The ID is deterministic, so that a file
  /// generated on another survivor names the same ID.
  func recoveryClusterID(afterRecoveryTo after: RaftConfiguration) throws(StartFailure) -> String? {
    let leftOut = configuration.servers.count { $0.isVoter && after.server(id: $0.id) == nil }
    guard let cluster, after.servers.count > 1, leftOut >= configuration.quorum else { return nil }
    let text = ([cluster] + after.servers.map(\.id).sorted()).joined(separator: " ")
    guard let digest = Digest.sha256.of(Array(text.utf8)) else {
      throw StartFailure(sentence: "SHA-256 is not available")
    }
    return RecoveryGeneration.raftCluster(Array(digest.prefix(16)).uuidText, succeeding: cluster, at: nil)
  }
}

extension RaftConfiguration {
  init(_ peers: [RecoveryPeer]) {
    self.init(peers.map { RaftServer(id: $0.id, address: $0.address, suffrage: $0.isVoter ? .voter : .nonvoter) })
  }

  /// The configuration in the format of `peers.json`; `legacy` selects the format of Raft protocol 2.
  func recoveryText(legacy: Bool, cluster: String? = nil) -> [UInt8] {
    let peers = servers.map { RecoveryPeer(id: $0.id, address: $0.address, isVoter: $0.isVoter, cluster: cluster) }
    return RecoveryPeers.text(peers, legacy: legacy)
  }

  /// `id (address), id (address, non-voter)` for one line of the log.
  var summary: String {
    servers.map { "\($0.id) (\($0.address)\($0.isVoter ? "" : ", non-voter"))" }.joined(separator: ", ")
  }
}
