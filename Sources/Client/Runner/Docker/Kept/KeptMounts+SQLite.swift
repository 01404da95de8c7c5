import Base
import Client
import Glibc
import Reactor

/// In WAL mode, SQLite has the last transactions in a file beside the database. If only the database is mounted, the
/// next container and each backup would lack them, and two services would corrupt each other's writes.
extension KeptMounts {
  /// The mounts for the log and its index, if `mount` is a database whose folder no volume keeps. SQLite takes an empty
  /// log for none, and does not mind that it cannot delete these files.
  func sqliteFiles(beside mount: TaskMount, in tree: SourceTree, after former: FormerContainer?) async throws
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
      guard try await engine.loop.work(in: .disk, { try SQLiteFiles.needsLog(tree.open(), mountedAt: path) }) else {
        return []
      }
    }
    var unkept: ContainerArchive?
    if let former, !former.hasMount(at: path + "-wal"),
      try await !Self.changes(of: former.id, at: path + "-wal", engine).isEmpty
    {
      unkept = try await ContainerArchive(of: path + "-wal", in: former.id, engine)
    }
    try await engine.loop.work(in: .bulk) { [unkept] in try tree.provideLog(taking: unkept) }
    return ["-wal", "-shm"].map {
      TaskMount(source: mount.source + $0, destination: path + $0, isReadOnly: mount.isReadOnly, mode: "")
    }
  }
}

extension SourceTree {
  /// Makes the missing ones of the two files, with the owner and the mode of the database.
  fileprivate func provideLog(taking unkept: ContainerArchive?) throws {
    try volume.staged { staging in
      let top = try open()
      guard let model = try top.status(Self.rootName) else { throw VolumeFailure(cannot: "find the database") }
      if let unkept, try top.status(SQLiteFiles.logName) == nil {
        try unkept.unpack(at: "\(staging)/\(SQLiteFiles.logName)")
        try volume.synchronize()
        try TreeFolder(trusted: staging).move(SQLiteFiles.logName, to: top)
      }
      for name in [SQLiteFiles.logName, SQLiteFiles.indexName] where try top.status(name) == nil {
        try top.makeFile(name, TreeItem.Access(mode: model.st_mode & 0o666, user: model.st_uid, group: model.st_gid))
      }
    }
  }
}
