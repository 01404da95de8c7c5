import Glibc
import Workload

/// What the name of a file among the sources says about its worth.
enum TreeNames {
  private static let litterEndings: [String] = [
    ".log", ".pid", ".pyc", ".lock", "-lock.json", ".sock", ".tsbuildinfo", ".egg-info", "-shm",
  ]
  private static let dataFolders: Set<Substring> = ["data", "uploads", "media", "storage", "files", "instance"]
  private static let databaseEndings: [String] = [
    ".db", ".db3", ".sqlite", ".sqlite3", ".duckdb", ".rdb", ".aof", ".mdb", "db.json", "database.json", "data.json",
  ]
  private static let companionEndings: [String] = ["-wal", "-shm", "-journal", ".wal"]
  static let sqliteMark: [UInt8] = Array("SQLite format 3\0".utf8)

  /// Whether a folder always is the image's. Among uploads, a plain word such as `vendor` may well name data.
  static func isThrowAway(folder name: String, in path: String) -> Bool {
    guard KeptPath.isThrowAway(name: name) else { return false }
    return !name.allSatisfy(\.isLetter) || !path.split(separator: "/").contains(where: dataFolders.contains)
  }

  /// Whether a file or a folder stays in its tree, but is not worth a service's canary.
  static func isLitter(_ name: String) -> Bool {
    name == "log" || name == "logs" || litterEndings.contains(where: name.hasSuffix)
  }

  /// Whether a file is named like a database.
  static func isDatabase(_ name: String) -> Bool { databaseEndings.contains(where: name.hasSuffix) }

  /// The names of a database and its journals, if `name` is one of them. A journal beside another database corrupts
  /// that, so they always stay together.
  static func database(with name: String, in folder: TreeFolder) throws -> [String]? {
    let main: String = String(name.dropLast(companionEndings.first(where: name.hasSuffix)?.count ?? 0))
    guard try isDatabase(main) || folder.read(main, bytesMax: sqliteMark.count) == sqliteMark else { return nil }
    return [main] + companionEndings.map { main + $0 }
  }
}
