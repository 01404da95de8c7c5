import Base
import Glibc

/// The files of a SQLite database in a tree (https://sqlite.org/walformat.html). The methods block.
enum SQLiteFiles {
  /// These lie beside the root of a tree that is one database.
  static let logName: String = SourceTree.rootName + "-wal"
  static let indexName: String = SourceTree.rootName + "-shm"

  private static let mark: [UInt8] = Array("SQLite format 3\0".utf8)
  private static let endings: [String] = ["-wal", "-shm", "-journal"]

  /// The names of a database and its journals, if `name` is one of them. A journal beside another database corrupts
  /// that, so they always stay together.
  static func members(with name: String, in folder: TreeFolder) throws -> [String]? {
    let main = String(name.dropLast(endings.first(where: name.hasSuffix)?.count ?? 0))
    guard try folder.read(main, bytesMax: mark.count) == mark else { return nil }
    return [main] + endings.map { main + $0 }
  }

  /// Whether the root of a tree is a database. An empty file cannot tell yet, so its name is a guess that only adds
  /// protection. If that is wrong, the next container takes the log over.
  static func needsLog(_ top: TreeFolder, mountedAt target: String) throws -> Bool {
    let start = try top.read(SourceTree.rootName, bytesMax: mark.count)
    return start == mark || (start == [] && [".db", ".db3", ".sqlite", ".sqlite3"].contains(where: target.hasSuffix))
  }

  /// Empties a mounted log that SQLite has tried to delete, because all of it is in the database and no connection is
  /// left. It would otherwise be replayed into a database that is copied over this one.
  static func emptyFinishedLog(in top: TreeFolder) throws {
    guard let log = try top.opened(logName), log.size > 0, let frames = log.readable(),
      let database = try top.opened(SourceTree.rootName)?.readable(), let index = try top.opened(indexName),
      let reader = index.readable(), let writer = index.openForWriting()
    else { return }
    defer { withExtendedLifetime(reader) { _ = close(writer) } }
    // Each connection holds byte 128 of the index, and one that opens now retries. One in exclusive mode has no index.
    var (connections, readers) = (lock(at: 128, count: 1), lock(at: 1 << 30, count: 512))
    guard unsafe fcntl(writer, F_SETLK, &connections) == 0, unsafe fcntl(database.descriptor, F_GETLK, &readers) == 0,
      readers.l_type == F_UNLCK
    else { return }
    let (state, header) = (reader.read(at: 0, 100), frames.read(at: 0, 32))
    guard state.count == 100, header.count == 32, state[32..<40] == header[16..<24], state[16..<20] == state[96..<100]
    else { return }
    // The index may be older than the log, as after a power cut. Then the next frame has the log's salt.
    let frameBytes = 24 + Int64(min(header.bytes.uint32(at: 8), 1 << 16))
    let next = frames.read(at: 32 + Int64(state.bytes.uint32(at: 16).byteSwapped) * frameBytes + 8, 8)
    guard next[...] != header[16..<24], let file = log.openForWriting() else { return }
    defer { close(file) }
    guard ftruncate(file, 0) == 0 else { throw VolumeFailure(cannot: "empty the log of a database") }
  }

  private static func lock(at start: Int, count: Int) -> flock {
    flock(l_type: Int16(F_WRLCK), l_whence: Int16(SEEK_SET), l_start: start, l_len: count, l_pid: 0)
  }
}
