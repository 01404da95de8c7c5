import Base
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

  func open(_ repository: BackupRepository) throws -> String { try restic(repository).open(creating: true) }

  func upload(_ path: String, host: String, to repository: BackupRepository) throws -> VolumeSnapshot {
    try restic(repository).upload(path, host: host)
  }

  func forget(_ snapshots: [String], in repository: BackupRepository) throws {
    try restic(repository).forget(snapshots)
  }

  private func restic(_ repository: BackupRepository) throws -> Restic {
    try Restic(repository) { if self.isClosed.load(ordering: .relaxed) { throw SpoolError("the agent is stopping") } }
  }
}
