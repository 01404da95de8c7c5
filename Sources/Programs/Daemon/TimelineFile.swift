import Base
import History
import SQLite
import Synchronization
import Wire

/// A server's timeline, in `timeline.db` in its directory.
///
/// Entries are kept for `retention`. Those of one kind about one job or node form a share, and when room is short, the
/// largest shares lose their oldest entries. So a crash loop costs neither another job's entries nor its own releases.
package final class TimelineFile: TimelineStore {
  private let file: HistoryFile
  private let bytesMax: Int64
  /// When entries were last deleted, in Unix milliseconds, and how many bytes were written since.
  private let pruning = Mutex<(at: Int64, bytes: Int64)>((0, 0))

  private static let retention: Int64 = 30 * 86_400_000
  private static let pruneInterval: Int64 = 3_600_000
  /// No share gets more than this fraction of all.
  private static let sharesMin: Int64 = 32

  private static let schema = """
    CREATE TABLE IF NOT EXISTS entries (
      key TEXT NOT NULL PRIMARY KEY, share TEXT NOT NULL, bytes INTEGER NOT NULL, scope TEXT NOT NULL,
      job TEXT NOT NULL, node TEXT NOT NULL, former_node TEXT NOT NULL, at INTEGER NOT NULL, until INTEGER NOT NULL,
      record BLOB NOT NULL);
    CREATE INDEX IF NOT EXISTS by_time ON entries (until);
    CREATE INDEX IF NOT EXISTS by_job ON entries (job, until);
    CREATE INDEX IF NOT EXISTS by_share ON entries (share, until, bytes);
    """

  /// `bytesMax` bounds the file. Half of it is for entries, and the rest for indexes and for what awaits deletion.
  package init(directory: String, bytesMax: Int64 = 64 << 20) {
    file = HistoryFile(path: directory + "/timeline.db", schema: Self.schema, bytesMax: bytesMax)
    self.bytesMax = bytesMax / 2
  }

  package func write(_ entries: [TimelineEntry], at now: WallTime) -> [String] {
    let now = now.unixNanoseconds / 1_000_000
    let byKey = Dictionary(grouping: entries.filter { $0.until > now - Self.retention }) { $0.key }
    var failure: String?
    do throws(SQLiteError) {
      var keys = byKey.keys.sorted()[...]
      // A large batch is written in parts, so that room is made on the way.
      while !keys.isEmpty {
        try pruneIfDue(at: now)
        let bytes = try file.write { database -> Int64 in
          var bytes: Int64 = 0
          while bytes < bytesMax / Self.sharesMin, let key = keys.popFirst() {
            bytes += try Self.add(byKey[key] ?? [], to: database)
          }
          return bytes
        }
        pruning.withLock { $0.bytes += bytes }
      }
    } catch {
      failure = error.text
    }
    return [file.takeWarning(), failure].compactMap { $0 }
  }

  package func read(_ query: TimelineQuery) -> Result<TimelineExchange, TimelineFailure> {
    let scopes: SQLiteValue = query.scopes.isEmpty ? .null : .text("\n\(query.scopes.joined(separator: "\n"))\n")
    let period: [SQLiteValue] = [.integer(query.since), .integer(query.until)]
    let matching = """
      SELECT record, until FROM entries WHERE until >= ?1 AND at <= ?2 AND scope != ''
        AND \(query.jobID.isEmpty ? "?3 = ''" : "job = ?3") AND (?4 = '' OR ?4 IN (node, former_node))
        AND (?5 IS NULL OR instr(?5, char(10) || scope || char(10))) ORDER BY until DESC LIMIT ?6
      """
    let values = period + [.text(query.jobID), .text(query.nodeID), scopes, .integer(Int64(query.rowsMax) + 1)]
    do throws(SQLiteError) {
      let answer = try file.read(within: .seconds(2)) { database -> TimelineExchange in
        var answer = TimelineExchange()
        var count = 0
        try database.run(matching, values) { row in
          count += 1
          if count > query.rowsMax { answer.cutAt = row.integer(1) } else { answer.entries += Self.entries(in: row) }
        }
        let watches = "SELECT record FROM entries WHERE until >= ?1 AND at <= ?2 AND share = ?3 LIMIT 10000"
        let share = TimelineEntry(.watch, key: "", at: 0, scope: "").share
        // The last confirmation of a leader that is still recording may be older than the period.
        try database.run(watches, [.integer(query.since - Timeline.silenceMax), period[1], .text(share)]) {
          answer.entries += Self.entries(in: $0)
        }
        return answer
      }
      return .success(answer)
    } catch {
      return .failure(TimelineFailure(error.text))
    }
  }

  /// The entry in the first column, or none if a later version of nomadd has written one of a new kind.
  private static func entries(in row: SQLiteRow) -> [TimelineEntry] {
    let bytes = row.bytes(0)
    return (try? TimelineEntry(decoding: bytes.bytes)).map { [$0] } ?? []
  }

  /// `records` have the same key. Returns how many bytes were written.
  private static func add(_ records: [TimelineEntry], to database: SQLiteConnection) throws -> Int64 {
    var stored: TimelineEntry?
    try database.run("SELECT record FROM entries WHERE key = ?", [.text(records.first?.key ?? "")]) {
      stored = entries(in: $0).first
    }
    guard let entry = TimelineEntry.adding(records, to: stored), entry != stored else { return 0 }
    let record = entry.packed
    let bytes = Int64(record.count + 2 * (entry.key.utf8.count + entry.share.utf8.count))
    try database.run(
      "INSERT OR REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
      [
        .text(entry.key), .text(entry.share), .integer(bytes), .text(entry.scope), .text(entry.jobID),
        .text(entry.nodeID), .text(entry.formerNodeID), .integer(entry.at), .integer(entry.until), .bytes(record),
      ])
    return bytes
  }

  private func pruneIfDue(at now: Int64) throws(SQLiteError) {
    let last = pruning.withLock { $0 }
    guard last.bytes >= bytesMax / Self.sharesMin || abs(now - last.at) >= Self.pruneInterval else { return }
    try file.write { database in
      try database.run("DELETE FROM entries WHERE until < ?", [.integer(now - Self.retention)])
      var shares: [(name: String, bytes: Int64)] = []
      try database.run("SELECT share, sum(bytes) FROM entries GROUP BY share") {
        shares.append(($0.text(0), $0.integer(1)))
      }
      let limit = shareLimit(shares.map(\.bytes))
      for share in shares where share.bytes > limit { try Self.trim(share.name, to: limit * 7 / 8, in: database) }
    }
    pruning.withLock { $0 = (now, 0) }
  }

  /// The largest size that shares may keep, so that all of them fit.
  private func shareLimit(_ sizes: [Int64]) -> Int64 {
    var room = bytesMax
    for (position, size) in sizes.sorted().enumerated() {
      let even = room / Int64(sizes.count - position)
      if size > even { return min(even, bytesMax / Self.sharesMin) }
      room -= size
    }
    return bytesMax / Self.sharesMin
  }

  /// Deletes the oldest entries of a share, and leaves a mark that says so.
  private static func trim(_ share: String, to limit: Int64, in database: SQLiteConnection) throws {
    var kept: Int64 = 0
    var keys: [String] = []
    var mark: TimelineEntry?
    try database.run("SELECT record, bytes, key FROM entries WHERE share = ? ORDER BY until DESC", [.text(share)]) {
      row in
      kept += row.integer(1)
      guard kept > limit else { return }
      keys.append(row.text(2))
      guard let entry = entries(in: row).first, entry.kind != .trimmed, entry.kind != .watch else { return }
      var own = TimelineEntry(.trimmed, key: "trimmed/" + share, at: entry.at, scope: entry.scope)
      own.until = entry.until
      own.jobID = entry.jobID
      own.nodeID = entry.jobID.isEmpty ? entry.nodeID : ""
      own.subject = entry.jobID.isEmpty ? entry.subject : entry.jobID
      mark = mark?.joined(with: own) ?? own
    }
    for key in keys { try database.run("DELETE FROM entries WHERE key = ?", [.text(key)]) }
    if let mark { _ = try add([mark], to: database) }
  }
}
