import Base
import JSON
import Wire

/// Lines that go to the disk together.
public struct AuditBatch: Sendable {
  /// One JSON object and its newline.
  public struct Line: Hashable, Sendable {
    /// Decides which file the line may be written to.
    public let priority: AuditPriority
    /// In UTF-8.
    public let bytes: [UInt8]
  }

  /// Oldest first. Empty in the first batch, which only shows whether the file can be written.
  public let lines: [Line]
  /// Decides whether the file is old enough to be rotated.
  public let time: WallTime
}

/// The lines that wait for the disk. One batch is written at a time, and failed writes are retried.
///
/// Each priority has its own share of memory. Lines beyond that, and lines of unauthenticated callers beyond their rate
/// limit, are dropped and counted, and the count becomes a line itself.
public struct AuditQueue: Sendable {
  private var lines: [AuditBatch.Line] = []
  /// How many of `lines` are being written; nil while the disk is idle.
  private var writingCount: Int?
  /// When the write in progress will count as stalled. Nil without a write, and after the stall was reported.
  private var stallsAt: Instant?
  /// The total size of the queued lines, indexed by `AuditPriority.rawValue`.
  private var bytes = [Int](repeating: 0, count: AuditPriority.allCases.count)
  /// Lines that were dropped since that was last recorded, by priority.
  private var dropped = [Int](repeating: 0, count: AuditPriority.allCases.count)
  private var unauthenticatedLines = PerAddressCounter()
  /// When the rate limits are next reset, and the counts of dropped lines are logged.
  private var windowEnd = Instant.start
  /// When to write although no line is new: at the start, and after a failure.
  private var retryAt: Instant? = .start
  /// Why the last write has failed; nil if it has succeeded.
  public private(set) var failure: String?
  /// The lines that were dropped since the start, apart from those of unauthenticated callers.
  public private(set) var lostCount = 0

  /// The memory quota of each priority. The first holds about 50,000 changes.
  static let bytesMax = [16 << 20, 2 << 20, 1 << 20]
  static let window = Interval.minutes(1)
  /// The rate limits for unauthenticated callers, per `window`: from one address, and in total.
  static let unauthenticatedLinesPerAddress = 300
  static let unauthenticatedLinesMax = 3000
  static let writeTimeMax = Interval.seconds(30)
  static let retryPause = Interval.seconds(2)

  public init() {}

  /// Whether nothing waits for the disk, or is being written.
  public var isIdle: Bool { writingCount == nil && lines.isEmpty }
  /// Whether a batch is being written.
  public var isWriting: Bool { writingCount != nil }

  /// When `takeBatch` or `detectStall` must be called even if no line is added.
  public var deadline: Instant? {
    guard writingCount == nil else { return stallsAt }
    return retryAt ?? (dropped.contains { $0 > 0 } ? windowEnd : nil)
  }

  /// Queues the line of `entry`, or counts it as dropped.
  public mutating func add(_ entry: AuditEntry, at now: Moment) {
    if now.instant >= windowEnd { beginWindow(at: now) }
    let priority = entry.priority
    if priority == .unauthenticatedAttempt {
      guard unauthenticatedLines.total < Self.unauthenticatedLinesMax,
        unauthenticatedLines[entry.address] < Self.unauthenticatedLinesPerAddress
      else {
        dropped[priority.rawValue] += 1
        return
      }
      unauthenticatedLines.add(1, to: entry.address)
    }
    if append(entry.line, priority) { return }
    dropped[priority.rawValue] += 1
    if priority != .unauthenticatedAttempt { lostCount += 1 }
  }

  /// The lines to write now, after which `finishWrite` must be called; nil if there are none, or the disk is not ready.
  public mutating func takeBatch(at now: Moment) -> AuditBatch? {
    guard writingCount == nil, retryAt.map({ $0 <= now.instant }) ?? true else { return nil }
    if now.instant >= windowEnd { beginWindow(at: now) }
    guard !lines.isEmpty || retryAt != nil else { return nil }
    retryAt = nil
    writingCount = lines.count
    stallsAt = now.instant + Self.writeTimeMax
    return AuditBatch(lines: lines, time: now.wall)
  }

  /// Reports the end of a write. The lines in `unwritten` stay in the queue, and `failure` says why.
  public mutating func finishWrite(except unwritten: [AuditBatch.Line], failure: String?, at now: Instant) {
    let batch = 0..<(writingCount ?? 0)
    for line in lines[batch] { bytes[line.priority.rawValue] -= line.bytes.count }
    for line in unwritten { bytes[line.priority.rawValue] += line.bytes.count }
    lines.replaceSubrange(batch, with: unwritten)
    writingCount = nil
    stallsAt = nil
    self.failure = failure
    retryAt = failure == nil ? nil : now + Self.retryPause
  }

  /// Sets `failure` and returns true, once per batch, when a write has taken `writeTimeMax`.
  public mutating func detectStall(at now: Instant) -> Bool {
    guard let due = stallsAt, due <= now else { return false }
    stallsAt = nil
    failure = "the disk has not answered for \(GoDuration.text(Self.writeTimeMax))"
    return true
  }

  /// Makes the next batch include everything that is left, at shutdown.
  public mutating func flush(at now: Moment) {
    beginWindow(at: now)
    retryAt = nil
  }

  private mutating func append(_ line: [UInt8], _ priority: AuditPriority) -> Bool {
    guard bytes[priority.rawValue] + line.count <= Self.bytesMax[priority.rawValue] else { return false }
    bytes[priority.rawValue] += line.count
    lines.append(AuditBatch.Line(priority: priority, bytes: line))
    return true
  }

  private mutating func beginWindow(at now: Moment) {
    windowEnd = now.instant + Self.window
    unauthenticatedLines = PerAddressCounter()
    for priority in AuditPriority.allCases where dropped[priority.rawValue] > 0 {
      let label = ["changes", "attempts", "attempts_of_strangers"][priority.rawValue]
      var counts = JSONObject()
      counts[label] = .integer(Int64(dropped[priority.rawValue]))
      let notice: JSONValue = [
        "time": .string(GoTime(now.wall).text ?? ""), "action": "Audit.Dropped", "object": .object(counts),
      ]
      if append(Array(notice.text().utf8) + [0x0A], priority) { dropped[priority.rawValue] = 0 }
    }
  }
}
