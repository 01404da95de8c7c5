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

  func open(_ repository: BackupRepository) throws -> BackupRepository {
    var opened = repository
    opened.stateID = String(try restic(repository.forState).open(creating: true).prefix(8))
    var volumes = repository.forVolumes
    volumes.password = repository.password
    opened.id = String(try restic(volumes).open(creating: true).prefix(8))
    if !opened.clientPassword.isEmpty, (try? restic(opened.forVolumes).open(creating: false)) != nil { return opened }
    guard let password = SecureRandom.uuid() else { throw SpoolError("cannot read random bytes from the system") }
    try restic(volumes).addKey(password)
    opened.clientPassword = password
    return opened
  }

  func upload(_ path: String, host: String, to repository: BackupRepository) throws -> VolumeSnapshot {
    try restic(repository).upload(path, host: host)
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
