import Archive
import Base
import Server
import State
import Synchronization
import Workload

/// A restic repository, and the directory in which servers write their state before they upload it.
final class MemoryRepository: RepositoryTool, BackupStore {
  let saved = Mutex<[(listed: ListedSnapshot, bytes: [UInt8])]>([])
  let volumes = Mutex<[String]>([])
  private let files = Mutex<[String: [UInt8]]>([:])
  private let uploads = Mutex<Int64>(0)

  /// The start of every `LoneServer`. Uploads are dated a minute apart.
  private static let start = WallTime(unixNanoseconds: 1_800_000_000_000_000_000)

  var ids: [String] { saved.withLock { $0.map(\.listed.id) } }

  func open(_ repository: BackupRepository, for origin: StateOrigin) -> BackupRepository {
    var opened = repository
    (opened.id, opened.stateID) = ("volumes", "state")
    return opened
  }

  func states(of origin: StateOrigin, in repository: BackupRepository) -> [ListedSnapshot] {
    saved.withLock { $0.map(\.listed) }
  }

  func volumeSnapshots(in repository: BackupRepository) -> [ListedSnapshot] {
    volumes.withLock { $0.map { ListedSnapshot(id: $0, time: Self.start, tags: []) } }
  }

  func state(_ id: String, in repository: BackupRepository) throws -> StateStore {
    let bytes = saved.withLock { $0.first { $0.listed.id == id }?.bytes } ?? []
    var decoder = SnapshotDecoder(index: 1)
    _ = try SnapshotArchive.read(ClusterBackup(reading: Spool(bytes)).snapshot) { try decoder.feed($0) }
    return try decoder.finish()
  }

  func upload(_ path: String, host: String, tags: [String], to repository: BackupRepository) -> VolumeSnapshot {
    let number = uploads.withLock { count in
      count += 1
      return count
    }
    var snapshot = VolumeSnapshot()
    snapshot.id = "\(10_000_000 + number)"
    let listed = ListedSnapshot(id: snapshot.id, time: Self.start + .minutes(number), tags: tags)
    let bytes = read(path).inMemory
    saved.withLock { $0.append((listed, bytes)) }
    return snapshot
  }

  func forget(_ snapshots: [String], in repository: BackupRepository) {
    saved.withLock { $0.removeAll { snapshots.contains($0.listed.id) } }
  }

  func path(of name: String) -> String { name }
  func names() -> [String] { files.withLock { $0.keys.sorted() } }
  func read(_ name: String) -> Spool { Spool(files.withLock { $0[name] } ?? []) }
  func rename(_ name: String, to other: String) { files.withLock { $0[other] = $0.removeValue(forKey: name) } }
  func remove(_ name: String) { files.withLock { $0[name] = nil } }
  func authority() -> String? { nil }
  func runCopyCommand(_ name: String) {}

  func write(_ name: String, about bytes: Int, content: ((RawSpan) throws -> Void) throws -> Void) throws {
    var spool = Spool()
    try content { spool.append($0) }
    files.withLock { [spool] in $0[name] = spool.inMemory }
  }
}
