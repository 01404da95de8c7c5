import Base
import State
import Wire
import Workload

/// The leader's own use of restic. Every method blocks, and its errors name the cause and the remedy.
public protocol RepositoryTool: Sendable {
  /// Creates both repositories unless they exist, checks the password, and fills in the IDs and the clients' password.
  /// Refuses a repository in which the region's latest state is that of another cluster.
  func open(_ repository: BackupRepository, for origin: StateOrigin) throws -> BackupRepository
  /// The region's saved states, with the oldest first.
  func states(of origin: StateOrigin, in repository: BackupRepository) throws -> [ListedSnapshot]
  /// The snapshots of all volumes.
  func volumeSnapshots(in repository: BackupRepository) throws -> [ListedSnapshot]
  /// Fetches and decodes a saved state.
  func state(_ id: String, in repository: BackupRepository) throws -> StateStore
  /// Saves a server's backup, and reads it back.
  func upload(_ path: String, host: String, tags: [String], to repository: BackupRepository) throws -> VolumeSnapshot
  /// A file in a volume's snapshot, or with `lists` restic's lines of JSON for a directory's entries.
  func read(_ path: String, in snapshot: String, lists: Bool, from repository: BackupRepository) throws -> [UInt8]
  /// Removes snapshots, and the data that only they have needed, from `forVolumes` or `forState`.
  func forget(_ snapshots: [String], in repository: BackupRepository) throws
  /// A tool like this one, whose methods throw within seconds once `interrupt` is called. That does not block.
  func interruptible() -> (tool: any RepositoryTool, interrupt: @Sendable () -> Void)
  /// The region's saved images; nil if this tool keeps none.
  func blobs(in repository: BackupRepository) -> (any BlobRepository)?
}

extension RepositoryTool {
  /// Reads no files.
  public func read(_ path: String, in snapshot: String, lists: Bool, from repository: BackupRepository) throws
    -> [UInt8]
  {
    throw RequestError.unsupported("restic here")
  }

  /// For a tool that never waits.
  public func interruptible() -> (tool: any RepositoryTool, interrupt: @Sendable () -> Void) { (self, {}) }

  /// Keeps no images.
  public func blobs(in repository: BackupRepository) -> (any BlobRepository)? { nil }
}

/// Who saves a state to the repository.
public struct StateOrigin: Sendable {
  /// restic's host name, one for each region. A rebuild fetches the latest snapshot of this host.
  public let host: String
  /// restic's tag. It has the cluster ID of the state, which unlike Raft's outlasts a rebuild from a backup.
  public let tag: String
  /// Raft's cluster ID, which tells a rebuilt cluster from its original.
  let writer: String
  /// When this server began to lead. It tells a cluster from a copy of its disks, which has the same IDs.
  let since: WallTime

  init(_ core: ServerCore, leadingSince since: WallTime) throws(RequestError) {
    guard let cluster = core.replica.state.cluster?.clusterID else { throw .refused(core.noLeaderText) }
    host = Self.host(of: core.configuration.region.name)
    tag = "cluster-" + cluster
    writer = core.region.raft.cluster ?? cluster
    self.since = since
  }

  /// restic's host name for a region's states.
  public static func host(of region: String) -> String { "state-" + region }

  /// The state for a rebuild: the last one of the current writer. `states` has the oldest first.
  public static func newest(among states: [ListedSnapshot]) -> ListedSnapshot? {
    let claim = WriterClaim.current(among: states)
    return states.last { $0.claim == claim }
  }

  var leaderTag: String { "leader-\(since.unixNanoseconds)" }

  /// The claim under which this cluster writes next. Throws if the repository has another writer.
  @discardableResult
  func claim(after states: [ListedSnapshot], takingOver: Bool = false) throws(RequestError) -> WriterClaim {
    let current = WriterClaim.current(among: states) ?? WriterClaim(number: 1, writer: writer)
    if current.writer == writer { return current }
    guard takingOver else {
      throw .invalid(
        "this cluster only reads the repository, because another one writes to it; if that one is gone, run "
          + "'\(RepositoryFindings.takeOverCommand)'")
    }
    return WriterClaim(number: current.number + 1, writer: writer)
  }
}

/// A cluster's claim to be the repository's one writer. Each saved state has one as a tag, and the highest counts. So
/// neither a wrong clock nor a late upload of the former writer undoes a take-over.
struct WriterClaim: Hashable {
  let number: Int64
  let writer: String

  var tag: String { "writer:\(number):\(writer)" }

  /// Nil for a repository without a state.
  static func current(among states: [ListedSnapshot]) -> WriterClaim? {
    states.compactMap(\.claim).max { ($0.number, $0.writer) < ($1.number, $1.writer) }
  }
}

extension ListedSnapshot {
  /// Nil for a snapshot that no server has saved as a state.
  var claim: WriterClaim? {
    for parts in tags.map({ $0.split(separator: ":") }) where parts.count == 3 && parts[0] == "writer" {
      if let number = Int32(parts[1]) { return WriterClaim(number: Int64(number), writer: String(parts[2])) }
    }
    return nil
  }
}
