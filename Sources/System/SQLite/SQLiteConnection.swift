import Base
import CSQLite

/// Why a `HistoryFile` could not be read or written. None of these is a reason to stop an agent.
public enum SQLiteError: Error, Hashable, Sendable {
  /// The file has reached its bound, or the disk is full. Deleting rows makes room within the file.
  case full
  /// The query has used up its time.
  case timedOut
  /// With SQLite's message. `HistoryFile` has set the file aside.
  case damaged(String)
  case failed(String)

  /// The cause, for people.
  public var text: String {
    switch self {
    case .full: "the history file or its disk is full"
    case .timedOut: "the query took too long; ask for a shorter period"
    case .damaged(let text): "the history file was damaged (\(text))"
    case .failed(let text): text
    }
  }
}

/// What stands for a `?` of a statement.
public enum SQLiteValue: Hashable, Sendable {
  case null
  case integer(Int64)
  case real(Double)
  case text(String)
  case bytes([UInt8])
}

/// One row of a result, valid only during the call that it is passed to. Columns count from 0, and NULL reads as zero
/// or empty.
@safe public struct SQLiteRow {
  fileprivate let statement: OpaquePointer

  /// Whether the column is NULL.
  public func isNull(_ column: Int32) -> Bool { unsafe sqlite3_column_type(statement, column) == SQLITE_NULL }
  /// The column as an integer.
  public func integer(_ column: Int32) -> Int64 { unsafe sqlite3_column_int64(statement, column) }
  /// The column as a floating-point number.
  public func real(_ column: Int32) -> Double { unsafe sqlite3_column_double(statement, column) }
  /// The column as text; bytes that are not UTF-8 are replaced.
  public func text(_ column: Int32) -> String { String(decoding: bytes(column), as: UTF8.self) }

  /// A copy of the column's bytes.
  public func bytes(_ column: Int32) -> [UInt8] {
    let start = unsafe sqlite3_column_blob(statement, column)
    return unsafe Array(UnsafeRawBufferPointer(start: start, count: Int(sqlite3_column_bytes(statement, column))))
  }
}

/// An open database, which `HistoryFile` lends to one thread at a time. Every call blocks.
@safe public final class SQLiteConnection {
  private let handle: OpaquePointer
  /// Compiled statements by their text, which therefore must not contain values.
  private var statements: [String: OpaquePointer] = unsafe [:]

  init(path: String, isReadOnly: Bool) throws(SQLiteError) {
    var opened: OpaquePointer?
    let access = isReadOnly ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE
    let code = unsafe sqlite3_open_v2(path, &opened, access | SQLITE_OPEN_NOMUTEX, nil)
    guard code == SQLITE_OK, let handle = unsafe opened else {
      unsafe sqlite3_close(opened)
      throw .failed("\(path): " + (unsafe String(cString: sqlite3_errstr(code))))
    }
    unsafe self.handle = handle
    unsafe sqlite3_busy_timeout(handle, 1000)
  }

  deinit {
    while let statement = unsafe sqlite3_next_stmt(handle, nil) { unsafe sqlite3_finalize(statement) }
    unsafe sqlite3_close(handle)
  }

  /// Runs one statement with `values` for its `?`, and passes each row of its result to `row`, which may run others.
  public func run(_ sql: String, _ values: [SQLiteValue] = [], row: (SQLiteRow) -> Void = { _ in }) throws(SQLiteError)
  {
    var compiled = unsafe statements[sql]
    if unsafe compiled == nil {
      try check(unsafe sqlite3_prepare_v2(handle, sql, -1, &compiled, nil))
      unsafe statements[sql] = compiled
    }
    guard let statement = unsafe compiled else { return }
    defer {
      unsafe sqlite3_reset(statement)
      unsafe sqlite3_clear_bindings(statement)
    }
    for (place, value) in zip(Int32(1)..., values) {
      switch value {
      case .null: break
      case .integer(let number): try check(unsafe sqlite3_bind_int64(statement, place, number))
      case .real(let number): try check(unsafe sqlite3_bind_double(statement, place, number))
      case .text(let text):
        try check(unsafe csqlite_bind_text(statement, place, text, Int32(clamping: text.utf8.count)))
      case .bytes(let bytes):
        try check(unsafe csqlite_bind_bytes(statement, place, bytes, Int32(clamping: bytes.count)))
      }
    }
    var code = unsafe sqlite3_step(statement)
    while code == SQLITE_ROW {
      row(unsafe SQLiteRow(statement: statement))
      code = unsafe sqlite3_step(statement)
    }
    try check(code)
  }

  /// The first column of the statement's last row; nil if there is no row, or if it is NULL.
  public func integer(_ sql: String, _ values: [SQLiteValue] = []) throws(SQLiteError) -> Int64? {
    var result: Int64?
    try run(sql, values) { result = $0.isNull(0) ? nil : $0.integer(0) }
    return result
  }

  /// The bytes of the file that hold data. The file does not shrink when rows are deleted, but reuses their room.
  public func usedBytes() throws(SQLiteError) -> Int64 {
    try ((integer("PRAGMA page_count") ?? 0) - (integer("PRAGMA freelist_count") ?? 0)) * Self.pageBytes
  }

  static let pageBytes: Int64 = 4096

  /// Runs statements without values or results.
  func runScript(_ sql: String) throws(SQLiteError) { try check(unsafe sqlite3_exec(handle, sql, nil, nil, nil)) }

  func limitTime(to limit: Interval) { unsafe csqlite_limit_time(handle, Int(limit.nanoseconds / 1_000_000)) }

  private func check(_ code: Int32) throws(SQLiteError) {
    switch code {
    case SQLITE_OK, SQLITE_DONE: return
    case SQLITE_FULL: throw .full
    case SQLITE_INTERRUPT: throw .timedOut
    default:
      let message = unsafe String(cString: sqlite3_errmsg(handle))
      throw code == SQLITE_CORRUPT || code == SQLITE_NOTADB ? .damaged(message) : .failed(message)
    }
  }
}
