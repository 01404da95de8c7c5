import Base
import Glibc
import Synchronization

/// An SQLite database for records that are good to have, but never worth an agent's failure. Every call blocks, so it
/// belongs on the thread pool; any thread may make it.
///
/// The file is made at the first use, and only its owner can read it. A damaged one is renamed to `PATH.damaged`, in
/// place of an earlier one, and begun anew. A loss of power may cost the last writes.
public final class HistoryFile: Sendable {
  /// The lock of `state` guards the connection.
  private struct State: @unchecked Sendable {
    var writer: SQLiteConnection?
    /// Counts the files that were set aside, so that two readers of a damaged one do not also discard its successor.
    var generation = 0
  }

  public let path: String
  public let bytesMax: Int64
  private let schema: String
  private let state = Mutex(State())
  /// It has a lock of its own, so that the loop never waits for the disk.
  private let warning = Mutex<String?>(nil)

  /// Touches no file. `schema` runs whenever the file is opened, so its statements say `IF NOT EXISTS`. The directory
  /// of `path` must exist by the first use. A write that would take the file beyond `bytesMax` fails with `.full`.
  public init(path: String, schema: String, bytesMax: Int64) {
    self.path = path
    self.schema = schema
    self.bytesMax = bytesMax
  }

  /// Runs `body` as one transaction, which is undone if it throws. Writers take turns. If the file turns out to be
  /// damaged, `body` runs again on a new one.
  public func write<Value>(_ body: (SQLiteConnection) throws -> Value) throws(SQLiteError) -> Value {
    var result: Result<Value, SQLiteError> = .failure(.full)
    state.withLock { state in
      result = Self.outcome { try transact(&state, body) }
      guard case .failure(.damaged(let cause)) = result else { return }
      setAside(&state, cause)
      result = Self.outcome { try transact(&state, body) }
    }
    return try result.get()
  }

  /// Runs `body` on one consistent view, with a connection of its own, so that it delays neither writers nor other
  /// readers. Its statements fail with `.timedOut` once `limit` has passed.
  public func read<Value>(within limit: Interval, _ body: (SQLiteConnection) throws -> Value) throws(SQLiteError)
    -> Value
  {
    var generation = 0
    let result = Self.outcome {
      try state.withLock { state in
        generation = state.generation
        _ = try writer(&state)
      }
      let reader = try SQLiteConnection(path: path, isReadOnly: true)
      try reader.runScript(Self.settings + "BEGIN")
      reader.limitTime(to: limit)
      return try body(reader)
    }
    if case .failure(.damaged(let cause)) = result {
      state.withLock { if $0.generation == generation { setAside(&$0, cause) } }
    }
    return try result.get()
  }

  /// The sentence for the agent's log about a file that was set aside, once. This does not block: ask on the loop,
  /// after each read or write.
  public func takeWarning() -> String? { warning.withLock { $0.take() } }

  /// The cache has 256 KiB, because the kernel caches the file too.
  private static let settings = """
    PRAGMA cache_size = -256; PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON;
    """

  private static func outcome<Value>(_ body: () throws -> Value) -> Result<Value, SQLiteError> {
    Result(catching: body).mapError { $0 as? SQLiteError ?? .failed("\($0)") }
  }

  private func transact<Value>(_ state: inout State, _ body: (SQLiteConnection) throws -> Value) throws -> Value {
    let connection = try writer(&state)
    do {
      try connection.run("BEGIN IMMEDIATE")
      let value = try body(connection)
      try connection.run("COMMIT")
      return value
    } catch {
      // This fails if SQLite has undone the transaction by itself, as it may on a full disk.
      try? connection.run("ROLLBACK")
      throw error
    }
  }

  private func writer(_ state: inout State) throws(SQLiteError) -> SQLiteConnection {
    // Readers open the file by its name, so one that somebody has deleted is begun anew.
    if let writer = state.writer, unsafe access(path, F_OK) == 0 { return writer }
    state.writer = nil
    // SQLite gives the files beside the database the same mode.
    let file = unsafe open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    if file >= 0 {
      close(file)
      removeJournal()
    } else if errno != EEXIST {
      throw errno == ENOSPC ? .full : .failed("\(path): " + (unsafe String(cString: strerror(errno))))
    }
    let writer = try SQLiteConnection(path: path, isReadOnly: false)
    try writer.runScript(
      Self.settings + """
        PRAGMA page_size = \(SQLiteConnection.pageBytes); PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
        PRAGMA wal_autocheckpoint = 256; PRAGMA journal_size_limit = 2097152;
        PRAGMA max_page_count = \(max(16, bytesMax / SQLiteConnection.pageBytes));
        """ + schema)
    state.writer = writer
    return writer
  }

  private func setAside(_ state: inout State, _ cause: String) {
    state.writer = nil
    state.generation += 1
    guard unsafe rename(path, path + ".damaged") == 0 else { return }
    removeJournal()
    warning.withLock {
      $0 = "\(path) is damaged (\(cause)); it is kept as \(path).damaged, and its history begins anew"
    }
  }

  private func removeJournal() {
    for suffix in ["-wal", "-shm"] { unsafe unlink(path + suffix) }
  }
}
