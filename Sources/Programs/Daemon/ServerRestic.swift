import Archive
import Base
import Crypto
import Reactor
import Runner
import Server
import State
import Synchronization
import Workload

/// The entry point of the subprocess that copies, saves and restores a volume.
public func runVolumeWorker(arguments: ArraySlice<String>) -> Int32 { VolumeWorker.run(Array(arguments)) }

/// Runs restic for the leader.
final class ServerRestic: RepositoryTool {
  private let isClosed = Atomic(false)
  private let region: String
  private let directory: String
  /// Closing it closes this one too.
  private let parent: ServerRestic?

  /// restic's cache lies in `directory`, and the blobs of images pass through it.
  init(region: String, directory: String, parent: ServerRestic? = nil) {
    self.region = region
    self.directory = directory
    self.parent = parent
  }

  /// Interrupts restic for good.
  func close() { isClosed.store(true, ordering: .relaxed) }

  func interruptible() -> (tool: any RepositoryTool, interrupt: @Sendable () -> Void) {
    let tool: ServerRestic = ServerRestic(region: region, directory: directory, parent: self)
    return (tool, { tool.close() })
  }

  func open(_ repository: BackupRepository, for origin: StateOrigin) throws -> BackupRepository {
    var opened = try repository.opened { try restic($0).open(creating: true) }
    if let latest = try states(of: origin, in: opened).last, !latest.tags.contains(origin.tag) {
      throw SpoolError(
        "the repository holds the backups of another cluster; to bring that one back, run 'nomadd rebuild' on an "
          + "empty host. To back up this cluster, give another path")
    }
    var volumes = repository.forVolumes
    volumes.password = opened.password
    opened.id = String(try restic(volumes).open(creating: true).prefix(8))
    if !opened.clientPassword.isEmpty, (try? restic(opened.forVolumes).open(creating: false)) != nil { return opened }
    guard let password = SecureRandom.uuid() else { throw SpoolError("cannot read random bytes from the system") }
    try restic(volumes).addKey(password)
    opened.clientPassword = password
    return opened
  }

  func states(of origin: StateOrigin, in repository: BackupRepository) throws -> [ListedSnapshot] {
    try restic(repository.forState).snapshots(host: origin.host, within: .seconds(60))
  }

  func volumeSnapshots(in repository: BackupRepository) throws -> [ListedSnapshot] {
    try restic(repository.forVolumes).snapshots(host: nil, within: .minutes(10))
  }

  func state(_ id: String, in repository: BackupRepository) throws -> StateStore {
    let backup = try ClusterBackup(reading: Spool(restic(repository.forState).download(id)))
    var decoder = SnapshotDecoder(index: 1)
    _ = try SnapshotArchive.read(backup.snapshot) { try decoder.feed($0) }
    return try decoder.finish()
  }

  func upload(_ path: String, host: String, tags: [String], to repository: BackupRepository) throws -> VolumeSnapshot {
    try restic(repository.forState).upload(path, host: host, tags: tags)
  }

  func read(_ path: String, in snapshot: String, lists: Bool, from repository: BackupRepository) throws -> [UInt8] {
    try restic(repository.forVolumes).read(path, in: snapshot, lists: lists)
  }

  func forget(_ snapshots: [String], in repository: BackupRepository) throws {
    try restic(repository).forget(snapshots)
  }

  func blobs(in repository: BackupRepository) -> (any BlobRepository)? {
    ResticBlobs(region: region, directory: directory) { try self.restic(repository.forState) }
  }

  private func restic(_ repository: BackupRepository) throws -> Restic {
    let limit = Loop.monotonicNow() + .hours(6)
    return try Restic(repository, cache: ResticCache(at: directory + "/restic")) {
      if self.isClosed.load(ordering: .relaxed) || self.parent?.isClosed.load(ordering: .relaxed) == true {
        throw SpoolError("restic was interrupted")
      }
      if Loop.monotonicNow() > limit { throw SpoolError("restic has not ended in six hours; check the repository") }
    }
  }
}
