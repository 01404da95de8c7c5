import Base
import History
import SQLite
import Wire
import Workload

/// Whose usage a point is: a task's in one allocation. The host has empty names, and a job's traffic no task.
struct UsageOwner: Hashable, Sendable {
  var namespace = "", job = "", parentJob = "", group = "", task = "", allocation = ""

  static let host = UsageOwner()
}

/// A node's file of usage. Every method blocks.
///
/// Points are ordered by time and not by owner, so that a minute of all tasks changes only a few pages.
struct UsageStore: Sendable {
  let file: HistoryFile

  /// A week of about 250 tasks. With more, the oldest minutes give way.
  static let bytesMax: Int64 = 256 << 20
  /// A chart of a week begins with a whole step, so a little more is kept.
  private static let keptMilliseconds = Period.retention.nanoseconds / 1_000_000 + 3_600_000

  init(path: String, bytesMax: Int64 = Self.bytesMax) {
    let schema = """
      CREATE TABLE IF NOT EXISTS owners (
        id INTEGER PRIMARY KEY, namespace, job, parent, task_group, task, allocation, last,
        UNIQUE (namespace, job, task, allocation));
      CREATE INDEX IF NOT EXISTS runs ON owners (namespace, parent);
      CREATE TABLE IF NOT EXISTS points (step, at, owner, columns, PRIMARY KEY (step, at, owner)) WITHOUT ROWID;
      CREATE TABLE IF NOT EXISTS traffic (
        owner, at, requests, errors, mean, p95, partial, PRIMARY KEY (owner, at)) WITHOUT ROWID;
      CREATE TABLE IF NOT EXISTS facts (name PRIMARY KEY, value) WITHOUT ROWID;
      """
    file = HistoryFile(path: path, schema: schema, bytesMax: bytesMax)
  }

  // MARK: Writing

  /// Adds each point to its minute and to its quarter of an hour.
  func add(_ points: [(owner: UsageOwner, point: UsagePoint)]) throws(SQLiteError) {
    try write { database in
      for (owner, point) in points {
        let id = try Self.id(of: owner, at: point.at, database)
        for step in [UsageReport.minute, UsageReport.quarter] {
          let key: [SQLiteValue] = [.integer(step), .integer(point.at / step * step), .integer(id)]
          var sum = UsagePoint()
          try database.run("SELECT columns FROM points WHERE step = ? AND at = ? AND owner = ?", key) {
            sum = Self.point(at: 0, $0.bytes(0))
          }
          sum.add(point)
          try database.run("REPLACE INTO points VALUES (?, ?, ?, ?)", key + [.bytes(sum.columns.packed)])
        }
      }
    }
  }

  func add(_ delivery: TrafficDelivery) throws(SQLiteError) {
    try write { database in
      for entry in delivery.entries {
        guard let last = entry.minutes.map(\.at).max() else { continue }
        let id = try Self.id(of: UsageOwner(namespace: entry.job.namespace, job: entry.job.id), at: last, database)
        for minute in entry.minutes {
          let counts = [minute.requests, minute.errors, minute.latency, minute.latencyPeak, minute.isPartial ? 1 : 0]
          try database.run(
            """
            INSERT INTO traffic VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT (owner, at) DO UPDATE
            SET requests = ?3, errors = ?4, mean = ?5, p95 = ?6, partial = ?7 WHERE (requests, partial) < (?3, ?7)
            """, ([id, minute.at] + counts.map { Int64(UInt32(clamping: $0)) }).map(SQLiteValue.integer))
        }
      }
    }
  }

  /// Whether the host has booted since the last call on this file; false for the first.
  func isNew(boot: String) throws(SQLiteError) -> Bool {
    try file.write { database in
      let isNew = try database.integer("SELECT value != ? FROM facts WHERE name = 'boot'", [.text(boot)]) == 1
      try database.run("REPLACE INTO facts VALUES ('boot', ?)", [.text(boot)])
      return isNew
    }
  }

  /// Deletes what is older than a week at `now`, in Unix milliseconds.
  func expire(at now: Int64) throws(SQLiteError) {
    try file.write { try Self.delete(before: now - Self.keptMilliseconds, $0) }
  }

  /// If the file or its disk is full, the oldest quarter of the history makes room within the file.
  private func write(_ body: (SQLiteConnection) throws -> Void) throws(SQLiteError) {
    do { return try file.write(body) } catch {
      guard error == .full else { throw error }
    }
    try file.write { database in
      let step = [SQLiteValue.integer(UsageReport.minute)]
      guard let first = try database.integer("SELECT min(at) FROM points WHERE step = ?", step),
        let last = try database.integer("SELECT max(at) FROM points WHERE step = ?", step)
      else { return }
      let cut = first &+ (last &- first) / 4 &+ 1
      try Self.delete(before: cut, database)
      try database.run("REPLACE INTO facts VALUES ('cut', ?)", [.integer(cut)])
    }
    try file.write(body)
  }

  private static func delete(before time: Int64, _ database: SQLiteConnection) throws {
    for step in [UsageReport.minute, UsageReport.quarter] {
      try database.run("DELETE FROM points WHERE step = ? AND at < ?", [.integer(step), .integer(time)])
    }
    try database.run("DELETE FROM traffic WHERE owner IN (SELECT id FROM owners) AND at < ?", [.integer(time)])
    try database.run("DELETE FROM owners WHERE last < ?", [.integer(time)])
  }

  /// `last` is rounded up to the hour, so that the row seldom changes.
  private static func id(of owner: UsageOwner, at time: Int64, _ database: SQLiteConnection) throws -> Int64 {
    let key = [owner.namespace, owner.job, owner.task, owner.allocation].map(SQLiteValue.text)
    let last = (min(time, Period.latest) / 3_600_000 + 1) * 3_600_000
    try database.run(
      """
      INSERT INTO owners (namespace, job, task, allocation, parent, task_group, last) VALUES (?, ?, ?, ?, ?, ?, ?7)
      ON CONFLICT (namespace, job, task, allocation) DO UPDATE SET last = ?7 WHERE last < ?7
      """, key + [.text(owner.parentJob), .text(owner.group), .integer(last)])
    let found = "SELECT id FROM owners WHERE namespace = ? AND job = ? AND task = ? AND allocation = ?"
    return try database.integer(found, key) ?? 0
  }

  // MARK: Reading

  /// The usage of a job with its runs, or of the host if the job's ID is empty.
  func report(of job: JobKey, in period: Period) throws(SQLiteError) -> UsageReport {
    var report = UsageReport(covering: period)
    let key = [job.id.isEmpty ? "" : job.namespace, job.id].map(SQLiteValue.text)
    let range = [report.period.since, report.period.until].map(SQLiteValue.integer)
    let step = report.step
    try file.read(within: .seconds(5)) { database in
      var series: [UsageSeries] = []
      var places: [[String]: Int] = [:]
      var owners: [Int64: (place: Int, allocation: String)] = [:]
      let chosen = """
        FROM owners WHERE namespace = ?1 AND (job = ?2 OR parent = ?2 AND ?2 != '') AND (task != '' OR job = '')
        """
      try database.run("SELECT id, task_group, task, allocation " + chosen, key) { row in
        let name = [row.text(1), row.text(2)]
        if places[name] == nil {
          places[name] = series.count
          series.append(UsageSeries())
          (series[series.count - 1].group, series[series.count - 1].task) = (name[0], name[1])
        }
        owners[row.integer(0)] = places[name].map { ($0, row.text(3)) }
      }
      if !owners.isEmpty {
        let stored = step % UsageReport.quarter == 0 ? UsageReport.quarter : UsageReport.minute
        try database.run(
          "SELECT owner, at, columns FROM points WHERE step = ?5 AND at >= ?3 AND at < ?4 AND owner IN (SELECT id "
            + chosen + ") ORDER BY at", key + range + [.integer(stored)]
        ) { row in
          guard let (place, allocation) = owners[row.integer(0)] else { return }
          series[place].add(Self.point(at: row.integer(1), row.bytes(2)), step: step, allocation: allocation)
        }
        if let cut = try database.integer("SELECT value FROM facts WHERE name = 'cut'"), cut > period.since {
          let time = CalendarTime(clamping: cut / 1000).text
          report.omissions = [Omission(.expired, "Usage before \(time)Z was deleted to make room on a node.")]
        }
      }
      report.setSeries(series.filter { !$0.points.isEmpty })
      report.traffic = try Self.traffic(key + range + [.integer(step)], database)
    }
    return report
  }

  private static func traffic(_ values: [SQLiteValue], _ database: SQLiteConnection) throws -> [TrafficPoint] {
    var points: [TrafficPoint] = []
    try database.run(
      """
      SELECT at / ?5 * ?5, count(*), sum(requests), max(requests), sum(errors), max(errors),
        round(total(1.0 * mean * requests) / total((mean > 0) * requests)), max(p95), max(partial)
      FROM traffic WHERE at >= ?3 AND at < ?4
        AND owner = (SELECT id FROM owners WHERE namespace = ?1 AND job = ?2 AND task = '' AND allocation = '')
      GROUP BY 1 ORDER BY 1
      """, values
    ) { row in
      var point = TrafficPoint()
      (point.at, point.minutes) = (row.integer(0), row.integer(1))
      (point.requests, point.requestsPeak) = (row.integer(2), row.integer(3))
      (point.errors, point.errorsPeak) = (row.integer(4), row.integer(5))
      (point.latency, point.latencyPeak, point.isPartial) = (row.integer(6), row.integer(7), row.integer(8) != 0)
      points.append(point)
    }
    return points
  }

  /// A row that cannot be read has measured nothing.
  private static func point(at time: Int64, _ bytes: [UInt8]) -> UsagePoint {
    UsagePoint(at: time, columns: (try? [Int64](decoding: bytes.bytes)) ?? [])
  }
}
