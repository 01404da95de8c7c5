import Base
import Configuration
import Durable
import Joining
import Raft
import Server
import State

/// Reads a server's files for `init` and `join`. Only `serverID` and `gossipKeys` may be read while the server runs.
extension ServerSecrets {
  package var identityFile: SmallFile { SmallFile(directory + "/node-id") }
  package var keyringFile: SmallFile { SmallFile(directory + "/serf.keyring") }

  /// Nil if the server has never started.
  var serverID: String? {
    (try? identityFile.text())?.split(whereSeparator: \.isWhitespace).first?.lowercased()
  }

  /// The gossip keys, primary first; empty if the file is missing or damaged.
  package var gossipKeys: [[UInt8]] { (try? keyringFile.read()).flatMap(KeyringFile.decode) ?? [] }

  /// The condition of the stored Raft log, and the servers of its latest configuration.
  package func storedLog() throws(DurableError) -> (log: FormerServer.Log, servers: [RaftServer]) {
    guard SmallFile.exists(directory + "/raft") else { return (.empty, []) }
    let lock = try DirectoryLock(directory)
    defer { withExtendedLifetime(lock) {} }
    do {
      // The high-water mark records how far the log was written; a store that ends earlier is damaged. As at startup,
      // ignore a mark that is unreadable or another server's. A missing store counts as empty.
      let found = SmallFile.exists(directory + "/raft/journal") ? (try? ServerStorage.mark(in: directory)) : nil
      let mark = found?.owner == serverID ? found : nil
      let log = try LogStore(directory: directory + "/raft", mustReach: mark?.log ?? LogPosition())
      let snapshots = try SnapshotStore(directory: directory + "/raft/snapshots")
      let restored = try ServerStorage.readRaft(log, snapshots, directory, mustReach: mark?.snapshotIndex ?? 0).0
      let summary = try RaftSummary(restored, StoredLogReader(log), directory + "/raft")
      guard summary.lastIndex > 0 else { return (.empty, []) }
      return (.present(cluster: summary.cluster ?? ""), summary.configuration.servers)
    } catch {
      return (.unreadable("\(error)"), [])
    }
  }

  /// The state with the whole log applied, which is what a single server will serve.
  package func storedState() throws(DurableError) -> StateStore {
    let storage = try ServerStorage(directory: directory)
    let restored = try storage.load().state
    var state = restored.state
    guard let last = restored.region.raft.bounds?.upperBound else { return state }
    var watches = WatchTable()
    let reader = StoredLogReader(storage.log)
    var index = (restored.region.raft.snapshot?.index ?? 0).next
    while index <= last {
      let entries = reader.entries(in: index...last, byteCountMax: 4 << 20)
      guard let final = entries.last else {
        throw .damaged(path: directory + "/raft", what: "entry \(index) is missing")
      }
      for entry in entries { state.apply(entry, waking: &watches) }
      index = final.index.next
    }
    return state
  }
}

extension AgentConfiguration {
  /// This server's ID and Raft address; nil if it has never started.
  package func serverIdentity() throws(StartFailure) -> AgentIdentity? {
    let resolved = try ResolvedAddresses(self)
    let address = SocketAddress(resolved.advertiseSerf.host, port: resolved.advertiseRPC.port)
    return try ServerSecrets(self).serverID.map { AgentIdentity(id: $0, address: "\(address)") }
  }

  /// The ID under which Raft lists the server with this identity.
  package func raftID(of identity: AgentIdentity) -> String {
    server.region.raftProtocol >= 3 ? identity.id : identity.address
  }
}
