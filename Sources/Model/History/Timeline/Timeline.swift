import Base
import Wire

/// The request of `Nomadd.Timeline`.
public struct TimelineRequest: Record, Hashable, Sendable {
  /// In the forms that `Period` reads, by the clock of the server that answers. By default the last 24 hours.
  public var since = "", until = ""
  /// Only the entries of this job or node; empty for all.
  public var jobID = "", nodeID = ""
  /// The most entries in the answer.
  public var limit = 200

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("JobID", &jobID)
    field("Limit", &limit)
    field("NodeID", &nodeID)
    field("Since", &since)
    field("Until", &until)
  }
}

/// Which entries a server is to read. Times are Unix milliseconds.
public struct TimelineQuery: Record, Hashable, Sendable {
  /// An entry is wanted if any part of it is in this period.
  public var since: Int64 = 0, until: Int64 = 0
  /// Only the entries of this job or node; empty for all.
  public var jobID = "", nodeID = ""
  /// The most entries in the answer.
  public var limit = 200
  /// The values of `TimelineEntry.Scope` that are wanted; empty for all.
  public var scopes: [String] = []

  /// The largest `limit`.
  public static let limitMax = 5000

  public init() {}

  /// How many stored entries each server reads. It exceeds `limit`, because repetitions are folded afterwards.
  public var rowsMax: Int { min(Self.limitMax, 20 * max(1, min(limit, Self.limitMax))) }

  public mutating func declare(_ field: inout Fields) {
    field("JobID", &jobID)
    field("Limit", &limit)
    field("NodeID", &nodeID)
    field("Scopes", &scopes)
    field("Since", &since)
    field("Until", &until)
  }
}

/// The request and the reply of `Nomadd.ShareTimeline`, between the servers of a region.
public struct TimelineExchange: Record, Hashable, Sendable {
  /// In a request, what only the leader knows and the receiver is to store. In a reply, the answer to `query`.
  public var entries: [TimelineEntry] = []
  public var query: TimelineQuery?
  /// In a reply: entries that ended at or before this time were left out because of `rowsMax`; 0 if none was.
  public var cutAt: Int64 = 0

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("CutAt", &cutAt)
    field("Entries", &entries)
    field("Query", &query)
  }
}

/// What happened in a period: the reply of `Nomadd.Timeline`, and the JSON of `/v1/timeline`.
public struct Timeline: Record, Hashable, Sendable {
  /// The period, in Unix milliseconds.
  public var since: Int64 = 0, until: Int64 = 0
  /// By their beginning, the newest first.
  public var entries: [TimelineEntry] = []
  /// What may be missing.
  public var omissions: [Omission] = []

  /// How often the leader confirms that it is recording, and that a problem lasts.
  public static let confirmationInterval = Interval.seconds(20)
  /// What has not been confirmed for this many milliseconds is no longer known to last.
  public static let silenceMax: Int64 = 60_000
  /// Repetitions are one entry while they are at most this many milliseconds apart.
  private static let foldMax: Int64 = 300_000
  private static let gapsMax = 20

  public init() {}

  /// Merges the answers of the servers. The times are Unix milliseconds, and nothing is missing before `foundedAt`.
  public init(_ answers: [TimelineExchange], to query: TimelineQuery, foundedAt: Int64 = 0, now: Int64) {
    since = query.since
    until = query.until
    var byKey: [String: TimelineEntry] = [:]
    // Times come from the clocks of nodes, and the arithmetic below must not overflow.
    for entry in answers.flatMap(\.entries) where entry.at >= 0 && entry.at <= entry.until && entry.until < 1 << 60 {
      byKey[entry.key] = byKey[entry.key]?.joined(with: entry) ?? entry
    }
    let all = byKey.values.sorted { ($0.at, $0.key) < ($1.at, $1.key) }
    addGaps(between: all.filter { $0.kind == .watch }, from: max(since, foundedAt), now: now)
    for mark in all.filter({ $0.kind == .trimmed }).suffix(Self.gapsMax) {
      omit("Older entries about \(mark.subject) were deleted to make room.", .expired, mark.at, mark.until)
    }

    entries = Self.folding(Self.foldingReboots(all.filter { $0.kind != .watch && $0.kind != .trimmed }))
    var cutAt = answers.map(\.cutAt).max() ?? 0
    entries.sort { ($0.until, $0.key) > ($1.until, $1.key) }
    let limit = max(1, query.limit)
    if entries.count > limit { cutAt = max(cutAt, entries[limit].until) }
    if cutAt > 0 { omit("There are more entries than fit; choose a shorter period.", .limit, since, cutAt) }
    entries = entries.prefix(limit).sorted { ($0.at, $0.key) > ($1.at, $1.key) }
    for position in entries.indices where entries[position].isOngoing {
      guard entries[position].until < now - Self.silenceMax else { continue }
      entries[position].isOngoing = false
      entries[position].detail += (entries[position].detail.isEmpty ? "" : " ") + "Its end was not seen."
    }
  }

  public static var fieldOptions: FieldOptions { .neverNil }

  public mutating func declare(_ field: inout Fields) {
    field("Since", &since)
    field("Until", &until)
    field("Entries", &entries)
    field("Omissions", &omissions)
  }

  private mutating func omit(_ text: String, _ cause: Omission.Cause, _ start: Int64, _ end: Int64) {
    omissions.append(Omission(cause, text, period: Period(since: max(since, start), until: min(until, end))))
  }

  /// `watches` are sorted by their beginning.
  private mutating func addGaps(between watches: [TimelineEntry], from start: Int64, now: Int64) {
    var gaps: [(start: Int64, end: Int64)] = []
    var covered = start
    for watch in watches {
      // A new leader takes over within seconds, but its predecessor's last confirmation is older than that.
      if watch.at - covered > Self.silenceMax / 2 { gaps.append((covered, watch.at)) }
      covered = max(covered, watch.until)
    }
    let isWatched = watches.contains { $0.until >= now - Self.silenceMax }
    if !isWatched, covered < min(until, now) {
      gaps.append((covered, min(until, now)))
    }
    if gaps.count > Self.gapsMax {
      let older = gaps.count - Self.gapsMax
      omit("No leader was recording at times, so entries may be missing.", .down, gaps[0].start, gaps[older - 1].end)
    }
    for gap in gaps.suffix(Self.gapsMax) {
      omit("No leader was recording, so entries may be missing.", .down, gap.start, gap.end)
    }
  }

  /// Makes one entry of repetitions that follow each other closely. `all` are sorted by their beginning.
  private static func folding(_ all: [TimelineEntry]) -> [TimelineEntry] {
    var folded: [TimelineEntry] = []
    var latest: [[String]: (position: Int, places: Set<String>)] = [:]
    // A failure ends a series of successful runs, so that the latest entry tells how the latest run went.
    var successes: [[String]: [String]] = [:]
    for entry in all {
      guard entry.kind.isCounted else {
        folded.append(entry)
        continue
      }
      let likeness = [entry.share, entry.subject, entry.text, entry.detail, entry.version.map { "\($0)" } ?? ""]
      if entry.kind == .run { successes[[entry.scope, entry.subject]] = likeness }
      if entry.kind == .crash, let ended: [String] = successes[[entry.scope, entry.subject]] { latest[ended] = nil }
      guard var series = latest[likeness], entry.at - folded[series.position].until <= foldMax else {
        latest[likeness] = (folded.count, [entry.place])
        folded.append(entry)
        continue
      }
      series.places.insert(entry.place)
      latest[likeness] = series
      var whole = folded[series.position]
      whole.until = max(whole.until, entry.until)
      whole.count &+= entry.count
      if whole.lines.isEmpty { whole.lines = entry.lines }
      if series.places.count > 1 { whole.place = "\(series.places.count) hosts" }
      folded[series.position] = whole
    }
    return folded
  }
}

/// Where a server keeps its timeline. Both methods block, so the server calls them off the loop, one at a time.
public protocol TimelineStore: Sendable {
  /// Adds the entries by `TimelineEntry.adding`, and deletes what is too old or too much at `now`. Returns what the
  /// operator should be warned of, such as a failure.
  func write(_ entries: [TimelineEntry], at now: WallTime) -> [String]
  /// The entries that match, with the `watch` entries of the period.
  func read(_ query: TimelineQuery) -> Result<TimelineExchange, TimelineFailure>
}

/// Why a server cannot read its timeline.
public struct TimelineFailure: Error, Hashable, Sendable {
  /// A clause for people.
  public let text: String

  public init(_ text: String) { self.text = text }
}
