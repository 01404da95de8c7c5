import Base
import Client
import Glibc
import Reactor

/// In WAL mode, SQLite has the last transactions in a file beside the database. If only the database is mounted, the
/// next container and each backup would lack them, and two services would corrupt each other's writes.
extension KeptMounts {
  /// The mounts for the log and its index, if `mount` is a database whose folder no volume keeps. SQLite takes an empty
  /// log for none, and does not mind that it cannot delete these files.
  func sqliteFiles(beside mount: TaskMount, in volume: KeptVolume, after former: FormerContainer?) async throws
    -> [TaskMount]
  {
    let path: String = mount.destination
    let targets: [String] =
      task.mounts.map(\.destination) + task.keptPaths.map(\.destination)
      + config.volumes.compactMap { $0.fields(separatedBy: ":").dropFirst().first }
    if targets.contains(where: { path.hasPrefix($0 + "/") || $0 == path + "-wal" || $0 == path + "-shm" }) { return [] }
    if let former, former.predecessor.id == task.id.allocation {
      // With other mounts, a restart would get another container, which lacks the files of this one.
      guard former.hasMount(at: path + "-wal") else { return [] }
    } else {
      guard try await engine.loop.work(in: .disk, { try volume.holdsSQLite(mountedAt: path) }) else { return [] }
    }
    let log: String = KeptVolume.sentEntry + "-wal"
    if let former, !volume.has(log), !former.hasMount(at: path + "-wal"),
      try await !Self.changes(of: former.id, at: path + "-wal", engine).isEmpty
    {
      try await copy(path + "-wal", of: former.id, to: log, of: volume)
    }
    let endings: [String] = ["-wal", "-shm"]
    try await engine.loop.work(in: .bulk) { for ending in endings { try volume.provideCompanion(ending) } }
    return endings.map {
      TaskMount(source: mount.source + $0, destination: path + $0, isReadOnly: mount.isReadOnly, mode: "")
    }
  }
}

extension KeptVolume {
  /// Whether the sent entry is a database of SQLite, or an empty file that is named like a database.
  fileprivate func holdsSQLite(mountedAt target: String) throws -> Bool {
    let start: [UInt8]? = try TreeFolder(trusted: directory).read(Self.sentEntry, bytesMax: TreeNames.sqliteMark.count)
    return start == TreeNames.sqliteMark || (start == [] && TreeNames.isDatabase(target))
  }

  /// Makes an empty file with the owner and the mode of the sent entry, unless it exists.
  fileprivate func provideCompanion(_ ending: String) throws {
    guard let model: stat = FileTree.status(path(of: Self.sentEntry)) else { throw VolumeFailure(cannot: "find it") }
    try fill(Self.sentEntry + ending) {
      try Self.create($0, in: AT_FDCWD, [], mode: model.st_mode & 0o666, model.st_uid)
    }
  }
}
