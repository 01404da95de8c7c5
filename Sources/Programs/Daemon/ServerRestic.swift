import Base
import Crypto
import Reactor
import Runner
import Server
import Synchronization
import Workload

/// The entry point of the subprocess that copies, saves and restores a volume.
public func runVolumeWorker(arguments: ArraySlice<String>) -> Int32 { VolumeWorker.run(Array(arguments)) }

/// Runs restic for the leader.
final class ServerRestic: RepositoryTool {
  private let isClosed = Atomic(false)

  /// Interrupts restic because the agent is stopping.
  func close() { isClosed.store(true, ordering: .relaxed) }

  func open(_ repository: BackupRepository, for origin: StateOrigin) throws -> BackupRepository {
    var opened = repository
    opened.stateID = String(try restic(repository.forState).open(creating: true).prefix(8))
    if let tags = try restic(repository.forState).latestTags(host: origin.host), !tags.contains(origin.tag) {
      throw SpoolError(
        "the repository holds the backups of another cluster; to bring that one back, fetch its state with "
          + "'restic -r \(repository.redacting(repository.forState.location)) dump --host \(origin.host) latest "
          + "cluster.tar >cluster.tar', and run 'nomadd init --from-backup cluster.tar' on an empty host. To back up "
          + "this cluster, give another path")
    }
    var volumes = repository.forVolumes
    volumes.password = repository.password
    opened.id = String(try restic(volumes).open(creating: true).prefix(8))
    if !opened.clientPassword.isEmpty, (try? restic(opened.forVolumes).open(creating: false)) != nil { return opened }
    guard let password = SecureRandom.uuid() else { throw SpoolError("cannot read random bytes from the system") }
    try restic(volumes).addKey(password)
    opened.clientPassword = password
    return opened
  }

  func upload(_ path: String, from origin: StateOrigin, to repository: BackupRepository) throws -> VolumeSnapshot {
    try restic(repository).upload(path, host: origin.host, tag: origin.tag)
  }

  func forget(_ snapshots: [String], in repository: BackupRepository) throws {
    try restic(repository).forget(snapshots)
  }

  private func restic(_ repository: BackupRepository) throws -> Restic {
    let limit = Loop.monotonicNow() + .hours(6)
    return try Restic(repository) {
      if self.isClosed.load(ordering: .relaxed) { throw SpoolError("the agent is stopping") }
      if Loop.monotonicNow() > limit { throw SpoolError("restic has not ended in six hours; check the repository") }
    }
  }
}
